//! The metrics of a nest, as a collector for `prometheus-client`. `docs/reference/metrics.md` lists them.

mod work;
mod writer;

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use flock_proto::wire::WIRE_VERSION;
use flock_proto::{Counters, MoveReason, Nest, NestName, SpeciesId};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry::Registry;

use crate::base::collections::SortedMap;
use crate::base::runtime::{lock, process};
use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::species::{Restart, shown};
use crate::cluster::memory::{Budget, Usage};
use crate::cluster::transport::Links;
use crate::cluster::transport::hello::LinkKind;
use crate::durable::outbox::operators as outbox;
use crate::durable::storage::Storage;
use crate::durable::storage::outage::Operation;
use crate::engine::feeds::Feeds;
use crate::engine::flock::Flock;
use crate::ops::monitor::census::{Calls, Census, handler_times};
use crate::ops::monitor::health::Problem;
use crate::ops::monitor::metrics::writer::Writer;

/// # Metrics
impl Flock {
    /// Returns the metrics of this nest as OpenMetrics text, which Prometheus reads.
    /// Needs the feature `metrics`.
    pub async fn metrics(&self) -> String {
        let text = self.unblock(|flock| Some(flock.encode_metrics())).await;
        // After shutdown the nest has no threads, so encode on the caller's thread. This doesn't
        // block, because there are no birds to count.
        text.unwrap_or_else(|| self.encode_metrics())
    }

    /// Returns a collector for your own [`Registry`]. The collector doesn't keep the nest running.
    /// Needs the feature `metrics`.
    ///
    /// The collector blocks its thread while it counts birds. In async code, encode the metrics
    /// within `spawn_blocking`.
    pub fn collector(&self) -> Box<dyn Collector> {
        Box::new(NestCollector(self.without_shutdown_guard()))
    }

    fn encode_metrics(&self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(self.collector());
        // Writing to a `String` can't fail.
        let _ = text::encode(&mut text, &registry);
        text
    }
}

#[derive(Debug)]
struct NestCollector(Flock);

/// The figures that only the core knows.
struct CoreFigures {
    counters: Counters,
    records: usize,
    reminders: usize,
    log: usize,
    moves: (usize, usize),
    checkpoint_bytes: usize,
    clock_offsets: Vec<(NestName, i64)>,
}

impl Collector for NestCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (flock, out) = (&self.0, &mut Writer(encoder));
        let plane = flock.plane();
        health(out, flock)?;
        process(out, plane)?;
        calls(out, plane)?;
        let lost_states = flock.core().events.lost_states.load(Relaxed);
        out.counter("lost_states", "States that birds have lost, or haven't saved.", lost_states)?;
        handlers(out, plane)?;
        feeds(out, Feeds::of(plane))?;
        memory(out, &plane.memory)?;
        if let Some(storage) = flock.storage() {
            store(out, storage)?;
            work::write(out, plane, storage)?;
            work::write_views(out, plane, storage)?;
            work::write_transactions(out, storage)?;
        }
        let read = |nest: &Nest| CoreFigures {
            counters: nest.counters(),
            records: nest.records(),
            reminders: nest.reminder_count(),
            log: nest.log_length(),
            moves: nest.move_counts(),
            checkpoint_bytes: nest.copies().1,
            clock_offsets: nest.clock_offsets(),
        };
        let core = flock.core();
        // If the core doesn't answer, its metrics are left out. Zeros would look like real values.
        if let Some(all_links) = flock.links()
            && let Some(figures) = core.inspect_blocking(read)
            && let Some(census) = Census::take(flock, |_, _| {})
        {
            birds(out, plane, &census)?;
            moves(out, &figures)?;
            demand(out, flock, &figures)?;
            registry(out, core, &figures)?;
            membership(out, flock, &figures)?;
            links(out, &all_links, plane, &figures.counters)?;
        }
        Ok(())
    }
}

