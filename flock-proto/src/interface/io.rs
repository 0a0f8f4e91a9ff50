//! The interface between the core and its driver: [`Input`] is everything that can happen to a
//! nest, [`Effect`] everything that the nest asks the driver to do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::membership::ping_in;
use crate::wire::{Frame, ReminderEntry, is_about_liveness};
use crate::{Arguments, BirdState, Exclusion, Firing, FirstCall, Origin, ReminderRequest};
use crate::{BirdName, Dot, Event, Fence, Hlc, NestId, NestName, ReqId, SpeciesId, Time, View};

/// The nest at the other end of a link. The driver checked these values during the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's incarnation.
    pub id: NestId,
    /// The peer's name.
    pub name: NestName,
    /// The address on which the peer listens, as `host:port`.
    pub address: String,
}

/// Everything that can happen to a nest. The driver passes inputs to
/// [`Nest::handle`](crate::Nest::handle), which never fails, blocks or panics.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// Several inputs, handled in this order. For inputs about single birds this is cheaper than
    /// handling them one by one, and the nest sends fewer frames.
    Many(Vec<Input>),
    /// A control frame was received on a link.
    Frame {
        /// The neighbour at the other end of the link. Another nest may have created the frame,
        /// because frames may be relayed.
        from: NestId,
        /// The frame without its length prefix.
        frame: Bytes,
    },
    /// A control link is open. If it replaces an earlier link to the same nest, no `LinkClosed` is
    /// sent for the earlier link. The nest hangs up if another nest has the peer's name.
    LinkOpened {
        /// The nest at the other end.
        peer: Peer,
        /// The address given in [`Effect::Dial`]; `None` if the peer dialled.
        dialled: Option<String>,
    },
    /// The control link to a nest has closed.
    LinkClosed {
        /// The nest at the other end.
        peer: NestId,
    },
    /// The driver carried out [`Effect::Dial`], and found that it already has a link to the nest at
    /// that address.
    Reached {
        /// The address that was dialled.
        address: String,
        /// The nest that listens there.
        nest: NestName,
    },
    /// The driver carried out [`Effect::Dial`], and one of the addresses of this `host:port` has led to
    /// this nest itself. The result of the dial follows.
    ReachedItself(String),
    /// The result of [`Effect::DialBack`].
    DialledBack {
        /// The nest that was dialled.
        peer: NestId,
        /// The error message, unless that nest has answered.
        result: Result<(), String>,
    },
    /// A dial requested by [`Effect::Dial`] failed.
    DialFailed {
        /// The address that was dialled.
        address: String,
        /// The kind of failure, which decides when to retry.
        how: DialFailure,
        /// The error message.
        why: String,
    },
    /// The addresses of the other nests that have recently announced themselves in this nest's
    /// store, the most recent first. They replace all earlier hints, and expire unless they are
    /// repeated every few seconds. Only the first [`MAX_HINTS`](crate::MAX_HINTS) are used.
    Hints(Vec<String>),
    /// This member has written to this nest's store, so the two may talk through a relay.
    SharesStore(NestId),
    /// A handshake showed that the peer knows a greater incarnation (`NestId`) under this nest's
    /// name. This nest must choose a new incarnation.
    Outdated {
        /// The new incarnation must be greater than this.
        above: NestId,
    },
    /// A peer rejected this joining nest, because another nest has the same name.
    NameTaken {
        /// Whether the name may soon be free, because its current holder is leaving, still joining
        /// or unreachable.
        soon_free: bool,
        /// The time since the peer last received anything from the name's current holder, if known.
        silent_for: Option<Duration>,
    },
    /// A user starts a bird.
    ///
    /// Every input that has a `req` field is answered by [`Effect::Answer`]. Each `req` must be
    /// greater than all earlier ones.
    Start {
        /// The request's id, repeated in its answer.
        req: ReqId,
        /// The bird's name.
        name: BirdName,
        /// The bird's species.
        species: SpeciesId,
        /// The encoded arguments from which the bird hatches.
        args: Arguments,
        /// If a bird of this name and species already runs, succeed instead of failing.
        or_get: bool,
        /// When the request times out.
        deadline: Time,
    },
    /// A user stops a bird.
    Stop {
        /// The request's id, repeated in its answer.
        req: ReqId,
        /// The bird's name.
        name: BirdName,
        /// When the request times out.
        deadline: Time,
    },
    /// A user revives a grounded bird, so that it hatches again.
    Revive {
        /// The request's id, repeated in its answer.
        req: ReqId,
        /// The bird's name.
        name: BirdName,
        /// When the request times out.
        deadline: Time,
    },
    /// A user cancels a start request, which may or may not have been executed. If the start
    /// request created a bird, that bird is stopped. Any other bird of the same name keeps running.
    ///
    /// After [`Answer::Stopped`] or [`Answer::NoSuchBird`], the start request has no effect, even
    /// if a delayed duplicate still arrives.
    Undo {
        /// The request's id, repeated in its answer.
        req: ReqId,
        /// The `req` of the start to undo.
        start: ReqId,
        /// The bird's name.
        name: BirdName,
        /// When the request times out.
        deadline: Time,
    },
    /// This nest leaves the flock. It hands over its birds and then answers.
    Leave {
        /// The request's id, repeated in its answer.
        req: ReqId,
    },
    /// Whether the driver still needs the other nests for birds that have moved away. While it
    /// does, a leave waits, for up to [`Config::leave_for`](crate::Config::leave_for).
    DelayLeave(bool),
    /// A user requests a rebalance. Nests that have waited with weight 0 since joining now switch
    /// to their configured weights and take over birds.
    Rebalance {
        /// The request's id, repeated in its answer.
        req: ReqId,
    },
    /// A user changes this nest's weight. With weight 0, its birds move to other nests, and the
    /// nest stays in the flock.
    Weigh {
        /// The request's id, repeated in its answer.
        req: ReqId,
        /// The new weight. More than [`MAX_WEIGHT`](crate::MAX_WEIGHT) counts as `MAX_WEIGHT`.
        weight: u32,
    },
    /// This nest can't serve these species at the moment, so their birds move to other nests, whatever
    /// the limits on moves. Replaces the earlier list. A species drops out of it as soon as no other
    /// member can run it: see [`Nest::withheld`](crate::Nest::withheld).
    Withhold(Vec<SpeciesId>),
    /// A user reports that a member is gone for good. This nest no longer dials that member, and
    /// leaves it out when computing a [majority](crate::Policy::Majority).
    Forget {
        /// The request's id, repeated in its answer.
        req: ReqId,
        /// The nest that is gone.
        nest: NestName,
    },
    /// The driver has a call or cast to deliver, but doesn't know where the bird is. The core
    /// answers with [`Effect::Hatch`] or [`Effect::Route`].
    Wanted {
        /// The bird's name.
        name: BirdName,
    },
    /// Like [`Input::Wanted`], for a call that starts the bird if the name is free.
    FirstCall(FirstCall),
    /// An instance has ended because it was idle.
    Idled {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// Whether calls arrived while the instance was ending. They stay queued until
        /// [`Effect::Hatch`] or [`Effect::Route`].
        called: bool,
    },
    /// A bird that runs here must hatch again if this nest dies, although its species may sleep.
    /// That holds until the bird has been idle.
    KeepRunning {
        /// The bird's name.
        name: BirdName,
    },
    /// Confirms that an instance has received the state from an [`Effect::Merge`]. If an idle
    /// instance ends before this confirmation, the bird hatches again to merge the state.
    MergeReceived {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
    },
    /// A bird sets, cancels or lists its reminders.
    Reminder(Box<ReminderRequest>),
    /// The driver has carried out [`Effect::Remind`].
    Reminded {
        /// The reminder from `Effect::Remind`.
        fired: Box<ReminderEntry>,
        /// How the delivery has ended.
        outcome: Firing,
    },
    /// A bird hatched as requested by [`Effect::Hatch`]. Sent only once per `Effect::Hatch`. The
    /// driver restarts crashed birds by itself, and doesn't report those restarts.
    Hatched {
        /// The bird's name.
        name: BirdName,
        /// The fencing token from [`Effect::Hatch`].
        fence: Fence,
    },
    /// The first hatch of a bird failed. Sent only for an [`Effect::Hatch`] with [`Why::Start`].
    /// The driver retries other failed hatches itself.
    HatchFailed {
        /// The bird's name.
        name: BirdName,
        /// The fencing token from [`Effect::Hatch`].
        fence: Fence,
        /// The error that the bird's code returned.
        reason: String,
    },
    /// A durable bird didn't hatch, because the store keeps another bird under its name. That bird
    /// is asleep, so the registry didn't know it.
    Displaced {
        /// The bird's name.
        name: BirdName,
        /// The fencing token from [`Effect::Hatch`].
        fence: Fence,
        /// The species of the stored bird.
        species: SpeciesId,
    },
    /// An instance has ended: the bird ended itself, or the driver carried out [`Effect::End`].
    Ended {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// The last state of the ended instance. Set if the surviving instance should merge this
        /// state ([`EndWhy::LostConflict`]).
        snapshot: Option<BirdState>,
    },
    /// A bird crashed more often than its restart limit allows. The driver doesn't restart it.
    Grounded {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// The message of the last crash.
        reason: String,
        /// How often the bird crashed within the restart window.
        crashes: u32,
    },
    /// The driver carried out [`Effect::Depart`]: the bird finished the calls in progress and
    /// ended. Further calls wait in its inbox.
    Departed {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// For each crash within the restart window, how long ago it was.
        crashes: Vec<Duration>,
        /// The state to pass to the bird's next nest, if birds of this species keep their state
        /// when they move.
        snapshot: Option<BirdState>,
    },
    /// An instance can't fully decode a message or a stored value, and asks to move to another
    /// build. The core answers with [`Effect::Depart`] or [`Effect::Stay`], unless the instance
    /// ends first.
    Divert {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// The builds that can decode more of that message or value.
        to: Vec<crate::BuildId>,
    },
    /// A bird that was told to depart has calls in progress that take long.
    SlowToDepart {
        /// The bird's name.
        name: BirdName,
    },
    /// The state of a running bird is [large](crate::Config::large_bytes).
    LargeState {
        /// The bird's name.
        name: BirdName,
        /// The size that its snapshot would have.
        bytes: usize,
    },
    /// The current state of a running bird. Another nest stores this state, and the bird continues
    /// from it if this nest dies.
    Checkpoint {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// The checkpoint's sequence number. Each instance counts from 1. Restarting a crashed bird
        /// doesn't reset the count.
        number: u64,
        /// The state; `None` if it could not be captured.
        snapshot: Option<BirdState>,
    },
    /// A data frame (a call or reply) carried this timestamp. The core advances its clock with it.
    Observed {
        /// The timestamp of the sender's clock.
        stamp: Hlc,
    },
    /// The system clock was set or corrected. The driver should check about once a second.
    SystemClock {
        /// How many microseconds the system clock is ahead of the nest's own [`Time`].
        ahead: i64,
    },
    /// Whether anybody listens to [`Event::Started`] and [`Event::Hatching`]. Initially `true`. If
    /// `false`, the nest doesn't emit these events. This avoids a million unused events when the
    /// nest joins a flock of a million birds.
    HasListeners(bool),
    /// Sends a message to the driver of another nest, which receives [`Effect::Posted`]. The
    /// message may be lost.
    Post {
        /// The receiving nest.
        to: NestId,
        /// The message, which the core doesn't read.
        body: Bytes,
    },
    /// The driver's thread was blocked or starved, so frames may wait unread in its sockets. Send
    /// this before the next [`Tick`](Self::Tick). The nest then suspects no peer for a moment.
    Stalled {
        /// When the thread ran again. This may be later than the time of the input.
        until: Time,
    },
    /// Makes the nest send a heartbeat over each link at once. The driver sends this while it has a backlog of
    /// inputs, because the nest's timers then fire late. Without heartbeats, peers would close their links to the nest.
    Behind,
    /// The time returned by [`Nest::deadline`](crate::Nest::deadline) has come.
    Tick,
}

