//! Measures how long a new nest takes to fetch the whole registry from an existing nest. Both are
//! real processes.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use flock_tests::protocol::Command;

use super::replica::Batches;
use super::stranger;
use crate::calls::meter::cpu_of;
use crate::{join, nests};

/// How long a new nest took to join and to get all names, measured from the start of its process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fresh {
    /// Time until the new nest was up. A nest comes up only after it has received the registry.
    pub(super) up: Duration,
    /// Time until the new nest reported that it knows all names.
    pub(super) known: Duration,
    /// CPU time that the existing nest (`holder_cpu`) and the new nest (`fresh_cpu`) used for the
    /// join; `None` if the system doesn't report CPU times.
    pub(super) holder_cpu: Option<Duration>,
    pub(super) fresh_cpu: Option<Duration>,
}

/// Starts a nest and fills its registry with `batches`. Then starts a second nest, and measures how
/// long that nest takes to join.
pub(super) fn fresh(batches: &Batches, names: usize) -> anyhow::Result<Fresh> {
    let mut nests = nests(1)?;
    let holder = nests.all().next().context("no nest was started")?;
    stranger::tell(holder.address(), &batches.deltas)?;
    holder.ask::<()>(Command::Await(names));

    let holder = holder.pid();
    let before = cpu_of(holder).ok();
    let begun = Instant::now();
    let name = join(&mut nests)?;
    let up = begun.elapsed();
    let fresh = nests.nest(&name);
    fresh.ask::<()>(Command::Await(names));
    let known = begun.elapsed();
    let holder_cpu = cpu_of(holder).ok().zip(before).map(|(after, before)| after - before);
    Ok(Fresh { up, known, holder_cpu, fresh_cpu: cpu_of(fresh.pid()).ok() })
}