fn health(out: &mut Writer<'_>, flock: &Flock) -> fmt::Result {
    let (health, stats) = (flock.health(), &flock.plane().stats);
    let build = [env!("CARGO_PKG_VERSION"), &WIRE_VERSION.to_string(), flock.name()];
    out.gauges("build_info", "The version of Flock.", ["version", "wire", "nest"], [(build, 1)])?;
    out.gauge("alive", "1 if the nest runs.", u32::from(health.alive))?;
    out.gauge("ready", "1 if the nest is ready.", u32::from(health.ready))?;
    let is_alone = health.problems.iter().any(|problem| matches!(problem, Problem::Alone { .. }));
    out.gauge("alone", "1 if the nest is alone although it has seeds.", u32::from(is_alone))?;
    let has_quorum = !health.problems.contains(&Problem::NoQuorum);
    out.gauge("quorum", "1 if enough nests are up for the policy.", u32::from(has_quorum))?;
    let missing =
        health.problems.iter().filter(|problem| matches!(problem, Problem::MissingLabel { .. }));
    out.gauge("missing_labels", "Labels that birds need and no nest has.", missing.count())?;
    let (blocked, lag) = (lock(&stats.blocked).len(), lock(&stats.thread_lag).clone());
    out.gauge("blocked_threads", "Worker threads that are blocked.", blocked)?;
    let lag = lag.into_iter().map(|(thread, lag)| ([thread], lag));
    out.histograms("thread_lag_seconds", "How long a task waits for its thread.", ["thread"], lag)
}

fn process(out: &mut Writer<'_>, plane: &DataPlane) -> fmt::Result {
    let rows = plane.settings.app_version.as_deref().map(|version| ([version], 1));
    out.gauges("app_info", "The version of the application.", ["version"], rows)?;
    let rows = process::cpu_time().map(|time| ([], time.as_secs_f64()));
    out.counters("process_cpu_seconds", "CPU time of the whole process.", [], rows)?;
    let rows = process::memory().map(|bytes| ([], bytes));
    out.gauges("process_memory_bytes", "Resident memory of the whole process.", [], rows)
}

fn calls(out: &mut Writer<'_>, plane: &DataPlane) -> fmt::Result {
    const ROUTES: [&str; 2] = ["local", "remote"];
    let kinds = Calls::by_kind(plane).into_iter();
    let kinds: SortedMap<_, _> = kinds
        .map(|([species, message], calls)| ([shown(plane, species), message], calls))
        .collect();
    let Calls { outcomes, times } = Calls::sum(kinds.values());
    let rows = outcomes.into_iter().map(|((route, how), n)| ([ROUTES[route as usize], how], n));
    out.counters("calls", "Calls made on this nest.", ["route", "outcome"], rows)?;
    let rows = ROUTES.into_iter().map(|route| [route]).zip(times);
    out.histograms("call_seconds", "Durations of calls, sampled.", ["route"], rows)?;
    let rows = kinds.iter().flat_map(|(&[species, message], calls)| {
        calls.by_outcome().into_iter().map(move |(how, count)| ([species, message, how], count))
    });
    let labels = ["species", "message", "outcome"];
    out.counters("message_calls", "Calls made on this nest, for each message.", labels, rows)?;
    let rows = kinds.iter().map(|(kind, calls)| (*kind, calls.all_times()));
    let help = "Durations of calls for each message, sampled.";
    out.coarse_histograms("message_seconds", help, ["species", "message"], rows)?;
    let rows = plane.shown_species().flat_map(|species| {
        species.handled.all().map(|(message, count)| ([species.shown_as, message], count))
    });
    let help = "Messages of all kinds that this nest's birds have taken.";
    out.counters("handled_messages", help, ["species", "message"], rows)?;
    let recipients = &plane.recipients;
    let pending = plane.pending_calls().len() + recipients.peers.open_calls();
    out.gauge("pending_calls", "Calls that wait for an answer.", pending)?;
    out.gauge(
        "recipients",
        "Recipients that have left or reached this nest.",
        recipients.registry.len(),
    )?;
    out.gauge("group_members", "Members of groups on this nest.", recipients.memberships.len())?;
    let overloaded = plane.losses.overloaded.load(Relaxed);
    out.counter("overloaded", "Messages rejected by a full queue.", overloaded)?;
    let rows = [(["cast"], plane.losses.lost_casts()), (["answer"], plane.losses.lost_answers())];
    out.counters("lost_messages", "Lost casts and answers.", ["kind"], rows)
}

