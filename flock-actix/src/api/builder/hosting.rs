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
    /// Sets how long a bird of this species may be idle before it ends. A bird is idle while it receives no messages
    /// and has no replies pending. The timeout may fire up to 25% late.
    ///
    /// Default: 60 s for a [durable](crate::Stored) species whose birds start [on demand](crate::birds::OnDemand), and
    /// never for all others. For a durable species, `Duration::MAX` means never. See also
    /// [`stay_awake`](Self::stay_awake).
    ///
    /// The next call or [reminder](crate::reminders::Reminders) hatches the bird again. Its state is lost, unless it is
    /// durable or [`Bird::before_end`] saves it. So a bird with [`Migrate`](crate::in_memory::Migrate) stays awake
    /// unless it has `before_end` or [`Bird::before_idle_end`]. If such a bird is supervised and keeps restarting, it
    /// also stays awake until another bird of its species has ended as idle on its nest.
    ///
    /// **Only calls, casts and reminders count as messages.** The futures and timers that their handlers start keep the
    /// bird awake for up to an hour. Messages to the actor's `Addr`, the items of its streams, and the timers of
    /// `started` don't keep it awake. Call [`Awake::touch`](crate::birds::Awake::touch) in their handlers, or hold a
    /// guard from [`Awake::keep`](crate::birds::Awake::keep). The bird still handles the messages that wait at its
    /// `Addr` before it sleeps.
    ///
    /// If its nest dies, a bird with an idle timeout hatches only when it is next needed. With a standby checkpoint, it
    /// restarts at once.
    pub fn idle_after<B: Bird>(mut self, time: Duration) -> Self {
        self.idle_times.push((B::SPECIES, time));
        self
    }

    /// Keeps idle durable birds in memory until memory is short, so that they serve reads without the store.
    ///
    /// This applies to the species that would otherwise sleep after 60 s: those that are durable, start on demand, and
    /// have no [`idle_after`](Self::idle_after). Nests with and without this setting can share a flock.
    ///
    /// An idle bird stays [`alive`](crate::Flock::alive), counts in [`count`](crate::Flock::count), and keeps its actix
    /// timers.
    ///
    /// # Limits
    /// Idle birds sleep when the nest exceeds its [memory budget](Self::memory_bytes). The default budget is half of
    /// the container's limit. Without a limit, it is an eighth of the machine's memory on Linux, and 1 GiB elsewhere.
    ///
    /// Birds that were used only once sleep first, so a scan doesn't evict the busy ones. Up to three quarters of the
    /// space are reserved for birds that were used repeatedly, and within the last five minutes.
    ///
    /// A bird still sleeps after 60 s in these cases:
    ///
    /// - Its nest has more than 250,000 awake birds, or more than an equal share of the flock's limit. Every nest must
    ///   know their names, so that limit is one bird for each 512 bytes of this nest's budget, and at most a million.
    /// - Its jobs wait for a concurrency slot.
    /// - A request has [started](crate::Flock::start) it, and it hasn't slept since.
    ///
    /// # Deploys and failures
    /// A bird that was unused for 2 s sleeps instead of moving to another nest. It runs the hooks of an idle bird, but
    /// ends even if they fail. It counts towards [`moves_per_second`](Self::moves_per_second). A leaving nest spends up
    /// to a tenth of its [`leave_timeout`](Self::leave_timeout) on such birds. The birds of a dead nest hatch only when
    /// they are needed.
    ///
    /// Every 10 s, the nest revalidates 256 of its awake birds against the store, and checks that its newest commits
    /// are still there. If a row differs, as after a restore under running nests, all its birds revalidate before their
    /// next message. Noticing a single changed row can take seven minutes for each 10,000 birds.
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
    /// Labels are compared exactly. If birds have needed a label in the last minute and no nest has it, the nest's
    /// health reports that, for up to 64 combinations of species and labels.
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
    /// A waiting nest also takes its share when another nest leaves. So after a rolling restart, only the last nest
    /// stays empty. While it waits, a nest runs only the birds for which no other nest has the species and labels.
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
    /// Default: no overall limit. Whatever the setting, this nest sends a joining nest at most 256
    /// birds at a time.
    ///
    /// This limit applies only to rebalancing, which happens when a nest takes its share of the
    /// birds or changes its weight. It doesn't apply when this nest leaves, or when birds move
    /// after a partition has healed. A bird keeps handling calls while it waits to move.
    ///
    /// A bird whose move waits for long calls or for jobs counts as moving. So with a low limit, a few such birds delay
    /// the moves of all others.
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
    /// If the nest has so many birds that they queue to move, it continues beyond this time for as long as they keep
    /// moving. Dropping the last handle blocks until the leave has ended, or has run out of time.
    pub const fn leave_timeout(mut self, wait: Duration) -> Self {
        self.chosen.leave_timeout = Some(wait);
        self
    }

    /// Sets how long a bird has to finish its calls in progress before it stops or moves. Default: 5 s.
    ///
    /// Calls that take longer fail with [`CallError::Interrupted`](crate::calls::CallError::Interrupted).
    /// [`Bird::before_end`] then gets the same time again.
    ///
    /// A moving bird keeps handling other calls, and the move waits for up to three periods of this length. Together
    /// they get at most two thirds of the [leave timeout](Self::leave_timeout), but never less than one period. In the
    /// second period, quick calls can overtake slow ones. Nothing overtakes a cast. The bird's
    /// [own work](Bird#futures-tasks-and-children) gets all three periods.
    ///
    /// A bird takes no further message if it is stopped or superseded, loses the quorum, ends with the last nest, or
    /// moves within a minute after a partition.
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