impl Input {
    /// Whether this is a ping, its answer, or the news that this nest is suspected. A driver that
    /// has fallen behind should pass these in before all others, or its peers will declare it dead.
    pub fn is_urgent(&self) -> bool {
        let Self::Frame { frame, .. } = self else { return false };
        is_about_liveness(frame)
            && match Frame::decode(frame) {
                // A nest's last packet says that it is gone, and must not overtake its other frames.
                Ok(Frame::Swim(swim)) => ping_in(&swim.packet).is_some(),
                decoded => decoded.is_ok(),
            }
    }

    /// Whether the input concerns a single bird and can't change members or views.
    pub(crate) const fn is_about_a_bird(&self) -> bool {
        matches!(
            self,
            Self::Start { .. }
                | Self::Stop { .. }
                | Self::Revive { .. }
                | Self::Undo { .. }
                | Self::Wanted { .. }
                | Self::FirstCall(_)
                | Self::Idled { .. }
                | Self::KeepRunning { .. }
                | Self::MergeReceived { .. }
                | Self::Reminder(_)
                | Self::Reminded { .. }
                | Self::Hatched { .. }
                | Self::HatchFailed { .. }
                | Self::Displaced { .. }
                | Self::Ended { .. }
                | Self::Grounded { .. }
                | Self::Departed { .. }
                | Self::SlowToDepart { .. }
                | Self::LargeState { .. }
                | Self::Divert { .. }
                | Self::Checkpoint { .. }
        )
    }
}

