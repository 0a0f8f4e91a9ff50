//! A simulated host: its nest, clocks, birds, calls and links.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::collections::nest_map::NestMap;
use crate::sim::memory::Memory;
use crate::sim::net::LinkId;
use crate::{
    BirdName, CallHead, CallId, CallKind, Dot, EndWhy, Fence, Nest, NestId, NestName, Pending,
    Time, View, Why,
};

/// A host, with or without a running nest.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) name: NestName,
    pub(super) nest: Option<Nest>,
    pub(super) process: ProcessState,
    /// The hosts that this host's nest uses as seeds.
    pub(super) seeds: BTreeSet<usize>,
    /// How many microseconds the nest's time is ahead of simulated time.
    pub(super) skew: i64,
    /// How many microseconds the host's system clock is ahead of simulated time.
    pub(super) error: i64,
    /// The part of the clock error that is hidden from the handshake's clock check. If peers saw
    /// the whole error, they would refuse to connect. The scenario would then test a partition
    /// instead of a wrong clock.
    pub(super) tolerated: i64,
    /// The offsets of the wall clock and the system clock from the nest's monotonic clock, in
    /// microseconds. Copied from the last `Effect::WallClock`.
    pub(super) wall: (i64, Option<i64>),
    pub(super) frozen_until: Time,
    /// When the suspended machine wakes up. Its clocks stop until then.
    pub(super) asleep_until: Time,
    /// The number of boots. Events that were scheduled for an earlier boot are dropped.
    pub(super) boots: u32,
    /// When the nest's next timer event is scheduled.
    pub(super) armed: Time,
    /// All times for which a timer event is scheduled, including outdated ones.
    pub(super) timers: BTreeSet<Time>,
    /// The control links that this host regards as open, by peer.
    pub(super) control: NestMap<LinkId>,
}

impl Host {
    pub(super) fn new(name: NestName, skew: i64, now: Time) -> Self {
        Self {
            name,
            nest: None,
            process: ProcessState::default(),
            seeds: BTreeSet::new(),
            skew,
            error: skew,
            tolerated: skew,
            wall: (0, None),
            frozen_until: now,
            asleep_until: now,
            boots: 0,
            armed: Time::NEVER,
            timers: BTreeSet::new(),
            control: NestMap::new(),
        }
    }

    pub(super) fn id(&self) -> Option<NestId> {
        self.nest.as_ref().map(Nest::id)
    }

    /// Whether the clocks of two nests are close enough for a link. Each nest has a wall clock and
    /// possibly a system clock. The check passes if any clock of one nest is within `most` of any
    /// clock of the other.
    pub(super) fn agrees_with(&self, other: &Self, most: Duration) -> bool {
        let clocks = |host: &Self| {
            let (wall, system) = host.wall;
            [Some(wall), system].map(|ahead| Some(host.skew - host.tolerated + ahead?))
        };
        let near = |a: i64, b: i64| u128::from(a.abs_diff(b)) <= most.as_micros();
        let theirs = clocks(other);
        clocks(self).into_iter().flatten().any(|a| theirs.into_iter().flatten().any(|b| near(a, b)))
    }

    /// Converts simulated time to this host's time.
    pub(super) const fn local(&self, now: Time) -> Time {
        Time::from_micros(now.as_micros().saturating_add_signed(self.skew))
    }

    /// Converts this host's time to simulated time.
    pub(super) fn world(&self, local: Time) -> Time {
        if local == Time::NEVER {
            return local;
        }
        Time::from_micros(local.as_micros().saturating_add_signed(-self.skew))
    }
}

/// A call or cast in transit, with its routing state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Envelope {
    /// The sequence number of the call or cast, unique across all hosts.
    pub(super) number: u64,
    pub(super) kind: CallKind,
    pub(super) redirected: bool,
    pub(super) hop: u8,
    pub(super) id: CallId,
    pub(super) origin: NestId,
    /// The calling nest's hybrid logical clock at the time of the call.
    pub(super) made: crate::Hlc,
    pub(super) name: BirdName,
    pub(super) deadline: Time,
    /// The data link on which the message arrived, if another nest sent it.
    pub(super) back: Option<LinkId>,
}

impl Envelope {
    /// Reads a call or cast from its frame. Returns `None` if the bird's name is invalid.
    pub(super) fn read(head: &CallHead<'_>, mut body: &[u8], now: Time) -> Option<Self> {
        Some(Self {
            number: bytes::Buf::try_get_u64_le(&mut body).unwrap_or_default(),
            kind: head.kind,
            redirected: head.course == crate::Course::Back,
            hop: head.hop,
            id: head.id,
            origin: head.origin,
            made: head.hlc,
            name: BirdName::new(head.name).ok()?,
            deadline: now + head.remaining,
            back: None,
        })
    }
}

/// A call from this host that hasn't been answered yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) number: u64,
    /// The data link over which the call was sent. `None` if the call wasn't sent over a link.
    pub(super) link: Option<LinkId>,
}

