//! Handles jumps of the system clock: decides whether this nest's timestamps follow the new time.
//!
//! Small jumps are adopted at once ([`WallClock`]). A large jump needs confirmation: the nest keeps
//! its old time, and lets its peers' clocks vote. It adopts the new time once at least one peer
//! votes for the new time and none votes for the old time.
//!
//! Nests on one machine see the same jump, and could keep voting for each other's old time forever.
//! To prevent that, each nest also tells its peers what its system clock shows. A vote for the old
//! time is ignored if the voter's system clock shows the new time.
//!
//! Reminders need less proof than timestamps, because users compute their times from the system
//! clock. They follow an unconfirmed jump unless a peer votes against it.
//!
//! A jump is large if it exceeds 10 s. Following a wrong one could do permanent damage. For
//! example, a fencing token with next year's date would make a database reject all later writes
//! with correct tokens.
//!
//! While a jump is unconfirmed, the nest accepts links from nests with either time. If a peer
//! rejects the old time, it repeats the handshake with the new one. A clock within 10 s of both
//! times has no vote.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::base::wall_clock::{Side, WallClock};
use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::nest::io::flock_time::FlockTime;
use crate::nest::io::peers::Peers;
use crate::wire::{Header, SystemClock};
use crate::{Clock, Effect, Event, Hlc, NestId, NestName, Time, View};

/// How long a peer's clock is taken into account after the peer's last frame. Peers send frames
/// more often than this.
const HEARD_FOR: Duration = Duration::from_secs(3);

/// Evidence from peers' clocks on whether a large jump of the local system clock was correct.
#[derive(Debug, Default)]
pub(super) struct JumpVotes {
    since: Time,
    /// Each peer's vote, and when its last frame arrived. The vote says whether the peer's clock
    /// matches this nest's old time or the new time of the system clock.
    sides: NestMap<(Side, Time)>,
    /// Peers whose system clocks jumped to the same time as the local system clock, each with the
    /// time of its last report.
    jumped_alike: NestMap<Time>,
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
    max_skew: Duration,
    jump: JumpVotes,
    /// Nests whose clocks were reported in [`Event::ClockSkew`].
    skewed: BTreeSet<NestId>,
    flock: FlockTime,
}

