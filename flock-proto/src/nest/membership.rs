//! Who belongs to the flock: how a nest joins and leaves, which metadata nests publish, and how the
//! view is computed from that metadata.
//!
//! - `join.rs`: from `Joining` to `Up`.
//! - `name_claim.rs`: how a joining nest waits while another nest has its name.
//! - `card_gossip.rs`: gossip of cards, the metadata that each nest publishes.
//! - `features.rs`: the protocol features that all nests of a view support.
//! - `profiles.rs`: what each nest can run, and when the placement rule changes.
//! - `admission.rs`: keeping out nests that would run durable birds without their store.
//! - `view_change.rs`: from the list of members to the view.
//! - `leave.rs`: leaving the flock.
//!
//! The failure detector (SWIM) and the cards themselves are in `crate::membership`.

mod admission;
mod card_gossip;
mod cards;
mod join;
mod leave;
mod name_claim;
mod profiles;
mod view_change;

use crate::collections::nest_map::NestMap;
use crate::nest::membership::leave::Leave;
use crate::nest::membership::name_claim::NameWait;
use crate::wire::Held;
use crate::{NestId, Time};

/// The membership state: the metadata that this nest publishes, and the timing of view changes.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    /// When the list of members was last compared with the view.
    refreshed_at: Time,
    card_version: u64,
    /// Members without a link to this nest at the last check, sorted.
    unlinked: Vec<NestId>,
    /// The rate limiter for `Config::cards_per_second`. Each metadata entry that is sent in a full
    /// exchange pushes this time further out. Exchanges are skipped while it is too far in the
    /// future.
    cards_free_at: Time,
    leave: Option<Box<Leave>>,
    /// Former members for which neither `NestLeft` nor `NestDown` has been reported yet.
    unreported: Vec<(crate::Member, Time)>,
}

/// What a nest remembers while it joins.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// When this nest began to join.
    since: Time,
    first_contact: Option<Time>,
    /// When this nest last checked whether it may become `Up`.
    checked_at: Time,
    /// The `Held` messages received so far. A peer sends `Held` to acknowledge that it has added
    /// this joining nest to its view.
    held: NestMap<Held>,
    /// The previous result of `may_form`: whether this nest may form a new flock with other joining
    /// nests.
    may_form_before: bool,
    name_wait: Option<Box<NameWait>>,
    /// When a peer first rejected this nest's join because the peer had no quorum.
    kept_out_since: Option<Time>,
    /// True if a member has refused this nest for good.
    is_excluded: bool,
}

impl Joining {
    pub(super) fn new(now: Time) -> Self {
        Self { since: now, ..Self::default() }
    }

    /// Records when the first link opened.
    pub(super) fn note_contact(&mut self, now: Time) {
        self.first_contact.get_or_insert(now);
    }

    /// Whether this nest ever had a link to another nest.
    pub(super) const fn had_contact(&self) -> bool {
        self.first_contact.is_some()
    }

    /// Restarts the join, for a nest that was already up and still runs birds.
    pub(super) fn begin_again(&mut self, now: Time) {
        self.since = now;
        (self.first_contact, self.may_form_before) = (None, false);
    }

    pub(super) const fn since(&self) -> Time {
        self.since
    }

    /// The confirmations of this nest's join that it has received so far.
    pub(super) const fn held(&self) -> &NestMap<Held> {
        &self.held
    }

    /// Drops the `Held` messages that the previous incarnation of this nest received.
    pub(super) fn forget_held(&mut self) {
        self.held.clear();
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(super) fn sizes(&self) -> [(&'static str, usize); 1] {
        [("nests that hold this one", self.held.len())]
    }
}
