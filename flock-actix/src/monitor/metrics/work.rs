//! The metrics of jobs, of work that fails, and of flagged birds.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use crate::delivery::DataPlane;
use crate::delivery::species::shown;
use crate::durable::flags::{Flag, summary};
use crate::durable::storage::Storage;
use crate::monitor::metrics::writer::Writer;

pub(super) fn write(out: &mut Writer<'_>, plane: &DataPlane, storage: &Storage) -> fmt::Result {
    let rows = storage.failing.each(|species, found| ([shown(plane, species)], found.lasting));
    let help = "Birds in this nest's share whose jobs, reminders or returns keep failing.";
    out.gauges("failing_birds", help, ["species"], rows)?;
    let flags = summary::shown(plane, storage);
    let count = |flag: Flag| ([flag.as_str()], flags.keys().filter(|it| it.flag == flag).count());
    let help = "Birds of the whole flock that need attention after a release or a restore.";
    out.gauges("flagged_birds", help, ["flag"], Flag::ALL.map(count))?;
    // Two types may have one name, and a series must occur once.
    let mut types = std::collections::BTreeMap::<_, Vec<_>>::new();
    storage.jobs.types().into_iter().for_each(|it| types.entry(it.name).or_default().push(it));
    let rows = types.iter().flat_map(|(name, all)| {
        let running: usize = all.iter().map(|it| it.running.load(Relaxed)).sum();
        let waiting = all.iter().map(|it| it.waiting.load(Relaxed)).sum();
        [([*name, "running"], running), ([*name, "waiting"], waiting)]
    });
    out.gauges(
        "jobs",
        "Attempts that run, and birds that are awake and wait for a slot.",
        ["type", "state"],
        rows,
    )?;
    let rows = types.iter().flat_map(|(name, all)| {
        let succeeded = all.iter().map(|it| it.succeeded.load(Relaxed)).sum::<u64>();
        let failed = all.iter().map(|it| it.failed.load(Relaxed)).sum();
        [([*name, "succeeded"], succeeded), ([*name, "failed"], failed)]
    });
    out.counters("job_attempts", "Attempts at jobs that have ended.", ["type", "outcome"], rows)?;
    let rows = types
        .iter()
        .map(|(name, all)| ([*name], all.iter().map(|it| it.cut_off.load(Relaxed)).sum::<u64>()));
    out.counters(
        "job_attempts_cut_off",
        "Attempts that the end of a nest has cut off.",
        ["type"],
        rows,
    )?;
    let rows = types
        .iter()
        .map(|(name, all)| ([*name], all.iter().map(|it| it.given_up.load(Relaxed)).sum::<u64>()));
    out.counters("jobs_given_up", "Jobs that have ended without an output.", ["type"], rows)
}
