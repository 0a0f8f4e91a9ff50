//! The settings that determine where and when birds run.

use std::time::Duration;

use flock_proto::{NestName, Rebalancing, SpeciesId};

use crate::base::error::StartError;
use crate::cluster::delivery::species::{Sleep, Species};
use crate::cluster::memory::{self, DURABLE_IDLE_TIME};
use crate::durable::reminders::declared;
use crate::durable::unique_values::bird::{self as claim, ClaimBird};
use crate::engine::supervision::bird_supervisor::species;
use crate::{Bird, Builder};

/// # Idle birds
impl Builder {
    /// Sets the idle timeout of this species. A bird ends once it has been idle for `time`. It is
    /// idle while it receives no messages and has no replies pending. The timeout may fire up to
    /// 25% late. Default: 60 s for a [durable](crate::Stored) species whose birds start
    /// [on demand](crate::birds::OnDemand), and never for all others. For a durable species,
    /// `Duration::MAX` means never. See also [`stay_awake`](Self::stay_awake).
    ///
    /// The next call or [reminder](crate::reminders::Reminders) hatches the bird again. Its state is lost,
    /// unless it is durable or [`Bird::before_end`] saves it. So a bird with [`Migrate`](crate::in_memory::Migrate)
    /// stays awake unless it has `before_end` or [`Bird::before_idle_end`]. If such a bird is supervised and keeps
    /// restarting, it also stays awake until its nest has seen another idle end of the species.
    ///
    /// **Only calls, casts and reminders count as messages.** Messages to the actor's `Addr`, the
    /// items of its streams, timers and spawned futures don't keep a bird awake. Call
    /// [`Awake::touch`](crate::birds::Awake::touch) in their handlers, or hold a guard from
    /// [`Awake::keep`](crate::birds::Awake::keep). The bird still handles the messages that wait at its `Addr` before it sleeps.
    ///
    /// An idle timeout also changes how these birds recover when their nest dies. A bird with a
    /// checkpoint restarts right away. A bird without one hatches only when it is next needed.
    pub fn idle_after<B: Bird>(mut self, time: Duration) -> Self {
        self.idle_times.push((B::SPECIES, time));
        self
    }

    /// Keeps durable birds awake until memory is short, so that they answer reads without the store.
    ///
    /// This applies to the species that would otherwise sleep after 60 s: those that are durable, start on
    /// demand, and have no [`idle_after`](Self::idle_after). Nests with and without it can share a flock.
    ///
    /// # Limits
    /// Idle birds sleep when the nest exceeds its [budget of memory](Self::memory_bytes). In a container with a
    /// limit, the default is half of that. Otherwise it is an eighth of the machine's memory, or 1 GiB on other
    /// systems than Linux.
    ///
    /// Birds that were visited only once sleep first, so a scan doesn't push the busy ones out. Up to three
    /// quarters of the room are kept for birds that were used repeatedly, and within the last five minutes.
    ///
    /// Birds also sleep after the usual 60 s in these cases:
    ///
    /// - The nest has more than its equal share of the flock's awake birds, whose names every nest must know.
    ///   The flock may have one for each 512 bytes of this nest's budget, and at most a million. A nest may
    ///   have 250,000.
    /// - The bird's jobs wait for a slot.
    ///
    /// # Deploys and failures
    /// A bird that was unused for 2 s sleeps instead of moving to another nest. It runs the hooks of an idle bird,
    /// but ends even if they fail. It counts towards [`moves_per_second`](Self::moves_per_second). A leaving nest
    /// spends up to a tenth of its [`leave_timeout`](Self::leave_timeout) on such birds. The birds of a dead nest
    /// hatch only when they are needed.
    ///
    /// Every 10 s the nest compares 256 of its awake birds with their rows. If one differs, as after a restore
    /// beneath running nests, all birds on the nest check their rows before their next message. The nest also looks
    /// for its own newest commits. But if only one row changes behind its back, the nest may notice only after it
    /// has compared all its birds: seven minutes for each 10,000 birds.
    ///
    /// # What programs see
    /// An idle bird stays [`alive`](crate::Flock::alive), counts in [`count`](crate::Flock::count), and keeps
    /// its actix timers. A bird that was [started](crate::Flock::start) by a request still sleeps after 60 s,
    /// and stays awake from its next wake on.
    pub fn stay_awake(mut self) -> Self {
        self.settings.stays_awake = true;
        self.settings.memory_bytes = memory::default_budget_to_fill();
        self.settings.default_budget = Some(memory::default_budget_to_fill);
        self
    }
}

