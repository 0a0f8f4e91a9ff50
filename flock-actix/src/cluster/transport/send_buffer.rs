//! The send buffer of a link. Senders append frames to it, and one write to the socket sends all
//! frames that are buffered.
//!
//! Normally the link's writer task flushes the buffer after the senders have run. Once enough bytes
//! are buffered, the appending thread flushes it instead. This lets the peer start on the first
//! frames while more are being produced.
//!
//! The buffer is locked during a write, but a write never waits for the network. Most links are
//! used by a single thread, so there is hardly any contention.
//!
//! A single call or reply is flushed at once. Always waiting for a full batch would be slow,
//! because even 64 concurrent calls don't fill one. They would all travel together, and each nest
//! would sit idle while the other works.
//!
//! A data link keeps its written bytes until the peer has acknowledged them, so that it can write them again to its next
//! connection. A *position* counts the bytes of a link from its first frame on.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::{Buf, BufMut, BytesMut};
use flock_proto::wire::TraceContext;
use flock_proto::{NestId, Time};
use tokio::sync::Notify;

use crate::base::runtime::lock;
use crate::base::runtime::threads::TaskQueue;
use crate::base::spare_buffers;
use crate::cluster::memory::messages::{MessageBudget, QueueCharge};
use crate::cluster::security::secure_stream::Outgoing;
use crate::cluster::transport::frame::{MAX_FRAME, PREFIX, frames};
use crate::cluster::transport::interface::{
    DataLink, LinkError, LinkId, Undelivered, UnhandledCast,
};
use crate::cluster::transport::link::Link;
use crate::cluster::transport::send_times::{RESOLUTION, TimeMark};

/// `append` flushes a full batch without waiting for the writer task. A full batch has the size of this many frames,
/// but at least [`SMALL_BATCH`] and at most [`LARGE_BATCH`] bytes.
const FRAMES_IN_BATCH: usize = 64;
const SMALL_BATCH: usize = 12 * 1024;
const LARGE_BATCH: usize = 64 * 1024;

/// The smallest batch that `append` flushes while more frames are expected, in bytes. Smaller
/// batches don't pay off, because a socket write costs as much as appending a dozen frames.
const MIN_BATCH: usize = 1400;

/// A buffer of this capacity or more shrinks once it is nearly empty.
const SHRINKS_FROM: usize = 256 * 1024;

/// More than all that `append` adds to a frame, in bytes.
const MAX_OVERHEAD: usize = 1024;

/// A data link may always buffer this much, however full the nest's other queues are.
const RESERVED: usize = 1 << 20;

impl DataLink for Link {
    fn id(&self) -> LinkId {
        self.id
    }

    fn peer(&self) -> NestId {
        self.peer.id
    }

    fn append_with_hint(
        &self,
        calls_in_flight: u32,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), LinkError> {
        let length = head.len().saturating_add(body.len());
        if length > MAX_FRAME {
            return Err(LinkError::Full);
        }
        let size_of = |frames: usize| frames.saturating_mul(PREFIX + length);
        let full = || size_of(FRAMES_IN_BATCH).clamp(SMALL_BATCH, LARGE_BATCH);
        let flush_at = || match calls_in_flight {
            _ if self.is_cut() => usize::MAX,
            // This link carries replies. Flush once two thirds of a typical batch of calls are
            // answered: if reads average 30 calls, flush after 20 replies. The peer can then send
            // new calls while this nest computes the remaining replies.
            0 if self.serves_calls() => {
                let calls = self.frames_per_read.load(Ordering::Relaxed);
                (size_of(calls) / 3 * 2).clamp(MIN_BATCH, full())
            }
            0 => full(),
            1 => 0,
            // The sender has `calls_in_flight` calls in progress. Flush once 40 % of them are buffered, so
            // that the peer can start on these while the sender makes the rest.
            _ => (size_of(calls_in_flight as usize) / 5 * 2).clamp(MIN_BATCH, full()),
        };
        let is_due =
            |buffered| (calls_in_flight == 1 || buffered >= MIN_BATCH) && buffered >= flush_at();
        self.buffer.append(self.mark_for_call(), None, head, body, is_due)
    }

    fn append_traced(
        &self,
        context: Option<&TraceContext>,
        calls_in_flight: u32,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), LinkError> {
        match context.filter(|_| head.len() + body.len() <= MAX_FRAME) {
            Some(context) => self.buffer.append(
                self.mark_for_call(),
                Some(&context.encode()),
                head,
                body,
                |_| false,
            ),
            None => self.append_with_hint(calls_in_flight, head, body),
        }
    }

