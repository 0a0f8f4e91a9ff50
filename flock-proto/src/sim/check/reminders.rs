//! The invariant of reminders: one that was confirmed fires, unless its bird ends for good.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::sim::world::World;
use crate::{Answer, BirdName, Dot, ReqId};

/// The flock may converge while a reminder pauses after a failed delivery, or its bird hatches.
const FIRES_WITHIN: Duration = Duration::from_secs(10);

/// The reminders that a script has set, and that haven't been seen to fire.
#[derive(Debug, Default)]
pub(in crate::sim) struct Expected {
    keys: u64,
    open: Vec<Set>,
    /// The birds that have ended on some nest. They may still set reminders beyond a partition.
    ended: BTreeSet<Dot>,
}

#[derive(Debug)]
struct Set {
    req: ReqId,
    bird: BirdName,
    birth: Option<Dot>,
    key: BirdName,
}

impl Expected {
    /// Returns a name that no other reminder has.
    pub(in crate::sim) fn next_key(&mut self) -> BirdName {
        self.keys += 1;
        BirdName::trusted(&self.keys.to_string())
    }

    pub(in crate::sim) fn expect(
        &mut self,
        req: ReqId,
        bird: BirdName,
        birth: Option<Dot>,
        key: BirdName,
    ) {
        self.open.push(Set { req, bird, birth, key });
    }

    /// Stops expecting the reminders of a bird that was stopped or has ended itself.
    pub(in crate::sim) fn on_end(&mut self, name: &BirdName, births: Vec<Dot>) {
        self.open.retain(|set| set.bird != *name);
        self.ended.extend(births);
    }

    /// Stops expecting any reminder, because the only nests that held one may be gone.
    pub(in crate::sim) fn on_loss(&mut self) {
        self.open.clear();
    }
}

impl World {
    /// Checks invariant L7 in a flock that has converged.
    pub(in crate::sim) fn check_reminders(&mut self) {
        if self.missing_reminder().is_some() {
            self.run_until(FIRES_WITHIN, |world| world.missing_reminder().is_none());
        }
        if let Some(Set { bird, key, .. }) = self.missing_reminder() {
            self.checks.fail("L7", format!("the reminder {key} of {bird} never fired"));
        }
        self.checks.reminders.open.clear();
        self.checks.reminders.ended.clear();
    }

    /// A confirmed reminder that hasn't fired. It may wait if its bird can't run, or runs on a nest
    /// with a wrong clock.
    fn missing_reminder(&self) -> Option<&Set> {
        let fired: BTreeSet<_> = self.reminded.iter().map(|(_, key)| key).collect();
        let nests = || self.hosts.iter().filter_map(|host| host.nest.as_ref());
        let is_down = |bird: crate::BirdInfo| bird.grounded.is_some() || bird.unplaced;
        let Expected { open, ended, .. } = &self.checks.reminders;
        open.iter().find(|Set { req, bird, birth, key }| {
            let is_gone = |birth: Dot| !nests().any(|nest| nest.registry().is_alive(bird, birth));
            self.answers.get(req) == Some(&Answer::Stored)
                && !fired.contains(key)
                && !self.checks.skewed
                && !birth.is_some_and(|birth| ended.contains(&birth) && is_gone(birth))
                && !nests().any(|nest| nest.find(bird).is_some_and(is_down))
        })
    }
}
