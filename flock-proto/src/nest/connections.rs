//! Links to other nests, and the addresses that this nest dials.
//!
//! - `links.rs`: opening and closing links, heartbeats, and finding out whether the process behind
//!   a broken link is dead.
//! - `pings.rs`: measuring round-trip times and clock offsets.
//! - `seeds.rs`: when an address is dialled again, and what happens if no seed accepts this nest.
//! - `hints.rs`: addresses from the store, which are seeds for a while.
//!
//! Other files ask [`Connections`] which nests are linked.

pub(crate) mod hints;
mod links;
mod seeds;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::collections::nest_map::NestMap;
use crate::nest::connections::hints::Hints;
use crate::nest::connections::links::Death;
use crate::{NestId, NestName, Time};

/// The links of this nest, and the addresses that it dials.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// The nest that answered at each seed's address. It may advertise itself under another
    /// address.
    found_at: BTreeMap<String, NestName>,
    hints: Hints,
    /// The backoff for repeating [`Event::Alone`](crate::Event::Alone), as
    /// `(earliest time of the next event, pause after that event)`.
    reminder: Option<(Time, Duration)>,
    /// True if [`Effect::NotJoined`](crate::Effect::NotJoined) has been sent, which happens only
    /// once.
    gave_up: bool,
    /// Nests whose links broke and whose processes may be dead, with the results of dialling them.
    broken: NestMap<Death>,
    /// The nests that this nest is dialling on behalf of peers, to check whether they are dead.
    /// Each maps to the peers that are waiting for the result.
    probing: NestMap<BTreeSet<NestId>>,
}

impl Connections {
    pub(super) fn forget_broken(&mut self) {
        self.broken.clear();
        self.probing.clear();
    }

    /// The sizes of tables that are empty when nothing is in progress: see
    /// [`Nest::sizes`](crate::Nest::sizes).
    pub(super) fn sizes(&self) -> [(&'static str, usize); 1] {
        [("broken links", self.broken.len())]
    }

    pub(super) fn forget_found(&mut self) {
        self.found_at.clear();
    }
}
