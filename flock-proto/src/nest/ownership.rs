//! Which nest runs which bird, and how birds move.
//!
//! - `owners.rs`: which nest owns a name.
//! - `bird_lifecycle.rs`: the next step for one name: hatching and ending instances.
//! - `durable_records.rs`: keeping durable birds on nests that have a store for them.
//! - `registry_changes.rs`: reactions to changes of a bird's registry record.
//! - `redirects.rs`: where calls for a name go.
//! - `hand_over.rs`: moving a bird to the nest that owns its name.
//! - `suspension.rs`: why an instance departs, and whether it may take its time.
//! - `in_transit.rs`: the state and other data of a bird while it moves.
//! - `rebalance.rs`: when a new nest begins to take over birds, and the rate limit of moves.
//! - `move_log.rs`: the reasons and durations of moves.
//! - `move_plan.rs`: predicting which birds a change would move.
//! - `conflicts.rs`: which of two instances of one name stays, after a partition (split brain).
//! - `fencing.rs`: raising a bird's fencing token after it had two instances.

pub(super) mod bird_lifecycle;
mod conflicts;
mod durable_records;
mod fencing;
mod hand_over;
pub(super) mod in_transit;
pub(super) mod move_log;
pub(super) mod move_plan;
pub(super) mod owners;
pub(super) mod rebalance;
mod redirects;
mod registry_changes;
mod remote_ops;
pub(super) mod suspension;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::collections::nest_map::NestMap;
use crate::nest::ownership::bird_lifecycle::Bird;
use crate::nest::ownership::fencing::Lost;
use crate::nest::ownership::in_transit::{Snap, Snaps};
use crate::wire::LifeId;
use crate::{BirdName, Fence, NestId, Time};

/// The birds on this nest, and those that move to or from it.
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    // Boxed, because an `IndexMap` reserves memory for more entries than it holds, and a `Bird` is
    // large.
    birds: NameMap<Box<Bird>>,
    snaps: Snaps,
    /// Birds that other nests want to hand over to this one.
    offers: NameMap<NestMap<Snap>>,
    /// Instances that this nest took over from other nests, each with the time of the hand-over.
    accepted: NameMap<Vec<(LifeId, Time)>>,
    heard_ends: fencing::HeardEnds,
    /// Names that this nest owns, but whose birds it may not hatch or stop yet. They are checked
    /// again later.
    on_hold: NameSet,
    awaited_acks: durable_records::AwaitedAcks,
    /// Birds that this nest owns but can't run.
    pub(super) unplaced: NameSet,
    /// Whether anybody listens to start and hatch events. If not, these events aren't created.
    pub(super) audience: bool,
    /// Names that have received calls although the bird doesn't run here. `Some(peer)` means that
    /// the calls are forwarded: this nest owns the name, but `peer` still runs the bird.
    callers: NameMap<Option<NestId>>,
    /// Local birds, running or suspended, that must move to other nests. Grouped by new owner, and
    /// rebuilt when this nest enters a view.
    away: NestMap<NameSet>,
    /// Birds that will move once the limits on moves allow it, grouped by new owner.
    queue: NestMap<NameSet>,
    in_flight: NestMap<NameSet>,
    /// When and why each bird in `in_flight` began to move.
    moving: NameMap<(Time, move_log::MoveReason)>,
    /// Birds that have stopped here and wait to be sent, grouped by new owner. They wait because
    /// too many bytes of state are already on their way to that owner.
    held_back: NestMap<NameSet>,
    /// Instances that ended here, kept because another instance of the same name may still be
    /// running elsewhere.
    lost: NameMap<Lost>,
    /// The greatest known fencing token of each bird. The bird's next instance must get a greater
    /// one. Tokens are timestamps, so only tokens ahead of this nest's clock need to be stored.
    fences: NameMap<Fence>,
    /// Until this time, this nest raises the fencing tokens of all local birds whenever a member
    /// joins. Set when a local bird wins a name conflict, because the loser may have had a greater
    /// token that this nest doesn't know yet.
    contested_until: Time,
    /// Until this time, local birds may have a second instance from the last partition.
    duplicates_until: Time,
}

