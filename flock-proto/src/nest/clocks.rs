//! Handles jumps of the system clock: decides whether this nest's timestamps follow the new time.
//!
//! Small jumps are adopted at once ([`WallClock`]). A large jump is *disputed*: the nest keeps its
//! old time, and lets its peers' clocks vote. It adopts the new time once at least one peer votes
//! for the new time and none votes for the old time.
//!
//! Nests on one machine see the same jump, and could keep voting for each other's old time forever.
//! To prevent that, each nest also tells its peers what its system clock shows. A vote for the old
//! time is ignored if the voter's system clock shows the new time.
//!
//! Reminders need less proof than timestamps, because users compute their times from the system
//! clock. They follow a disputed jump unless a peer votes against it.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::interface::wall_clock::{Side, WallClock};
use crate::nest::Nest;
use crate::nest::flock_time::FlockTime;
use crate::wire::{Frame, SystemClock};
use crate::{Clock, Effect, Event, Hlc, NestId, NestState, Time};

/// How long a peer's clock is taken into account after the peer's last frame. Peers send frames
/// more often than this.
const HEARD_FOR: Duration = Duration::from_secs(3);

/// Evidence from peers' clocks on whether a large jump of the local system clock was correct.
#[derive(Debug, Default)]
pub(super) struct Dispute {
    since: Time,
    /// Each peer's vote, and when its last frame arrived. The vote says whether the peer's clock
    /// matches this nest's old time or the new time of the system clock.
    sides: NestMap<(Side, Time)>,
    /// Peers whose system clocks jumped to the same time as the local system clock, each with the
    /// time of its last report.
    doubters: NestMap<Time>,
    /// The time that reminders follow. `None` until the peers have had time to vote.
    calendar: Option<Side>,
    /// True if [`Event::ClockSkew`] has been reported for this machine's clock.
    reported: bool,
    /// The values last sent to the driver in [`Effect::WallClock`].
    shown: (i64, Option<i64>),
}

/// The wall clock and the hybrid logical clock from which this nest's timestamps come.
#[derive(Debug)]
pub(crate) struct Clocks {
    wall: WallClock,
    hlc: Clock,
    dispute: Dispute,
    /// Nests whose clocks were reported in [`Event::ClockSkew`].
    skewed: BTreeSet<NestId>,
    flock: FlockTime,
}

impl Clocks {
    pub(super) fn new(max_skew: Duration) -> Self {
        Self {
            wall: WallClock::new(max_skew),
            hlc: Clock::new(max_skew),
            dispute: Dispute::default(),
            skewed: BTreeSet::new(),
            flock: FlockTime::default(),
        }
    }

    /// The greatest timestamp that this nest has issued or received.
    pub(super) const fn last(&self) -> Hlc {
        self.hlc.last()
    }

    /// The time by which reminders are due. While it is open which of two times is right, this is
    /// the earlier one, so that no reminder fires early.
    pub(super) fn calendar_time(&self, now: Time) -> Time {
        let wall = self.wall.at(now);
        let Some(system) = self.wall.disputed().map(|ahead| now.shifted(ahead)) else {
            return wall;
        };
        match self.dispute.calendar {
            Some(Side::System) => system,
            Some(Side::Ours) => wall,
            None => wall.min(system),
        }
    }

    /// Forgets that a former member's clock skew was reported, so that the skew is reported again
    /// if the nest returns.
    pub(super) fn forget(&mut self, nest: NestId) {
        self.skewed.remove(&nest);
        self.flock.note(nest, None, Time::NEVER);
    }
}

impl Nest {
    /// The greatest timestamp that this nest has issued or received. The driver must put it into
    /// data frames.
    pub const fn last_stamp(&self) -> Hlc {
        self.clocks.last()
    }

    /// Wall-clock time, for timestamps. Deadlines use `now`, which doesn't change when the system
    /// clock is set.
    pub(super) const fn wall_time(&self) -> Time {
        self.clocks.wall.at(self.now)
    }

