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
use crate::cluster::transport::count;
use crate::cluster::transport::frame::{FrameDecoder, KEEP_ALIVE, MAX_FRAME};
use crate::cluster::transport::handshake::NewConnection;
use crate::cluster::transport::hello::LinkKind;
use crate::cluster::transport::interface::{DataLink, DataSink};
use crate::cluster::transport::link::Link;
use crate::cluster::transport::links::Links;

/// After this many reads without waiting, the reader yields to the other tasks of its thread.
const READS_IN_A_ROW: u32 = 16;

/// How long to keep sending after a peer half-closes the connection.
const LAST_REPLIES: Duration = Duration::from_millis(500);

impl Links {
    /// Starts the reader and the writer of an open link on the calling thread.
    pub(super) fn run(self: Arc<Self>, link: &Arc<Link>, connection: NewConnection) {
        let link = link.clone();
        TaskQueue::begin(move |queue| {
            let (writer, reader) = self.writer_and_reader(&link, connection, queue);
            link.own(queue.spawn(writer));
            link.own(queue.spawn(reader));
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
        let executors = self.executors.clone();
        let (writer, reader) = self.writer_and_reader(link, connection, TaskQueue::Others);
        let both = async move { _ = tokio::join!(writer, reader) };
        link.own(TaskQueue::Others.spawn(io_delegation::run(both, socket, executors, lane)));
    }

    /// For a data link that this nest has dialled, the two futures use no timer.
    fn writer_and_reader(
        self: Arc<Self>,
        link: &Arc<Link>,
        NewConnection { incoming, outgoing, frames }: NewConnection,
        queue: TaskQueue,
    ) -> (impl Future<Output = ()> + use<>, impl Future<Output = ()> + use<>) {
        if link.kind == LinkKind::Data {
            outgoing.expect_acks_within(self.config.acks_within);
        }
        let (links, written) = (self.clone(), link.clone());
        let writer = async move {
            let healed = || written.partition.healed(written.peer.name.as_str());
            let end = written.buffer.write_all(Arc::new(outgoing), queue, healed).await;
            if let Err(e) = end {
                written.log_loss(&e);
                links.on_end(&written);
            }
        };
        let read = link.clone();
        let reader = async move {
            if let Err(why) = self.read(&read, incoming, frames).await {
                count(&self.counts.bad);
                self.control.event(Event::BadFrame { from: Some(read.peer.name.clone()), why });
            } else if read.serves_calls()
                || (read.kind == LinkKind::Control && read.buffer.is_finishing())
            {
                // The peer sends no more, but still reads the replies to its calls, or the last
                // frames of a link that was replaced.
                let written = async {
                    while !read.buffer.is_idle() {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                };
                let _ = tokio::time::timeout(LAST_REPLIES, written).await;
            }
            self.on_end(&read);
        };
        (writer, reader)
    }

    /// Reads a link until the peer closes it or the network fails. Returns an error only if the
    /// peer violated the protocol.
    async fn read(
        &self,
        link: &Arc<Link>,
        mut incoming: Incoming,
        mut decoder: FrameDecoder,
    ) -> Result<(), String> {
        incoming.allow_full_records();
        decoder.allow(MAX_FRAME);
        // The number of reads and frames since this task last waited.
        let (mut reads, mut frames) = (0, 0);
        let mut context = None;
        loop {
            frames += self.dispatch(link, &mut decoder, &mut context)?;
            while link.kind == LinkKind::Control && self.control.is_full() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            link.partition.healed(link.peer.name.as_str()).await;
            let received = incoming.try_read(decoder.room());
            match &received {
                Ok(0) => return Ok(()),
                Ok(_) => {
                    link.note_received();
                    reads += 1;
                    if reads < READS_IN_A_ROW {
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

    /// Dispatches all complete frames, and returns their number. A trace context applies to the
    /// next frame, so `context` stores it until that frame arrives.
    fn dispatch(
        &self,
        link: &Arc<Link>,
        frames: &mut FrameDecoder,
        context: &mut Option<TraceContext>,
    ) -> Result<usize, String> {
        link.alone.store(frames.holds_one(), Ordering::Relaxed);
        let mut dispatched = Ok(0);
        let mut batch = |held: Option<&dyn DataSink>| {
            dispatched = self.dispatch_to(held.unwrap_or(&*self.data), link, frames, context);
        };
        match link.kind {
            // Only for this batch of frames, so that links don't keep the data plane alive.
            LinkKind::Data => self.data.hold(&mut batch),
            LinkKind::Control => batch(None),
        }
        dispatched
    }

    fn dispatch_to(
        &self,
        data: &dyn DataSink,
        link: &Arc<Link>,
        frames: &mut FrameDecoder,
        context: &mut Option<TraceContext>,
    ) -> Result<usize, String> {
        let data_link: Arc<dyn DataLink> = link.clone();
        let on_frame = |frame: &[u8]| match link.kind {
            kind if LinkKind::of(frame) != Some(kind) => count(&self.counts.skipped),
            // Copy the frame. A reference would keep the whole read buffer alive for as long as the
            // protocol core holds the frame.
            LinkKind::Control => {
                let frame = Bytes::copy_from_slice(frame);
                self.control.submit(Input::Frame { from: link.peer.id, frame });
            }
            LinkKind::Data if frame == KEEP_ALIVE => {}
            LinkKind::Data if TraceContext::is_frame(frame) => {
                *context = TraceContext::decode(frame);
                if context.is_none() {
                    count(&self.counts.bad);
                }
            }
            LinkKind::Data => {
                let Some(parent) = context else { return data.on_frame(&data_link, frame) };
                data.on_traced(&data_link, parent, frame);
                *context = None;
            }
        };
        frames.all(on_frame).map_err(|e| e.to_string())
    }
}
