//! The settings that determine where and when birds run.

use std::time::Duration;

use flock_proto::{NestName, SpeciesId};

use crate::durable::reminders::declared;
use crate::{Bird, Builder, StartError};

/// The default idle time of durable birds on demand. Waking one costs two reads, so it can be short.
const DURABLE_IDLE_TIME: Duration = Duration::from_secs(60);

impl Builder {
    /// Adds a label to this nest. Birds that ask for a label run only on nests that have it: see
    /// [`Bird::NEST_LABELS`](crate::Bird::NEST_LABELS) and [`Start::on`](crate::Request::on).
    ///
    /// Labels are compared exactly. The nest's health names one that birds have needed in the last
    /// minute and that no nest has, for up to 64 combinations of species and labels.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.chosen.labels.get_or_insert_default().push(label.into());
        self
    }

    /// Sets this nest's failure domain, such as its rack or availability zone: see
    /// [`Standby::spread`](crate::Standby::spread).
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.chosen.zone = Some(zone.into());
        self
    }

    /// Sets the idle timeout of this species. A bird ends once it has been idle for `time`. It is
    /// idle while it receives no messages and has no replies pending. The timeout may fire up to
    /// 25% late. Default: 60 s for a [durable](crate::Stored) species whose birds start
    /// [on demand](crate::OnDemand), and never for all others. For a durable species,
    /// `Duration::MAX` means never.
    ///
    /// The next call or [reminder](crate::Reminders) hatches the bird again. Its state is lost,
    /// unless it is durable or [`Bird::before_end`] saves it.
    ///
    /// **Only calls, casts and reminders count as messages.** Messages to the actor's `Addr`, the
    /// items of its streams, timers and spawned futures don't keep a bird awake. Call
    /// [`Awake::touch`](crate::Awake::touch) in their handlers, or hold a guard from
    /// [`Awake::keep`](crate::Awake::keep).
    ///
    /// An idle timeout also changes how these birds recover when their nest dies. A bird with a
    /// checkpoint restarts right away. A bird without one hatches only when it is next needed.
    pub fn idle_after<B: Bird>(mut self, time: Duration) -> Self {
        self.idle_times.push((B::SPECIES, time));
        self
    }

    /// Validates the labels and the zone, and applies the idle timeouts to their species. Then
    /// copies each species' rules into `self.hosting`.
    pub(super) fn prepare_hosting(&mut self) -> Result<(), StartError> {
        self.hosting.labels = self.chosen.labels.iter().flatten().cloned().collect();
        self.hosting.zone = self.chosen.zone.clone();
        let mut texts = self.hosting.labels.iter().chain(&self.hosting.zone);
        if let Some(bad) = texts.find(|text| NestName::new(text).is_err()) {
            return Err(StartError::BadLabel(bad.clone()));
        }
        for species in self.species.values_mut().filter(|it| it.rules.durable && it.rules.on_demand)
        {
            species.rules.idle_after = Some(DURABLE_IDLE_TIME);
        }
        for &(name, time) in &self.idle_times {
            let species = self
                .species
                .get_mut(&SpeciesId::of(name))
                .ok_or(StartError::MissingSpecies(name))?;
            let time = Some(time).filter(|time| *time < Duration::MAX || !species.rules.durable);
            species.rules.idle_after = time;
        }
        self.check_schedules()?;
        for species in self.species.values_mut().filter(|it| !it.schedules.is_empty()) {
            species.rules.idle_after = None;
        }
        self.hosting.species = self.species.iter().map(|(id, it)| (*id, it.rules)).collect();
        Ok(())
    }

    pub(super) fn check_schedules(&self) -> Result<(), StartError> {
        self.species.values().filter(|it| !it.schedules.is_empty()).try_for_each(|species| {
            let checked = match self.idle_times.iter().any(|(name, _)| *name == species.name) {
                true => {
                    Err("its bird must stay awake to follow each deploy; remove `idle_after`"
                        .into())
                }
                false => declared::check(&species.schedules),
            };
            checked.map_err(|why| StartError::BadSchedule { species: species.shown_as, why })
        })
    }
}