fn handlers(out: &mut Writer<'_>, plane: &DataPlane) -> fmt::Result {
    const LABELS: [&str; 2] = ["species", "message"];
    let times = handler_times(plane);
    let all = || times.iter().map(|(&[species, name], time)| ([shown(plane, species), name], time));
    let rows = all().map(|(labels, time)| (labels, time.total.as_secs_f64()));
    out.counters("handler_seconds", "How long handlers have occupied their thread.", LABELS, rows)?;
    let rows = all().map(|(labels, time)| (labels, time.longest.as_secs_f64()));
    let help = "The longest run of each handler in the last 5 to 10 minutes.";
    out.gauges("longest_handler_seconds", help, LABELS, rows)
}

fn feeds(out: &mut Writer<'_>, feeds: &Feeds) -> fmt::Result {
    out.gauge("sockets", "Open WebSockets on this nest.", feeds.streams.open_sockets.count())?;
    let counts = &feeds.counts;
    let (all, waiting) = (counts.followers.load(Relaxed), counts.waiting.load(Relaxed));
    let rows = [(["following"], all.saturating_sub(waiting)), (["waiting"], waiting)];
    out.gauges("followers", "Followers on this nest.", ["state"], rows)?;
    let rows = [(["published"], &counts.published), (["refused"], &counts.refused)];
    let rows = rows.map(|(outcome, count)| (outcome, count.load(Relaxed)));
    out.counters("feed_events", "Events of this nest's birds.", ["outcome"], rows)?;
    out.counter("feed_snapshots", "Snapshots for followers.", counts.snapshots.load(Relaxed))?;
    out.counter("feed_lags", "Followers or nests that fell behind.", counts.lags.load(Relaxed))
}

fn memory(out: &mut Writer<'_>, budget: &Budget) -> fmt::Result {
    let birds = budget.used_by(Usage::Birds) + budget.used_by(Usage::Keys);
    let snapshots = budget.used_by(Usage::Snapshots);
    out.gauge(
        "memory_budget_bytes",
        "The budget for birds, events and snapshots.",
        budget.limit(),
    )?;
    out.gauge("durable_bird_bytes", "Memory of the awake durable birds, estimated.", birds)?;
    out.gauge("feed_queue_bytes", "Events that wait to be read.", budget.used_by(Usage::Events))?;
    out.gauge("feed_snapshot_bytes", "Snapshots that wait to be read.", snapshots)?;
    let early = budget.early_sleeps.load(Relaxed);
    out.counter("early_sleeps", "Idle times that the budget has cut short.", early)
}

