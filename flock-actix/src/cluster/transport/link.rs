//! One link between two nests: a control link or a data link. The code that sends frames is in `send_buffer`.

use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use flock_proto::{NestName, Peer, Time};
use tokio::task::AbortHandle;

use crate::base::runtime::clock::Clock;
use crate::base::runtime::lock;
use crate::base::runtime::watched::Watched;
use crate::cluster::transport::acks::Inflow;
use crate::cluster::transport::hello::LinkKind;
use crate::cluster::transport::interface::{LinkId, Undelivered};
use crate::cluster::transport::partition::Partition;
use crate::cluster::transport::send_buffer::SendBuffer;
use crate::cluster::transport::send_times::{SendTimes, TimeMark};

/// Upper limit for the moving average `frames_per_read`, which determines how many replies are
/// batched into one write. A higher limit would have no effect, because batches are also limited in
/// bytes.
const MAX_FRAMES_PER_READ: usize = 256;

/// Frames can be appended before the link is open, but not after it has ended.
pub(crate) struct Link {
    pub(super) id: LinkId,
    pub(crate) peer: Peer,
    pub(crate) kind: LinkKind,
    /// Whether this nest dialled the connection.
    pub(crate) dialled: bool,
    /// How many worker threads of the peer read data links. Empty until a handshake with the peer has told.
    pub(super) workers: OnceLock<u8>,
    /// For a data link that the peer has dialled: its number there, unless it can't be resumed.
    pub(super) stream: Option<u64>,
    pub(crate) opened: Time,
    /// When data was last received from the peer, in microseconds.
    received_at: AtomicU64,
    /// Whether the last read returned exactly one frame.
    pub(super) alone: AtomicBool,
    /// A moving average of how many frames are read before the socket runs out of data.
    pub(super) frames_per_read: AtomicUsize,
    pub(super) clock: Clock,
    pub(super) send_times: SendTimes,
    pub(super) buffer: SendBuffer,
    pub(super) partition: Arc<Partition>,
    pub(super) inflow: Inflow,
    /// The peer, or the nest that relays the current connection.
    next_hop: Mutex<NestName>,
    /// When the last connection was given up.
    pub(super) interrupted: Watched<Time>,
    /// `None` once the link has ended.
    tasks: Mutex<Option<Tasks>>,
}

#[derive(Default)]
struct Tasks {
    /// The task that dials the connections of a data link.
    dialler: Option<AbortHandle>,
    connection: Vec<AbortHandle>,
}

impl Link {
    pub(crate) fn new(
        id: LinkId,
        peer: Peer,
        (kind, stream): (LinkKind, Option<u64>),
        dialled: bool,
        buffer: SendBuffer,
        partition: Arc<Partition>,
        clock: Clock,
    ) -> Arc<Self> {
        let opened = clock.now();
        Arc::new(Self {
            id,
            next_hop: Mutex::new(peer.name.clone()),
            peer,
            kind,
            dialled,
            workers: OnceLock::new(),
            stream,
            opened,
            inflow: Inflow::default(),
            interrupted: Watched::default(),
            received_at: AtomicU64::new(opened.as_micros()),
            alone: AtomicBool::new(false),
            frames_per_read: AtomicUsize::new(MAX_FRAMES_PER_READ),
            clock,
            send_times: SendTimes::default(),
            buffer,
            partition,
            tasks: Mutex::new(Some(Tasks::default())),
        })
    }

    pub(crate) fn serves_calls(&self) -> bool {
        self.kind == LinkKind::Data && !self.dialled
    }

    pub(crate) fn received_at(&self) -> Time {
        Time::from_micros(self.received_at.load(Ordering::Relaxed))
    }

    /// The time mark for a frame that is appended now. Only calls need one, and these take the data links that their
    /// nest has dialled.
    #[inline]
    pub(super) fn mark_for_call(&self) -> Option<TimeMark> {
        (self.dialled && self.kind == LinkKind::Data)
            .then(|| self.send_times.mark(self.clock.now()))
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

    /// Aborts the task when the link ends, or at once if it has already ended.
    pub(super) fn own_dialler(&self, task: AbortHandle) {
        match &mut *lock(&self.tasks) {
            Some(tasks) => tasks.dialler = Some(task),
            None => task.abort(),
        }
    }

    /// Aborts the task when the connection with this number ends, or at once if it has already ended.
    pub(super) fn own(&self, generation: u64, task: AbortHandle) {
        match &mut *lock(&self.tasks) {
            Some(tasks) if self.buffer.generation() == generation => tasks.connection.push(task),
            _ => task.abort(),
        }
    }

    /// Closes the current connection, or only the one with the number `only`. Returns the number of the next
    /// connection if it has closed one.
    pub(super) fn interrupt(&self, only: Option<u64>) -> Option<u64> {
        let mut guard = lock(&self.tasks);
        let is_meant = only.is_none_or(|only| only == self.buffer.generation());
        let tasks = guard.as_mut().filter(|_| is_meant)?;
        let next = self.buffer.disconnect();
        let ended = std::mem::take(&mut tasks.connection);
        drop(guard);
        ended.iter().for_each(AbortHandle::abort);
        self.interrupted.set(self.clock.now());
        Some(next)
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.tasks).is_none()
    }

    pub(super) fn set_next_hop(&self, nest: NestName) {
        *lock(&self.next_hop) = nest;
    }

    /// Whether a test has cut the way that the current connection takes.
    #[inline]
    pub(super) fn is_cut(&self) -> bool {
        self.partition.is_on() && self.partition.is_cut(lock(&self.next_hop).as_str())
    }

    pub(super) async fn healed(&self) {
        if self.is_cut() {
            let next_hop = lock(&self.next_hop).clone();
            self.partition.healed(next_hop.as_str()).await;
        }
    }

    /// Closes both directions for good. Returns `None` if the link had already ended.
    pub(super) fn end(&self) -> Option<Undelivered> {
        let undelivered = self.buffer.close();
        let Tasks { dialler, connection } = lock(&self.tasks).take().unwrap_or_default();
        connection.iter().chain(&dialler).for_each(AbortHandle::abort);
        undelivered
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
        let (buffer, kind) = (SendBuffer::for_control(100), (LinkKind::Data, None));
        let link = Link::new(LinkId(1), peer, kind, true, buffer, Arc::default(), Clock::new());
        let [first, late, second, last] =
            [(); 4].map(|()| tokio::spawn(std::future::pending::<()>()));
        link.own(0, first.abort_handle());
        assert_eq!([Some(0), Some(0)].map(|only| link.interrupt(only)), [Some(1), None]);
        link.own(0, late.abort_handle());
        link.own(1, second.abort_handle());
        for task in [first, late] {
            assert!(task.await.is_err_and(|why| why.is_cancelled()));
        }
        assert!(!second.is_finished() && link.end().is_some());
        link.own(1, last.abort_handle());
        assert!(link.end().is_none());
        for task in [second, last] {
            assert!(task.await.is_err_and(|why| why.is_cancelled()));
        }
    }
}
