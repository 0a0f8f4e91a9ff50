//! Raises the fencing token of a bird that had two instances. The survivor's new token must be
//! greater than both old tokens.
//!
//! Tokens are timestamps of a hybrid logical clock, so a fresh timestamp is usually enough. It can
//! be too small in two cases:
//!
//! - An old token came from a clock that was far ahead. Other nests don't advance their clocks to
//!   such timestamps.
//! - The survivor's nest hasn't heard of the other token, because the other instance's end was
//!   reported to a nest that doesn't own the name.

use std::time::Duration;

use crate::collections::name_map::NameMap;
use crate::nest::Nest;
use crate::wire::{Life, LifeId, Snapshot};
use crate::{BirdName, Dot, Effect, Fence, NestId, Time};

/// An instance that ended on this nest, while another instance of the same name may still run on
/// another nest.
#[derive(Clone, Debug)]
pub(crate) struct Lost {
    life: Life,
    left: Vec<Snapshot>,
    until: Time,
}

/// The instances on other nests whose ends were reported recently. Such reports are repeated.
#[derive(Debug, Default)]
pub(crate) struct HeardEnds(NameMap<Vec<(LifeId, Time)>>);

impl HeardEnds {
    /// Returns whether this end is new.
    pub(crate) fn insert(&mut self, name: &BirdName, life: LifeId, now: Time) -> bool {
        let heard = self.0.get_or_insert_with(name, Vec::new);
        let is_new = heard.iter().all(|(other, _)| *other != life);
        heard.extend(is_new.then_some((life, now)));
        is_new
    }

    fn forget_older_than(&mut self, age: Duration, now: Time) {
        self.0.retain(|_, heard| {
            heard.retain(|(_, at)| now < *at + age);
            !heard.is_empty()
        });
    }
}

impl Nest {
    /// Raises the fencing token of the bird that won a name conflict, if that bird runs here.
    pub(super) fn on_conflict(&mut self, name: &BirdName, winner: Dot) {
        if self.ownership.birds.get(name).is_some_and(|bird| bird.birth == winner) {
            self.ownership.contested_until = self.io.now() + self.io.config.aftermath;
            self.raise_fence(name, Fence(0));
        }
    }

    /// Remembers an instance that ended here, if a bird of the same name may still run on another
    /// nest. The name's owner must learn the ended instance's fencing token, so that the surviving
    /// bird gets a greater one.
    pub(super) fn note_lost(&mut self, life: Life, left: Vec<Snapshot>) {
        if self.may_have_rival(&life.name) {
            self.remember_lost(life, left);
        }
    }

    /// Even if the local registry has no bird of this name, a nest outside the view may run one.
    pub(super) fn may_have_rival(&self, name: &BirdName) -> bool {
        self.registry.winner_birth(name).is_some()
            || self.ownership.lost.contains_key(name)
            || self.replication.may_any_come_back(self.io.peers())
    }

    /// Like `note_lost`, for an instance that left no state. If an earlier instance left snapshots
    /// behind, they are kept, because another nest may still have to merge them.
    pub(crate) fn note_lost_fence(&mut self, life: Life) {
        let earlier = self.ownership.lost.remove(&life.name);
        self.remember_lost(life, earlier.map(|it| it.left).unwrap_or_default());
    }

    fn remember_lost(&mut self, life: Life, left: Vec<Snapshot>) {
        let until = self.io.now() + self.io.config.aftermath;
        self.ownership.lost.insert(life.name.clone(), Lost { life, left, until });
    }

    /// Stops reporting an earlier instance, because a later one has taken a greater token along.
    pub(super) fn forget_lost_fence(&mut self, name: &BirdName) {
        if self.ownership.lost.get(name).is_some_and(|lost| lost.left.is_empty()) {
            self.ownership.lost.remove(name);
        }
    }

    /// Remembers the fencing token of a local instance whose record another nest has removed. That
    /// nest may have started a new bird of the same name, which needs a greater token.
    pub(super) fn on_removed(&mut self, name: &BirdName, birth: Dot) {
        let bird = self.ownership.birds.get(name).filter(|bird| bird.birth == birth);
        if let Some(life) = bird.map(|bird| bird.life(name)) {
            self.remember_lost(life, Vec::new());
        }
    }

    /// Handles new members in the view: raises the fencing tokens of local birds if necessary.
    /// `merged` is true if some new members were already
    /// up, which means that a partition has healed.
    pub(crate) fn on_reunion(&mut self, merged: bool) {
        if merged {
            self.on_partition_ended();
            self.ownership.duplicates_until = self.io.now() + self.io.config.aftermath;
        }
        // Raise all local fencing tokens in two cases:
        //
        // - A partition has healed. Any of these birds may have had an instance with a greater
        //   token on the other side, even if no nest has reported one.
        // - A local bird recently won a name conflict. This nest may not know the loser's token,
        //   because the loser's end may have been reported to the wrong nest.
        if merged || self.io.now() < self.ownership.contested_until {
            self.raise_all_fences();
        }
    }

