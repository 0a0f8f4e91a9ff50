//! Dials addresses, and pauses after a failure.

use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::io::timers::Timer;
use crate::{DialFailure, Effect, NestState, Time};

/// Pause before a joining nest dials a seed again after a failure. The pause doubles with each
/// further failure, up to [`Config::redial_every`](crate::Config::redial_every). It is short at
/// first because nests that boot together start listening within milliseconds of each other.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// The pause before redialling if a joining nest has dialled an address and reached itself. The
/// address may belong to a load balancer, so the next dial may reach another nest.
const SELF_PAUSE: Duration = Duration::from_millis(100);

/// Initial backoff for an address that led to another flock, or back to this nest. Doubles with
/// each dial, up to [`LAST_PAUSE`]. A joining nest retries sooner.
const BARRED_PAUSE: Duration = Duration::from_secs(1);

const LAST_PAUSE: Duration = Duration::from_secs(60);

/// The last failed dial of an address.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) how: DialFailure,
    pub(crate) why: String,
    pause: Duration,
    /// When the address may be dialled again.
    pub(crate) retry_at: Time,
}

impl Io {
    pub(crate) fn dial(&mut self, address: &str) {
        let Peers { dialing, failed, state, .. } = &mut self.peers;
        let is_paused = *state != NestState::Joining
            && failed.get(address).is_some_and(|failure| self.now < failure.retry_at);
        let is_under_way = dialing.get(address).is_some_and(|until| self.now < *until);
        if address != self.me.address && !address.is_empty() && !is_paused && !is_under_way {
            dialing.insert(address.to_owned(), self.now + self.config.dial_for);
            self.emit(Effect::Dial { address: address.to_owned() });
        }
    }

    /// Records why a dial failed, and how long to wait before the address is dialled again.
    pub(crate) fn note_failure(&mut self, address: &str, how: DialFailure, why: String) {
        let (now, joins) = (self.now, self.state() == NestState::Joining);
        let failed = &mut self.peers.failed;
        // Forget addresses that haven't been dialled for a long time.
        failed.retain(|_, failure| now < failure.retry_at + LAST_PAUSE * 10);
        let (first, last) = match how {
            DialFailure::Myself if joins => (SELF_PAUSE, SELF_PAUSE),
            _ if joins => (FIRST_PAUSE, self.config.redial_every.max(FIRST_PAUSE)),
            DialFailure::Barred | DialFailure::Myself => (BARRED_PAUSE, LAST_PAUSE),
            _ => (Duration::ZERO, Duration::ZERO),
        };
        let before = failed.get(address).map_or(Duration::ZERO, |failure| failure.pause);
        let pause = (before * 2).clamp(first, last);
        failed.insert(address.to_owned(), Failure { how, why, pause, retry_at: now + pause });
        if joins {
            self.timers.advance(Timer::Seeds, now + pause);
        }
    }

    /// Lets all addresses be dialled again at once.
    pub(crate) fn reset_backoff(&mut self) {
        for failure in self.peers.failed.values_mut() {
            (failure.pause, failure.retry_at) = (Duration::ZERO, self.now);
        }
    }
}
