//! Resolves conflicts. After a network partition (split brain), two instances may run under one
//! name.
//!
//! There are two cases:
//!
//! - Both instances belong to the same bird, which was started once. The instance on the name's
//!   owner stays, and merges the other instance's state.
//! - Each side started its own bird under the name. The last writer wins: the registry record with
//!   the greatest timestamp stays, and the other bird ends.
//!
//! All starts on demand have the same idempotency key. So if calls start a bird on both sides, its
//! instances merge without `Event::Conflict`.

use crate::bugs::{Bug, planted};
use crate::collections::name_sets::{NameList, NameSet};
use crate::nest::birds::Birds;
use crate::nest::instances::instance::InstancePhase;
use crate::nest::io::Io;
use crate::{BirdName, Dot, EndWhy, Location};

/// The names that have several records of one bird, which wait to be replaced by a single one.
///
/// After a partition, operations flow before the views have merged, so each side still owns the
/// bird. If each answered the others' new records with its own at once, three sides would multiply
/// the operations without limit. So a nest does that at most once a second.
#[derive(Debug, Default)]
pub(super) struct DuplicateRecords {
    waiting: NameSet,
    due: NameSet,
}

impl DuplicateRecords {
    /// Whether the records of this name may be replaced now. If not, the name waits.
    fn take_turn(&mut self, name: &BirdName) -> bool {
        let is_due = self.due.remove(name);
        if !is_due {
            self.waiting.insert(name.clone());
        }
        is_due
    }

    /// Gives the waiting names their turn, and marks them to be checked.
    pub(super) fn release(&mut self, dirty: &mut NameList) {
        self.due = std::mem::take(&mut self.waiting);
        dirty.extend(self.due.iter().cloned());
    }
}

impl Birds {
    /// See [`Nest::locate`](crate::Nest::locate).
    pub(crate) fn locate(&self, io: &Io, name: &BirdName) -> Location {
        let is_here = self.instances.bird(name).is_some();
        if !self.owns_name(io, name) {
            return if is_here { Location::Here } else { Location::Unclear };
        }
        let is_clear =
            self.is_settled(name, name.hash64()) && !self.instances.offers.contains_key(name);
        match self.elsewhere.listed(name).next() {
            Some((nest, _)) if !is_here => Location::On(nest),
            None if is_clear && is_here => Location::Here,
            None if is_clear && self.demand.is_asleep(name) => Location::Asleep,
            _ => Location::Unclear,
        }
    }

    /// See [`Nest::runs_elsewhere`](crate::Nest::runs_elsewhere).
    pub(crate) fn runs_elsewhere(&self, name: &BirdName) -> bool {
        self.elsewhere.listed(name).next().is_some()
    }

    /// Decides whether the local instance of this name stays, moves to the name's owner, or ends
    /// because another record won. `is_only_record` is true if the name has only one registry
    /// record, which belongs to this instance.
    pub(super) fn consider_living(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        hash: u64,
        birth: Dot,
        is_only_record: bool,
    ) {
        if !is_only_record && !self.registry.is_alive(name, birth) {
            let lost = self.registry.registration(name).is_some();
            if lost && planted(Bug::LivingLosers) {
                return;
            }
            // `EndWhy::Stopped` would end a durable bird in its store, too. So use it for such a
            // bird only if the stop is certain.
            let may_live_on = self.instances.bird(name).is_some_and(|bird| {
                !bird.has_ended_for_good && io.me.hosting.rules(bird.species).durable
            });
            let why = if may_live_on { EndWhy::Unregistered } else { EndWhy::Stopped };
            return self.instances.end(io, name, if lost { EndWhy::LostConflict } else { why });
        }
        if self.quorum.is_stopped() || io.peers().leaves_without_successor() {
            return self.suspend(io, name);
        }
        if !self.owns(io, name, hash) {
            return self.depart_when_ready(io, name, hash);
        }
        if !self.is_settled(name, hash) {
            self.on_hold.insert(name.clone());
            return;
        }
        if !self.offers_complete(name) {
            return;
        }
        if !is_only_record && !self.is_winner(name, birth) && !planted(Bug::LivingLosers) {
            // This bird's record lost a conflict with another bird's record. Once this instance has
            // ended, the other bird can hatch.
            return self.instances.end(io, name, EndWhy::LostConflict);
        }
        if self.instances.bird(name).is_some_and(|bird| !Self::can_run(io, bird.needs())) {
            // This nest has withheld the bird's species, and owns the name because no other nest has
            // the bird's labels.
            return self.suspend(io, name);
        }
        self.merge_offers(io, name, birth);
        // After a name conflict, keep the losers' records until this bird has hatched. If the hatch
        // fails, one of the losers gets the name.
        let hatched =
            self.instances.birds.get(name).is_some_and(|bird| bird.phase == InstancePhase::Running);
        if !is_only_record && hatched {
            self.replace_siblings(io, name, birth);
        }
        if !self.diversions.asked.is_empty() {
            self.divert_if_asked(io, name);
        }
    }

    /// Replaces the records of a name by one for the bird `birth`, which runs here.
    fn replace_siblings(&mut self, io: &mut Io, name: &BirdName, birth: Dot) {
        let siblings = self.registry.siblings(name);
        let has_losers = siblings.iter().any(|record| record.birth != birth);
        if has_losers || (siblings.len() > 1 && self.duplicate_records.take_turn(name)) {
            let change = self.registry.keep_winner(name);
            self.on_own_change(io, change);
        }
    }
}