fn store(out: &mut Writer<'_>, storage: &Storage) -> fmt::Result {
    let counters = &storage.client.counters;
    out.gauge("store_up", "1 if the store works.", u32::from(storage.client.problem().is_none()))?;
    out.gauge("work_paused", "1 if all work is paused.", u32::from(storage.is_work_paused()))?;
    let times = *lock(&counters.commit_times);
    out.histograms("store_commit_seconds", "Durations of commits.", [], [([], times)])?;
    let rows = [(["read"], &counters.rows_read), (["written"], &counters.rows_written)];
    let rows = rows.map(|(how, count)| (how, count.load(Relaxed)));
    out.counters("store_rows", "Rows of birds.", ["operation"], rows)?;
    let rows = [(["read"], Operation::Read), (["commit"], Operation::Commit)];
    let rows =
        rows.map(|(name, operation)| (name, counters.errors[operation as usize].load(Relaxed)));
    out.counters("store_errors", "Failed operations of the store.", ["operation"], rows)?;
    out.gauge(
        "store_backlog",
        "Birds that wait for their commit to begin.",
        storage.committer.backlog(),
    )?;
    let held_up = storage.committer.held_up().map_or(0, |held_up| held_up.birds);
    out.gauge("store_held_up_birds", "Birds whose commits fail or wait alone.", held_up)?;
    let rollbacks = storage.rollback_detector.rollbacks();
    out.counter("store_rollbacks", "Times that the store has lost confirmed commits.", rollbacks)?;
    let superseded = counters.superseded.load(Relaxed);
    out.counter("superseded", "Instances that another instance has outdated.", superseded)?;
    let rows = [(["call"], &counters.repeated_calls), (["outbox"], &counters.repeated_messages)];
    let rows = rows.map(|(kind, count)| (kind, count.load(Relaxed)));
    out.counters("repeated_keys", "Repeats that were answered without a handler.", ["kind"], rows)?;
    let rows = [
        (["delivered"], &counters.delivered_messages),
        (["undelivered"], &counters.undelivered_messages),
    ];
    let rows = rows.map(|(outcome, count)| (outcome, count.load(Relaxed)));
    out.counters("outbox_settled", "Messages that have left an outbox.", ["outcome"], rows)?;
    let (messages, oldest) = outbox::waiting(storage);
    out.gauge("outbox_messages", "Messages in the outboxes of birds that are awake.", messages)?;
    let parked = outbox::parked(&outbox::stalls(storage));
    out.gauge("outbox_parked_messages", "Messages in outboxes that wait for an operator.", parked)?;
    let age = oldest.map_or(0, |at| storage.clocks.system_time().saturating_sub(at).max(0));
    out.gauge("outbox_age_seconds", "The age of the oldest of those messages.", age as f64 / 1e6)
}

fn birds(out: &mut Writer<'_>, plane: &DataPlane, census: &Census) -> fmt::Result {
    let (mut birds, mut restarts) = (SortedMap::new(), Vec::new());
    for species in plane.shown_species() {
        for state in ["hatching", "retrying", "running", "ending", "grounded", "asleep"] {
            let count = census.birds.get(&(SpeciesId::of(species.name), state));
            birds.insert([species.shown_as, state], count.copied().unwrap_or(0));
        }
        for (cause, label) in [
            (Restart::Panic, "panic"),
            (Restart::HatchFailed, "hatch_failed"),
            (Restart::NestLost, "nest_lost"),
            (Restart::Revived, "revived"),
            (Restart::Stopped, "stopped"),
        ] {
            restarts
                .push(([species.shown_as, label], species.restarts[cause as usize].load(Relaxed)));
        }
    }
    out.gauges("birds", "Birds on this nest.", ["species", "state"], birds)?;
    out.gauge("owned_names", "Birds that belong on this nest.", census.owned)?;
    out.gauge("unplaced_birds", "Birds for which no nest is eligible.", census.unplaced)?;
    out.counters("restarts", "Restarts of birds.", ["species", "cause"], restarts)?;
    let rows = plane
        .shown_species()
        .map(|species| ([species.shown_as], plane.failed_hatches_of(species.name)));
    out.counters("failed_hatches", "Failed hatches that aren't retried.", ["species"], rows)?;
    let rows = [(["inbox"], census.queued), (["routing"], plane.delayed_messages())];
    out.gauges("queued_messages", "Messages that wait on this nest.", ["queue"], rows)
}

fn demand(out: &mut Writer<'_>, flock: &Flock, figures: &CoreFigures) -> fmt::Result {
    let stored =
        flock.storage().map_or(0, |storage| storage.client.counters.reminders.load(Relaxed));
    out.counter(
        "idle_ends",
        "Birds that ended because they were idle.",
        figures.counters.idle_ends,
    )?;
    out.gauge("reminders", "Reminders in the whole flock.", figures.reminders)?;
    out.counter(
        "handled_reminders",
        "Reminders that birds have handled.",
        figures.counters.reminders + stored,
    )
}

