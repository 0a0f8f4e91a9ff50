//! Idle birds. A bird is *asleep* if it has a registry record but no instance, and nothing needs
//! it.
//!
//! The registry doesn't say which birds are asleep. If a species may sleep, the owner hatches its
//! birds only when needed: for a call, a request, a reminder, a snapshot to restore, or a mark
//! (`reminders/marks.rs`). A sleeping bird is removed from the registry if it has no reminders
//! here, and a call can bring it back: it was started on demand, or a store keeps it. If this nest
//! has taken such a bird over and never ran it, the bird is an orphan. An orphan may have been busy
//! on its previous nest, so it is removed only after its idle time has passed here.

use std::time::Duration;

use crate::collections::name_sets::NameList;
use crate::nest::demand::Demand;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::owners::owner_in;
use crate::nest::reminders::Reminders;
use crate::nest::replication::Replication;
use crate::registry::{Record, Registry};
use crate::{BirdName, Fence, Time};

/// How long idle birds stay registered after a partition. Gossip reports a returning nest as alive
/// before that nest has sent its reminders.
const HEALS_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Sleeper {
    /// A backup of the bird's registry record, used to restore the record after a partition. The
    /// other side may have removed the idle bird because it didn't know about the bird's reminders.
    pub(crate) record: Record,
    /// When the entry expires. [`Time::NEVER`] while this nest owns the bird.
    pub(crate) until: Time,
    /// Set if the bird is an orphan: the time at which it counts as idle.
    pub(crate) orphan_until: Option<Time>,
    /// The token of the bird's last instance, if that has ended here while nests were missing.
    pub(crate) last_fence: Option<Fence>,
}

impl Demand {
    /// Whether an orphan may come from a nest that is gone. If not, its record came here before its
    /// first hatch, or while its removal was postponed.
    pub(crate) fn may_have_lost_nest(peers: &Peers, registry: &Registry, record: &Record) -> bool {
        peers.view.member(record.birth.origin).is_none()
            || !peers.lost(registry.vector()).is_empty()
    }

    /// Whether idle birds may be removed from the registry. False while this nest may be missing
    /// some of their reminders, for example during a partition.
    pub(crate) fn may_remove_sleepers(
        &self,
        io: &Io,
        registry: &Registry,
        replication: &Replication,
        reminders: &Reminders,
    ) -> bool {
        let is_healing = io.now() < self.healed_at;
        reminders.knows_all_reminders(io.view())
            && !is_healing
            && !Self::is_cut(io.peers(), registry, replication)
    }

    /// Whether this record must stay, because a nest without a store would start the bird anew.
    pub(crate) fn keeps_off_non_durable_hosts(peers: &Peers, record: &Record) -> bool {
        record.needs().is_durable() && peers.non_durable_hosts(record.species).next().is_some()
    }

    /// Whether a former member is unreachable, but may still be running.
    pub(crate) fn is_cut(peers: &Peers, registry: &Registry, replication: &Replication) -> bool {
        replication.may_any_come_back(peers)
            && peers.lost(registry.vector()).iter().any(|lost| !lost.has_ended)
    }

    /// Postpones the end of the heal if the flock is split. Call this with each new ring, too: a
    /// partition may be over within a second of being noticed.
    pub(crate) fn note_cut(&mut self, io: &Io, registry: &Registry, replication: &Replication) {
        if Self::is_cut(io.peers(), registry, replication) {
            self.healed_at = io.now() + HEALS_WITHIN;
        }
    }

    /// Updates the entry of a sleeping bird. Called when the bird's record or owner may have
    /// changed.
    #[inline]
    pub(crate) fn check_sleeper(
        &mut self,
        io: &Io,
        registry: &Registry,
        name: &BirdName,
        hash: u64,
    ) {
        let Some(sleeper) = self.asleep.get(name) else { return };
        if !registry.is_alive(name, sleeper.record.birth) {
            self.asleep.remove(name);
        } else if owner_in(io.view(), registry, name, hash) != Some(io.id())
            && let Some(sleeper) = self.asleep.get_mut(name)
        {
            sleeper.until = sleeper.until.min(io.now() + io.config.aftermath);
        }
    }

    /// Forgets the sleepers that other nests own, and marks the orphans that now count as idle.
    pub(crate) fn expire_sleepers(&mut self, now: Time, dirty: &mut NameList) {
        self.asleep.retain(|name, sleeper| {
            if sleeper.orphan_until.take_if(|until| *until <= now).is_some() {
                dirty.insert(name.clone());
            }
            now < sleeper.until
        });
    }

    /// Whether the sleepers must be checked, because their postponed removals have become possible.
    pub(crate) fn resumes_removals(
        &mut self,
        io: &Io,
        registry: &Registry,
        replication: &Replication,
        reminders: &Reminders,
    ) -> bool {
        self.note_cut(io, registry, replication);
        self.may_remove_sleepers(io, registry, replication, reminders)
            && !io.peers().has_non_durable_hosts()
            && std::mem::take(&mut self.removals_wait)
    }

    /// The record of a bird that is asleep here, or whose instance here has ended lately.
    pub(crate) fn backup_of(&self, name: &BirdName) -> Option<Record> {
        self.asleep
            .get(name)
            .map(|asleep| &asleep.record)
            .or_else(|| self.backups.get(name))
            .cloned()
    }

    /// Whether this nest owns the bird, and the bird is asleep.
    pub(crate) fn is_asleep(&self, name: &BirdName) -> bool {
        self.asleep.get(name).is_some_and(|asleep| asleep.until == Time::NEVER)
    }
}
