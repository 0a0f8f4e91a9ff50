//! Judges a history by what the birds have stored in the end.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::dependencies::{Dependencies, Edge, Node};
use super::history::{Action, History, Operation, Outcome, PURSES, Seen, Settled, TILL};
use crate::list::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Anomaly {
    /// Only some birds have an operation.
    Half,
    /// No bird has an operation that was answered.
    Lost,
    /// A bird has an operation that was declined, or never sent to it.
    Stray,
    /// A key has taken effect twice, or has two answers.
    Twice,
    /// A caller or a follower has seen something that isn't stored.
    AbortedRead,
    /// No serial order agrees with the answers and with real time.
    Cycle,
    /// The till has skipped or repeated a number.
    Gap,
    /// A job or a message has left without a commit, or twice, or never.
    Effect,
    /// The balances don't sum to zero.
    Sum,
    /// A badge isn't claimed by exactly the voucher that has it.
    Claim,
    /// An error that no fault explains.
    WrongError,
}

/// Returns each anomaly, with a description of the case.
pub fn check(history: &History, settled: &Settled) -> Vec<(Anomaly, String)> {
    let mut checker = Checker::new(settled);
    checker.merge_runs(history);
    checker.check_writes();
    checker.check_reads(history);
    checker.check_vouchers(settled);
    checker.check_badges(settled);
    checker.check_effects(settled);
    checker.check_numbers(history, settled);
    let cycle = checker.dependencies().cycle();
    checker.found.extend(cycle.map(|text| (Anomaly::Cycle, text)));
    checker.found
}

/// The stored list of a lasting bird.
struct List {
    ids: Vec<u64>,
    /// The view of each beginning, by its length.
    views: Vec<View>,
}

impl List {
    fn new(ids: Vec<u64>) -> Self {
        let mut views = vec![View::default()];
        for (length, id) in ids.iter().enumerate() {
            views.push(views[length].then(*id));
        }
        Self { ids, views }
    }

    fn begins_with(&self, view: View) -> bool {
        self.views.get(view.length) == Some(&view)
    }

    fn has_after(&self, view: View, id: u64) -> bool {
        self.begins_with(view.then(id))
    }
}

/// All runs of one operation.
struct Runs<'a> {
    operation: &'a Operation,
    /// `None` if it needn't see what was answered before it.
    began: Option<u64>,
    /// The first answer, and its time.
    answer: Option<(u64, &'a Seen)>,
}

struct Checker<'a> {
    lists: BTreeMap<usize, List>,
    runs: BTreeMap<u64, Runs<'a>>,
    /// The birds that have each id in their lists.
    stored: BTreeMap<u64, BTreeSet<usize>>,
    found: Vec<(Anomaly, String)>,
}

impl<'a> Checker<'a> {
    fn new(settled: &Settled) -> Self {
        let list = |id| settled.purses.get(&id).map(|purse| purse.list.clone()).unwrap_or_default();
        let mut lists: BTreeMap<_, _> = (0..PURSES).map(|id| (id, List::new(list(id)))).collect();
        lists.insert(TILL, List::new(settled.numbers.iter().map(|entry| entry.0).collect()));
        let mut stored = BTreeMap::<u64, BTreeSet<usize>>::new();
        let mut found = Vec::new();
        for (bird, list) in &lists {
            for id in &list.ids {
                if !stored.entry(*id).or_default().insert(*bird) {
                    found.push((Anomaly::Twice, format!("bird {bird} has {id} twice")));
                }
            }
        }
        Self { lists, runs: BTreeMap::new(), stored, found }
    }

    fn merge_runs(&mut self, history: &'a History) {
        for record in &history.records {
            let operation = &record.operation;
            let is_excused = record.may_be_stale && matches!(operation.action, Action::Read(_));
            let began = (!is_excused).then_some(record.began);
            let runs =
                self.runs.entry(operation.id).or_insert(Runs { operation, began, answer: None });
            runs.began = runs.began.min(began);
            match &record.outcome {
                Outcome::Answered(seen) => {
                    if operation.has_key() && runs.answer.is_some_and(|answer| answer.1 != seen) {
                        self.found.push((Anomaly::Twice, format!("another answer: {record:?}")));
                    }
                    if runs.answer.is_none_or(|answer| record.ended < answer.0) {
                        runs.answer = Some((record.ended, seen));
                    }
                }
                Outcome::Wrong(_) => self.found.push((Anomaly::WrongError, format!("{record:?}"))),
                Outcome::Unknown(_) => {}
            }
        }
    }

    fn check_writes(&mut self) {
        for id in self.stored.keys().filter(|id| !self.runs.contains_key(id)) {
            self.found.push((Anomaly::Stray, format!("nobody has sent {id}")));
        }
        for (id, Runs { operation, answer, .. }) in &self.runs {
            let expected = operation.writes();
            let stored = self.stored.get(id);
            let anomaly = match stored {
                Some(birds) if !birds.is_subset(&expected) => Anomaly::Stray,
                Some(birds) if *birds != expected => Anomaly::Half,
                None if answer.is_some() && !expected.is_empty() => Anomaly::Lost,
                _ => continue,
            };
            self.found.push((anomaly, format!("{operation:?} is stored in {stored:?}")));
        }
    }

