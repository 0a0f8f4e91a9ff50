//! Measures round-trip times and clock offsets with the pings of the failure detector.

use bytes::Bytes;

use crate::membership::{Ping, ping_in};
use crate::nest::Nest;
use crate::wire::Frame;
use crate::{NestId, NestName, Time, wire};

/// The measurements on one link.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    /// The sequence number of the unanswered ping, and when the ping was sent.
    open: Option<(u8, Time)>,
    /// How many microseconds the peer's clock is ahead of this nest's clock.
    clock_offset: Option<i64>,
}

impl Nest {
    /// Sends a packet of the failure detector. If the packet answers a ping, this nest's wall time
    /// is attached.
    pub(crate) fn send_swim(&mut self, to: NestId, packet: Bytes) {
        let mut clock = None;
        match (ping_in(&packet), self.connections.link_mut(to)) {
            (Some(Ping::Request(number)), Some(link)) => link.pings.open = Some((number, self.now)),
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
            && let Some(link) = self.connections.link_mut(from)
            && let Some((_, sent)) = link.pings.open.take_if(|(open, _)| *open == number)
        {
            let round_trip = self.now.since(sent);
            self.counters.ping_times.add(round_trip, 1);
            // Like NTP, this assumes that both directions take equally long.
            let theirs = swim.clock.map(|clock| Time::from_micros(clock) + round_trip / 2);
            link.pings.clock_offset = theirs.map(|theirs| theirs.ahead_of(now));
        }
    }

    /// How many microseconds each peer's clock is ahead of this nest's clock. Nests of version
    /// 0.1.0 aren't listed, because they don't send their time.
    pub fn clock_offsets(&self) -> Vec<(NestName, i64)> {
        let links = self.connections.links();
        links.filter_map(|(_, it)| Some((it.peer.name.clone(), it.pings.clock_offset?))).collect()
    }
}
