//! How long a nest that reaches no other nest waits for its seeds. Its network may be late, and a flock
//! of its own would run a second instance of each bird.
//!
//! With [`Config::waits_for_seeds`](crate::Config::waits_for_seeds), and without a store:
//!
//! - A nest that isn't among its seeds founds no flock alone. Its join fails after 60 s.
//! - A nest that is among them waits 30 s for a seed that is silent. A seed whose port is closed
//!   doesn't delay it, because that is what the first nest of a deployment finds.
//!
//! Any nest waits for the host name of a seed to resolve.

use std::net::SocketAddr;
use std::time::Duration;

use crate::nest::connections::Seeds;
use crate::nest::io::Io;
use crate::{DialFailure, Time};

/// How long a nest that may not found a flock keeps dialling its seeds.
const JOIN_WITHIN: Duration = Duration::from_secs(60);

/// How long a nest that is among its seeds waits for another seed that doesn't answer.
const SILENCE_FOR: Duration = Duration::from_secs(30);

/// What a joining nest waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SeedWait {
    /// A seed must accept this nest, or its join fails.
    Acceptance,
    /// The host name of a seed has no address yet.
    Name,
    /// A seed has neither accepted nor refused a connection.
    Answer,
}

impl SeedWait {
    pub(super) const fn limit(self, io: &Io) -> Duration {
        match self {
            Self::Acceptance => JOIN_WITHIN,
            Self::Name => io.config.resolve_for,
            Self::Answer => SILENCE_FOR,
        }
    }

    pub(super) fn describe(self, io: &Io) -> String {
        let what = match self {
            Self::Acceptance => "for a seed to accept it, and then fails",
            Self::Name => {
                "for the names of its seeds to resolve, because they may lead to a running flock"
            }
            Self::Answer => "for its seeds to answer, because they may belong to a running flock",
        };
        let limit = self.limit(io);
        format!("it waits up to {limit:?} {what} (`Builder::form_after` sets another time)")
    }
}

impl Seeds {
    /// Notes that one of the addresses behind `address` leads to this nest.
    pub(crate) fn on_reached_itself(&mut self, io: &Io, address: &str) {
        self.has_reached_itself |= io.me.seeds.iter().any(|seed| seed == address);
    }

    /// Until when this nest neither founds a flock alone, nor gives up.
    pub(crate) fn awaited_alone_until(&self, io: &Io) -> Time {
        self.end_of(io, self.wait(io))
    }

    /// Until when this nest doesn't form a flock with the joining nests that it has reached.
    pub(crate) fn awaited_together_until(&self, io: &Io) -> Time {
        self.end_of(io, self.wait(io).filter(|_| !Self::is_patient(io)))
    }

    fn end_of(&self, io: &Io, wait: Option<SeedWait>) -> Time {
        wait.map_or_else(Time::default, |wait| self.since() + wait.limit(io))
    }

    /// The longest wait that applies. There is none once a seed has rejected this nest, because its join
    /// then fails.
    pub(super) fn wait(&self, io: &Io) -> Option<SeedWait> {
        if io.peers().is_renewed || Self::is_refused_by_seed(io.peers(), &io.me) {
            return None;
        }
        if Self::is_patient(io) && (!io.config.founds || self.is_outside_its_seeds(io)) {
            return Some(SeedWait::Acceptance);
        }
        let is_silent = Self::is_patient(io) && !self.have_seeds_answered(io);
        let name = self.has_unresolved_seed(io).then_some(SeedWait::Name);
        let answer = is_silent.then_some(SeedWait::Answer);
        name.into_iter().chain(answer).max_by_key(|wait| wait.limit(io))
    }

    /// Whether this nest must leave the founding of a flock to its seeds.
    pub(super) fn is_outside_its_seeds(&self, io: &Io) -> bool {
        Self::is_patient(io) && !self.has_reached_itself && !io.me.seeds.contains(&io.me.address)
    }

    /// A nest with a store needs no such patience, because the store lists the nests that run.
    const fn is_patient(io: &Io) -> bool {
        io.config.waits_for_seeds && !io.config.has_store && !io.me.seeds.is_empty()
    }

    fn has_unresolved_seed(&self, io: &Io) -> bool {
        let is_unresolved = |seed: &String| match io.peers().failed.get(seed) {
            Some(failure) => failure.how == DialFailure::Unresolved,
            // The first look-up may hang for longer than `form_after`.
            None => seed.parse::<SocketAddr>().is_err(),
        };
        let is_open =
            |seed: &&String| **seed != io.me.address && !self.found_at.contains_key(*seed);
        io.me.seeds.iter().filter(is_open).any(is_unresolved)
    }

    /// What to do about a join that has failed because no seed has accepted this nest in time.
    pub(super) fn advice(&self, io: &Io) -> Option<String> {
        let remedy = if io.config.founds {
            "If this is the first nest of the flock, add its own address to its seeds"
        } else {
            "If this is the first nest of the flock, start it without `join_only`"
        };
        (self.wait(io)? == SeedWait::Acceptance).then(|| {
            format!(
                "No seed has accepted this nest in {JOIN_WITHIN:?}. Check that a nest runs at one \
                 of these addresses, and the network between the two. {remedy}"
            )
        })
    }
}
