//! Asks the linearizability checker of the crate `todc-utils` about each bird's history.
//!
//! A call without an answer counts as an append if its number is in the final list, and is left out
//! otherwise. The only answers that are left out are those to plain reads during a cut.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use flock_workloads::findings::{Findings, Rule};
use flock_workloads::list::View;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action as Step, History as Steps};
use todc_utils::specifications::Specification;

use crate::history::{History, RecordedCall};

/// A list that only grows.
struct List;

#[derive(Clone, Copy, Debug)]
enum Operation {
    /// Sets the list with which a part of the history begins.
    Begin(View),
    /// Appends a number, which gives this list.
    Append(u64, View),
    Read(View),
}

impl Specification for List {
    type State = View;
    type Operation = Operation;

    fn init() -> View {
        View::default()
    }

    fn apply(operation: &Operation, list: &View) -> (bool, View) {
        match *operation {
            Operation::Begin(view) => (true, view),
            Operation::Append(number, view) => (list.then(number) == view, view),
            Operation::Read(view) => (*list == view, view),
        }
    }
}

type Timed = (Range<Duration>, Operation);

/// `lists` has the final list of each bird.
pub(crate) fn check(history: &History, lists: &[Vec<u64>], findings: &mut Findings) {
    for (bird, list) in lists.iter().enumerate() {
        let entries = history.entries.iter().filter(|entry| entry.call.bird == bird);
        let views: Vec<_> = list
            .iter()
            .scan(View::default(), |view, number| {
                *view = view.then(*number);
                Some(*view)
            })
            .collect();
        let view_of = |length: usize| length.checked_sub(1).map(|at| views[at]).unwrap_or_default();
        let mut operations = operations(history, entries.collect(), (list, &views));
        operations.sort_by_key(|(time, _)| time.start);
        // The checker's memory is quadratic, so the history is split where no call is open.
        let (mut rest, mut length) = (&operations[..], 0);
        while let Some((first, _)) = rest.first() {
            let mut end = first.end;
            let overlaps = |(time, _): &&Timed| {
                let overlaps = time.start <= end;
                end = if overlaps { end.max(time.end) } else { end };
                overlaps
            };
            let part;
            (part, rest) = rest.split_at(rest.iter().take_while(overlaps).count().max(1));
            let before = view_of(length);
            length += part
                .iter()
                .filter(|(_, operation)| matches!(operation, Operation::Append(..)))
                .count();
            if !is_linearizable(before, part, view_of(length.min(views.len()))) {
                findings
                    .add(Rule::Linearizable, format_args!("bird {bird}, from {:?}", first.start));
                break;
            }
        }
    }
}

fn operations(
    history: &History,
    entries: Vec<&RecordedCall>,
    (list, views): (&[u64], &[View]),
) -> Vec<Timed> {
    let after: HashMap<_, _> = list.iter().zip(views).collect();
    let mut operations = Vec::new();
    for entry in &entries {
        let seen = entry.view().filter(|_| !history.may_be_stale(entry));
        operations.extend(seen.map(|view| (entry.time.clone(), Operation::Read(view))));
        let Some((&number, &view)) =
            entry.action().number().and_then(|number| after.get_key_value(&number))
        else {
            continue;
        };
        // Without an answer, the append has ended when any answer has shown it.
        let shown = entries
            .iter()
            .filter(|other| other.view().is_some_and(|seen| seen.length >= view.length));
        let end = match entry.view() {
            Some(_) => entry.time.end,
            None => shown
                .map(|other| other.time.end)
                .min()
                .unwrap_or(Duration::MAX)
                .max(entry.time.start),
        };
        operations.push((entry.time.start..end, Operation::Append(*number, *view)));
    }
    operations
}

fn is_linearizable(before: View, part: &[Timed], after: View) -> bool {
    let mut steps = Vec::new();
    for (client, (time, operation)) in part.iter().enumerate() {
        steps.push(((time.start, false), (client, Step::Call(*operation))));
        steps.push(((time.end, true), (client, Step::Response(*operation))));
    }
    steps.sort_by_key(|(time, _)| *time);
    let alone = |index| [Step::Call(index), Step::Response(index)].map(|step| (part.len(), step));
    let steps = steps.into_iter().map(|(_, step)| step);
    let steps = alone(Operation::Begin(before))
        .into_iter()
        .chain(steps)
        .chain(alone(Operation::Read(after)));
    WGLChecker::<List>::is_linearizable(Steps::from_actions(steps.collect()))
}