    /// Raises the fencing tokens of all local birds after peers have wrongly declared this nest
    /// dead, for example while it was frozen. The peers may have hatched the same birds.
    pub(crate) fn on_declared_dead(&mut self) {
        self.raise_all_fences();
        self.report_lost(None);
    }

    fn raise_all_fences(&mut self) {
        for name in self.ownership.birds.keys().cloned().collect::<Vec<_>>() {
            self.raise_fence(&name, Fence(0));
        }
    }

    /// Reports instances that ended here to the owners of their names. If `to` is given, reports
    /// only to that owner. Repeated when a link opens, because earlier reports may have been lost.
    pub(crate) fn report_lost(&mut self, to: Option<NestId>) {
        let is_due = |name: &&BirdName| to.is_none() || self.owner_of(name) == to;
        for name in self.ownership.lost.keys().filter(is_due).cloned().collect::<Vec<_>>() {
            self.report_lost_instance(&name);
        }
    }

    /// If an instance of this name ended here, reports it to the owner of the name. A new bird of
    /// this name needs a greater fencing token than that instance had.
    pub(super) fn report_lost_instance(&mut self, name: &BirdName) {
        let Some(Lost { life, left, .. }) = self.ownership.lost.get(name).cloned() else { return };
        if !self.ownership.birds.contains_key(name) && !self.ownership.snaps.contains_key(name) {
            if self.owns_name(name) && self.registry.winner_birth(name).is_some() {
                left.iter().for_each(|state| self.merge(name, state.clone()));
            }
            self.report_ended(life, left, false);
        }
    }

    pub(crate) fn forget_aftermath(&mut self) {
        let (now, passed) = (self.io.now(), self.io.last_stamp().0);
        self.ownership.lost.retain(|_, lost| now < lost.until);
        self.ownership.accepted.retain(|_, taken| {
            taken.retain(|&(_, at)| now < at + Duration::from_secs(60));
            !taken.is_empty()
        });
        self.ownership.heard_ends.forget_older_than(self.io.config.aftermath * 2, now);
        self.forget_leftovers();
        self.ownership.fences.retain(|_, fence| fence.0 > passed);
    }

    /// Handles the end of an instance with this fencing token on nest `from`.
    pub(crate) fn on_ended_elsewhere(&mut self, name: &BirdName, from: NestId, fence: Fence) {
        // An instance that was handed over had ended before the one here began. So had one whose
        // end is reported again.
        let is_news = !self.was_accepted(name, from, fence)
            && self.ownership.heard_ends.insert(name, LifeId(from, fence), self.io.now());
        self.ensure_fence_above(name, fence);
        if let Some(bird) = self.ownership.bird(name).filter(|bird| is_news && bird.is_alive()) {
            self.io.emit(Effect::Rivalled { name: name.clone(), fence: bird.fence });
        }
    }

    /// Raises the local instance's fencing token if it is below `fence`, the token of an ended
    /// instance of the same name. If no instance runs here, ensures that the next instance gets a
    /// token above `fence`.
    fn ensure_fence_above(&mut self, name: &BirdName, fence: Fence) {
        match self.ownership.bird(name).filter(|bird| bird.is_alive()) {
            Some(bird) if bird.fence >= fence => {}
            Some(_) => self.raise_fence(name, fence),
            None => self.note_fence(name, fence),
        }
    }

    /// Gives the local instance a new fencing token. The new token exceeds the current token,
    /// `other`, and every token recorded for this name.
    pub(super) fn raise_fence(&mut self, name: &BirdName, other: Fence) {
        let bird = self.ownership.bird(name).filter(|bird| bird.is_alive());
        let Some(old) = bird.map(|bird| bird.fence) else {
            return;
        };
        let new = self.next_fence(name, old.max(other));
        if let Some(bird) = self.ownership.bird_mut(name) {
            bird.fence = new;
        }
        self.io.emit(Effect::SetFence { name: name.clone(), old, new });
    }

    /// Issues a fencing token that is greater than `last` and than all tokens that were recorded
    /// for this name.
    pub(super) fn next_fence(&mut self, name: &BirdName, last: Fence) -> Fence {
        let noted = self.ownership.fences.remove(name).unwrap_or_default();
        // A new timestamp alone may not be greater, because one of these fencing tokens may come
        // from a clock that was far ahead.
        Fence(self.io.fence_stamp().0.max(last.max(noted).0.saturating_add(1)))
    }

    /// Makes sure that the next instance of this name gets a greater fencing token than `fence`.
    /// Tokens are timestamps, so nothing needs to be stored if this nest's clock is already past
    /// `fence`.
    pub(super) fn note_fence(&mut self, name: &BirdName, fence: Fence) {
        if fence.0 > self.io.last_stamp().0 {
            let floor = self.ownership.fences.get_or_insert_with(name, Fence::default);
            *floor = fence.max(*floor);
        }
    }
}