    fn came_alone(&self) -> bool {
        self.alone.load(Ordering::Relaxed)
    }

    fn frame_sent_at(&self) -> Option<Time> {
        let marked = self.send_times.current().filter(|_| !self.dialled);
        Some(marked.unwrap_or_else(|| self.received_at()))
    }

    fn is_over_high_water(&self) -> bool {
        self.buffer.is_large.load(Ordering::Relaxed) && !lock(&self.buffer.state).has_room(true)
    }

    fn backlog(&self) -> usize {
        self.buffer.level()
    }

    fn is_acknowledged(&self) -> bool {
        let state = lock(&self.buffer.state);
        state.phase != BufferPhase::Closed && state.is_idle()
    }

    fn note_cast(&self) -> Option<UnhandledCast> {
        Some(self.inflow.unhandled_casts.clone())
    }
}

#[derive(Debug, Default)]
pub(crate) struct WriteCounts {
    writes: AtomicU64,
    bytes: AtomicU64,
}

impl WriteCounts {
    pub(crate) fn read(&self) -> [u64; 2] {
        [&self.writes, &self.bytes].map(|n| n.load(Ordering::Relaxed))
    }
}

pub(crate) struct SendBuffer {
    state: Mutex<State>,
    /// Up to this size, no limit needs to be checked.
    reserved: usize,
    /// Whether the buffer is larger than that. Each cast checks this first, to avoid the lock.
    is_large: AtomicBool,
    written: Arc<WriteCounts>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// Frames with their length prefixes.
    buffer: BytesMut,
    /// The position of the buffer's first byte.
    start: u64,
    /// How many of its bytes were written to the current connection.
    cursor: usize,
    /// The highest position that was written to any connection.
    reached: u64,
    acknowledged: u64,
    /// The positions of the last run of this nest's own acknowledgements, which the peer needn't acknowledge.
    own_acks: std::ops::Range<u64>,
    /// What the peer's last acknowledgement has said.
    unhandled_casts: u32,
    /// The time in the last mark that was appended.
    marked_at: Option<Time>,
    /// `None` for a control link, which keeps no written bytes.
    charge: Option<QueueCharge>,
    phase: BufferPhase,
    /// The sending half of the connection. After `finish`, it is dropped as soon as all frames are sent, so that the
    /// peer sees EOF.
    stream: Option<Arc<Outgoing>>,
    /// Counts the link's connections, so that the tasks of an old one can't affect the next.
    generation: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum BufferPhase {
    #[default]
    Open,
    /// New frames are rejected, and the buffered ones are still sent.
    Finishing,
    Closed,
}

impl SendBuffer {
    pub(crate) fn for_control(limit: usize) -> Self {
        Self::new(limit, None, Arc::default())
    }

    pub(crate) fn for_data(budget: &Arc<MessageBudget>, written: Arc<WriteCounts>) -> Self {
        Self::new(RESERVED.min(budget.link), Some(QueueCharge::new(budget)), written)
    }

    fn new(reserved: usize, charge: Option<QueueCharge>, written: Arc<WriteCounts>) -> Self {
        let state = Mutex::new(State { charge, ..State::default() });
        Self { state, reserved, is_large: AtomicBool::new(false), written, wake: Notify::new() }
    }

