//! What a joining nest does if its name is already in use by another nest, the *holder*.
//!
//! Every peer rejects the joining nest and reports the holder's state. A holder that is leaving or
//! silent will soon be gone, so the joining nest keeps dialling. A live holder keeps the name, and
//! the join fails with [`Effect::NameTaken`].

use std::time::Duration;

use crate::nest::connections::Seeds;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::{Effect, Time};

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
    pub(super) until: Time,
}

impl Seeds {
    /// Handles a "name taken" rejection: schedules a retry, and fails the join if the name's holder
    /// is alive or the wait has timed out. `soon_free` is true if the holder may soon be
    /// gone. `silent_for` is the time since the holder's last message, if known.
    pub(crate) fn on_name_taken(
        &mut self,
        io: &mut Io,
        soon_free: bool,
        silent_for: Option<Duration>,
    ) {
        if !io.peers().is_first_join() {
            return;
        }
        let now = io.now();
        self.wait_for_name(io);
        let Some(wait) = &mut self.name_wait else { return };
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
        if (speaks && !soon_free) || waited >= io.config.wait_for_name {
            io.emit(Effect::NameTaken);
        }
    }

    /// Records that a peer rejected this nest because its name is taken, and schedules the next
    /// attempt.
    pub(crate) fn wait_for_name(&mut self, io: &mut Io) {
        let (now, every) = (io.now(), io.config.ask_name_every);
        let jitter = Duration::from_micros(io.rng.below(every.as_micros() as u64 / 2));
        io.timers.set(Timer::NameRetry, now + every + jitter);
        let until = now + io.config.form_after.max(4 * every);
        let fresh = || NameWait { since: now, unclear_since: now, until };
        let wait = self.name_wait.get_or_insert_with(|| Box::new(fresh()));

        wait.until = until;
    }

    /// Dials the seeds again, to find out whether this nest's name is free now.
    pub(crate) fn ask_for_name(&self, io: &mut Io) {
        Self::stop_asking_for_name(io);
        self.dial_seeds(io);
    }

    /// Cancels the retry that a "name taken" rejection has scheduled, for example because a link
    /// has opened. The temporary ban on forming a flock stays in place, because the linked peer may
    /// be a rejected nest too.
    pub(super) fn stop_asking_for_name(io: &mut Io) {
        io.timers.stop(Timer::NameRetry);
    }

    /// Whether this nest was rejected recently because its name is taken, and must wait before it
    /// dials the seeds again.
    pub(super) fn asks_for_name_later(io: &Io) -> bool {
        let at = io.timers.get(Timer::NameRetry);
        at > io.now() && at != Time::NEVER
    }

    /// Until this time this nest must not form a flock of its own. It was rejected recently because
    /// its name is taken, so a flock probably exists.
    pub(crate) fn refused_until(&self) -> Time {
        let wait = self.name_wait.as_ref();
        wait.map(|wait| wait.until).unwrap_or_default()
    }
}

/// How long to keep retrying if "name taken" rejections don't say when the name's holder was last
/// heard from. The holder may have died without any peer noticing yet.
const UNCLEAR_FOR: Duration = Duration::from_secs(5);
