//! Counts what has happened in a run. A history in which little has happened breaks no rule either.

use std::collections::BTreeMap;

use flock_workloads::filing::{CLERKS, Ending, Reply, Step};
use flock_workloads::purchases::{Ledger, Seen};
use flock_workloads::queries::{Found, Known, Query, Row, Subject};
use flock_workloads::tenants::Letting;

use crate::cluster::Store;
use crate::faults::Fault;
use crate::history::{History, RecordedCall};
use crate::protocol::{ACCOUNTS, Action, BIRDS, Kind, Outcome, Tally, Way};

const MIN_ACKNOWLEDGED: u64 = 1000;

/// The fewest answered appends, and reads, for each kind of handler on each route.
const MIN_EACH: u64 = 10;

/// What has happened in a run.
#[derive(Debug, Default)]
pub struct Coverage {
    /// How often each thing has happened.
    pub counts: Vec<(String, u64)>,
    /// The things that have happened too rarely.
    pub gaps: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Local,
    Remote,
    Router,
}

impl Coverage {
    pub(crate) fn new(
        history: &History,
        store: Store,
        faults: &BTreeMap<Fault, u64>,
        tally: Tally,
    ) -> Self {
        let count = |is_it: &dyn Fn(&RecordedCall) -> bool| {
            history.entries.iter().filter(|entry| is_it(entry)).count() as u64
        };
        let mut all = Self::default();
        all.show("acknowledged appends", count(&RecordedCall::is_acknowledged), MIN_ACKNOWLEDGED);
        all.show("answered reads", count(&is_answered_read), MIN_ACKNOWLEDGED / 2);
        let refused =
            |it: &RecordedCall| is_append(it) && matches!(it.outcome, Outcome::Refused(_));
        all.show("refused appends", count(&refused), 0);
        let unknown = |it: &RecordedCall| is_append(it) && it.view().is_none() && !refused(it);
        all.show("appends with an unknown outcome", count(&unknown), 0);
        all.show("panics after an append", count(&has_panicked), 1);
        let is_fresh = |it: &RecordedCall| it.call.way == Way::Fresh && is_answered_read(it);
        all.show("answered fresh reads", count(&is_fresh), 10 * MIN_EACH);
        let is_cut =
            |it: &RecordedCall| history.cuts.iter().any(|cut| cut.contains(&it.time.start));
        all.show("… of them during a cut", count(&|it| is_fresh(it) && is_cut(it)), 1);
        let repeats = history.repeats.iter().filter(|it| matches!(it.1, Outcome::Answered { .. }));
        all.show("keyed appends that were answered twice", repeats.count() as u64, 5 * MIN_EACH);
        let payees = history.transfers.iter().filter(|it| it.1).map(|it| it.0.payee);
        all.show("acknowledged transfers", payees.clone().count() as u64, 5 * MIN_EACH);
        all.show(
            "… of them to an account that doesn't exist",
            payees.filter(|it| *it == ACCOUNTS).count() as u64,
            1,
        );
        let starts_after = |end| history.tenancies.iter().map(|it| it.starts_after(end)).sum();
        all.show("starts of a name after its stop", starts_after(Letting::Stop), MIN_EACH);
        all.show("starts of a name after its deletion", starts_after(Letting::Delete), MIN_EACH);
        let missed = history.tenancies.iter().map(|it| it.missed).sum();
        all.show("calls that missed such a bird during a freeze or a cut", missed, 0);
        let events = history.sightings.iter().filter(|it| it.is_event && it.bird < BIRDS).count();
        all.show("events that followers got", events as u64, 10 * MIN_EACH);
        all.show("commits whose confirmation was lost", tally.lost_confirmations, 1);
        all.show("idle ends", tally.idle_ends, 1);
        all.show("superseded instances", tally.superseded, 1);
        for fault in Fault::all(store) {
            all.show(fault.text(), faults.get(&fault).copied().unwrap_or(0), 1);
        }
        for kind in Kind::ALL {
            let panics = count(&|it| it.call.kind == kind && has_panicked(it));
            all.require(&format!("panics ({kind:?})"), panics, 1);
            for route in [Route::Local, Route::Remote, Route::Router] {
                let is_here =
                    |it: &RecordedCall| it.call.kind == kind && route_of(it) == Some(route);
                let appends = count(&|it| is_here(it) && it.is_acknowledged());
                all.require(&format!("appends ({kind:?}, {route:?})"), appends, MIN_EACH);
                let reads = count(&|it| is_here(it) && is_answered_read(it));
                all.require(&format!("reads ({kind:?}, {route:?})"), reads, MIN_EACH);
            }
        }
        all
    }