    pub(super) fn stamp(&mut self) -> Hlc {
        self.clocks.hlc.tick(self.wall_time())
    }

    /// A timestamp for a fencing token: see [`FlockTime`].
    pub(super) fn fence_stamp(&mut self) -> Hlc {
        let own = self.stamp();
        self.clocks.flock.tick(own, &self.view, self.now)
    }

    /// Advances the hybrid logical clock past a call's timestamp or a fencing token. Silently
    /// ignores a timestamp that is too far in the future.
    pub(super) fn observe(&mut self, stamp: Hlc) {
        self.clocks.hlc.observe(self.wall_time(), stamp);
    }

    pub(super) fn on_system_clock(&mut self, ahead: i64) {
        if planted(Bug::StoppedClocks) {
            return;
        }
        if self.clocks.wall.read(ahead) {
            let trusted =
                self.connections.links().filter(|(id, _)| !self.clocks.skewed.contains(id));
            self.clocks.dispute = Dispute {
                since: self.now,
                sides: trusted.map(|(id, link)| (*id, (Side::Ours, link.last_received))).collect(),
                shown: self.clocks.dispute.shown,
                ..Dispute::default()
            };
        }
        self.choose_calendar();
        self.show_wall_clock();
        self.dial_refusers();
    }

    /// Advances this nest's clock past the timestamp of a control frame. A timestamp that is too
    /// far ahead is ignored, and `ClockSkew` is reported for the frame's author.
    pub(super) fn observe_peer(&mut self, author: NestId, stamp: Hlc) {
        if self.clocks.wall.disputed().is_some() {
            self.compare_clock(author, stamp.time());
        }
        let wall = self.wall_time();
        let is_accepted = self.clocks.hlc.observe(wall, stamp);
        self.clocks.flock.note(author, (!is_accepted).then_some(stamp), self.now);
        if is_accepted || self.may_be_right(stamp.time()) {
            return;
        }
        // The author's metadata may not have arrived yet, so fall back to the name on the link.
        let card = self.roster.card(author).map(|card| card.name.clone());
        let nest =
            card.or_else(|| self.connections.link(author).map(|link| link.peer.name.clone()));
        if let Some(nest) = nest
            && self.clocks.skewed.insert(author)
        {
            let ahead_ms = stamp.time().ahead_of(wall) / 1000;
            self.report(Event::ClockSkew { nest, ahead_ms });
        }
    }

    /// Counts a peer's clock as a vote on a large jump of the local system clock. If this peer
    /// votes for the new time and no peer votes for the old time, this nest adopts the new time.
    fn compare_clock(&mut self, author: NestId, clock: Time) {
        let Some(side) = self.clocks.wall.side(self.now, clock) else { return };
        self.clocks.dispute.sides.insert(author, (side, self.now));
        if side == Side::System && !self.is_time_backed() {
            self.clocks.wall.follow_system();
            if self.state == NestState::Joining && !self.joining.is_renewed() {
                // A joining nest hasn't issued any fencing tokens yet, so its clock may go back.
                self.clocks.hlc = Clock::new(self.config.max_clock_skew);
            }
            self.show_wall_clock();
        }
    }

    pub(super) fn on_peers_system_clock(&mut self, from: NestId, clock: SystemClock) {
        if self.clocks.wall.is_system(self.now, Time::from_micros(clock.micros)) {
            self.clocks.dispute.doubters.insert(from, self.now);
        }
    }

    /// Whether any peer's clock still shows the old time, from before the local system clock
    /// jumped. Ignores peers whose own system clocks made the same jump.
    fn is_time_backed(&self) -> bool {
        let Dispute { sides, doubters, .. } = &self.clocks.dispute;
        let lately = |at: Time| self.now < at + HEARD_FOR;
        let doubts = |id| doubters.get(id).is_some_and(|at| lately(*at));
        sides.iter().any(|(id, (side, at))| *side == Side::Ours && lately(*at) && !doubts(id))
    }