/// How a dial failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DialFailure {
    /// The host refused the connection, so no process listens there.
    Closed,
    /// A nest answered, but the handshake was rejected. Retries will fail until somebody fixes a
    /// key, certificate, flock name or clock.
    Barred,
    /// A nest of this flock refuses this nest for good, because it has another wire version, or by
    /// [`Effect::Exclude`].
    Excluded,
    /// The address leads back to this nest.
    Myself,
    /// The host name has no address, or its look-up failed.
    Unresolved,
    /// Any other error, such as a timeout. The next dial may succeed.
    Other,
    /// A nest answered, but one of the two can't tell yet whether they share a store.
    Unproven,
}

/// Why no other nest holds a bird's checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum CheckpointFailure {
    /// No other nest is on the hash ring, so none can store the checkpoint.
    #[error("no other nest owns names")]
    Alone,
    /// The nest that should hold the checkpoint has no room: see
    /// [`Config::standby_bytes`](crate::Config::standby_bytes).
    #[error("the nest that should hold it has no room (`standby_bytes`)")]
    Full,
    /// The species must store its checkpoints in another zone, but no nest in another zone is
    /// known.
    #[error("no nest is in another zone")]
    NoOtherZone,
}

/// Why a bird hatches on a nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Why {
    /// The bird was just started.
    Start,
    /// The bird moved here from a nest that is alive.
    Move,
    /// The nest that ran the bird is gone.
    NestLost,
    /// The bird was passivated because it was idle, and now a call or a reminder needs it.
    Wake,
    /// The bird was grounded, and has been revived.
    Revive,
}