    /// Appends one frame, given in two pieces, and the short frame `first` directly before it. If the number of
    /// unwritten bytes `is_due`, the calling thread also writes them to the socket.
    #[inline(always)]
    fn append(
        &self,
        mark: Option<TimeMark>,
        first: Option<&[u8]>,
        head: &[u8],
        body: &[u8],
        is_due: impl FnOnce(usize) -> bool,
    ) -> Result<(), LinkError> {
        let mut state = lock(&self.state);
        if state.phase != BufferPhase::Open {
            return Err(LinkError::Closed);
        }
        let length = head.len() + body.len();
        let is_large = state.buffer.len() + length > self.reserved;
        if is_large && !state.has_room(false) {
            return Err(LinkError::Full);
        }
        let was_written = state.unwritten() == 0;
        if state.buffer.capacity() - state.buffer.len() < length {
            // A time mark and a trace context may come before the frame.
            spare_buffers::try_grow(&mut state.buffer, length + MAX_OVERHEAD);
        }
        if let Some(mark) = mark {
            state.put_mark(mark);
        }
        if let Some(first) = first {
            state.put(first);
        }
        state.buffer.extend_from_slice(&(length as u32).to_le_bytes());
        state.buffer.extend_from_slice(head);
        state.buffer.extend_from_slice(body);
        if is_large {
            self.note_size(&mut state);
        }
        if is_due(state.unwritten()) {
            // Errors can be ignored here, because the writer task will hit them too.
            let _ = state.write(&self.written);
        }
        let wake = was_written && state.unwritten() > 0;
        drop(state);
        if wake {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Appends an acknowledgement, even if the buffer is full.
    pub(super) fn append_ack(&self, mark: TimeMark, frame: &[u8]) {
        let mut state = lock(&self.state);
        if state.phase == BufferPhase::Open {
            let before = state.end();
            state.put_mark(mark);
            state.put(frame);
            let first = if state.own_acks.end == before { state.own_acks.start } else { before };
            state.own_acks = first..state.end();
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Drops the bytes before `position`, which the peer has received. Returns `false` if these were never sent.
    pub(super) fn acknowledge(&self, position: u64, unhandled_casts: u32) -> bool {
        let mut state = lock(&self.state);
        if position > state.reached {
            return false;
        }
        if position >= state.acknowledged && state.phase != BufferPhase::Closed {
            (state.acknowledged, state.unhandled_casts) = (position, unhandled_casts);
            state.drop_acknowledged();
            self.note_size(&mut state);
        }
        true
    }

    /// Whether a peer that has received this many bytes can get all the others.
    pub(super) fn can_resume_at(&self, position: u64) -> bool {
        let state = lock(&self.state);
        (state.acknowledged..=state.reached).contains(&position)
    }

    /// How many bytes are buffered.
    pub(crate) fn level(&self) -> usize {
        let state = lock(&self.state);
        if state.is_idle() { 0 } else { state.buffer.len() }
    }

    /// Whether all frames have been written, and on a data link also acknowledged.
    pub(crate) fn is_idle(&self) -> bool {
        lock(&self.state).is_idle()
    }

    pub(super) fn is_written(&self) -> bool {
        lock(&self.state).unwritten() == 0
    }

    pub(super) fn is_connected(&self) -> bool {
        lock(&self.state).stream.is_some()
    }

    /// Whether [`finish`](Self::finish) was called, and the link isn't closed yet.
    pub(crate) fn is_finishing(&self) -> bool {
        lock(&self.state).phase == BufferPhase::Finishing
    }

    /// Rejects new frames. The writer task returns once the buffered frames are sent.
    pub(crate) fn finish(&self) {
        let mut state = lock(&self.state);
        if state.phase == BufferPhase::Open {
            state.phase = BufferPhase::Finishing;
        }
        drop(state);
        self.wake.notify_one();
    }

    /// Rejects new frames and stops writing. Returns `None` if the link was already closed.
    pub(crate) fn close(&self) -> Option<Undelivered> {
        let mut state = lock(&self.state);
        if std::mem::replace(&mut state.phase, BufferPhase::Closed) == BufferPhase::Closed {
            return None;
        }
        (state.stream, state.cursor) = (None, 0);
        let mut unsent = std::mem::take(&mut state.buffer);
        self.note_size(&mut state);
        if state.charge.is_none() {
            return Some(Undelivered::default());
        }
        unsent.advance((state.acknowledged - state.start) as usize);
        let sent = sent_frames(&unsent, (state.reached - state.acknowledged) as usize);
        let unacknowledged = unsent.split_to(sent);
        let last_sent_mark = frames(&unacknowledged).filter_map(TimeMark::decode).last();
        let unsent_since = last_sent_mark.map(|mark| mark.sent_at).or(state.marked_at);
        Some(Undelivered {
            unacknowledged,
            unsent,
            unsent_since,
            unhandled_casts: state.unhandled_casts,
        })
    }

    pub(super) fn generation(&self) -> u64 {
        lock(&self.state).generation
    }

    /// Gives up the current connection. Returns the number of the next one.
    pub(super) fn disconnect(&self) -> u64 {
        let mut state = lock(&self.state);
        state.stream = None;
        state.generation += 1;
        state.generation
    }

    /// Writes to `stream` from now on, beginning at `position`. Returns `false` if the connection is out of date.
    pub(super) fn connect(&self, generation: u64, stream: &Arc<Outgoing>, position: u64) -> bool {
        let mut state = lock(&self.state);
        let is_valid = state.generation == generation
            && state.phase != BufferPhase::Closed
            && (state.acknowledged..=state.reached).contains(&position);
        if is_valid {
            (state.acknowledged, state.cursor) = (position, (position - state.start) as usize);
            state.drop_acknowledged();
            self.note_size(&mut state);
            state.stream = Some(stream.clone());
        }
        is_valid
    }

    /// Sends frames until the link is finished or its connection ends. Awaits `before_write` before each write, which
    /// lets tests hold up the link.
    pub(super) async fn write_all<F: Future<Output = ()>>(
        &self,
        generation: u64,
        stream: Arc<Outgoing>,
        queue: TaskQueue,
        before_write: impl Fn() -> F,
    ) -> io::Result<()> {
        loop {
            before_write().await;
            match self.flush(generation) {
                Ok(None) => {}
                Ok(Some(BufferPhase::Open)) => {
                    self.wake.notified().await;
                    // Yield, so that other tasks can add frames to this write. `TaskQueue::Actors`
                    // needs no yield, because it runs tasks in the order in which they were woken.
                    // The last read woke the actors before this task, so they have already run.
                    if queue == TaskQueue::Others {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(Some(BufferPhase::Finishing | BufferPhase::Closed)) => return Ok(()),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => stream.writable().await?,
                Err(e) => return Err(e),
            }
        }
    }

    /// Writes some of the buffered bytes. Returns `None` if bytes remain, and otherwise the link's phase.
    fn flush(&self, generation: u64) -> io::Result<Option<BufferPhase>> {
        let mut state = lock(&self.state);
        if state.generation != generation {
            // The next connection's writer may have been meant.
            self.wake.notify_one();
            return Ok(Some(BufferPhase::Closed));
        }
        state.write(&self.written)?;
        if state.unwritten() > 0 {
            return Ok(None);
        }
        if state.phase != BufferPhase::Open {
            state.stream = None;
        }
        Ok(Some(state.phase))
    }

    fn note_size(&self, state: &mut State) {
        let size = state.buffer.len();
        state.charge.iter_mut().for_each(|charge| charge.set(size.saturating_sub(self.reserved)));
        self.is_large.store(size > self.reserved, Ordering::Relaxed);
    }
}

impl State {
    #[inline(always)]
    fn unwritten(&self) -> usize {
        self.buffer.len() - self.cursor
    }

    fn put(&mut self, frame: &[u8]) {
        self.buffer.put_u32_le(frame.len() as u32);
        self.buffer.put_slice(frame);
    }

    /// Appends the mark, unless the last one still applies.
    #[inline(always)]
    fn put_mark(&mut self, mark: TimeMark) {
        if self.marked_at.is_none_or(|last| mark.sent_at >= last + RESOLUTION) {
            self.marked_at = Some(mark.sent_at);
            self.put(&mark.encode());
        }
    }

    fn end(&self) -> u64 {
        self.start + self.buffer.len() as u64
    }

    fn is_idle(&self) -> bool {
        let end = self.end();
        let needed = if self.own_acks.end == end { self.own_acks.start } else { end };
        self.phase == BufferPhase::Closed || self.acknowledged >= needed
    }

    /// Whether a large buffer takes a further frame. Calls and answers get twice the room of casts.
    #[cold]
    fn has_room(&self, is_cast: bool) -> bool {
        let size = self.buffer.len();
        let Some(QueueCharge { budget, .. }) = &self.charge else { return size == 0 };
        let limit = if is_cast { budget.link } else { budget.link.saturating_mul(2) };
        size < limit && (size < RESERVED || budget.has_room(is_cast))
    }

    /// Writes some of the buffered bytes, without waiting.
    fn write(&mut self, written: &WriteCounts) -> io::Result<()> {
        if let Some(stream) = self.stream.as_ref().filter(|_| self.unwritten() > 0) {
            let length = stream.try_write(&self.buffer[self.cursor..])?;
            written.writes.fetch_add(1, Ordering::Relaxed);
            written.bytes.fetch_add(length as u64, Ordering::Relaxed);
            self.cursor += length;
            self.reached = self.reached.max(self.start + self.cursor as u64);
            if self.charge.is_none() {
                self.acknowledged = self.reached;
                self.drop_acknowledged();
            }
        }
        Ok(())
    }

    /// A late acknowledgement can cover bytes that the current connection hasn't had yet. These are still written,
    /// because the peer counts the bytes of a connection to learn their positions.
    fn drop_acknowledged(&mut self) {
        let length = self.cursor.min((self.acknowledged - self.start) as usize);
        self.buffer.advance(length);
        self.start += length as u64;
        self.cursor -= length;
        if self.buffer.len() < MIN_BATCH && self.buffer.try_reclaim(SHRINKS_FROM) {
            spare_buffers::shrink(&mut self.buffer);
        }
    }
}

/// The length of the frames that lie wholly within the first `written` bytes. The peer can't have read any other.
fn sent_frames(buffer: &[u8], written: usize) -> usize {
    let lengths = frames(&buffer[..written]).map(|frame| PREFIX + frame.len());
    lengths.sum()
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::sockets::tcp;
    use crate::cluster::transport::send_buffer::*;
    use crate::cluster::transport::send_times::SendTimes;

    fn data_buffer() -> SendBuffer {
        SendBuffer::for_data(&MessageBudget::with_limits(usize::MAX, 0, 100), Arc::default())
    }

    fn append(buffer: &SendBuffer, frame: &[u8]) -> Result<(), LinkError> {
        buffer.append(None, None, frame, &[], |_| false)
    }

    #[test]
    fn a_full_buffer_rejects_frames_and_keeps_its_content() {
        let out = data_buffer();
        assert_eq!(
            [(); 3].map(|()| append(&out, &[0; 120])),
            [Ok(()), Ok(()), Err(LinkError::Full)]
        );
        assert_eq!(out.close().map(|rest| rest.unsent.len()), Some(248));
        assert_eq!(append(&out, b""), Err(LinkError::Closed));
        assert!(out.close().is_none());
    }

    /// The buffer must drop its stream after the last frame. Otherwise the peer wouldn't see EOF
    /// until the link is closed.
    #[tokio::test]
    async fn a_finished_buffer_is_sent_and_keeps_no_stream() {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (_, outgoing) = crate::cluster::security::secure_stream::plain(tcp::split(stream));
        let (out, outgoing) = (SendBuffer::for_control(100), Arc::new(outgoing));
        append(&out, b"headbody").unwrap();
        out.finish();
        assert!(out.connect(0, &outgoing, 0));
        let before_write = || std::future::ready(());
        out.write_all(0, outgoing.clone(), TaskQueue::Others, before_write).await.unwrap();
        assert!(out.is_idle() && out.written.read() == [1, 12]);
        assert_eq!(Arc::strong_count(&outgoing), 1);
    }

    #[test]
    fn a_closed_buffer_tells_when_its_unsent_frames_were_appended() {
        let out = data_buffer();
        for (frame, micros) in [(b"a", 5000), (b"b", 5999), (b"c", 6000)] {
            let mark = SendTimes::default().mark(Time::from_micros(micros));
            out.append(Some(mark), None, frame, &[], |_| false).unwrap();
        }
        // The first mark and the first frame are sent.
        lock(&out.state).reached = 27;
        let rest = out.close().unwrap();
        let at = |micros| Some(Time::from_micros(micros));
        assert_eq!(
            Vec::from_iter(rest.unsent_frames()),
            [(&b"b"[..], at(5000)), (&b"c"[..], at(6000))]
        );
    }

    #[test]
    fn an_empty_buffer_accepts_a_frame_of_any_size() {
        for out in [data_buffer(), SendBuffer::for_control(100)] {
            assert_eq!(append(&out, &[0; 5000]), Ok(()));
        }
    }

    #[test]
    fn a_closed_buffer_tells_the_frames_that_may_have_arrived_from_those_that_cannot() {
        let out = data_buffer();
        [&b"a"[..], b"bc", b"def"].iter().for_each(|frame| append(&out, frame).unwrap());
        let mut state = lock(&out.state);
        (state.cursor, state.reached) = (17, 17);
        drop(state);
        assert!(out.acknowledge(5, 1) && !out.acknowledge(18, 0));
        let Undelivered { unacknowledged, unsent, unhandled_casts, .. } = out.close().unwrap();
        assert_eq!(&unacknowledged[..], b"\x02\0\0\0bc");
        assert_eq!((&unsent[..], unhandled_casts), (&b"\x03\0\0\0def"[..], 1));
    }
}