    /// Adds what has happened to the clerks, which have stored these `lists`.
    pub(crate) fn with_clerks(mut self, history: &History, lists: &[Vec<u64>]) -> Self {
        let with = |is_it: fn(&Reply) -> bool| {
            history.filings.iter().filter(move |it| it.1.iter().any(is_it)).map(|it| it.0)
        };
        let kept = with(|it| matches!(it, Reply::Ok(_)));
        self.show("kept turns of methods", kept.clone().count() as u64, 5 * MIN_EACH);
        self.show(
            "… of them with a key",
            kept.clone().filter(|it| it.is_keyed).count() as u64,
            MIN_EACH,
        );
        let failing = kept.filter(|it| it.fails_at_first).count() as u64;
        self.show("… of them whose reminder and receiver failed at first", failing, MIN_EACH);
        let returned = lists.iter().flat_map(|it| Step::Returned.filings(it));
        self.show("messages that came back after an `Err`", returned.count() as u64, 1);
        let undone = with(|it| matches!(it, Reply::Err(_) | Reply::OverLimit));
        for ending in Ending::FAILURES {
            for (is_keyed, how) in [(false, "without"), (true, "with")] {
                let these =
                    undone.clone().filter(|it| (it.ending, it.is_keyed) == (ending, is_keyed));
                self.show(
                    &format!("undone turns {how} a key ({ending:?})"),
                    these.count() as u64,
                    1,
                );
            }
        }
        let repeats =
            history.filings.iter().filter(|it| matches!(it.1[..], [Reply::Err(_), Reply::Err(_)]));
        self.show("keyed calls that got their `Err` twice", repeats.count() as u64, MIN_EACH);
        let events = history.sightings.iter().filter(|it| it.is_event && CLERKS.contains(&it.bird));
        self.show("events that followers got from methods", events.count() as u64, 5 * MIN_EACH);
        self
    }

    pub(crate) fn with_jobs(
        mut self,
        history: &History,
        ledger: &Ledger,
        provider: &BTreeMap<String, Seen>,
    ) -> Self {
        let mut show = |what, count: usize, least| self.show(what, count as u64, least);
        let results = |is_it: fn(&Result<u64, bool>) -> bool| {
            ledger.ended.iter().filter(|it| is_it(&it.1)).count()
        };
        show("jobs that have succeeded", results(Result::is_ok), 5 * MIN_EACH);
        show("jobs that may have run", results(|it| *it == Err(true)), MIN_EACH);
        show("jobs that have had no effect", results(|it| *it == Err(false)), 1);
        show(
            "jobs with several requests",
            provider.values().filter(|it| it.requests > 1).count(),
            MIN_EACH,
        );
        let purchases = || history.purchases.iter();
        show("undone turns with a job", purchases().filter(|it| it.0.is_undone).count(), MIN_EACH);
        show(
            "results that were refused at first",
            purchases().filter(|it| it.0.fails_at_first && it.1).count(),
            3,
        );
        self
    }

    pub(crate) fn with_views(mut self, history: &History, views: &[Vec<Row>]) -> Self {
        let count = |is_it: &dyn Fn(&Query) -> bool| {
            history.queries.iter().filter(|it| is_it(it)).count() as u64
        };
        let is_complete = |it: &Query| matches!(it.found, Found::Rows(_));
        let is_late = |it: &Query| history.rollbacks.iter().any(|time| time.end < it.time.start);
        for (subject, rows) in Subject::ALL.into_iter().zip(views) {
            let is_here = |it: &Query| it.subject == subject && is_complete(it);
            self.show(&format!("complete queries ({subject:?})"), count(&is_here), 10 * MIN_EACH);
            let late = count(&|it| is_here(it) && is_late(it));
            self.show(&format!("… of them after a second deploy ({subject:?})"), late, MIN_EACH);
            self.show(&format!("rows at the end ({subject:?})"), rows.len() as u64, 1);
        }
        let after = |is_it: fn(&Known) -> bool| count(&|it| is_complete(it) && is_it(&it.known));
        let undone = after(|it| matches!(it, Known::Clerk { is_last_undone: true, .. }));
        self.show("complete queries after an undone turn", undone, 5 * MIN_EACH);
        let deleted = after(|it| matches!(it, Known::Tenant { erased, .. } if !erased.is_empty()));
        self.show("complete queries after a deletion", deleted, MIN_EACH);
        self.show("queries of an incomplete view", count(&|it| it.found == Found::Incomplete), 1);
        self.show("queries without nest or store", count(&|it| it.found == Found::Unavailable), 0);
        self
    }

    pub(crate) fn show(&mut self, what: &str, count: u64, least: u64) {
        self.counts.push((what.into(), count));
        self.require(what, count, least);
    }

    fn require(&mut self, what: &str, count: u64, least: u64) {
        if count < least {
            self.gaps.push(format!("{what}: {count} instead of {least}"));
        }
    }
}

const fn is_append(entry: &RecordedCall) -> bool {
    matches!(entry.action(), Action::Append(_))
}

fn is_answered_read(entry: &RecordedCall) -> bool {
    entry.action() == Action::Read && entry.view().is_some()
}

fn has_panicked(entry: &RecordedCall) -> bool {
    matches!(entry.action(), Action::AppendAndPanic(_)) && entry.outcome == Outcome::Crashed
}

fn route_of(entry: &RecordedCall) -> Option<Route> {
    match &entry.outcome {
        Outcome::Answered { .. } if entry.call.way == Way::Router => Some(Route::Router),
        Outcome::Answered { .. } if entry.call.way != Way::Direct => None,
        Outcome::Answered { by, .. } if *by == entry.via => Some(Route::Local),
        Outcome::Answered { .. } => Some(Route::Remote),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_few_answers_and_a_fault_that_never_happened_are_gaps() {
        let faults = Fault::all(Store::Sqlite).into_iter().map(|fault| (fault, 1)).collect();
        let has_gap = |store, what: &str| {
            let coverage = Coverage::new(&History::default(), store, &faults, Tally::default());
            coverage.gaps.iter().any(|gap| gap.contains(what))
        };
        assert!(has_gap(Store::Sqlite, "acknowledged appends"));
        assert!(has_gap(Store::Sqlite, "reads (AtomicResponse, Router)"));
        assert!(
            has_gap(Store::Postgres, "kills of PostgreSQL") && !has_gap(Store::Sqlite, "kills")
        );
    }
}
