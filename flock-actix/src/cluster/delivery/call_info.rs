//! What a call or cast carries beside its message.

use std::time::Duration;

use flock_proto::{CallId, Course, Hlc, MessageId, NestId, SpeciesId, Time};

/// How long a cast may take to reach its handler. The header of a frame has room for 71 minutes.
pub(crate) const CAST_LIFETIME: Duration = Duration::from_hours(1);

/// The value of `CallInfo::made` for messages that must not start a bird on demand.
pub(crate) const NEVER_STARTS: Hlc = Hlc(0);

/// A message that wakes a sleeping durable bird, but never starts one on demand.
pub(crate) const WAKE: MessageId = MessageId::of("flock.wake");

/// The message that every bird answers, and that keeps it awake.
pub(crate) const CHIRP: MessageId = MessageId::of("flock.chirp");

/// Wraps a message to a durable bird, such as a keyed call or a [`HOLD`].
pub(crate) const WRAPPED_CALL: MessageId = MessageId::of("flock.terms");

/// Like [`WRAPPED_CALL`], for a bird that must exist. As with [`WAKE`], not even its `hatch` runs otherwise.
pub(crate) const IF_EXISTS: MessageId = MessageId::of("flock.if-exists");

/// The first byte of a [`WRAPPED_CALL`] that wraps a [`HOLD`].
pub(crate) const HOLD_KIND: u8 = 8;

/// Tells a durable bird's nest that the coming stop is part of a deletion.
pub(crate) const DELETING: MessageId = MessageId::of("flock.deleting");

/// The request of a transaction for a bird.
pub(crate) const HOLD: MessageId = MessageId::of("flock.hold");

/// Like [`HOLD`], but refused if it would have to wait for another transaction. See `hold_state`.
pub(crate) const TRY_HOLD: MessageId = MessageId::of("flock.try");
/// Like [`CHIRP`], but answered at once if a transaction holds the bird. See `hold_state`.
pub(crate) const PING_EVEN_IF_HELD: MessageId = MessageId::of("flock.knock");

/// The metadata of a call or cast.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallInfo {
    /// The call's key in the calling nest's table of pending calls.
    pub(crate) id: CallId,
    /// The call's deadline. A call made on this nest has `Time::NEVER` here until it crosses a
    /// link. This saves reading the clock for each call. The call still times out, because the
    /// table of pending calls enforces its real deadline.
    pub(crate) deadline: Time,
    pub(crate) species: SpeciesId,
    pub(crate) message: MessageId,
    pub(crate) origin: NestId,
    /// When the call was made, by the calling nest's clock. A call may restart an on-demand bird
    /// only if the call was made after the bird was stopped.
    pub(crate) made: Hlc,
    /// Its place among its sender's messages to the bird: see `order::numbers`.
    pub(crate) number: u64,
    pub(crate) is_call: bool,
    pub(crate) hop: u8,
    /// Why the message was last sent to this nest.
    pub(crate) course: Course,
    /// The number of pending calls on the sender's thread, including this one, or 0 if unknown. The
    /// link uses it as a hint for batching writes. Threads that share a table of pending calls are
    /// counted together.
    pub(crate) calls_in_flight: u32,
    /// The call's sample weight in the latency histogram. 0 if the call isn't sampled.
    pub(crate) weight: u8,
}

impl CallInfo {
    /// How long ago a cast was sent.
    pub(crate) fn age_as_cast(&self, now: Time) -> Duration {
        CAST_LIFETIME.saturating_sub(self.deadline.since(now))
    }

    /// Creates the metadata of a cast (a one-way message). For a call, `id` and `is_call` are set
    /// later, when it is added to the pending calls.
    #[inline]
    pub(crate) fn new(origin: NestId, species: SpeciesId, message: MessageId) -> Self {
        let id = CallId::default();
        let deadline = Time::NEVER;
        Self {
            id,
            deadline,
            species,
            message,
            made: NEVER_STARTS,
            number: 0,
            origin,
            is_call: false,
            hop: 0,
            course: Course::ToOwner,
            calls_in_flight: 0,
            weight: 0,
        }
    }
}

/// Whether a message counts as a lost cast if it is dropped. A [`CHIRP`] doesn't, because `keep_awake` also sends
/// it to birds that don't exist.
#[inline]
pub(crate) fn counts_if_lost(is_call: bool, message: MessageId) -> bool {
    !is_call && message != CHIRP
}
