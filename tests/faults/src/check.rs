//! Compares a history with the lists that the store has at the end.
//!
//! A list only grows, so the final list is the one order on which all answers must agree, and no
//! search is needed. Together, the rules say that each bird is linearizable, with one exception:
//! see [`Rule::Fresh`].

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;

use crate::history::{History, RecordedCall};
use crate::protocol::{Action, Outcome, Sighting, View};

/// What must hold for each bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// An acknowledged number is in the list, and in the answer that acknowledged it.
    Kept,
    /// No number is in the list twice.
    Once,
    /// The list has only numbers that were sent to this bird. An answer has only those that were
    /// sent before it arrived.
    Sent,
    /// The list has no number whose call was refused.
    Refused,
    /// A call that panics gets no answer, and the list doesn't have its number.
    Undone,
    /// Each answer has seen a beginning of the list.
    OneOrder,
    /// An answer has seen all that any answer had seen before the call began. Exempt are plain reads
    /// that began while a nest was cut off, until the last nest had got the order to heal.
    Fresh,
    /// No call is told that the bird doesn't exist.
    Named,
    /// The repeat of a keyed call gets the first answer.
    SameAnswer,
    /// A checker that this project didn't write finds an order, with the exemption of [`Rule::Fresh`].
    Linearizable,
    /// Each transfer has left its payer once and reached its payee once, or has come back if the payee
    /// doesn't exist. One that wasn't acknowledged may have done neither.
    Conserved,
    /// The deposits from one payer arrive in the order in which it has sent them.
    InOrder,
    /// A bird that was started exists. It has what a stopped bird of its name has answered, and nothing
    /// of a deleted one.
    Reused,
    /// A follower always has a beginning of the list, and in the end all of it.
    Followed,
    /// After the store has lost commits, birds and followers return to what it has.
    Forgotten,
    /// No answer shows anything of a method's turn that was undone, and nothing of it is stored.
    Unseen,
    /// A method's turn that was answered with `Ok` is stored once, and so are the turns of its reminder
    /// and its messages. One with an unknown outcome may have left nothing instead.
    Whole,
    /// The provider gets no request for a turn that wasn't committed.
    JobCommitted,
    /// Each job that was committed ends, although no client calls its bird again.
    JobEnds,
    /// Each result takes effect once, and agrees with what the provider has done.
    OneResult,
    /// A job with one attempt never makes a second request.
    AtMostOnce,
    /// A query of a view has each change that was answered before it, and none that was undone.
    Queried,
    /// A view is incomplete only from a rollback until it is filled again. Otherwise a query fails only
    /// with its nest or the store.
    Complete,
    /// At the end, each view has exactly the rows that follow from the stored birds.
    Recomputed,
}

/// What the checker has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// The cases of each rule that was broken.
    pub broken: BTreeMap<Rule, Vec<String>>,
    /// How many stale reads [`Rule::Fresh`] has exempted.
    pub excused: u64,
}

/// `lists` has the final list of each bird.
pub(crate) fn check(history: &History, lists: &[Vec<u64>]) -> Findings {
    let mut findings = Findings::default();
    for (bird, list) in lists.iter().enumerate() {
        let entries: Vec<_> = history.entries.iter().filter(|it| it.call.bird == bird).collect();
        findings.check_numbers(bird, list, &entries);
        findings.check_views(list, &entries, history.sightings.iter().filter(|it| it.bird == bird));
        findings.check_freshness(history, &entries);
    }
    for case in history.tenancies.iter().filter_map(|it| it.contradiction()) {
        findings.add(Rule::Reused, case);
    }
    for (first, repeat) in &history.repeats {
        if matches!(repeat, Outcome::Answered { .. } | Outcome::KeyReused)
            && *repeat != first.outcome
        {
            findings.add(Rule::SameAnswer, format_args!("{first}, and then {repeat:?}"));
        }
    }
    findings
}

impl Findings {
    fn check_numbers(&mut self, bird: usize, list: &[u64], entries: &[&RecordedCall]) {
        let sent = by_number(entries);
        let mut places = HashMap::new();
        for (place, number) in list.iter().enumerate() {
            match sent.get(number) {
                None => self.add(Rule::Sent, format_args!("bird {bird} has {number}")),
                Some(entry) if places.contains_key(number) => self.add(Rule::Once, entry),
                Some(_) => drop(places.insert(*number, place)),
            }
        }
        for entry in entries {
            let place = entry.action().number().and_then(|number| places.get(&number));
            match (entry.action(), &entry.outcome) {
                (_, Outcome::NoSuchBird) => self.add(Rule::Named, entry),
                (_, Outcome::KeyReused) => self.add(Rule::SameAnswer, entry),
                (Action::AppendAndPanic(_), _) if place.is_some() || entry.view().is_some() => {
                    self.add(Rule::Undone, entry);
                }
                (Action::Append(_), Outcome::Answered { view, .. })
                    if place.is_none_or(|place| *place >= view.length) =>
                {
                    self.add(Rule::Kept, entry);
                }
                (_, Outcome::Refused(_)) if place.is_some() => self.add(Rule::Refused, entry),
                _ => {}
            }
        }
    }

