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

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::{Buf, BufMut, BytesMut};
use flock_proto::wire::TraceContext;
use flock_proto::{NestId, Time};
use tokio::sync::Notify;

use crate::base::runtime::lock;
use crate::base::runtime::threads::TaskQueue;
use crate::cluster::security::secure_stream::Outgoing;
use crate::cluster::transport::frame::{MAX_FRAME, PREFIX, boundary};
use crate::cluster::transport::interface::{DataLink, LinkError, LinkId};
use crate::cluster::transport::link::Link;

/// Once this many bytes are buffered, `append` flushes without waiting for the writer task.
const MAX_BATCH: usize = 12 * 1024;

/// The smallest batch that `append` flushes while more frames are expected, in bytes. Smaller
/// batches don't pay off, because a socket write costs as much as appending a dozen frames.
const MIN_BATCH: usize = 1400;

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
        let flush_at = || match calls_in_flight {
            _ if self.partition.is_cut(self.peer.name.as_str()) => usize::MAX,
            // This link carries replies. Flush once two thirds of a typical batch of calls are
            // answered: if reads average 30 calls, flush after 20 replies. The peer can then send
            // new calls while this nest computes the remaining replies.
            0 if self.serves_calls() => {
                let calls = self.frames_per_read.load(Ordering::Relaxed);
                (size_of(calls) / 3 * 2).clamp(MIN_BATCH, MAX_BATCH)
            }
            0 => MAX_BATCH,
            1 => 0,
            // The sender has `calls_in_flight` calls in progress. Flush once 40 % of them are buffered, so
            // that the peer can start on these while the sender makes the rest.
            _ => (size_of(calls_in_flight as usize) / 5 * 2).clamp(MIN_BATCH, MAX_BATCH),
        };
        let is_due =
            |buffered| (calls_in_flight == 1 || buffered >= MIN_BATCH) && buffered >= flush_at();
        self.buffer.append(head, body, is_due)
    }

    fn append_traced(
        &self,
        context: Option<&TraceContext>,
        calls_in_flight: u32,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), LinkError> {
        match context.filter(|_| head.len() + body.len() <= MAX_FRAME) {
            Some(context) => {
                self.buffer.append_after(Some(&context.encode()), head, body, |_| false)
            }
            None => self.append_with_hint(calls_in_flight, head, body),
        }
    }

    fn came_alone(&self) -> bool {
        self.alone.load(Ordering::Relaxed)
    }

    fn frame_received_at(&self) -> Option<Time> {
        Some(self.received_at())
    }

    fn is_over_high_water(&self) -> bool {
        self.buffer.is_high()
    }

    fn drained(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.buffer.drained())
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
    limit: usize,
    written: Arc<WriteCounts>,
    /// The number of buffered bytes, or 0 if the link accepts no more frames. Updated when the lock
    /// is released, so that callers can read it without the lock.
    level: AtomicUsize,
    wake: Notify,
    drained: Notify,
}

#[derive(Default)]
struct State {
    /// Frames with their length prefixes. The first `torn` bytes are the rest of a frame that was
    /// partly sent.
    buffer: BytesMut,
    torn: usize,
    phase: BufferPhase,
    /// The sending half of the connection, set when the link opens. After `finish`, it is dropped
    /// as soon as all frames are sent, so that the peer sees EOF.
    stream: Option<Arc<Outgoing>>,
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
    pub(crate) fn new(limit: usize, written: Arc<WriteCounts>) -> Self {
        Self {
            state: Mutex::default(),
            limit,
            written,
            level: AtomicUsize::new(0),
            wake: Notify::new(),
            drained: Notify::new(),
        }
    }

    /// Appends one frame, given in two pieces. If the number of buffered bytes `is_due`, the calling
    /// thread also writes them to the socket.
    #[inline(always)]
    fn append(
        &self,
        head: &[u8],
        body: &[u8],
        is_due: impl FnOnce(usize) -> bool,
    ) -> Result<(), LinkError> {
        self.append_after(None, head, body, is_due)
    }

