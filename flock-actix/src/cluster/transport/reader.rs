//! Reads open links, and dispatches the received frames.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::wire::TraceContext;
use flock_proto::{Event, Input};

use crate::base::runtime::io_delegation;
use crate::base::runtime::threads::{Lane, TaskQueue};
use crate::cluster::security::secure_stream::Incoming;
use crate::cluster::transport::acks::Ack;
use crate::cluster::transport::count;
use crate::cluster::transport::frame::{FrameDecoder, MAX_FRAME};
use crate::cluster::transport::handshake::{NewConnection, Resumption};
use crate::cluster::transport::hello::LinkKind;
use crate::cluster::transport::interface::{DataLink, DataSink};
use crate::cluster::transport::link::Link;
use crate::cluster::transport::links::Links;
use crate::cluster::transport::send_times::TimeMark;

/// After this many reads or this time without waiting, the reader yields to the other tasks of its thread.
const READS_IN_A_ROW: u32 = 16;
const TIME_SLICE: Duration = Duration::from_millis(2);

/// How long to keep sending after a peer half-closes the connection.
const LAST_REPLIES: Duration = Duration::from_millis(500);

/// How the frames of one connection have been read so far.
struct Reading {
    decoder: FrameDecoder,
    /// The position of the decoder's first byte.
    position: u64,
    /// A trace context applies to the next frame, so it is stored until that frame arrives.
    context: Option<TraceContext>,
}

impl Links {
    /// Starts the reader and the writer of a connection on the calling thread.
    pub(super) fn run(self: Arc<Self>, link: &Arc<Link>, connection: NewConnection) {
        let link = link.clone();
        TaskQueue::begin(move |queue| {
            let generation = connection.resumes.generation;
            if let Some((writer, reader)) = self.writer_and_reader(&link, connection, queue) {
                link.own(generation, queue.spawn(writer));
                link.own(generation, queue.spawn(reader));
            }
        });
    }

    /// Like [`run`](Self::run), for a link that the runtime which makes the calls of `lane` may drive itself. See
    /// `runtime::io_delegation`.
    pub(super) fn run_for(
        self: Arc<Self>,
        lane: Lane,
        link: &Arc<Link>,
        connection: NewConnection,
    ) {
        let Some(socket) = connection.incoming.socket().cloned() else {
            return self.run(link, connection);
        };
        let (executors, generation) = (self.executors.clone(), connection.resumes.generation);
        if let Some((writer, reader)) = self.writer_and_reader(link, connection, TaskQueue::Others)
        {
            let both = async move { _ = tokio::join!(writer, reader) };
            let task = TaskQueue::Others.spawn(io_delegation::run(both, socket, executors, lane));
            link.own(generation, task);
        }
    }