    fn check_reads(&mut self, history: &History) {
        for record in &history.records {
            let Outcome::Answered(seen) = &record.outcome else { continue };
            for (bird, _) in seen.iter().filter(|entry| !self.lists[&entry.0].begins_with(entry.1))
            {
                self.found.push((Anomaly::AbortedRead, format!("of bird {bird}: {record:?}")));
            }
        }
        for seen in history
            .sightings
            .iter()
            .filter(|sighting| !self.lists[&sighting.bird].begins_with(sighting.view))
        {
            self.found.push((Anomaly::AbortedRead, format!("by a follower: {seen:?}")));
        }
    }

    /// What was paid into a voucher is still there, or in the one purse that has redeemed it.
    fn check_vouchers(&mut self, settled: &Settled) {
        let is_fund = |runs: &Runs| matches!(runs.operation.action, Action::Fund { .. });
        let mut paid: BTreeSet<_> =
            self.stored.keys().filter(|id| self.runs.get(id).is_some_and(is_fund)).collect();
        let open = settled.purses.range(PURSES..).flat_map(|entry| &entry.1.list);
        for id in open.chain(settled.purses.values().flat_map(|purse| &purse.redeemed)) {
            if !paid.remove(id) {
                self.found.push((Anomaly::Half, format!("{id} is unpaid, or in two places")));
            }
        }
        self.found.extend(paid.iter().map(|id| (Anomaly::Half, format!("no voucher has {id}"))));
    }

    fn check_badges(&mut self, Settled { purses, badges, .. }: &Settled) {
        let worn =
            Vec::from_iter(purses.iter().filter_map(|(id, purse)| Some((purse.badge?, *id))));
        if worn != *badges {
            self.found.push((Anomaly::Claim, format!("{worn:?} are worn, {badges:?} claimed")));
        }
    }

    fn check_effects(&mut self, settled: &Settled) {
        let mut due = BTreeMap::new();
        for (id, runs) in &self.runs {
            if let Action::Transfer(transfer) = runs.operation.action
                && transfer.has_effects
                && self.stored.contains_key(id)
            {
                due.extend([false, true].map(|is_job| ((*id, is_job), transfer.to)));
            }
        }
        for effect in &settled.effects {
            let payee = due.remove(&(effect.id, effect.job.is_some()));
            if !payee.is_some_and(|id| self.lists[&id].has_after(effect.seen, effect.id)) {
                self.found.push((Anomaly::Effect, format!("no commit has caused {effect:?}")));
            }
        }
        for (id, is_job) in due.into_keys() {
            let what = if is_job { "job" } else { "message" };
            self.found.push((Anomaly::Effect, format!("the {what} of {id} is missing")));
        }
    }

    fn check_numbers(&mut self, history: &History, settled: &Settled) {
        if let Some((place, (id, number))) =
            (0..).zip(&settled.numbers).find(|entry| entry.1.1 != entry.0)
        {
            self.found.push((Anomaly::Gap, format!("{id} has the number {number}, not {place}")));
        }
        let last: i64 = settled.purses.values().map(|purse| purse.balance).sum();
        let mut sums = history.sums.iter().copied().chain([last]).enumerate();
        if let Some((sample, sum)) = sums.find(|entry| entry.1 != 0) {
            self.found.push((Anomaly::Sum, format!("the sum is {sum} in sample {sample}")));
        }
    }

    fn dependencies(&self) -> Dependencies {
        let mut graph = Dependencies::default();
        self.add_real_time(&mut graph);
        for pair in self.lists.values().flat_map(|list| list.ids.windows(2)) {
            graph.add(Node::Operation(pair[0]), Edge::WriteWrite, Node::Operation(pair[1]));
        }
        for (id, runs) in &self.runs {
            let Some((_, seen)) = runs.answer else { continue };
            for (bird, view) in
                seen.iter().filter(|entry| self.lists[&entry.0].begins_with(entry.1))
            {
                let (before, after) = self.lists[bird].ids.split_at(view.length);
                if let Some(writer) = before.last() {
                    graph.add(Node::Operation(*writer), Edge::WriteRead, Node::Operation(*id));
                }
                if let Some(writer) = after.first() {
                    graph.add(Node::Operation(*id), Edge::ReadWrite, Node::Operation(*writer));
                }
            }
        }
        graph
    }

    fn add_real_time(&self, graph: &mut Dependencies) {
        let moments: BTreeSet<_> =
            self.runs.values().filter_map(|runs| Some(runs.answer?.0)).collect();
        for (earlier, later) in moments.iter().zip(moments.iter().skip(1)) {
            graph.add(Node::Moment(*earlier), Edge::RealTime, Node::Moment(*later));
        }
        for (id, runs) in &self.runs {
            if let Some((ended, _)) = runs.answer {
                graph.add(Node::Operation(*id), Edge::RealTime, Node::Moment(ended));
            }
            if let Some(last) = runs.began.and_then(|began| moments.range(..began).next_back()) {
                graph.add(Node::Moment(*last), Edge::RealTime, Node::Operation(*id));
            }
        }
    }
}
