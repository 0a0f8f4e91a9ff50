//! The metrics of jobs, of the inbox, of work that fails, and of flagged birds.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use crate::delivery::DataPlane;
use crate::delivery::species::shown;
use crate::durable::flags::{Flag, operators};
use crate::durable::format::time::span;
use crate::durable::storage::Storage;
use crate::monitor::metrics::writer::Writer;

pub(super) fn write(out: &mut Writer<'_>, plane: &DataPlane, storage: &Storage) -> fmt::Result {
    let rows = storage.failing.each(|species, found| ([shown(plane, species)], found.lasting));
    let help = "Birds in this nest's share whose jobs, reminders or returns keep failing.";
    out.gauges("failing_birds", help, ["species"], rows)?;
    let flags = operators::shown(plane, storage);
    let count = |flag: Flag| ([flag.as_str()], flags.keys().filter(|it| it.flag == flag).count());
    let help = "Birds of the whole flock that need attention after a release or a restore.";
    out.gauges("flagged_birds", help, ["flag"], Flag::ALL.map(count))?;
    // Two types may have one name, and a series must occur once.
    let mut types = std::collections::BTreeMap::<_, Vec<_>>::new();
    storage.jobs.types().iter().for_each(|it| types.entry(it.name).or_default().push(it));
    let rows = types.iter().flat_map(|(name, all)| {
        let running: usize = all.iter().map(|it| it.running().len()).sum();
        let waiting = all.iter().map(|it| it.waiting()).sum();
        [([*name, "running"], running), ([*name, "waiting"], waiting)]
    });
    out.gauges(
        "jobs",
        "Attempts that run, and birds that are awake and wait for a slot.",
        ["type", "state"],
        rows,
    )?;
    let backlogs = storage.failing.backlogs();
    let rows =
        types.keys().map(|name| ([*name], backlogs.get(*name).map_or(0, |it| it.waiting.jobs)));
    out.gauges("waiting_jobs", "Jobs in this nest's share that wait for a slot.", ["type"], rows)?;
    let now = storage.clocks.system_time();
    let age = |since: Option<i64>| since.map_or(0.0, |it| span(now - it).as_secs_f64());
    let inbox = storage.inbox.survey();
    let rows = [(["waiting"], inbox.rows - inbox.failing), (["failing"], inbox.failing)];
    out.gauges(
        "inbox_rows",
        "Rows in the inbox. Only the nest that reads it counts them.",
        ["state"],
        rows,
    )?;
    let help = "How long the oldest row has been in the inbox.";
    out.gauges("oldest_inbox_row_seconds", help, [], [([], age(inbox.oldest))])?;
    let delivered = [([], storage.inbox.delivered.load(Relaxed))];
    out.counters(
        "inbox_rows_delivered",
        "Rows of the inbox that this nest has delivered.",
        [],
        delivered,
    )?;
    let rows = types.iter().flat_map(|(name, all)| {
        let running = all.iter().flat_map(|it| it.running()).map(|(_, since)| since).min();
        let waiting = backlogs.get(*name).and_then(|it| Some(it.waiting.oldest.as_ref()?.0));
        [([*name, "running"], age(running)), ([*name, "waiting"], age(waiting))]
    });
    let help = "How long the oldest attempt has run, and the oldest job has waited for a slot.";
    out.gauges("oldest_job_seconds", help, ["type", "state"], rows)?;
    let rows = types.iter().flat_map(|(name, all)| {
        let succeeded = all.iter().map(|it| it.counts.succeeded.load(Relaxed)).sum::<u64>();
        let failed = all.iter().map(|it| it.counts.failed.load(Relaxed)).sum();
        let put_off = all.iter().map(|it| it.counts.put_off.load(Relaxed)).sum();
        [
            ([*name, "succeeded"], succeeded),
            ([*name, "failed"], failed),
            ([*name, "put_off"], put_off),
        ]
    });
    out.counters("job_attempts", "Attempts at jobs that have ended.", ["type", "outcome"], rows)?;
    let rows = types.iter().map(|(name, all)| {
        let streaks = all.iter().filter_map(|it| it.counts.streak.recent(now));
        ([*name], streaks.map(|it| it.attempts).sum::<u64>())
    });
    let help = "Attempts that have failed or were put off since the last success on this nest.";
    out.gauges("job_attempts_without_success", help, ["type"], rows)?;
    let rows = types.iter().map(|(name, all)| {
        ([*name], all.iter().map(|it| it.counts.cut_off.load(Relaxed)).sum::<u64>())
    });
    out.counters(
        "job_attempts_cut_off",
        "Attempts that the end of a nest has cut off.",
        ["type"],
        rows,
    )?;
    let rows = types.iter().map(|(name, all)| {
        ([*name], all.iter().map(|it| it.counts.given_up.load(Relaxed)).sum::<u64>())
    });
    out.counters("jobs_given_up", "Jobs that have ended without an output.", ["type"], rows)
}
