//! Surveys the running nests: their work in progress, and their reminders in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use flock_proto::{BirdName, Input, Nest, Time};

use crate::base::runtime::test_time::NestTime;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdPhase, State};
use crate::cluster::delivery::species::Species;
use crate::durable::storage::Storage;
use crate::engine::flock::Flock;
use crate::testing::TestFlock;
use crate::testing::advance::survey::Survey;

/// The errors of the methods say what to wait for.
pub(super) struct Nests<'a>(pub(super) Vec<&'a Flock>);

/// A durable species, and one of the nests that have it.
pub(super) struct SpeciesHost<'a> {
    pub(super) species: &'a Species,
    pub(super) plane: &'a Arc<DataPlane>,
    pub(super) storage: &'a Arc<Storage>,
}

impl<'a> Nests<'a> {
    pub(super) fn of(flock: &'a TestFlock) -> Self {
        Self(flock.nests().filter(|nest| !nest.plane().is_closed()).collect())
    }

    pub(super) fn durable_species(&self) -> impl Iterator<Item = SpeciesHost<'a>> + use<'a> {
        let mut hosts = BTreeMap::new();
        for nest in &self.0 {
            let plane = nest.plane();
            let Some(storage) = nest.storage() else { continue };
            for species in plane.all_species().filter(|species| species.rules.durable) {
                hosts.insert(species.name, SpeciesHost { species, plane, storage });
            }
        }
        hosts.into_values()
    }

    /// Whether a nest runs this bird, or keeps trying to hatch it.
    pub(super) fn has_tried_to_hatch(&self, bird: &BirdName) -> bool {
        let mut entries =
            self.0.iter().filter_map(|nest| nest.plane().table.find(bird.as_str(), bird.hash64()));
        entries.any(|entry| matches!(entry.phase(), BirdPhase::Running | BirdPhase::Retrying(_)))
    }

    pub(super) fn with_times(&self) -> impl Iterator<Item = (&Flock, &NestTime)> {
        self.0
            .iter()
            .filter_map(|nest| Some((*nest, nest.plane().settings.system_clock.test.as_deref()?)))
    }

    /// The time that all clocks have reached. They differ if the test has set one.
    pub(super) fn now(&self) -> Time {
        self.0
            .iter()
            .map(|nest| nest.plane().settings.system_clock.calendar())
            .min()
            .unwrap_or_default()
    }

    pub(super) fn note_jump(&self) {
        self.with_times().for_each(|(nest, time)| time.note_jump(nest.plane().now()));
    }

    /// Makes the cores read the time.
    pub(super) fn tick(&self) {
        self.0.iter().for_each(|nest| nest.plane().nest.submit(Input::Tick));
    }

    /// A number that changes when a bird takes a message.
    pub(super) fn handled(&self) -> u64 {
        let entries = self.0.iter().flat_map(|nest| nest.plane().table.entries());
        entries.map(|entry| u64::from(entry.with(|state| state.handled))).sum()
    }

    /// Checks that each nest agrees with those that it sees. Otherwise a reminder may have no owner.
    pub(super) async fn check_agreement(&self) -> Result<(), String> {
        let mut all = Vec::new();
        for nest in &self.0 {
            all.extend(nest.core().inspect(|core| (core.view(), core.reminder_count())).await);
        }
        for (view, reminders) in &all {
            for member in view.members() {
                let other = all.iter().find(|(other, _)| other.me() == member.id);
                let other = other.map(|(view, reminders)| (view.fingerprint(), reminders));
                if other != Some((view.fingerprint(), reminders)) {
                    return Err(format!("the nests to agree about {}", member.name));
                }
            }
        }
        Ok(())
    }

    pub(super) fn check_work(&self) -> Result<(), String> {
        let is_busy = |state: &mut State| match state.phase {
            BirdPhase::Retrying(_) | BirdPhase::BackingOff(_) | BirdPhase::Grounded(_) => false,
            BirdPhase::Hatching => true,
            _ => !state.inbox.is_empty(),
        };
        for (nest, time) in self.with_times() {
            time.work().map_or(Ok(()), Err)?;
            if let Some(entry) =
                nest.plane().table.entries().iter().find(|entry| entry.with(is_busy))
            {
                return Err(format!("the hatch or the inbox of {}", entry.name));
            }
            if nest.plane().delayed_messages() > 0 {
                return Err(format!("a message without a route on {}", nest.name()));
            }
        }
        Ok(())
    }

    /// Waits until the handlers that are running have returned, and earlier casts have arrived.
    pub(super) async fn flush(&self) {
        let senders: Vec<_> = self.with_times().filter(|(_, time)| time.take_cast()).collect();
        let mut turns = Vec::new();
        for nest in &self.0 {
            let threads = &nest.parts().threads.executors;
            let all = (0..threads.workers()).map(Some).chain([None]);
            turns.extend(all.map(|worker| threads.at(worker).spawn(tokio::task::yield_now())));
        }
        for turn in turns {
            // An error means that the nest has ended.
            let _ = turn.await;
        }
        for (nest, _) in senders {
            for link in nest.links().map(|links| links.uncut_data_links()).unwrap_or_default() {
                nest.plane().ping(link, nest.plane().settings.call_deadline).await;
            }
        }
    }

    pub(super) async fn survey_reminders(&self, survey: &mut Survey) -> Result<(), String> {
        let read = |core: &Nest| -> Vec<_> {
            core.reminder_times().filter_map(|(bird, at)| Some((core.find(bird)?, at))).collect()
        };
        for nest in &self.0 {
            let now = nest.plane().settings.system_clock.calendar();
            for (bird, at) in nest.core().inspect(read).await.unwrap_or_default() {
                if now < at && at != Time::NEVER {
                    survey.note_due(at.since(now), &bird.name);
                    continue;
                }
                let what = format!("a reminder of {}", bird.name);
                let why = match (bird.grounded, nest.plane().why_retrying(&bird.name)) {
                    (Some(why), _) => format!("the bird is grounded: {why}"),
                    _ if bird.unplaced => "no nest can run the bird".into(),
                    (_, Some(why)) => return Err(format!("{what}, which can't hatch: {why}")),
                    _ => return Err(what),
                };
                survey.overdue.push(format!("{what}: {why}"));
            }
        }
        Ok(())
    }
}