impl Ownership {
    pub(super) fn bird(&self, name: &BirdName) -> Option<&Bird> {
        self.birds.get(name).map(Box::as_ref)
    }

    pub(super) fn bird_mut(&mut self, name: &BirdName) -> Option<&mut Bird> {
        self.birds.get_mut(name).map(Box::as_mut)
    }

    pub(super) fn birds(&self) -> impl Iterator<Item = (&BirdName, &Bird)> {
        self.birds.iter().map(|(name, bird)| (name, bird.as_ref()))
    }

    /// Whether this name has calls that are waiting for a route or being forwarded to the bird's
    /// old nest.
    pub(super) fn has_callers(&self, name: &BirdName) -> bool {
        self.callers.contains_key(name)
    }

    pub(super) fn add_callers(&mut self, name: &BirdName) {
        self.callers.insert(name.clone(), None);
    }

    /// Whether this nest runs no birds. Birds in transit don't count.
    pub(super) fn is_birdless(&self) -> bool {
        self.birds.is_empty()
    }

    /// Whether this nest has no birds, neither running nor in transit to or from it.
    pub(super) fn is_empty(&self) -> bool {
        self.birds.is_empty() && self.snaps.is_empty() && self.offers.is_empty()
    }

    /// The names of all birds on this nest, running or in transit.
    pub(super) fn names(&self) -> impl Iterator<Item = &BirdName> {
        self.birds.keys().chain(self.snaps.keys())
    }

    /// The hand-over data of a bird that was suspended here: state, crash times and fencing token.
    pub(super) fn snap(&self, name: &BirdName) -> Option<&Snap> {
        self.snaps.get(name)
    }

    #[cfg(feature = "sim")]
    pub(super) fn snaps(&self) -> impl Iterator<Item = (&BirdName, &Snap)> {
        self.snaps.iter()
    }

    pub(super) fn add_snap(&mut self, name: BirdName, snap: Snap) {
        self.snaps.insert(name, snap);
    }

    /// The birds that other nests want to hand over to this one.
    pub(super) fn offers(&self) -> impl Iterator<Item = (&BirdName, &Snap)> {
        self.offers.iter().flat_map(|(name, by)| by.values().map(move |offer| (name, offer)))
    }

    /// The local birds that must move to nest `owner`.
    pub(super) fn away(&self, owner: NestId) -> impl Iterator<Item = &BirdName> {
        self.away.get(&owner).into_iter().flat_map(NameSet::iter)
    }

    /// Whether a bird that must move to another nest is still here.
    fn has_birds_to_move(&self) -> bool {
        let is_here = |name| self.birds.contains_key(name) || self.snaps.contains_key(name);
        self.away.values().flat_map(NameSet::iter).any(is_here)
    }

    /// Removes `name` from the `away` set of each nest other than `owner`. Returns the nests whose
    /// sets contained the name.
    pub(super) fn unlist_except(&mut self, name: &BirdName, owner: Option<NestId>) -> Vec<NestId> {
        let others = self.away.iter_mut().filter(|(id, _)| Some(**id) != owner);
        others.filter_map(|(id, names)| names.remove(name).then_some(*id)).collect()
    }

    /// Clears the state of the current view, before this nest rejoins the flock.
    pub(super) fn forget_view(&mut self) {
        self.in_flight.clear();
        self.moving.clear();
        self.queue.clear();
        self.away.clear();
        self.accepted.clear();
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(super) fn sizes(&self) -> [(&'static str, usize); 6] {
        [
            ("wanted", self.callers.len()),
            ("on hold", self.on_hold.len()),
            ("in transit", self.snaps.keys().filter(|it| !self.unplaced.contains(it)).count()),
            ("offered", self.offers.len()),
            ("departing", self.in_flight.values().map(NameSet::len).sum()),
            ("queued", self.queue.values().map(NameSet::len).sum()),
        ]
    }
}