    /// Whether the jump of the system clock seems to be a mistake: at least `HEARD_FOR` has passed
    /// since the jump, and some peer's clock still shows the old time.
    fn is_system_clock_wrong(&self) -> bool {
        self.now >= self.clocks.dispute.since + HEARD_FOR && self.is_time_backed()
    }

    /// Whether a peer's `clock` may be right although it looks skewed. True if the local system
    /// clock has jumped to the same time, and that jump hasn't been shown to be wrong.
    fn may_be_right(&self, clock: Time) -> bool {
        self.clocks.wall.is_system(self.now, clock) && !self.is_system_clock_wrong()
    }

    /// Runs once a second. Sends the system clock's time to all peers if this nest's timestamps
    /// don't show that time.
    ///
    /// The timestamps show the old time while a jump of the system clock is unconfirmed. They also
    /// do so after a confirmed backward jump, because timestamps never decrease. Without this
    /// message, peers would conclude that the old time is right, and wouldn't correct their clocks.
    pub(super) fn send_system_clock(&mut self) {
        let wall = &self.clocks.wall;
        let stamps_are_ahead =
            self.last_stamp().time() > self.wall_time() + self.config.max_clock_skew;
        let Some(system) = wall.disputed().or(stamps_are_ahead.then_some(wall.ahead())) else {
            return;
        };
        let reads = SystemClock { micros: self.now.shifted(system).as_micros() };
        // Members without a direct link get this nest's timestamps through a relay.
        let peers: BTreeSet<NestId> =
            self.connections.linked().chain(self.view().others()).collect();
        self.send_to_all(peers, &Frame::SystemClock(reads));
    }

    /// Runs once a second, and acts only while a large jump of the system clock is unconfirmed.
    /// Reports `ClockSkew` if the peers' clocks show that the jump was wrong.
    pub(super) fn settle_dispute(&mut self) {
        let Some(system) = self.clocks.wall.disputed() else { return };
        let now = self.now;
        self.clocks.dispute.sides.retain(|_, (_, at)| now < *at + HEARD_FOR);
        self.clocks.dispute.doubters.retain(|_, at| now < *at + HEARD_FOR);
        if self.is_system_clock_wrong() && !self.clocks.dispute.reported {
            self.clocks.dispute.reported = true;
            let ahead_ms = system.saturating_sub(self.clocks.wall.ahead()) / 1000;
            self.report(Event::ClockSkew { nest: self.me.name.clone(), ahead_ms });
        }
        self.choose_calendar();
        self.show_wall_clock();
    }

    /// Decides whether reminders follow a disputed jump of the system clock. A clock that peers have
    /// shown to be wrong stays wrong when they fall silent.
    fn choose_calendar(&mut self) {
        let Some(system) = self.clocks.wall.disputed() else { return };
        let Dispute { calendar, doubters, .. } = &self.clocks.dispute;
        let may_follow = match calendar {
            None => true,
            Some(Side::Ours) => !doubters.is_empty(),
            Some(Side::System) => false,
        };
        if self.is_system_clock_wrong() {
            self.clocks.dispute.calendar = Some(Side::Ours);
        } else if may_follow && !self.is_time_backed() {
            self.clocks.dispute.calendar = Some(Side::System);
            let ahead_ms = system.saturating_sub(self.clocks.wall.ahead()) / 1000;
            self.report(Event::ClockSet { ahead_ms });
        }
    }

    fn show_wall_clock(&mut self) {
        let system = self.clocks.wall.disputed().filter(|_| !self.is_system_clock_wrong());
        let ahead = self.clocks.wall.ahead();
        if self.clocks.dispute.shown != (ahead, system) {
            self.clocks.dispute.shown = (ahead, system);
            self.out.push(Effect::WallClock { ahead, system });
        }
    }
}