/// Why an instance must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum EndWhy {
    /// A user stopped the bird.
    Stopped,
    /// Both sides of a partition started a bird of this name, and the other side's bird won.
    LostConflict,
    /// A partition left the bird with two instances: one here, and one on the nest that owns the
    /// name. Only the owner's instance continues.
    Duplicate,
    /// This nest leaves, and no other nest took over the bird in time. The instance must end at
    /// once, even in the middle of a call.
    LeftBehind,
    /// The record of a durable bird is gone, but no stop is known. Another nest may have removed
    /// the record because the bird was idle there, or failed to hatch. The bird stays in its store.
    Unregistered,
}

/// Where the driver sends the calls for a bird that is missing from its table of local birds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Route {
    /// To the nest with this ID, which runs the bird or will run it.
    To(NestId),
    /// This nest has no record of the bird. The given nest owns the name on the hash ring, so only
    /// it knows for sure whether the bird exists.
    ///
    /// Forward the waiting calls to that nest. Calls that may start the bird on demand are an
    /// exception. They are routed again, because that nest may lack their species.
    /// Don't cache this route.
    AskRingOwner(NestId),
    /// Nowhere: no bird of this name exists.
    NoSuchBird,
    /// Nowhere: this on-demand bird was stopped. Only calls made after `at` may start it again.
    Stopped {
        /// The timestamp of the stop.
        at: Hlc,
    },
    /// Nowhere: the bird is grounded.
    Grounded {
        /// The message of the last crash.
        reason: String,
    },
    /// Nowhere: no nest has the species and the labels that the bird needs.
    NoEligibleNest,
    /// The bird's previous route may be outdated. Discard that route, and route the calls again.
    Outdated,
    /// Nowhere: too few nests are up for the flock's [`Policy`](crate::Policy).
    NoQuorum,
    /// Nowhere: this nest leaves, and no other nest can run the bird.
    Leaving,
}