fn moves(out: &mut Writer<'_>, figures: &CoreFigures) -> fmt::Result {
    let CoreFigures { counters, moves: (moving, queued), checkpoint_bytes, .. } = figures;
    let times =
        MoveReason::ALL.into_iter().map(|reason| [reason.as_str()]).zip(counters.move_times);
    let counts = times.clone().map(|(reason, times)| (reason, times.count()));
    out.counters("moves", "Birds handed over to other nests.", ["reason"], counts)?;
    out.histograms("move_seconds", "Durations of moves.", ["reason"], times)?;
    let rows = [(["moving"], *moving), (["queued"], *queued)];
    out.gauges("pending_moves", "Birds that still have to move away.", ["state"], rows)?;
    out.counter("conflicts", "Names started on both sides of a partition.", counters.conflicts)?;
    out.counter("merges", "Instances merged after a partition.", counters.merges)?;
    out.gauge("checkpoint_bytes", "Checkpoints held for other nests.", *checkpoint_bytes)
}

fn registry(out: &mut Writer<'_>, core: &Core, figures: &CoreFigures) -> fmt::Result {
    let counters = &figures.counters;
    out.gauge("registry_entries", "Records in the registry.", figures.records)?;
    out.gauge("registry_log_entries", "Operations in the registry's log.", figures.log)?;
    let rows =
        [(["sent"], counters.replication_sent), (["received"], counters.replication_received)];
    out.counters("replication_bytes", "Traffic of the registry.", ["direction"], rows)?;
    out.counter("full_syncs", "Comparisons of the whole registry.", counters.full_syncs)?;
    out.counter("registry_repairs", "Repairs of diverged registries.", counters.repairs)?;
    let steps = *lock(&core.inspections);
    out.histograms("inspection_seconds", "Steps of scrapes and searches.", [], [([], steps)])
}

fn membership(out: &mut Writer<'_>, flock: &Flock, figures: &CoreFigures) -> fmt::Result {
    let (counters, view) = (&figures.counters, flock.plane().view());
    let states = lock(&flock.core().status).states.clone();
    let count = |state| ([state], states.values().filter(|(its, _)| *its == state).count());
    let rows = ["joining", "up", "suspected", "leaving", "down"].map(count);
    out.gauges("nests", "Nests that this nest knows.", ["state"], rows)?;
    out.gauge("ring_share_ratio", "This nest's part of the ring.", view.ring().share(view.me()))?;
    out.histograms("ping_seconds", "Round trips of pings.", [], [([], counters.ping_times)])?;
    out.counter("suspicions", "Peers that missed a ping.", counters.suspicions)?;
    out.counter("false_suspicions", "Suspected peers that were alive.", counters.false_suspicions)?;
    let rows = figures.clock_offsets.iter().map(|(peer, by)| ([peer.as_str()], *by as f64 / 1e6));
    out.gauges("clock_offset_seconds", "How far a peer's clock is ahead.", ["peer"], rows)
}

fn links(out: &mut Writer<'_>, links: &Links, plane: &DataPlane, core: &Counters) -> fmt::Result {
    let loads = [("control", LinkKind::Control), ("data", LinkKind::Data)];
    let loads = loads.map(|(label, kind)| ([label], links.load(kind)));
    out.gauges("links", "Open connections.", ["kind"], loads.map(|(kind, load)| (kind, load.0)))?;
    let rows = loads.map(|(kind, load)| (kind, load.1));
    out.gauges("link_queue_bytes", "Bytes that wait to be sent.", ["kind"], rows)?;
    let [skipped, bad, _, crowded] = links.counts.read();
    let refusals = lock(&links.counts.refusals).clone();
    let reasons = [
        "credentials",
        "other_flock",
        "version",
        "name_taken",
        "clock",
        "too_many_links",
        "other_store",
        "not_durable",
        "handshake",
    ];
    let rows =
        reasons.into_iter().map(|reason| ([reason], refusals.get(reason).copied().unwrap_or(0)));
    let rows = rows.chain([(["too_many_handshakes"], crowded)]);
    out.counters("refused_peers", "Refused connections.", ["reason"], rows)?;
    let rows = [
        (["invalid"], bad + core.bad_frames + plane.losses.bad_frames()),
        (["unknown_kind"], skipped + core.unknown_frames + plane.losses.unknown_frames()),
        (["undeliverable"], core.undeliverable_frames),
    ];
    out.counters("refused_frames", "Dropped frames.", ["reason"], rows)
}
