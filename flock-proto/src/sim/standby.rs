//! Checkpoints of simulated birds: copies of their states on other nests. If a bird's nest dies,
//! the bird continues from its last checkpoint.

use std::time::Duration;

use crate::sim::host::{Later, State};
use crate::sim::world::World;
use crate::{BirdName, CheckpointFailure, Fence, Input, NestName};

impl World {
    /// Makes each bird take, on average, one checkpoint per `one_in` calls. 0 disables checkpoints.
    pub const fn set_standby(&mut self, one_in: u64) {
        self.standby = one_in;
    }

    /// Decides at random whether a bird takes a checkpoint after handling a call.
    pub(super) fn perhaps_checkpoint(&mut self, host: usize, name: &BirdName, fence: Fence) {
        if self.standby > 0 && self.extra_rng.one_in(self.standby) {
            self.plan_checkpoint(host, name.clone(), fence);
        }
    }

    /// Schedules a checkpoint after a random delay.
    pub(super) fn plan_checkpoint(&mut self, host: usize, name: BirdName, fence: Fence) {
        let delay = Duration::from_micros(self.extra_rng.below(30_000));
        self.later(delay, host, Later::Checkpoint(name, fence));
    }

    pub(super) fn take_checkpoint(&mut self, host: usize, name: BirdName, first: Fence) {
        if !self.is_instance(host, &name, first, State::Running) {
            return;
        }
        let forgets = self.extra_rng.one_in(64);
        let Some(entry) = self.hosts[host].process.table.get_mut(&name) else { return };
        entry.checkpoints += 1;
        let (number, fence) = (entry.checkpoints, entry.fence);
        let mut snapshot = None;
        if !forgets {
            snapshot = Some(entry.memory.encode(Some(number)));
            entry.taken = entry.taken.split_off(&number.saturating_sub(8));
            entry.taken.insert(number, entry.memory.numbers().collect());
        }
        self.feed(
            host,
            Input::Checkpoint { name, fence, number, snapshot: snapshot.map(Into::into) },
        );
    }

    /// Records which host stores a checkpoint, so that the checks know which state must survive a
    /// crash. `by` names the nest that stored the checkpoint, or says why storing it failed.
    pub(super) fn on_checkpointed(
        &mut self,
        host: usize,
        name: &BirdName,
        number: u64,
        by: &Result<NestName, CheckpointFailure>,
    ) {
        let Ok(by) = by else { return };
        let Some(holder) = self.hosts.iter().position(|host| host.name == *by) else { return };
        self.check_zones(host, holder, name);
        if let Some(entry) = self.hosts[host].process.table.get_mut(name)
            && let Some(birth) = entry.birth
            && let Some(numbers) = entry.taken.remove(&number)
        {
            self.checks.remembered.on_held(birth, host, holder, numbers);
            // The acknowledgement may have outlived its sender.
            if self.hosts[holder].nest.is_none() {
                self.checks.remembered.on_holder_left(holder);
            }
            *self.events.entry("checkpointed").or_default() += 1;
        }
    }
}
