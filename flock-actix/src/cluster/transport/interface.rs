//! The traits between the links, the data plane and the protocol core (the state machine of
//! `flock-proto`).
//!
//! The data plane handles calls, and the links handle sockets. They know each other only through
//! these traits, so tests can connect two data planes without sockets.

use std::fmt::Debug;

use std::sync::Arc;

use bytes::BytesMut;
use flock_proto::wire::TraceContext;
use flock_proto::{Event, Input, NameRefusal, NestId, Peer, Time};
use tokio::sync::oneshot;

use crate::base::runtime::threads::Lane;
use crate::cluster::transport::frame::frames;
use crate::cluster::transport::send_times::TimeMark;

/// Identifies one link of a nest. The nest never uses an id twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LinkId(pub(crate) u64);

/// Why a link rejected a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkError {
    /// The link's buffer is full. Nothing was appended.
    #[error("the link's buffer is full")]
    Full,
    /// The link is closed. Nothing was appended.
    #[error("the link is closed")]
    Closed,
}

/// Counts one cast as unhandled, until it is dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnhandledCast(Arc<()>);

impl UnhandledCast {
    /// How many clones of this value exist.
    pub(super) fn clones(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

/// The frames that a data link has left undelivered at its end, with their length prefixes.
#[derive(Debug, Default)]
pub(crate) struct Undelivered {
    /// These were sent, and may have arrived.
    pub(crate) unacknowledged: BytesMut,
    /// These can't have arrived.
    pub(crate) unsent: BytesMut,
    /// When the first of these was appended, or a later time.
    pub(crate) unsent_since: Option<Time>,
    /// How many casts had arrived, but weren't handled yet when the peer last said so.
    pub(crate) unhandled_casts: u32,
}

impl Undelivered {
    /// Each frame that can't have arrived, with the time at which it was appended if that is known.
    pub(crate) fn unsent_frames(&self) -> impl Iterator<Item = (&[u8], Option<Time>)> {
        let mut appended_at = self.unsent_since;
        frames(&self.unsent).filter_map(move |frame| match TimeMark::decode(frame) {
            Some(mark) => {
                appended_at = Some(mark.sent_at);
                None
            }
            None => Some((frame, appended_at)),
        })
    }
}

/// A data link to a peer. Until it ends, each frame is delivered once, in the order in which they are appended.
pub(crate) trait DataLink: Debug + Send + Sync {
    fn id(&self) -> LinkId;

    fn peer(&self) -> NestId;

    /// Appends one frame: `head` followed by `body`. The link adds the length prefix. This never
    /// blocks and never calls user code. After an error, no part of the frame is in the buffer.
    ///
    /// `calls_in_flight` is a hint for batching: the number of calls that the sender has in progress, or 0
    /// for no hint. The link must not wait for more than `calls_in_flight` frames before it sends a batch,
    /// because the sender may need a reply before it makes another call. If `calls_in_flight` is 1, the frame
    /// is sent at once.
    fn append_with_hint(
        &self,
        calls_in_flight: u32,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), LinkError>;

    /// Appends one frame, like [`append_with_hint`](Self::append_with_hint), without a hint.
    fn append(&self, head: &[u8], body: &[u8]) -> Result<(), LinkError> {
        self.append_with_hint(0, head, body)
    }

    /// Appends the frame of a call. If the peer can read trace contexts, the call's context is sent
    /// directly before the call.
    fn append_traced(
        &self,
        _context: Option<&TraceContext>,
        calls_in_flight: u32,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), LinkError> {
        self.append_with_hint(calls_in_flight, head, body)
    }

    /// Whether the last socket read returned only the current frame. Only valid while a received
    /// frame is being handled, on the thread that reads the link.
    fn came_alone(&self) -> bool {
        false
    }

    /// When the peer sent the current frame, by this nest's clock, if the link knows. Only valid while a received frame
    /// is being handled, on the thread that reads the link.
    fn frame_sent_at(&self) -> Option<Time> {
        None
    }

    /// Whether the buffer is too full for further casts. It still takes calls and answers.
    fn is_over_high_water(&self) -> bool;

    /// How many bytes the peer has yet to acknowledge.
    fn backlog(&self) -> usize {
        0
    }

    /// Whether the link is open, and the peer has acknowledged all frames so far.
    fn is_acknowledged(&self) -> bool {
        false
    }

    /// Counts a cast that has arrived over this link as unhandled. If this nest dies, the peer reports that many casts
    /// as lost.
    fn note_cast(&self) -> Option<UnhandledCast> {
        None
    }
}

/// The data links of this nest.
pub(crate) trait Links: Send + Sync {
    /// Returns the link for a call from the current thread to a peer. `bird` is the hash of the
    /// called bird's name, or `None` for a message to the nest itself.
    ///
    /// At first use, a link is dialled in the background, and buffers frames until it is open. `None` means that
    /// the peer is no member, or that too little is known about it yet: try again in a moment.
    fn data(&self, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>>;

    /// The lane whose links [`data`](Self::data) returns to the current thread.
    fn lane(&self) -> Lane {
        Lane::Shared
    }

    /// Like [`data`](Self::data), on behalf of a sender with this lane.
    fn data_in(&self, _lane: Lane, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        self.data(to, bird)
    }

    /// The lane of the thread on which this nest would run the bird with this hash.
    fn lane_of(&self, _bird: u64) -> Lane {
        Lane::Shared
    }

    /// Returns the links that this nest has dialled to the peer: all, or those that messages to one bird take.
    fn dialled_to(&self, to: NestId, bird: Option<u64>) -> Vec<Arc<dyn DataLink>>;
}

/// How the links report to the data plane.
pub(crate) trait DataSink: Send + Sync {
    /// Runs `batch` with a sink that holds a strong reference to the data plane. Links call this once per
    /// batch of frames, to avoid upgrading a weak reference for each frame.
    ///
    /// On `None`, links pass the frames to `self` instead. `None` means that the data plane is
    /// gone, or that `self` has no weak reference to upgrade.
    fn hold(&self, batch: &mut dyn FnMut(Option<&dyn DataSink>)) {
        batch(None);
    }

    /// Handles a received frame of kind 100 to 199, without its length prefix. The thread that
    /// reads the link calls this for each frame in order. It must return quickly and never panic.
    fn on_frame(&self, link: &Arc<dyn DataLink>, frame: &[u8]);

    /// Like [`on_frame`](Self::on_frame), for a frame that followed a trace context.
    fn on_traced(&self, link: &Arc<dyn DataLink>, _context: &TraceContext, frame: &[u8]) {
        self.on_frame(link, frame);
    }

    /// Called when a link has ended. No link replaces it before this returns, so nothing overtakes the frames that are
    /// routed again.
    fn on_closed(&self, link: &Arc<dyn DataLink>, undelivered: &Undelivered);

    /// Called when the peer of this link has left the flock. The link accepts no more frames. The
    /// peer still answers or forwards every call that it has received. Replies to forwarded calls
    /// arrive over other links.
    fn on_peer_left(&self, _link: &Arc<dyn DataLink>) {}
}

/// What the links ask the control plane.
pub(crate) trait ControlSink: NestHandle + 'static {
    /// Asks the protocol core whether this peer may have its name, after all earlier inputs.
    fn check_name(&self, peer: Peer) -> oneshot::Receiver<Result<(), NameRefusal>>;

    /// Whether the protocol core's queue is full. In that case, control links aren't read until
    /// there is room again, which slows down their peers (backpressure).
    fn is_full(&self) -> bool;
}

/// How the data plane and the links report to the protocol core.
pub(crate) trait NestHandle: Send + Sync {
    /// Queues an input for the protocol core, without waiting. Inputs are handled in order.
    fn submit(&self, input: Input);

    /// Queues several inputs for the protocol core. No other input comes between them.
    fn submit_all(&self, inputs: Vec<Input>);

    /// Whether the core has a backlog of inputs. An answer that is missing may then still come.
    fn is_behind(&self) -> bool {
        false
    }

    /// Reports an event to users and the log, bypassing the protocol core. Used for events such as
    /// a bird's crash.
    fn event(&self, event: Event);
}
