//! Keeps a nest that was late itself from blaming its peers.
//!
//! While a nest is frozen, starved or busy, the answers of its peers wait unread in its sockets. If
//! its overdue timers fired first, it would close links, and suspect or bury peers that have
//! answered in time. So after a stall, these timers wait until the nest has had time to read.
//!
//! Source: Dadgar et al., "Lifeguard: Local Health Awareness for More Accurate Failure Detection",
//! 2018, which also lets a slow member doubt itself first.

use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::{STALL, Time};

/// How many stalls in a row postpone the failure detector. A nest that is always late must still
/// notice a dead peer.
const MAX_STALLS: u8 = 8;

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    /// How many there were since a timer of the failure detector has last fired.
    count: u8,
    last: Time,
}

impl Stalls {
    /// Call this at each tick, before the failure detector runs.
    pub(crate) fn on_tick(&mut self, io: &mut Io) {
        let periodic = [Timer::Heartbeat, Timer::Redial].map(|timer| io.timers.get(timer));
        let due = periodic.into_iter().fold(io.peers().swim.deadline(), Time::min);
        if io.now().since(due) > STALL {
            self.postpone_verdicts(io, io.now());
        }
        if io.peers().swim.deadline() <= io.now() {
            self.count = 0;
        }
    }

    /// Gives the peers one more round of pings to be heard, after a stall that lasted until `end`.
    pub(crate) fn postpone_verdicts(&mut self, io: &mut Io, end: Time) {
        if self.count >= MAX_STALLS || end.since(self.last) < STALL {
            return;
        }
        self.count += 1;
        self.last = end;
        let resume = end + io.config.swim.ping_every;
        let peers = io.peers_mut();
        peers.swim.postpone(resume);
        for (_, link) in &mut peers.links {
            link.grace_until = resume;
        }
    }
}
