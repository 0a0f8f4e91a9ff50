//! Finds out which nest runs which bird. Queries each process directly, so that the tour can verify
//! the registry against the result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use crate::child::Nest;

/// For each bird, all nests that report running it.
#[derive(Clone, Debug, Default)]
pub struct Census(BTreeMap<String, BTreeSet<String>>);

impl Census {
    /// Asks each of these nests for its birds.
    pub async fn take(nests: &[&Nest]) -> anyhow::Result<Self> {
        let lists = try_join_all(nests.iter().map(|nest| nest.local())).await?;
        let mut homes: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (nest, birds) in nests.iter().zip(lists) {
            for bird in birds {
                homes.entry(bird).or_default().insert(nest.name.clone());
            }
        }
        Ok(Self(homes))
    }

    /// The nest of each bird that runs on exactly one nest.
    pub fn homes(&self) -> BTreeMap<String, String> {
        let single = self.0.iter().filter(|(_, homes)| homes.len() == 1);
        single.filter_map(|(bird, homes)| Some((bird.clone(), homes.first()?.clone()))).collect()
    }

    /// The birds that run on more than one nest. Maps each such bird to its nests.
    fn doubled(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.0
            .iter()
            .filter(|(_, homes)| homes.len() > 1)
            .map(|(b, h)| (b.clone(), h.clone()))
            .collect()
    }
}

/// The birds that run on two of these nests.
///
/// The nests answer at slightly different times, so a moving bird may be reported by both its old
/// and its new nest. To rule this out, the nests are queried twice. A bird counts only if the same
/// two nests report it both times.
pub async fn doubled(nests: &[&Nest]) -> anyhow::Result<BTreeSet<String>> {
    let first = Census::take(nests).await?.doubled();
    if first.is_empty() {
        return Ok(BTreeSet::new());
    }
    let second = Census::take(nests).await?.doubled();
    let in_both = |bird: &String| {
        let both = first.get(bird).zip(second.get(bird));
        both.is_some_and(|(then, now)| then.intersection(now).count() > 1)
    };
    Ok(first.keys().filter(|bird| in_both(bird)).cloned().collect())
}

/// The result of [`settle`].
#[derive(Clone, Debug, Default)]
pub struct Settled {
    /// The nest of each bird that runs on exactly one nest.
    pub homes: BTreeMap<String, String>,
    /// Birds that ran on two nests at any time during the wait.
    pub doubled: BTreeSet<String>,
    /// What was still wrong at the time-out; `None` if the flock settled.
    pub missing: Option<String>,
}

/// Waits until the flock has settled, which means:
///
/// - The given nests see each other, and no other members.
/// - Each bird runs on exactly one nest.
/// - Every nest knows each bird's location.
pub async fn settle(
    nests: &[&Nest],
    names: &[String],
    patience: Duration,
) -> anyhow::Result<Settled> {
    let end = Instant::now() + patience;
    let mut ever_doubled = BTreeSet::new();
    loop {
        ever_doubled.extend(doubled(nests).await?);
        let homes = Census::take(nests).await?.homes();
        let missing = missing(nests, names, &homes).await?;
        if missing.is_none() || Instant::now() > end {
            return Ok(Settled { homes, doubled: ever_doubled, missing });
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn missing(
    nests: &[&Nest],
    names: &[String],
    homes: &BTreeMap<String, String>,
) -> anyhow::Result<Option<String>> {
    if homes.len() != names.len() {
        return Ok(Some(format!("{} of {} birds run on one nest", homes.len(), names.len())));
    }
    for (nest, seen) in nests.iter().zip(try_join_all(nests.iter().map(|n| n.nests())).await?) {
        let up = seen.iter().filter(|nest| nest.up).count();
        if up != nests.len() || !nests.iter().all(|n| seen.iter().any(|s| s.name == n.name)) {
            return Ok(Some(format!(
                "{} sees {up} nests up instead of {}",
                nest.name,
                nests.len()
            )));
        }
    }
    let beliefs = try_join_all(nests.iter().map(|n| n.whereis(names.to_vec()))).await?;
    let wrong = nests.iter().zip(&beliefs).find(|(_, belief)| *belief != homes);
    Ok(wrong.map(|(nest, _)| format!("{} looks for some birds in the wrong place", nest.name)))
}
