//! Why Flock ends an instance of a bird.

use std::cell::Cell;

use flock_proto::{EndWhy, Suspension};

thread_local! {
    static CURRENT: Cell<Option<Ending>> = const { Cell::new(None) };
}

/// Why an instance of a bird ends. See [`Bird::before_end`](crate::Bird::before_end).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Ending {
    /// The bird was [idle](crate::Builder::idle_after). The next call or reminder hatches it again.
    Idle,
    /// The bird moves to another nest, and hatches there once this instance has ended. A durable bird also ends
    /// in this way before a [patch](crate::Flock::patch) or a restore, and then hatches again on the same nest.
    Move,
    /// The bird was [stopped](crate::Flock::stop). Its name is free once this instance has ended.
    Stop,
    /// This nest leaves, and can't hand the bird over: it is the last nest, or its
    /// [time](crate::Builder::leave_timeout) has run out.
    Shutdown,
    /// This nest has lost its [quorum](crate::Builder::policy). The other side of the partition will
    /// take the bird over.
    NoQuorum,
    /// Another instance of this name runs or may have run, for example during a partition. This
    /// instance's state may be out of date, so it usually ends without [`before_end`](crate::Bird::before_end).
    Superseded,
}

impl Ending {
    /// Why Flock ends the bird whose `stopping`, `stopped` or `drop` is running. It is `None` if the actor has
    /// stopped itself or crashed, and in all other code.
    ///
    /// These hooks also run in a move, unless [`#[derive(Migrate)]`](macro@crate::in_memory::Migrate) carries all of the actor's state.
    /// They should announce no end then:
    ///
    /// ```
    /// # use actix::prelude::*;
    /// use flock_actix::birds::Ending;
    ///
    /// # struct Game;
    /// # impl Game { fn send_players_home(&mut self) {} }
    /// impl Actor for Game {
    ///     type Context = Context<Self>;
    ///     fn stopped(&mut self, _: &mut Context<Self>) {
    ///         if Ending::current() != Some(Ending::Move) {
    ///             self.send_players_home();
    ///         }
    ///     }
    /// }
    /// ```
    ///
    /// They run after the [snapshot](crate::in_memory::Migrate::snapshot), which the next instance may also get after
    /// `NoQuorum`, `Superseded` or `Shutdown`. So flush a buffer in [`Bird::before_end`](crate::Bird::before_end), too.
    /// That runs first, and so the snapshot has nothing to write twice.
    ///
    /// The children of a [`scoped`](crate::bird!#scoped-actors) bird see the same value when they end with it.
    pub fn current() -> Option<Self> {
        CURRENT.get()
    }

    /// Makes this the [current](Self::current) value while `stop` runs, which must not panic.
    pub(crate) fn during<R>(self, stop: impl FnOnce() -> R) -> R {
        CURRENT.set(Some(self));
        let stopped = stop();
        CURRENT.set(None);
        stopped
    }

    pub(crate) const fn of_end(why: EndWhy) -> Self {
        match why {
            EndWhy::Stopped => Self::Stop,
            EndWhy::LeftBehind => Self::Shutdown,
            _ => Self::Superseded,
        }
    }

    pub(crate) const fn of_suspension(why: Suspension) -> Self {
        match why {
            Suspension::NoQuorum => Self::NoQuorum,
            Suspension::LastNest => Self::Shutdown,
            Suspension::Stopped => Self::Stop,
            Suspension::LostConflict => Self::Superseded,
            _ => Self::Move,
        }
    }
}
