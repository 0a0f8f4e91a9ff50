//! How this nest finds its flock, and finds out that a peer is dead.
//! - `stalls.rs`: a nest that was late itself suspects no peer for a moment.
//!
//! - `seeds.rs`: which addresses are dialled, and what happens if no seed accepts this nest.
//! - `patience.rs`: how long a nest that reaches no other nest waits for its seeds.
//! - `hints.rs`: addresses from the store, which are seeds for a while.
//! - `name_claim.rs`: how a joining nest waits while another nest has its name.
//! - `pauses.rs`: time in which the process doesn't run isn't time spent waiting for the seeds.
//! - `probes.rs`: whether the process behind a broken link is dead.
//!
//! The links themselves are in `io/links.rs`.

pub(crate) mod hints;
mod name_claim;
mod patience;
mod pauses;
pub(super) mod probes;
mod seeds;
pub(super) mod stalls;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::nest::connections::hints::Hints;
use crate::nest::connections::name_claim::NameWait;
use crate::nest::io::Io;
use crate::{NestName, Time};

/// The addresses at which this nest looks for its flock, and how that search is going.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    /// When this nest began to join, plus the length of its pauses.
    since: Time,
    /// How often the process has paused during this join.
    pauses: u8,
    first_contact: Option<Time>,
    /// Until when this nest must not form a flock. Set when a link closes before its peer has
    /// become a member, because that peer may belong to an existing flock.
    cut_off_until: Time,
    name_wait: Option<Box<NameWait>>,

    /// The nest that answered at each seed's address. It may advertise itself under another
    /// address.
    found_at: BTreeMap<String, NestName>,
    /// True if a seed has led to this nest itself.
    has_reached_itself: bool,
    hints: Hints,
    /// The hash of the missing address whose turn to be dialled came last.
    last_turn: u64,
    /// The backoff for repeating [`Event::Alone`](crate::Event::Alone), as
    /// `(earliest time of the next event, pause after that event)`.
    alone: Option<(Time, Duration)>,
    /// True if [`Effect::NotJoined`](crate::Effect::NotJoined) has been sent, which happens only
    /// once.
    gave_up: bool,
}

impl Seeds {
    pub(super) fn new(now: Time) -> Self {
        Self { since: now, ..Self::default() }
    }

    /// When this nest began to join, plus the length of its pauses.
    pub(super) const fn since(&self) -> Time {
        self.since
    }

    /// When the first link opened.
    pub(super) const fn first_contact(&self) -> Option<Time> {
        self.first_contact
    }

    pub(super) const fn cut_off_until(&self) -> Time {
        self.cut_off_until
    }

    /// Handles a link that has closed before the nest at `address` became a member.
    pub(super) fn on_cut_off(&mut self, io: &mut Io, address: &str) {
        // However short `form_after` is, the seeds are dialled once more.
        self.cut_off_until = io.now() + io.config.form_after.max(2 * io.config.redial_every);
        if io.me.seeds.is_empty() && io.peers().is_first_join() {
            // Dial the peer back to learn why it hung up, for example because this nest's name is
            // taken. Only the accepting side of a handshake can send a refusal.
            io.dial(address);
        }
    }

    /// Restarts the search, for a nest that was already up.
    pub(super) const fn begin_again(&mut self, now: Time) {
        (self.since, self.pauses, self.first_contact) = (now, 0, None);
    }

    /// Forgets which nests the seeds led to, because the links to them are gone.
    pub(super) fn forget_found(&mut self) {
        self.found_at.clear();
    }
}