/// The outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum CallEnd {
    /// The bird answered. Contains the fencing token of the instance that answered.
    Answered(Fence),
    /// No bird of this name exists.
    NoSuchBird,
    /// The bird is grounded.
    Grounded,
    /// The flock requires a majority of its nests, and too few of them are reachable.
    NoQuorum,
    /// No nest can run the bird.
    NoEligibleNest,
    /// The bird crashed while handling the call.
    Crashed,
    /// The link broke after the call was sent. The bird may have handled the call.
    OutcomeUnknown,
    /// The deadline passed. The bird may still have handled the call.
    TimedOut,
    /// The nest from which the call was made stopped running.
    CallerGone,
}

/// A delayed action of a host.
#[derive(Clone, Debug)]
pub(super) enum Later {
    Hatched(BirdName, Fence, Why, bool),
    /// An instance that was told to end has finished. `EndWhy` says why it had to end.
    Ended(BirdName, Fence, EndWhy),
    Departed(BirdName, Fence),
    Idled(BirdName, Fence),
    MergeReceived(BirdName, Fence),
    /// The handler of a reminder returns.
    Reminded(Box<crate::wire::ReminderEntry>),
    /// Take a snapshot of a bird's state, for storage on another nest.
    Checkpoint(BirdName, Fence),
    /// Route a message that had no route before.
    Resolve(Envelope),
    /// End the calls whose deadlines have passed.
    Sweep,
    /// Report the time of the system clock to the nest.
    SystemClock,
    /// Try to open a control link to this address. Contains the number of earlier attempts.
    Dial(String, u8),
    /// Try to reach this nest at this address. Contains the number of earlier attempts.
    DialBack(NestId, String, u8),
    /// Try to open this data link. Contains the number of earlier attempts.
    DialData(LinkId, u8),
    /// The dialling end of a link learns that the link is open.
    Connected(LinkId),
    /// One end of a link notices that the link is closed.
    LinkGone(LinkId, usize),
}

/// The state of a bird on one host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Waiting,
    Hatching,
    Running,
    Ending,
    Departing,
    /// The instance has ended, because the bird is moving or was idle. The entry remains so that
    /// queued messages aren't lost.
    Kept,
    Moved(NestId),
}

impl State {
    /// Whether the host has an instance of the bird, in any phase.
    pub(super) const fn has_instance(self) -> bool {
        matches!(self, Self::Hatching | Self::Running | Self::Ending | Self::Departing)
    }
}

#[derive(Debug, Default)]
pub(super) struct HostedBird {
    pub(super) state: State,
    pub(super) birth: Option<Dot>,
    pub(super) fence: Fence,
    /// The fencing token with which the instance hatched. Unlike `fence`, it never changes, so it
    /// serves as the instance's ID.
    pub(super) first_fence: Fence,
    pub(super) crashes: Vec<Time>,
    pub(super) queue: VecDeque<Envelope>,
    pub(super) memory: Memory,
    /// Whether the instance has finished hatching. Before that it has no state to save.
    pub(super) ran: bool,
    /// Whether the instance is shutting down because it was idle. It has already saved its state.
    pub(super) is_idle: bool,
    pub(super) checkpoints: u64,
    /// Maps the number of each recent checkpoint to the calls that the checkpoint contains.
    pub(super) taken: BTreeMap<u64, BTreeSet<u64>>,
}

/// The restart limit of simulated birds. A bird is grounded after more than `MAX_CRASHES` crashes
/// within `CRASH_WINDOW`.
pub(super) const MAX_CRASHES: usize = 5;
pub(super) const CRASH_WINDOW: Duration = Duration::from_secs(30);

/// The part of a host's state that ends with its process: birds, calls, data links and the current
/// view.
#[derive(Debug, Default)]
pub(super) struct ProcessState {
    pub(super) table: BTreeMap<BirdName, HostedBird>,
    pub(super) pending: Pending<Waiting>,
    pub(super) view: Option<Arc<View>>,
    /// The data links that this host dialled, by peer.
    pub(super) data: BTreeMap<NestId, LinkId>,
    /// The IDs that the running nest had earlier. Replies addressed to these IDs are still
    /// accepted.
    pub(super) former: Vec<NestId>,
}

impl ProcessState {
    /// Switches to a new membership view, and removes outdated `State::Moved` entries. An entry
    /// stays only if all of these hold:
    ///
    /// - The bird's new nest is still a member.
    /// - This nest owns the bird's name in both the old and the new view.
    /// - In both views, all nests can run the same birds.
    pub(super) fn enter(&mut self, view: Arc<View>) {
        let before = self.view.replace(view.clone());
        if before.as_ref().is_some_and(|old| old.fingerprint() == view.fingerprint()) {
            return;
        }
        let me = view.me();
        self.table.retain(|name, entry| {
            let State::Moved(to) = entry.state else { return true };
            let hash = name.hash64();
            let was_mine =
                before.as_ref().is_some_and(|old| old.is_uniform() && old.owner(hash) == Some(me));
            let is_mine = view.is_uniform() && view.owner(hash) == Some(me);
            view.member(to).is_some() && was_mine && is_mine
        });
    }
}
