//! One connection between two nests: a control link or a data link. The code that sends frames is
//! in `send_buffer`.

use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::BytesMut;
use flock_proto::{Peer, Time};
use tokio::task::AbortHandle;

use crate::base::runtime::clock::Clock;
use crate::base::runtime::lock;
use crate::cluster::transport::hello::LinkKind;
use crate::cluster::transport::interface::LinkId;
use crate::cluster::transport::partition::Partition;
use crate::cluster::transport::send_buffer::SendBuffer;

/// Upper limit for the moving average `frames_per_read`, which determines how many replies are
/// batched into one write. A higher limit would have no effect, because batches are also limited in
/// bytes.
const MAX_FRAMES_PER_READ: usize = 256;

/// One connection to a peer. Frames can be appended before the connection is open, but not after it
/// is closed.
pub(crate) struct Link {
    pub(super) id: LinkId,
    pub(crate) peer: Peer,
    pub(crate) kind: LinkKind,
    /// Whether this nest dialled the connection.
    pub(crate) dialled: bool,
    /// How many worker threads of the peer read data links.
    pub(crate) workers: u8,
    pub(crate) opened: Time,
    /// When data was last received from the peer, in microseconds.
    received_at: AtomicU64,
    /// Whether the last read returned exactly one frame.
    pub(super) alone: AtomicBool,
    /// A moving average of how many frames are read before the socket runs out of data.
    pub(super) frames_per_read: AtomicUsize,
    clock: Clock,
    pub(super) buffer: SendBuffer,
    pub(super) partition: Arc<Partition>,
    /// The reader and writer tasks. `None` once the connection has ended.
    tasks: Mutex<Option<Vec<AbortHandle>>>,
}

impl Link {
    pub(crate) fn new(
        id: LinkId,
        peer: Peer,
        (kind, workers): (LinkKind, u8),
        dialled: bool,
        buffer: SendBuffer,
        partition: Arc<Partition>,
        clock: Clock,
    ) -> Arc<Self> {
        let opened = clock.now();
        Arc::new(Self {
            id,
            peer,
            kind,
            dialled,
            workers,
            opened,
            received_at: AtomicU64::new(opened.as_micros()),
            alone: AtomicBool::new(false),
            frames_per_read: AtomicUsize::new(MAX_FRAMES_PER_READ),
            clock,
            buffer,
            partition,
            tasks: Mutex::new(Some(Vec::new())),
        })
    }

    pub(crate) fn serves_calls(&self) -> bool {
        self.kind == LinkKind::Data && !self.dialled
    }

    pub(crate) fn received_at(&self) -> Time {
        Time::from_micros(self.received_at.load(Ordering::Relaxed))
    }

    pub(super) fn note_received(&self) {
        self.received_at.store(self.clock.now().as_micros(), Ordering::Relaxed);
    }

    /// Records that this many frames arrived before the reader had to wait.
    pub(super) fn note_frames(&self, frames: usize) {
        if frames > 0 {
            let before = self.frames_per_read.load(Ordering::Relaxed);
            self.frames_per_read
                .store(before.midpoint(frames.min(MAX_FRAMES_PER_READ)), Ordering::Relaxed);
        }
    }

    /// Aborts the task when the connection ends, or at once if it has already ended.
    pub(crate) fn own(&self, task: AbortHandle) {
        let mut tasks = lock(&self.tasks);
        let Some(tasks) = &mut *tasks else { return task.abort() };
        tasks.retain(|t| !t.is_finished());
        tasks.push(task);
    }

    /// Closes both directions at once. Returns the unsent frames with their length prefixes,
    /// leaving out any frame that was partly sent. Returns `None` if the connection had already
    /// ended.
    pub(crate) fn end(&self) -> Option<BytesMut> {
        let unwritten = self.buffer.close();
        for task in lock(&self.tasks).take().into_iter().flatten() {
            task.abort();
        }
        unwritten
    }

    /// Logs the error if it is a timeout, which means that the network silently dropped the
    /// connection. Operators can then look for a firewall that drops idle connections.
    pub(super) fn log_loss(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut {
            let peer = &self.peer.name;
            tracing::info!(
                %peer,
                "closing a dead connection: the peer's system acknowledges no data, perhaps \
                 because a firewall or NAT dropped the connection"
            );
        }
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} link {} to {}", self.kind, self.id.0, self.peer.name)
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::{NestId, NestName};

    use crate::cluster::transport::link::*;

    #[tokio::test]
    async fn tasks_are_aborted_when_their_connection_ends_or_has_ended() {
        let peer = Peer {
            id: NestId(1),
            name: NestName::new("a").unwrap(),
            address: "127.0.0.1:1".into(),
        };
        let (out, wall) = (SendBuffer::new(100, Arc::default()), Clock::new());
        let link = Link::new(LinkId(1), peer, (LinkKind::Data, 0), true, out, Arc::default(), wall);
        let before = tokio::spawn(std::future::pending::<()>());
        link.own(before.abort_handle());
        assert!(link.end().is_some());
        let after = tokio::spawn(std::future::pending::<()>());
        link.own(after.abort_handle());
        assert!(link.end().is_none());
        for task in [before, after] {
            assert!(task.await.is_err_and(|why| why.is_cancelled()));
        }
    }
}
