//! The one list of a nest's timers.
//!
//! To add a timer:
//!
//! 1. Add a variant to [`Timer`].
//! 2. In `nest/tick.rs`, the compiler then asks when the timer is due (`due_at`) and what it does
//!    (`fire`). Work on birds goes through a method in `nest/birds/reconcile.rs`.
//! 3. Set it with `io.timers.set` or `advance`. If it is periodic, start it in [`Timers::new`].
//!    Periodic or not, its task must set or stop it, or it fires again at once. Instead, `due_at`
//!    may compute the time from a component's state.
//!
//! [`Nest::deadline`](crate::Nest::deadline) covers every variant, so the driver and the simulator
//! need no change. The method that `fire` calls can change only what it is given: a component about
//! nests can't reach a bird, and `Birds` can't change the members. The arm is empty if a step of
//! `Nest::reconcile` compares the time itself. `reconcile` runs after every tick, so an extra tick
//! may send a waiting frame sooner, which shifts the runs of simulator seeds. Timers also fire
//! while the nest joins, or joins again.
//!
//! A timer can tell users something with `Io::report`. A new `Event` needs a text in
//! `interface/event.rs`. `flock-actix` logs it at the level `INFO`,
//! unless `control/events/log.rs` says otherwise. An event about one bird appears in that bird's
//! history only if `control/events/journal.rs` lists it.
//!
//! Work that is due at least once a second, and may run more often, needs no timer: see
//! `Birds::maintain`. The timers of users' birds are `nest/reminders.rs`.

use crate::{Config, Time};

/// Defines [`Timer`] and `Timer::ALL` from one list, so that the two can't differ.
macro_rules! timers {
    (pub(crate) enum Timer { $($(#[$doc:meta])* $timer:ident,)+ }) => {
        /// A reason to wake the nest. Timers that are due together fire in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Timer { $($(#[$doc])* $timer,)+ }

        impl Timer {
            pub(crate) const ALL: [Self; [$(Self::$timer),+].len()] = [$(Self::$timer),+];

            /// Visits all timers in order. This runs after every input, and a loop over `ALL` would
            /// branch on each timer.
            #[inline(always)]
            pub(crate) fn for_each(mut visit: impl FnMut(Self)) {
                $(visit(Self::$timer);)+
            }
        }
    };
}

timers! {
    pub(crate) enum Timer {
        /// A ping or a suspicion of the failure detector.
        Swim,
        /// About once a second: dials missing nests, and repeats frames that may have been lost.
        Redial,
        /// A link is idle, or has been silent for too long.
        Heartbeat,
        /// Changed cards of other nests wait to be passed on.
        Gossip,
        /// Once a second: anti-entropy, and the expiry of old entries.
        Sync,
        /// New registry operations wait to be pushed.
        Flush,
        /// No member has acknowledged this nest's registry operations yet.
        Ack,
        /// The nest behind a broken link is dialled again, to find out whether it is dead.
        Probe,
        /// A joining nest asks again for its name, which another nest had.
        NameRetry,
        /// A joining nest dials a failed seed again.
        Seeds,
        /// A user's request is repeated, or times out.
        Requests,
        /// A postponed update of the view.
        Refresh,
        /// Nests that have come up enter the hash ring.
        RingChange,
        /// This nest stops waiting for a newly linked nest to appear in the view.
        Introduction,
        /// A joining nest checks again whether it may come up.
        Join,
        /// A phase of leaving times out.
        Leave,
        /// The cool-down ends, and this nest takes its share of the birds.
        CoolDown,
        /// The rate limit lets the next bird move.
        Move,
        /// The wait for a quorum, or for a missing nest to stop its birds, ends.
        Quorum,
        /// The pause after a seal with a long list ends, and the list has changed since.
        Seal,
        /// A stop gives up waiting for the acknowledgements of all members.
        Barrier,
        /// A reminder is due, or a change of one is sent again.
        Reminders,
    }
}

/// When each timer is due. A timer stays set after it has fired, until its task sets or stops it.
///
/// Some timers follow from a component's state, and are never set here: see `Nest::due_at`.
#[derive(Debug)]
pub(crate) struct Timers([Time; Timer::ALL.len()]);

impl Timers {
    pub(super) fn new(now: Time, config: &Config) -> Self {
        let mut timers = Self([Time::NEVER; Timer::ALL.len()]);
        timers.set(Timer::Redial, now + config.redial_every);
        timers.set(Timer::Heartbeat, now + config.heartbeat_every);
        timers.set(Timer::Sync, now + config.sync_every);
        timers
    }

    /// When the timer is due. [`Time::NEVER`] if it is stopped.
    pub(crate) const fn get(&self, timer: Timer) -> Time {
        self.0[timer as usize]
    }

    pub(crate) const fn set(&mut self, timer: Timer, at: Time) {
        self.0[timer as usize] = at;
    }

    /// Sets the timer, unless it is due earlier already.
    pub(crate) fn advance(&mut self, timer: Timer, at: Time) {
        self.set(timer, self.get(timer).min(at));
    }

    pub(crate) const fn stop(&mut self, timer: Timer) {
        self.set(timer, Time::NEVER);
    }
}