    fn check_views<'a>(
        &mut self,
        list: &[u64],
        entries: &[&RecordedCall],
        sightings: impl Iterator<Item = &'a Sighting>,
    ) {
        let sent = by_number(entries);
        // For each beginning of the list: its view, and when the last of its numbers was sent.
        let mut beginnings = vec![(View::default(), Duration::ZERO)];
        for (length, number) in list.iter().enumerate() {
            let (view, last) = beginnings[length];
            let time = sent.get(number).map_or(last, |entry| entry.time.start.max(last));
            beginnings.push((view.then(*number), time));
        }
        for seen in sightings {
            if beginnings.get(seen.view.length).is_none_or(|(view, _)| *view != seen.view) {
                self.add(Rule::Followed, format_args!("{seen:?}"));
            }
        }
        for entry in entries {
            let Some(seen) = entry.view() else { continue };
            match beginnings.get(seen.length).filter(|(view, _)| *view == seen) {
                None => self.add(Rule::OneOrder, entry),
                Some((_, sent)) if *sent > entry.time.end => self.add(Rule::Sent, entry),
                Some(_) => {}
            }
        }
    }

    fn check_freshness(&mut self, history: &History, entries: &[&RecordedCall]) {
        let mut by_start: Vec<_> =
            entries.iter().filter_map(|entry| Some((entry.view()?.length, *entry))).collect();
        let mut by_end = by_start.clone();
        by_start.sort_by_key(|(_, entry)| entry.time.start);
        by_end.sort_by_key(|(_, entry)| entry.time.end);
        let (mut ended, mut longest) = (by_end.into_iter().peekable(), None);
        for (length, entry) in by_start {
            while let Some(earlier) = ended.next_if(|(_, it)| it.time.end < entry.time.start) {
                longest = longest.filter(|(most, _)| *most >= earlier.0).or(Some(earlier));
            }
            let Some((most, earlier)) = longest else { continue };
            // An append must also come after all that was seen, so it adds one to that.
            let least = most + usize::from(entry.is_acknowledged());
            if length >= least {
                continue;
            }
            match history.may_be_stale(entry) {
                true => self.excused += 1,
                false => self.add(Rule::Fresh, format_args!("{entry}, after {earlier}")),
            }
        }
    }

    pub(crate) fn add(&mut self, rule: Rule, case: impl fmt::Display) {
        self.broken.entry(rule).or_default().push(case.to_string());
    }
}

fn by_number<'a>(entries: &[&'a RecordedCall]) -> HashMap<u64, &'a RecordedCall> {
    entries.iter().filter_map(|entry| Some((entry.action().number()?, *entry))).collect()
}

impl Rule {
    /// All rules.
    pub const ALL: [Self; 24] = [
        Self::Kept,
        Self::Once,
        Self::Sent,
        Self::Refused,
        Self::Undone,
        Self::OneOrder,
        Self::Fresh,
        Self::Named,
        Self::SameAnswer,
        Self::Linearizable,
        Self::Conserved,
        Self::InOrder,
        Self::Reused,
        Self::Followed,
        Self::Forgotten,
        Self::Unseen,
        Self::Whole,
        Self::JobCommitted,
        Self::JobEnds,
        Self::OneResult,
        Self::AtMostOnce,
        Self::Queried,
        Self::Complete,
        Self::Recomputed,
    ];
}

/// Names the cases that break the rule.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kept => "acknowledged numbers that are lost",
            Self::Once => "numbers that are stored twice",
            Self::Sent => "numbers that nobody had sent",
            Self::Refused => "refused numbers that are stored",
            Self::Undone => "panics that weren't undone",
            Self::OneOrder => "answers that disagree with the stored order",
            Self::Fresh => "stale answers",
            Self::Named => "calls that found no bird",
            Self::SameAnswer => "repeats that got another answer",
            Self::Linearizable => "birds whose history isn't linearizable",
            Self::Conserved => "transfers and sums that are wrong",
            Self::InOrder => "accounts with deposits out of order",
            Self::Reused => "names whose next bird is missing or has a wrong state",
            Self::Followed => "followers that disagree with the stored list",
            Self::Forgotten => "lost commits that are still in use",
            Self::Unseen => "traces of undone turns",
            Self::Whole => "kept turns with a part that is missing or repeated",
            Self::JobCommitted => "requests for jobs that weren't committed",
            Self::JobEnds => "committed jobs that never ended",
            Self::OneResult => "results of jobs that are repeated or wrong",
            Self::AtMostOnce => "jobs of one attempt that ran twice",
            Self::Queried => "queries that contradict an answer",
            Self::Complete => "queries that failed without a reason",
            Self::Recomputed => "views that differ from the stored birds",
        })
    }
}
