//! The faults. Each nest both coordinates transactions and runs birds, so a fault hits it in both roles.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::load::Load;
use crate::cluster::{Cluster, PLACES};
use crate::faults::freeze_when;
use crate::nest::lock;
use crate::protocol::Link;
use crate::{Plan, SPARE_ROUNDS};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// Until the nest is declared dead.
    Freeze,
    /// Both sides run each bird, and then also lose confirmations.
    Cut,
    /// While confirmations get lost, which leaves more commits without a verdict.
    KillOne,
    Deploy,
    /// PostgreSQL is killed, or a nest is frozen while it has locked the SQLite file.
    Outage,
    KillAll,
}

impl Fault {
    const ALL: [Self; 6] =
        [Self::Freeze, Self::Cut, Self::KillOne, Self::Deploy, Self::Outage, Self::KillAll];
}

/// Injects each fault once, and then again in random orders until the plan's time has passed, and
/// `gaps` names nothing that has happened too rarely.
pub(super) fn inject(
    plan: &Plan,
    cluster: &Cluster,
    load: &Load<'_>,
    gaps: &dyn Fn() -> Result<Vec<String>>,
    progress: &dyn Fn(&str),
) -> Result<BTreeMap<Fault, u64>> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(plan.seed);
    let mut faults = Fault::ALL;
    let mut counts = BTreeMap::<_, u64>::new();
    load.wait_for_round(&PLACES).context("before the first fault")?;
    loop {
        for fault in faults {
            let place = random.random_range(0..PLACES.len());
            let what = format!("{fault:?} ({}) at {:.1?}", cluster.nest(place).name, load.now());
            progress(&what);
            let victim = Victim { cluster, load, place, keeps_name: random.random() };
            victim.suffer(fault).with_context(|| format!("during {what}"))?;
            (cluster.wait_for_flock(&PLACES).and_then(|()| load.wait_for_round(&PLACES)))
                .with_context(|| format!("after {what}"))?;
            *counts.entry(fault).or_default() += 1;
            let rounds = faults.iter().map(|fault| counts.get(fault).copied().unwrap_or(0)).min();
            let is_due = rounds >= Some(1) && load.now() >= plan.at_least;
            if is_due && (rounds > Some(SPARE_ROUNDS) || gaps()?.is_empty()) {
                return Ok(counts);
            }
        }
        faults.shuffle(&mut random);
    }
}

struct Victim<'a> {
    cluster: &'a Cluster,
    load: &'a Load<'a>,
    place: usize,
    /// Whether the successor of a killed nest has its name.
    keeps_name: bool,
}

impl Victim<'_> {
    fn suffer(&self, fault: Fault) -> Result<()> {
        let Self { cluster, load, place, keeps_name } = *self;
        let others: Vec<_> = PLACES.into_iter().filter(|other| *other != place).collect();
        match fault {
            Fault::Freeze => self.freeze_during(false, || {
                cluster.wait_for_flock(&others)?;
                load.wait_for_round(&others)
            }),
            Fault::Cut => {
                load.set_cut(true);
                cluster.cut(&[place], &others)?;
                load.wait_for_round(&PLACES)?;
                self.lose_confirmations()?;
                cluster.heal()?;
                load.set_cut(false);
                cluster.set_links(Link::Sound)
            }
            Fault::KillOne => {
                self.lose_confirmations()?;
                cluster.kill(&[place])?;
                load.wait_for_round(&others)?;
                cluster.refill(place, keeps_name)?;
                cluster.set_links(Link::Sound)
            }
            Fault::Deploy => PLACES.into_iter().try_for_each(|place| cluster.deploy(place, true)),
            Fault::Outage => self.stop_store(),
            Fault::KillAll => {
                cluster.kill(&PLACES)?;
                PLACES.into_iter().try_for_each(|place| cluster.refill(place, keeps_name))
            }
        }
    }

    fn lose_confirmations(&self) -> Result<()> {
        self.cluster.set_links(Link::Lossy)?;
        self.load.wait_for_round(&[self.place])
    }

    fn stop_store(&self) -> Result<()> {
        let Some(mut postgres) = self.cluster.postgres.as_ref().map(lock) else {
            return self.freeze_during(true, || self.load.wait_for_failure());
        };
        postgres.kill()?;
        let failed = self.load.wait_for_failure();
        postgres.restart().and(failed)
    }

    fn freeze_during(&self, is_locking: bool, wait: impl FnOnce() -> Result<()>) -> Result<()> {
        let nest = self.cluster.nest(self.place);
        freeze_when(&nest, is_locking)?;
        let waited = wait();
        nest.thaw().and(waited)
    }
}