impl Clocks {
    pub(super) fn new(max_skew: Duration) -> Self {
        Self {
            wall: WallClock::new(max_skew),
            hlc: Clock::new(max_skew),
            max_skew,
            jump: JumpVotes::default(),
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
    pub(crate) fn calendar_time(&self, now: Time) -> Time {
        let wall = self.wall.at(now);
        let Some(system) = self.wall.unconfirmed().map(|ahead| now.shifted(ahead)) else {
            return wall;
        };
        match self.jump.calendar {
            Some(Side::System) => system,
            Some(Side::Ours) => wall,
            None => wall.min(system),
        }
    }

    /// Forgets that a former member's clock skew was reported, so that the skew is reported again
    /// if the nest returns.
    pub(crate) fn forget(&mut self, nest: NestId) {
        self.skewed.remove(&nest);
        self.flock.note(nest, None, Time::NEVER);
    }

    /// Wall-clock time, for timestamps. Deadlines use `now`, which doesn't change when the system
    /// clock is set.
    pub(crate) const fn wall_time(&self, now: Time) -> Time {
        self.wall.at(now)
    }

    pub(crate) fn stamp(&mut self, now: Time) -> Hlc {
        self.hlc.tick(self.wall_time(now))
    }

    /// A timestamp for a fencing token: see [`FlockTime`].
    pub(crate) fn fence_stamp(&mut self, now: Time, view: &View) -> Hlc {
        let own = self.stamp(now);
        // After an unconfirmed jump, the new time counts as this nest's own in `FlockTime`,
        // provided that a peer shows the same time.
        let has_peer_vote = || self.jump.sides.values().any(|(side, _)| *side == Side::System);
        let system = self.wall.unconfirmed().filter(|_| has_peer_vote());
        self.flock.note(view.me(), system.map(|ahead| Hlc::at(now.shifted(ahead))), now);
        self.flock.tick(own, view, now)
    }

    /// Advances the hybrid logical clock past a call's timestamp or a fencing token. Silently
    /// ignores a timestamp that is too far in the future.
    pub(crate) fn observe(&mut self, now: Time, stamp: Hlc) {
        self.hlc.observe(self.wall_time(now), stamp);
    }

    /// Handles a reading of the system clock, which is `ahead` microseconds ahead of `now`.
    pub(crate) fn on_system_clock(
        &mut self,
        now: Time,
        peers: &Peers,
        ahead: i64,
        out: &mut Vec<Effect>,
    ) {
        if planted(Bug::StoppedClocks) {
            return;
        }
        if self.wall.read(ahead) {
            let trusted = peers.links.iter().filter(|(id, _)| !self.skewed.contains(id));
            self.jump = JumpVotes {
                since: now,
                sides: trusted.map(|(id, link)| (*id, (Side::Ours, link.last_received))).collect(),
                shown: self.jump.shown,
                ..JumpVotes::default()
            };
        }
        self.choose_calendar(now, out);
        self.show_wall_clock(now, out);
    }

    /// Advances this nest's clock past the timestamp of a control frame. Ignores a timestamp that is
    /// too far ahead, and returns `false` if the author's clock therefore seems wrong.
    pub(super) fn observe_peer(
        &mut self,
        now: Time,
        peers: &Peers,
        header: &Header,
        out: &mut Vec<Effect>,
    ) -> bool {
        let Header { author, stamp, .. } = *header;
        if self.wall.unconfirmed().is_some() && self.count_vote(now, author, stamp.time()) {
            self.wall.follow_system();
            if peers.is_first_join() {
                // A joining nest hasn't issued any fencing tokens yet, so its clock may go back.
                self.hlc = Clock::new(self.max_skew);
            }
            self.show_wall_clock(now, out);
        }
        let is_accepted = self.hlc.observe(self.wall_time(now), stamp);
        self.flock.note(author, (!is_accepted).then_some(stamp), now);
        is_accepted || self.may_be_right(now, stamp.time())
    }

    /// Reports `ClockSkew` for the author of a frame, once.
    pub(super) fn report_skew(
        &mut self,
        now: Time,
        peers: &Peers,
        header: &Header,
        out: &mut Vec<Effect>,
    ) {
        let Header { author, stamp, .. } = *header;
        // The author's metadata may not have arrived yet, so fall back to the name on the link.
        let card = peers.roster.card(author).map(|card| card.name.clone());
        let nest = card.or_else(|| peers.links.get(&author).map(|link| link.peer.name.clone()));
        if let Some(nest) = nest
            && self.skewed.insert(author)
        {
            let ahead_ms = stamp.time().ahead_of(self.wall_time(now)) / 1000;
            out.push(Effect::Tell(Event::ClockSkew { nest, ahead_ms }));
        }
    }

    /// Counts a peer's clock as a vote on a large jump of the local system clock. Returns `true` if
    /// this peer votes for the new time and no peer votes for the old time.
    fn count_vote(&mut self, now: Time, author: NestId, clock: Time) -> bool {
        let Some(side) = self.wall.side(now, clock) else { return false };
        self.jump.sides.insert(author, (side, now));
        side == Side::System && !self.is_time_backed(now)
    }

    pub(crate) fn on_peers_system_clock(&mut self, now: Time, from: NestId, clock: SystemClock) {
        if self.wall.is_system(now, Time::from_micros(clock.micros)) {
            self.jump.jumped_alike.insert(from, now);
        }
    }

    /// The system clock's time, if this nest's timestamps don't show it. All peers must then be
    /// told.
    ///
    /// The timestamps show the old time while a jump of the system clock is unconfirmed. They also
    /// do so after a confirmed backward jump, because timestamps never decrease. Without this
    /// message, peers would conclude that the old time is right, and wouldn't correct their clocks.
    pub(super) fn hidden_system_clock(&self, now: Time) -> Option<SystemClock> {
        let stamps_are_ahead = self.last().time() > self.wall_time(now) + self.max_skew;
        let system = self.wall.unconfirmed().or(stamps_are_ahead.then_some(self.wall.ahead()))?;
        Some(SystemClock { micros: now.shifted(system).as_micros() })
    }

    /// Runs once a second, and acts only while a large jump of the system clock is unconfirmed.
    /// Reports `ClockSkew` if the peers' clocks show that the jump was wrong.
    pub(super) fn evaluate_jump(&mut self, now: Time, me: &NestName, out: &mut Vec<Effect>) {
        let Some(system) = self.wall.unconfirmed() else { return };
        self.jump.sides.retain(|_, (_, at)| now < *at + HEARD_FOR);
        self.jump.jumped_alike.retain(|_, at| now < *at + HEARD_FOR);
        if self.is_system_clock_wrong(now) && !self.jump.reported {
            self.jump.reported = true;
            let ahead_ms = system.saturating_sub(self.wall.ahead()) / 1000;
            out.push(Effect::Tell(Event::ClockSkew { nest: me.clone(), ahead_ms }));
        }
        self.choose_calendar(now, out);
        self.show_wall_clock(now, out);
    }

    /// Whether any peer's clock still shows the old time, from before the local system clock
    /// jumped. Ignores peers whose own system clocks made the same jump.
    fn is_time_backed(&self, now: Time) -> bool {
        let JumpVotes { sides, jumped_alike, .. } = &self.jump;
        let lately = |at: Time| now < at + HEARD_FOR;
        let has_jumped_alike = |id| jumped_alike.get(id).is_some_and(|at| lately(*at));
        sides
            .iter()
            .any(|(id, (side, at))| *side == Side::Ours && lately(*at) && !has_jumped_alike(id))
    }

    /// Whether the jump of the system clock seems to be a mistake: at least `HEARD_FOR` has passed
    /// since the jump, and some peer's clock still shows the old time.
    fn is_system_clock_wrong(&self, now: Time) -> bool {
        now >= self.jump.since + HEARD_FOR && self.is_time_backed(now)
    }

    /// Whether a peer's `clock` may be right although it looks skewed. True if the local system
    /// clock has jumped to the same time, and that jump hasn't been shown to be wrong.
    fn may_be_right(&self, now: Time, clock: Time) -> bool {
        self.wall.is_system(now, clock) && !self.is_system_clock_wrong(now)
    }

    /// Decides whether reminders follow an unconfirmed jump of the system clock. A clock that peers
    /// have shown to be wrong stays wrong when they fall silent.
    fn choose_calendar(&mut self, now: Time, out: &mut Vec<Effect>) {
        let Some(system) = self.wall.unconfirmed() else { return };
        let JumpVotes { calendar, jumped_alike, .. } = &self.jump;
        let may_follow = match calendar {
            None => true,
            Some(Side::Ours) => !jumped_alike.is_empty(),
            Some(Side::System) => false,
        };
        if self.is_system_clock_wrong(now) {
            self.jump.calendar = Some(Side::Ours);
        } else if may_follow && !self.is_time_backed(now) {
            self.jump.calendar = Some(Side::System);
            let ahead_ms = system.saturating_sub(self.wall.ahead()) / 1000;
            out.push(Effect::Tell(Event::ClockSet { ahead_ms }));
        }
    }

    fn show_wall_clock(&mut self, now: Time, out: &mut Vec<Effect>) {
        let system = self.wall.unconfirmed().filter(|_| !self.is_system_clock_wrong(now));
        let ahead = self.wall.ahead();
        if self.jump.shown != (ahead, system) {
            self.jump.shown = (ahead, system);
            out.push(Effect::WallClock { ahead, system });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::io::Io;
    use crate::nest::io::clocks::*;

    #[test]
    fn a_large_jump_of_the_system_clock_is_adopted_once_all_peers_show_the_new_time() {
        const HOUR: Duration = Duration::from_secs(3600);
        let io = Io::with_peers(2, Config::default());
        let (mut clocks, now, mut out) =
            (Clocks::new(io.config.max_clock_skew), io.now(), Vec::new());
        clocks.on_system_clock(now, io.peers(), HOUR.as_micros() as i64, &mut out);
        for (author, expected) in [(NestId(1), now), (NestId(2), now + HOUR)] {
            let header = Header { hops: 0, stamp: Hlc::at(now + HOUR), author, dest: io.id() };
            clocks.observe_peer(now, io.peers(), &header, &mut out);
            assert_eq!(clocks.wall_time(now), expected);
        }
    }
}
