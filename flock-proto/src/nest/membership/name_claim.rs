//! What a joining nest does if its name is already in use by another nest, the *holder*.
//!
//! Every peer rejects the joining nest and reports the holder's state. A holder that is leaving or
//! silent will soon be gone, so the joining nest keeps dialling. A live holder keeps the name, and
//! the join fails with [`Effect::NameTaken`].

use std::time::Duration;

use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::wire::Card;
use crate::{Effect, NestState, Time};

/// The state of a joining nest that waits for its name, because another nest still has it.
#[derive(Debug)]
pub(crate) struct NameWait {
    /// When a nest first rejected this one because its name is taken.
    since: Time,
    /// When the `UNCLEAR_FOR` timeout started. The first "name taken" rejection starts it. A later
    /// rejection restarts it if that rejection reports the status of the nest that has the name.
    unclear_since: Time,
    /// Until this time this nest must not form a flock of its own. It was rejected recently because
    /// its name is taken, so a flock probably exists.
    until: Time,
}

impl Nest {
    /// Handles a "name taken" rejection: schedules a retry, and fails the join if the name's holder
    /// is alive or the wait has timed out. `soon_free` is true if the holder is leaving or still
    /// joining. `silent_for` is the time since the holder's last message, if known.
    pub(crate) fn on_name_taken(&mut self, soon_free: bool, silent_for: Option<Duration>) {
        if !self.io.peers().is_first_join() {
            return;
        }
        let now = self.io.now();
        let wait = self.wait_for_name();
        if soon_free || silent_for.is_some() {
            wait.unclear_since = now;
        }
        let speaks = match silent_for {
            // The nest that has the name is alive if a peer has heard from it since this nest was
            // first rejected.
            Some(span) => now.since(wait.since) > span,
            None => now.since(wait.unclear_since) >= UNCLEAR_FOR,
        };
        let waited = now.since(wait.since);
        if (speaks && !soon_free) || waited >= self.io.config.wait_for_name {
            self.io.emit(Effect::NameTaken);
        }
    }

    /// Records that a peer rejected this nest because its name is taken, and schedules the next
    /// attempt.
    fn wait_for_name(&mut self) -> &mut NameWait {
        let (now, every) = (self.io.now(), self.io.config.ask_name_every);
        let jitter = Duration::from_micros(self.io.rng.below(every.as_micros() as u64 / 2));
        self.io.timers.set(Timer::NameRetry, now + every + jitter);
        let until = now + self.io.config.form_after.max(4 * every);
        let fresh = || NameWait { since: now, unclear_since: now, until };
        let wait = self.joining.name_wait.get_or_insert_with(|| Box::new(fresh()));

        wait.until = until;
        wait
    }

    /// Dials the seeds again, to find out whether this nest's name is free now.
    pub(crate) fn ask_for_name(&mut self) {
        self.stop_asking_for_name();
        self.dial_seeds();
    }

    /// Cancels the retry that a "name taken" rejection has scheduled, for example because a link
    /// has opened. The temporary ban on forming a flock stays in place, because the linked peer may
    /// be a rejected nest too.
    pub(crate) fn stop_asking_for_name(&mut self) {
        self.io.timers.stop(Timer::NameRetry);
    }

    /// Whether this nest was rejected recently because its name is taken, and must wait before it
    /// dials the seeds again.
    pub(crate) fn asks_for_name_later(&self) -> bool {
        let at = self.io.timers.get(Timer::NameRetry);
        at > self.io.now() && at != Time::NEVER
    }

    /// Until this time this nest must not form a flock of its own. It was rejected recently because
    /// its name is taken, so a flock probably exists.
    pub(super) fn refused_until(&self) -> Time {
        let wait = self.joining.name_wait.as_ref();
        wait.map(|wait| wait.until).unwrap_or_default()
    }

    /// Whether `card` describes another nest that is trying to join under this nest's name.
    ///
    /// Among such rivals, the nest with the greatest ID gets the name. The others retry under new
    /// IDs, which are greater than the winner's. They wait before retrying, so that all nests learn
    /// of the winner first.
    pub(super) fn is_rival(&self, card: &Card) -> bool {
        self.io.peers().is_first_join()
            && card.state == NestState::Joining
            && !card.left
            && *card.address != *self.io.me.address
    }

    /// Lets another nest with the same name and a greater incarnation join first, and tries again
    /// later.
    pub(super) fn give_way_to_rival(&mut self, card: &Card) {
        self.wait_for_name();
        self.on_outdated(card.id);
    }
}

/// How long to keep retrying if "name taken" rejections don't say when the name's holder was last
/// heard from. The holder may have died without any peer noticing yet.
const UNCLEAR_FOR: Duration = Duration::from_secs(5);