/// The result of a user's request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// The bird runs. Its registry record is on at least two nests, unless the flock has only one
    /// nest.
    Started {
        /// `false` if the bird already existed. That is possible only if the request set `or_get`.
        fresh: bool,
    },
    /// A bird of this name already exists. Nothing changed.
    AlreadyExists {
        /// The existing bird's species.
        species: SpeciesId,
        /// The nest that owns the name.
        nest: NestName,
    },
    /// The bird's first hatch failed. The name is free again.
    HatchFailed {
        /// The error that the bird's code returned.
        reason: String,
    },
    /// The nest that owns the name wasn't built with the species. Nothing changed.
    UnknownSpecies {
        /// The nest that owns the name.
        nest: NestName,
    },
    /// The bird has ended, and its name is free.
    Stopped,
    /// No bird of this name exists. Nothing changed.
    NoSuchBird,
    /// The bird is no longer grounded, and runs.
    Revived,
    /// The bird isn't grounded. Nothing changed.
    NotGrounded,
    /// The nest has left the flock and may be shut down.
    Left {
        /// Birds that this nest couldn't hand over, because time ran out or no other nest was
        /// there.
        left_behind: Vec<BirdName>,
    },
    /// The rebalance has begun: the nests that were waiting for it will now take over birds.
    Rebalancing {
        /// The nests that haven't switched from weight 0 to their configured weight yet, as far as
        /// this nest knows.
        waiting: Vec<NestName>,
    },
    /// This nest's weight has been changed. The other nests are being notified.
    Weighed,
    /// Too few nests are up for the flock's [`Policy`](crate::Policy). Nothing changed.
    NoQuorum,
    /// The dead nest no longer counts as a member. The other nests are being notified.
    Forgotten,
    /// No nest of this name is known. Nothing changed.
    NoSuchNest,
    /// The nest is alive, as far as this nest knows. Nothing changed.
    NestAlive,
    /// The deadline passed. The request may still take effect.
    TimedOut,
    /// This nest is leaving and accepts no requests. Nothing changed.
    Leaving,
    /// No nest owns names, because all known nests have weight 0. Nothing changed.
    NoOwner,
    /// No nest has the species and the labels that the bird needs. Nothing changed.
    NoEligibleNest,
    /// The reminder was set or cancelled. The change is stored on two nests, unless the flock has
    /// only one.
    Stored,
    /// The reminders of a bird, the earliest first.
    Reminders(Vec<ReminderEntry>),
    /// The bird already has [`MAX_REMINDERS`](crate::MAX_REMINDERS) reminders. Nothing changed.
    TooManyReminders,
}

