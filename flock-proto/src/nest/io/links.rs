//! The open links: greetings, heartbeats, and the round-trip times that pings measure.
//!
//! In a flock of two, a link gets a heartbeat after 0.5 idle seconds, and is closed after 1.5 s of
//! silence. With n peers, the interval is n/3 s, and the limit is 1.5 intervals plus 0.75 s. The
//! nest then closes all its connections to that peer, and dials again.

use std::time::Duration;

use bytes::Bytes;

use crate::bugs::{Bug, planted};
use crate::membership::{Ping, ping_in};
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::wire::{Frame, Heartbeat, Roster, Suspected};
use crate::{NestId, NestName, NestState, Peer, Time, wire};

/// An open control link.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) peer: Peer,
    /// The state that the peer has last sent. A nest that rejoins counts as up.
    pub(crate) state: NestState,
    pub(crate) last_received: Time,
    /// Until this time, silence doesn't close the link, because this nest has stalled.
    pub(crate) grace_until: Time,
    pub(crate) last_sent: Time,
    pings: Pings,
}

impl Link {
    pub(crate) fn new(peer: Peer, now: Time) -> Self {
        Self {
            peer,
            state: NestState::Joining,
            last_received: now,
            grace_until: now,
            last_sent: now,
            pings: Pings::default(),
        }
    }

    /// When the link counts as broken, unless a frame arrives.
    fn silent_at(&self, silence: Duration) -> Time {
        (self.last_received + silence).max(self.grace_until)
    }
}

/// The measurements on one link.
#[derive(Debug, Default)]
struct Pings {
    /// The sequence number of the unanswered ping, and when the ping was sent.
    open: Option<(u8, Time)>,
    /// How many microseconds the peer's clock is ahead of this nest's clock.
    clock_offset: Option<i64>,
}

impl Io {
    /// Sends a packet of the failure detector. If the packet answers a ping, this nest's wall time
    /// is attached.
    pub(crate) fn send_swim(&mut self, to: NestId, packet: Bytes) {
        let (mut clock, now) = (None, self.now);
        match (ping_in(&packet), self.peers.links.get_mut(&to)) {
            (Some(Ping::Request(number)), Some(link)) => link.pings.open = Some((number, now)),
            (Some(Ping::Answer(_)), _) => clock = Some(self.wall_time().as_micros()),
            _ => {}
        }
        self.send(to, &Frame::Swim(wire::Swim { packet, clock }));
    }

    /// Records the round-trip time if this packet answers the last ping that was sent to nest
    /// `from`.
    pub(crate) fn measure_ping(&mut self, from: NestId, swim: &wire::Swim) {
        let now = self.wall_time();
        if let Some(Ping::Answer(number)) = ping_in(&swim.packet)
            && let Some(link) = self.peers.links.get_mut(&from)
            && let Some((_, sent)) = link.pings.open.take_if(|(open, _)| *open == number)
        {
            let round_trip = self.now.since(sent);
            self.counters.ping_times.add(round_trip, 1);
            // Like NTP, this assumes that both directions take equally long.
            let theirs = swim.clock.map(|clock| Time::from_micros(clock) + round_trip / 2);
            link.pings.clock_offset = theirs.map(|theirs| theirs.ahead_of(now));
        }
    }

    pub(crate) fn clock_offsets(&self) -> Vec<(NestName, i64)> {
        let links = self.peers.links.iter();
        links
            .filter_map(|(_, link)| Some((link.peer.name.clone(), link.pings.clock_offset?)))
            .collect()
    }

    /// Sends a newly linked peer this nest's card, and a digest of all nests' cards.
    pub(crate) fn greet(&mut self, id: NestId) {
        let mine = self.peers.roster.card(self.id()).cloned();
        self.send(id, &Frame::Roster(Roster { cards: mine.into_iter().collect() }));
        let beat = self.heartbeat_frame();
        self.send(id, &beat);
    }

    const fn heartbeat_frame(&self) -> Frame {
        Frame::Heartbeat(Heartbeat { cards: self.peers.roster.digest() })
    }

    /// Returns a link's heartbeat interval and its silence timeout.
    ///
    /// Both ends of a link must compute similar values. The values therefore depend mainly on the
    /// number of members, which is about the same on every nest. The number of links can differ
    /// widely.
    pub(crate) fn heartbeat_times(&self) -> (Duration, Duration) {
        let nests = self.peers.links.len().max(self.peers.alive().len()) as u32;
        let (every, silence) = self.config.heartbeat_times(nests);
        (every, if planted(Bug::DeafLinks) { Duration::from_secs(1 << 30) } else { silence })
    }

    /// Informs nests that they are suspected to be dead, so that they can refute the suspicion.
    /// `which` selects the nests to inform.
    ///
    /// SWIM alone isn't enough, because it announces a suspicion only a few times. A nest that
    /// misses all these announcements stays suspected. One late answer to a ping would then get it
    /// declared dead.
    pub(crate) fn notify_suspects(&mut self, which: impl Fn(NestId) -> bool) {
        for (id, incarnation) in self.peers.swim.suspects().into_iter().filter(|(id, _)| which(*id))
        {
            self.send(id, &Frame::Suspected(Suspected { incarnation }));
        }
    }

    /// The peers from which a frame has arrived within the shortest time after which a link counts as silent.
    pub(crate) fn lately_heard(&self) -> Vec<NestId> {
        let is_recent = |link: &Link| self.now < link.last_received + self.config.link_silence;
        self.peers.links.iter().filter(|(_, link)| is_recent(link)).map(|(id, _)| *id).collect()
    }

    /// The peers from which no frame has arrived for this long.
    pub(crate) fn silent_links(&self, silence: Duration) -> Vec<NestId> {
        let silent =
            self.peers.links.iter().filter(|(_, link)| link.silent_at(silence) <= self.now);
        silent.map(|(id, _)| *id).collect()
    }

    pub(crate) fn send_heartbeats_now(&mut self) {
        let peers: Vec<NestId> = self.peers.linked().collect();
        self.send_to_all(peers, &self.heartbeat_frame());
    }

    /// Sends a heartbeat over each link that has been idle for `every`, and sets the timer for the
    /// next link that becomes idle or silent.
    pub(crate) fn send_heartbeats(&mut self, every: Duration, silence: Duration) {
        let idle = self.peers.links.iter().filter(|(_, link)| link.last_sent + every <= self.now);
        let idle: Vec<NestId> = idle.map(|(id, _)| *id).collect();
        self.send_to_all(idle, &self.heartbeat_frame());
        let links = self.peers.links.values();
        let next = links.map(|link| (link.last_sent + every).min(link.silent_at(silence))).min();
        // Cap the time until the next check. The flock may shrink in the meantime, and heartbeats
        // are due sooner in a smaller flock.
        let latest = self.now + self.config.link_silence / 2;
        self.timers.set(Timer::Heartbeat, next.map_or(latest, |next| next.min(latest)));
    }
}