    /// Like `append`, but puts the short frame `first` directly before the other frame.
    #[inline(always)]
    fn append_after(
        &self,
        first: Option<&[u8]>,
        head: &[u8],
        body: &[u8],
        is_due: impl FnOnce(usize) -> bool,
    ) -> Result<(), LinkError> {
        let mut state = lock(&self.state);
        if state.phase != BufferPhase::Open {
            return Err(LinkError::Closed);
        }
        let (waiting, len) = (state.buffer.len(), head.len() + body.len());
        // An empty buffer accepts a frame of any size. Otherwise the largest frames could never be
        // sent, because they exceed a data link's buffer limit.
        if waiting > 0 && waiting + PREFIX + len > self.limit {
            return Err(LinkError::Full);
        }
        if let Some(first) = first {
            state.buffer.put_u32_le(first.len() as u32);
            state.buffer.put_slice(first);
        }
        let prefix = u32::try_from(len).map_err(|_| LinkError::Full)?.to_le_bytes();
        state.buffer.extend_from_slice(&prefix);
        state.buffer.extend_from_slice(head);
        state.buffer.extend_from_slice(body);
        if is_due(state.buffer.len()) {
            // Errors can be ignored here, because the writer task will hit them too.
            let _ = state.write(&self.written);
        }
        let wake = waiting == 0 && !state.buffer.is_empty();
        self.note_level(&state);
        drop(state);
        if wake {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Whether the buffer has reached its high-water mark, which is a quarter of its limit.
    pub(crate) fn is_high(&self) -> bool {
        self.level.load(Ordering::Relaxed) >= self.limit.div_ceil(4)
    }

    /// How many bytes wait to be sent.
    #[cfg(feature = "metrics")]
    pub(crate) fn level(&self) -> usize {
        self.level.load(Ordering::Relaxed)
    }

    /// Whether all frames have been written.
    pub(crate) fn is_idle(&self) -> bool {
        let state = lock(&self.state);
        state.phase == BufferPhase::Closed || state.buffer.is_empty()
    }

    /// Whether [`finish`](Self::finish) was called, and the link isn't closed yet.
    pub(crate) fn is_finishing(&self) -> bool {
        lock(&self.state).phase == BufferPhase::Finishing
    }

    pub(crate) async fn drained(&self) {
        loop {
            let drained = self.drained.notified();
            tokio::pin!(drained);
            // Registers before checking, so that no notification is missed in between.
            drained.as_mut().enable();
            if !self.is_high() {
                return;
            }
            drained.await;
        }
    }

    /// Rejects new frames. The writer task returns once the buffered frames are sent.
    pub(crate) fn finish(&self) {
        let mut state = lock(&self.state);
        if state.phase == BufferPhase::Open {
            state.phase = BufferPhase::Finishing;
            self.note_level(&state);
        }
        drop(state);
        self.wake.notify_one();
        self.drained.notify_waiters();
    }

    /// Rejects new frames and stops writing. Returns the completely unsent frames, with their
    /// length prefixes, or `None` if the link was already closed.
    pub(crate) fn close(&self) -> Option<BytesMut> {
        let mut state = lock(&self.state);
        if state.phase == BufferPhase::Closed {
            return None;
        }
        state.phase = BufferPhase::Closed;
        state.stream = None;
        let torn = state.torn.min(state.buffer.len());
        state.buffer.advance(torn);
        state.torn = 0;
        let unwritten = std::mem::take(&mut state.buffer);
        self.note_level(&state);
        drop(state);
        self.wake.notify_one();
        self.drained.notify_waiters();
        Some(unwritten)
    }

    /// Sends frames until the link is finished or fails. Awaits `before_write` before each write, which
    /// lets tests hold up the link.
    pub(crate) async fn write_all<F: Future<Output = ()>>(
        &self,
        stream: Arc<Outgoing>,
        queue: TaskQueue,
        before_write: impl Fn() -> F,
    ) -> io::Result<()> {
        lock(&self.state).stream = Some(stream.clone());
        loop {
            before_write().await;
            let flushed = self.flush();
            if !self.is_high() {
                self.drained.notify_waiters();
            }
            match flushed {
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

    /// Writes some of the buffered bytes. Returns `None` if bytes remain, and otherwise the link's
    /// `BufferPhase` (open, finishing or closed).
    fn flush(&self) -> io::Result<Option<BufferPhase>> {
        let mut state = lock(&self.state);
        let written = state.write(&self.written);
        self.note_level(&state);
        written?;
        if !state.buffer.is_empty() {
            return Ok(None);
        }
        if state.buffer.try_reclaim(1 << 20) {
            // Frees the memory of a buffer that has become large.
            state.buffer = BytesMut::new();
        }
        if state.phase != BufferPhase::Open {
            state.stream = None;
        }
        Ok(Some(state.phase))
    }

    fn note_level(&self, state: &State) {
        // Report 0 if the link accepts no more frames, so that senders don't wait for it to drain.
        let level = if state.phase == BufferPhase::Open { state.buffer.len() } else { 0 };
        self.level.store(level, Ordering::Relaxed);
    }
}

impl State {
    /// Writes some of the buffered bytes, without waiting.
    fn write(&mut self, written: &WriteCounts) -> io::Result<()> {
        if let Some(stream) = self.stream.as_ref().filter(|_| !self.buffer.is_empty()) {
            let n = stream.try_write(&self.buffer)?;
            written.writes.fetch_add(1, Ordering::Relaxed);
            written.bytes.fetch_add(n as u64, Ordering::Relaxed);
            self.torn = step(&mut self.buffer, self.torn, n);
        }
        Ok(())
    }
}

/// Drops the first `n` bytes, which have been written. Returns how many of the remaining bytes
/// belong to a frame that was partly sent.
fn step(buffer: &mut BytesMut, torn: usize, n: usize) -> usize {
    if n >= buffer.len() {
        buffer.clear();
        return 0;
    }
    let next = boundary(buffer, torn, n);
    buffer.advance(n);
    next - n
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::sockets::tcp;
    use crate::cluster::transport::send_buffer::*;

    #[test]
    fn a_full_buffer_rejects_frames_and_keeps_its_content() {
        let out = SendBuffer::new(100, Arc::default());
        assert_eq!(out.append(b"head", &[0; 60], |_| false), Ok(()));
        assert_eq!(out.append(b"head", &[0; 60], |_| false), Err(LinkError::Full));
        assert!(out.is_high());
        assert_eq!(out.close().map(|b| b.len()), Some(68));
        assert_eq!(out.append(b"", b"", |_| false), Err(LinkError::Closed));
        assert_eq!(out.close(), None);
    }

    /// The buffer must drop its stream after the last frame. Otherwise the peer wouldn't see EOF
    /// until the link is closed.
    #[tokio::test]
    async fn a_finished_buffer_is_sent_and_keeps_no_stream() {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (_, outgoing) = crate::cluster::security::secure_stream::plain(tcp::split(stream));
        let (out, outgoing) = (SendBuffer::new(100, Arc::default()), Arc::new(outgoing));
        out.append(b"head", b"body", |_| false).unwrap();
        out.finish();
        let before_write = || std::future::ready(());
        out.write_all(outgoing.clone(), TaskQueue::Others, before_write).await.unwrap();
        assert!(out.is_idle() && out.written.read() == [1, 12]);
        assert_eq!(Arc::strong_count(&outgoing), 1);
    }

    #[test]
    fn an_empty_buffer_accepts_a_frame_of_any_size() {
        let out = SendBuffer::new(100, Arc::default());
        assert_eq!(out.append(&[], &[0; 5000], |_| false), Ok(()));
    }

    #[test]
    fn a_partly_sent_frame_is_not_returned() {
        let mut buffer = BytesMut::new();
        for frame in [&b"abc"[..], b"defgh"] {
            buffer.put_u32_le(frame.len() as u32);
            buffer.put_slice(frame);
        }
        let torn = step(&mut buffer, 0, 5);
        assert_eq!(torn, 2);
        let out = SendBuffer::new(100, Arc::default());
        *lock(&out.state) = State { buffer, torn, ..State::default() };
        assert_eq!(out.close().as_deref(), Some(&b"\x05\0\0\0defgh"[..]));
    }
}