/// Everything that a nest asks its driver to do.
#[derive(Clone, Debug)]
#[must_use = "an effect does nothing until the driver carries it out"]
#[non_exhaustive]
pub enum Effect {
    /// Send a frame over the control link to this neighbour. Drop the frame if there is no link.
    Send {
        /// The neighbour at the other end of the link.
        to: NestId,
        /// The frame without its length prefix.
        frame: Bytes,
    },
    /// Open a control link to this address, then report [`Input::LinkOpened`], [`Input::Reached`]
    /// or [`Input::DialFailed`].
    Dial {
        /// The address, as `host:port`.
        address: String,
    },
    /// Connect to a peer as for a call, close the connection after the handshake, and report
    /// [`Input::DialledBack`].
    DialBack {
        /// The nest that must answer.
        peer: NestId,
        /// The address that the peer advertises.
        address: String,
    },
    /// This nest found no flock in time, and may not form one alone. A seed rejected the nest,
    /// [`Config::founds`](crate::Config::founds) is off, or the nest
    /// [isn't among its seeds](crate::Config::waits_for_seeds).
    ///
    /// Sent only once. The nest keeps dialling until the driver drops it.
    NotJoined {
        /// Each seed that failed, with the reason.
        seeds: BTreeMap<String, String>,
    },
    /// Close all links to the nest `peer`. Don't report [`Input::LinkClosed`] for them.
    HangUp {
        /// The nest at the other end.
        peer: NestId,
        /// The reason, for the log.
        why: String,
    },
    /// Like [`Effect::HangUp`], but also refuse this incarnation at every later handshake, unless
    /// the view shows it as up. Its driver then reports [`DialFailure::Excluded`].
    Exclude {
        /// The nest that must not join.
        peer: NestId,
        /// The reason, for the refusal.
        why: Exclusion,
    },
    /// A peer has left the flock gracefully. Flush the frames queued for the peer, and keep reading
    /// until the peer closes its links. Don't report [`Input::LinkClosed`] for these links.
    Release {
        /// The nest that has left.
        peer: NestId,
    },
    /// This nest can't join, because a running nest has the same name. May be sent several times.
    NameTaken,
    /// This nest can't join, because the flock has lacked the quorum of its
    /// [`Policy`](crate::Policy) for too long. May be sent several times.
    KeptOut {
        /// How many nests are up.
        up: u32,
        /// Known members of the flock that aren't up. The list may be incomplete.
        missing: Vec<NestName>,
    },
    /// This nest has a new incarnation. Use the new one in all later handshakes.
    Renamed {
        /// The new incarnation.
        id: NestId,
    },
    /// Hatch a bird, which then handles the messages in its inbox. Report [`Input::Hatched`] or
    /// [`Input::HatchFailed`].
    Hatch {
        /// The bird's name.
        name: BirdName,
        /// The registry operation that started the bird. It distinguishes this bird from earlier
        /// ones of the same name.
        birth: Dot,
        /// The fencing token of the new instance.
        fence: Fence,
        /// The bird's species, one of [`Me::species`](crate::Me::species).
        species: SpeciesId,
        /// The encoded arguments from which the bird hatches.
        args: Bytes,
        /// Why the bird hatches here.
        why: Why,
        /// For each earlier crash within the restart window, how long ago it was.
        crashes: Vec<Duration>,
        /// The previous instance's state, from which the bird continues.
        snapshot: Option<BirdState>,
        /// States of other instances, which the bird must merge before it handles messages.
        merges: Vec<BirdState>,
        /// Set if the species is [durable](crate::SpeciesRules::durable).
        origin: Option<Box<Origin>>,
    },
    /// Another instance of this bird has ended. Merge its state into the instance that runs or
    /// hatches here.
    Merge {
        /// The bird's name.
        name: BirdName,
        /// The fencing token of the instance that continues.
        fence: Fence,
        /// The state of the instance that ended.
        state: BirdState,
    },
    /// Capture the state of a running bird soon, then report [`Input::Checkpoint`]. If the instance
    /// ends first, report nothing.
    Checkpoint {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
    },
    /// Reports whether another nest holds a bird's checkpoint.
    Checkpointed {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// The checkpoint's sequence number. The result in `by` applies to this checkpoint and to
        /// all earlier checkpoints of the instance.
        number: u64,
        /// The nest that holds the checkpoint, or why none does at the moment.
        by: Result<NestName, CheckpointFailure>,
    },
    /// End an instance gracefully, or cancel its hatch. Then report [`Input::Ended`].
    End {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
        /// Why the instance must end.
        why: EndWhy,
    },
    /// Stop a bird so that it can move, and keep its inbox. Then report [`Input::Departed`]. If the
    /// bird ends by itself or is grounded first, report [`Input::Ended`] or [`Input::Grounded`]
    /// instead. [`Nest::suspension_of`](crate::Nest::suspension_of) says why the bird departs.
    Depart {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
    },
    /// A bird that was told to depart must take no further calls, because
    /// [`Nest::suspension_of`](crate::Nest::suspension_of) has changed.
    Hurry {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
    },
    /// The bird can't move to a build that [`Input::Divert`] has named: no nest with such a build
    /// can run it, or it has come from there.
    Stay {
        /// The bird's name.
        name: BirdName,
        /// The instance's fencing token.
        fence: Fence,
    },
    /// Another instance has run beside this one: it has ended or was handed over, or its record has arrived. If its
    /// fencing token was greater, [`Effect::SetFence`] comes first. One rival may be reported several times.
    Rivalled {
        /// The bird's name.
        name: BirdName,
        /// The fencing token of the instance that continues.
        fence: Fence,
    },
    /// An instance on another nest has ended, or is handed over to this one. Messages may still wait for it there, and
    /// must be handled before those that reach this nest directly. This precedes the bird's [`Effect::Hatch`].
    Vacated {
        /// The bird's name.
        name: BirdName,
        /// The nest that has run the instance.
        by: NestId,
    },
    /// Raise a running instance's fencing token above those of any duplicate instances. After a heal, all instances get
    /// this, also those without a rival.
    SetFence {
        /// The bird's name.
        name: BirdName,
        /// The instance's previous fencing token.
        old: Fence,
        /// The instance's new fencing token.
        new: Fence,
    },
    /// Forward or fail the queued calls for this bird. Do the same with calls that arrive shortly
    /// afterwards.
    Route {
        /// The bird's name.
        name: BirdName,
        /// Where the calls go.
        route: Route,
    },
    /// Deliver a reminder to its bird. Always report [`Input::Reminded`] afterwards.
    Remind(Box<ReminderEntry>),
    /// The answer to a user's request.
    Answer {
        /// The id from the input that made the request.
        req: ReqId,
        /// The result of the request.
        answer: Answer,
    },
    /// The driver of another nest has sent a message with [`Input::Post`].
    Posted {
        /// The sending nest.
        from: NestId,
        /// The message. It hasn't been validated.
        body: Bytes,
    },
    /// A new view of the flock. Use it to route all later calls.
    Publish(Arc<View>),
    /// Something happened that users may want to know. Send it to event listeners and the log.
    Tell(Event),
    /// The nest's wall time or system clock has changed. Wall time is the clock that the nest uses
    /// for timestamps. The driver includes the wall time in handshakes, and refuses peers whose
    /// time differs too much.
    WallClock {
        /// How many microseconds wall time is ahead of the nest's own [`Time`], which never jumps.
        ahead: i64,
        /// How many microseconds the system clock is ahead of the nest's own [`Time`]. `Some` only
        /// while a large jump of the system clock waits for a peer's confirmation.
        ///
        /// During that wait, either wall time or the system clock may be right. Accept peers that
        /// agree with one of the two. If a peer rejects this nest's wall time, redial with the
        /// system time.
        system: Option<i64>,
    },
}