/// # Placing and moving birds
impl Builder {
    /// Sets the nest's weight. A nest of weight 2 gets about twice as many birds as a nest of
    /// weight 1, and a nest of weight 0 gets none. The largest weight is 64. Default: 1.
    ///
    /// Give weight 0 to a nest without species. Otherwise starts and stops may take an extra hop
    /// through it, and can time out on a slow link.
    ///
    /// Nests of equal weight get nearly equal shares. With 100,000 birds, the fullest of three nests
    /// has at most 3 % more birds than the average. The fullest of ten has at most 6 % more.
    pub const fn weight(mut self, weight: u32) -> Self {
        self.chosen.weight = Some(weight);
        self
    }

    /// Adds a label to this nest. Birds that ask for a label run only on nests that have it: see
    /// [`Bird::NEST_LABELS`](crate::Bird::NEST_LABELS) and [`Start::on`](crate::requests::Request::on).
    ///
    /// Labels are compared exactly. The nest's health names one that birds have needed in the last
    /// minute and that no nest has, for up to 64 combinations of species and labels.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.chosen.labels.get_or_insert_default().push(label.into());
        self
    }

    /// Sets this nest's failure domain, such as its rack or availability zone: see
    /// [`Standby::spread`](crate::in_memory::Standby::spread).
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.chosen.zone = Some(zone.into());
        self
    }

    /// Sets whether this nest takes over its share of the birds as soon as it is up, or waits for
    /// [`Flock::rebalance`](crate::Flock::rebalance). Default: [`Rebalancing::Active`].
    ///
    /// Each nest follows its own setting, so use the same setting for all nests of a flock.
    ///
    /// A passive nest also stops waiting when another nest leaves. So after a rolling restart, only the
    /// last nest stays empty. A nest that waits does run the birds for which no other nest has the
    /// species and labels.
    pub const fn rebalancing(mut self, when: Rebalancing) -> Self {
        self.chosen.rebalancing = Some(when);
        self
    }

    /// Sets a delay before this nest takes over its share of the birds. The delay restarts whenever
    /// the hash ring changes, for example because another nest takes its share. Default: 0.
    ///
    /// The delay lets nests that join in quick succession take their shares together, so birds move
    /// less often. The nest doesn't wait when another nest leaves or dies, or when there are no
    /// birds.
    pub const fn cool_down(mut self, span: Duration) -> Self {
        self.chosen.cool_down = Some(span);
        self
    }

    /// Limits how many birds move from this nest to others at the same time. The minimum is 1.
    /// Default: no overall limit. Whatever the setting, at most 256 birds move to any one nest at a
    /// time.
    ///
    /// This limit applies only to rebalancing, which happens when a nest takes its share of the
    /// birds or changes its weight. It doesn't apply when this nest leaves, or when birds move
    /// after a partition has healed. A bird keeps running and answering calls while it waits to
    /// move.
    ///
    /// A bird whose move waits for long calls or for jobs already counts. So with a low limit, a few
    /// such birds delay the moves of all others.
    pub const fn moves_at_once(mut self, most: usize) -> Self {
        self.chosen.moves_at_once = Some(most);
        self
    }

    /// Limits how many birds per second start to move from this nest. The minimum is 1. Default: no
    /// limit.
    ///
    /// The moves start at even intervals, give or take 10 ms. The limit applies to the same moves
    /// as [`moves_at_once`](Self::moves_at_once).
    pub const fn moves_per_second(mut self, most: u32) -> Self {
        self.chosen.moves_per_second = Some(most);
        self
    }

    /// Sets how long this nest may take to hand its birds over when it
    /// [leaves](crate::Flock::leave). Default: 30 s.
    ///
    /// A nest with so many birds that they take turns to move goes on beyond this time, for as long as they keep moving.
    /// Dropping the last handle blocks until the leave has ended, or has run out of time.
    pub const fn leave_timeout(mut self, wait: Duration) -> Self {
        self.chosen.leave_timeout = Some(wait);
        self
    }

    /// Sets how long a bird has to finish its in-flight calls before it stops or moves. Calls that
    /// take longer fail with [`CallError::Interrupted`](crate::calls::CallError::Interrupted). A bird
    /// that moves goes on answering other calls meanwhile. [`Bird::before_end`] then gets the same
    /// time. Default: 5 s.
    ///
    /// A move waits for calls in up to three rounds of this length. Together they get at most two
    /// thirds of the [leave timeout](Self::leave_timeout), but never less than one round. In the second
    /// round, quick calls can overtake slow ones. Nothing overtakes a cast. The bird's
    /// [own work](Bird#futures-tasks-and-children) gets the time of all three rounds.
    ///
    /// A bird takes no further message if it is stopped or superseded, loses the quorum, ends with the
    /// last nest, or moves within a minute after a partition.
    pub const fn drain_timeout(mut self, wait: Duration) -> Self {
        self.chosen.drain_timeout = Some(wait);
        self
    }
}