    /// `None` if the link has no use for the connection any more. For a data link that this nest has dialled, the two
    /// futures use no timer.
    fn writer_and_reader(
        self: Arc<Self>,
        link: &Arc<Link>,
        NewConnection { incoming, outgoing, frames, resumes }: NewConnection,
        queue: TaskQueue,
    ) -> Option<(impl Future<Output = ()> + use<>, impl Future<Output = ()> + use<>)> {
        let Resumption { generation, writes_from, reads_from } = resumes;
        if link.kind == LinkKind::Data {
            outgoing.expect_acks_within(self.config.acks_within);
        }
        let outgoing = Arc::new(outgoing);
        if !link.buffer.connect(generation, &outgoing, writes_from) {
            self.on_break(link, generation);
            return None;
        }
        let (links, written) = (self.clone(), link.clone());
        let writer = async move {
            let end = written.buffer.write_all(generation, outgoing, queue, || written.healed());
            if let Err(e) = end.await {
                written.log_loss(&e);
                links.on_break(&written, generation);
            }
        };
        let read = link.clone();
        let reader = async move {
            let reading = Reading { decoder: frames, position: reads_from, context: None };
            if let Err(why) = self.read(&read, incoming, reading).await {
                count(&self.counts.bad);
                self.control.event(Event::BadFrame { from: Some(read.peer.name.clone()), why });
                return self.on_end(&read);
            }
            if read.serves_calls() {
                read.send_ack();
            }
            if read.serves_calls() || (read.kind == LinkKind::Control && read.buffer.is_finishing())
            {
                // The peer sends no more, but still reads the replies to its calls, or the last
                // frames of a link that was replaced.
                let written = async {
                    while !read.buffer.is_written() {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                };
                let _ = tokio::time::timeout(LAST_REPLIES, written).await;
            }
            self.on_break(&read, generation);
        };
        Some((writer, reader))
    }

    /// Reads a connection until the peer closes it or the network fails. Returns an error only if the
    /// peer violated the protocol.
    async fn read(
        &self,
        link: &Arc<Link>,
        mut incoming: Incoming,
        mut reading: Reading,
    ) -> Result<(), String> {
        let _only_reader = link.inflow.reader.lock().await;
        incoming.allow_full_records();
        reading.decoder.allow(MAX_FRAME);
        // The number of reads and frames since this task last waited.
        let (mut reads, mut frames) = (0, 0);
        let mut first_read_at = link.received_at();
        loop {
            frames += self.dispatch(link, &mut reading)?;
            while link.kind == LinkKind::Control && self.control.is_full() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            link.healed().await;
            let received = incoming.try_read(reading.decoder.room());
            match &received {
                Ok(0) => return Ok(()),
                Ok(_) => {
                    link.note_received();
                    if reads == 0 {
                        first_read_at = link.received_at();
                    }
                    reads += 1;
                    if reads < READS_IN_A_ROW && link.received_at() < first_read_at + TIME_SLICE {
                        continue;
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) if e.kind() == io::ErrorKind::InvalidData => return Err(e.to_string()),
                Err(e) => {
                    link.log_loss(e);
                    return Ok(());
                }
            }
            link.note_frames(std::mem::take(&mut frames));
            reads = 0;
            if received.is_ok() {
                tokio::task::yield_now().await;
            } else if incoming.readable().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Dispatches all complete frames, and returns their number without the acknowledgements and time marks.
    fn dispatch(&self, link: &Arc<Link>, reading: &mut Reading) -> Result<usize, String> {
        if reading.decoder.is_empty() {
            return Ok(0);
        }
        if link.kind == LinkKind::Control {
            return self.dispatch_control(link, &mut reading.decoder);
        }
        // The link's last connection may have brought the first bytes of this one.
        let received = link.inflow.received();
        reading.position += reading.decoder.skip(received.saturating_sub(reading.position));
        link.alone.store(reading.decoder.holds_one(TimeMark::is_frame), Ordering::Relaxed);
        let mut dispatched = Ok(0);
        // Only for this batch of frames, so that links don't keep the data plane alive.
        self.data.hold(&mut |held| {
            dispatched = self.dispatch_data(held.unwrap_or(&*self.data), link, reading);
        });
        if reading.position > received {
            self.note_dispatched(link, reading.position, dispatched == Ok(0));
        }
        dispatched
    }

    fn dispatch_control(&self, link: &Link, decoder: &mut FrameDecoder) -> Result<usize, String> {
        let on_frame = |frame: &[u8]| {
            if LinkKind::of(frame) != Some(LinkKind::Control) {
                return count(&self.counts.skipped);
            }
            // Copy the frame. A reference would keep the whole read buffer alive for as long as the
            // protocol core holds the frame.
            let frame = Bytes::copy_from_slice(frame);
            self.control.submit(Input::Frame { from: link.peer.id, frame });
        };
        decoder.all(on_frame).map(|_| 0).map_err(|e| e.to_string())
    }

    fn dispatch_data(
        &self,
        data: &dyn DataSink,
        link: &Arc<Link>,
        Reading { decoder, position, context }: &mut Reading,
    ) -> Result<usize, String> {
        let data_link: Arc<dyn DataLink> = link.clone();
        let (mut frames, mut is_valid) = (0, true);
        let on_frame = |frame: &[u8]| {
            if let Some(Ack { position, unhandled_casts }) = Ack::decode(frame) {
                return is_valid &= link.buffer.acknowledge(position, unhandled_casts);
            }
            if let Some(mark) = TimeMark::decode(frame) {
                return link.send_times.on_mark(mark, self.now());
            }
            frames += 1;
            if LinkKind::of(frame) != Some(LinkKind::Data) {
                count(&self.counts.skipped);
            } else if TraceContext::is_frame(frame) {
                *context = TraceContext::decode(frame);
                if context.is_none() {
                    count(&self.counts.bad);
                }
            } else if let Some(parent) = context {
                data.on_traced(&data_link, parent, frame);
                *context = None;
            } else {
                data.on_frame(&data_link, frame);
            }
        };
        *position += decoder.all(on_frame).map_err(|e| e.to_string())? as u64;
        if is_valid {
            Ok(frames)
        } else {
            Err("it has acknowledged bytes that were never sent".into())
        }
    }
}