impl Builder {
    /// Validates the labels and the zone, and applies the idle timeouts to their species. Then
    /// copies each species' rules into `self.hosting`.
    pub(super) fn prepare_hosting(&mut self) -> Result<(), StartError> {
        self.hosting.labels = self.chosen.labels.iter().flatten().cloned().collect();
        self.hosting.zone = self.chosen.zone.clone();
        let mut texts = self.hosting.labels.iter().chain(&self.hosting.zone);
        if let Some(bad) = texts.find(|text| NestName::new(text).is_err()) {
            return Err(StartError::BadLabel(bad.clone()));
        }
        for species in self
            .species
            .values_mut()
            .filter(|species| species.rules.durable && species.rules.on_demand)
        {
            species.rules.idle_after = Some(DURABLE_IDLE_TIME);
            species.sleep = if self.settings.stays_awake {
                Sleep::WhenMemoryIsShort
            } else {
                Sleep::AfterDefaultTime
            };
        }
        for &(name, time) in &self.idle_times {
            let species = self
                .species
                .get_mut(&SpeciesId::of(name))
                .ok_or(StartError::MissingSpecies(name))?;
            let time = Some(time).filter(|time| *time < Duration::MAX || !species.rules.durable);
            species.rules.idle_after = time;
            species.sleep = Sleep::AsSet;
        }
        self.check_schedules()?;
        for species in self.species.values_mut().filter(|species| !species.schedules.is_empty()) {
            species.rules.idle_after = None;
            species.sleep = Sleep::AsSet;
        }
        self.hosting.species =
            self.species.iter().map(|(id, species)| (*id, species.rules)).collect();
        Ok(())
    }

    /// Adds the built-in species that keeps the claims of unique values, but only if this nest already runs durable
    /// birds. Any other nest would begin to run durable birds just for the claims.
    pub(super) fn host_claims(&mut self) {
        let has_labels = |species: &Species| {
            species.rules.labels.iter().all(|label| self.hosting.labels.contains(*label))
        };
        let runs_durable_birds =
            self.species.values().any(|species| species.rules.durable && has_labels(species));
        let mut claims = Species { is_built_in: true, ..species::<ClaimBird>() };
        claims.rules.idle_after = Some(claim::IDLE_TIME);
        let id = SpeciesId::of(claims.name);
        if runs_durable_birds && !self.species.contains_key(&id) {
            self.hosting.species.insert(id, claims.rules);
            self.species.insert(id, claims);
            self.launchers.add::<ClaimBird>();
        }
    }

    pub(super) fn check_schedules(&self) -> Result<(), StartError> {
        self.species.values().filter(|species| !species.schedules.is_empty()).try_for_each(
            |species| {
                let checked = if self.idle_times.iter().any(|(name, _)| *name == species.name) {
                    Err("its bird must stay awake to follow each deploy; remove `idle_after`"
                        .into())
                } else {
                    declared::check(&species.schedules)
                };
                checked.map_err(|why| StartError::BadSchedule { species: species.shown_as, why })
            },
        )
    }
}
