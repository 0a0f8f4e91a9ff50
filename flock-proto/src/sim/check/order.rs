//! Invariant I22: unless a nest dies or the flock is split, the answers to the starts and stops of
//! a name fit one order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::sim::one_order::{Step, fits};
use crate::sim::world::World;
use crate::{Answer, BirdName, Config, Input, ReqId, Time};

/// The time of a check doubles with each further step that overlaps. Denser histories are skipped.
const MAX_OVERLAP: usize = 12;

/// The starts, stops and ends since the flock last converged.
#[derive(Debug, Default)]
pub(in crate::sim) struct History {
    requests: BTreeMap<ReqId, Request>,
    /// The birds that have ended by themselves, with the times between which their names became free.
    ends: Vec<(BirdName, Time, Time)>,
    /// The names that had a bird at the beginning.
    taken: BTreeSet<BirdName>,
}

#[derive(Debug)]
struct Request {
    name: BirdName,
    is_start: bool,
    sent: Time,
    answer: Option<(Time, Answer)>,
    /// Whether a first hatch under its name has failed before the answer.
    has_seen_failed_hatch: bool,
}

impl History {
    pub(in crate::sim) fn note(&mut self, input: &Input, sent: Time) {
        let (req, name, is_start) = match input {
            Input::Many(inputs) => return inputs.iter().for_each(|input| self.note(input, sent)),
            Input::Start { req, name, .. } => (req, name, true),
            Input::Stop { req, name, .. } | Input::Undo { req, name, .. } => (req, name, false),
            Input::HatchFailed { name, .. } => return self.on_failed_hatch(name),
            _ => return,
        };
        // An undo spares the birds of other starts, so it has the outcome of an unanswered stop.
        let answer = matches!(input, Input::Undo { .. }).then_some((sent, Answer::TimedOut));
        let name = name.clone();
        let request = Request { name, is_start, sent, answer, has_seen_failed_hatch: false };
        self.requests.insert(*req, request);
    }

    fn on_failed_hatch(&mut self, name: &BirdName) {
        for request in self.requests.values_mut() {
            request.has_seen_failed_hatch |= request.name == *name && request.answer.is_none();
        }
    }

    /// Whether a bird of this name was stopped, or stopped itself, and a start followed `within` this
    /// time after the name was free.
    pub(super) fn was_restarted(&self, name: &BirdName, within: Duration) -> bool {
        let spans = |is_start: bool| {
            let requests = self.requests.values();
            let requests = requests
                .filter(move |request| request.name == *name && request.is_start == is_start);
            requests.map(|request| (request.sent, request.answered()))
        };
        let own_ends = self.ends.iter().filter(|(ended, ..)| ended == name);
        let mut stops = spans(false).chain(own_ends.map(|(_, from, to)| (*from, *to)));
        stops.any(|(asked, freed)| {
            spans(true).any(|(sent, answered)| asked <= answered && sent.since(freed) <= within)
        })
    }

    /// Records that a bird has ended by itself. Its owner learns that `within` this time.
    pub(in crate::sim) fn on_own_end(&mut self, name: &BirdName, now: Time, within: Duration) {
        self.ends.push((name.clone(), now, now + within));
    }
}

impl Request {
    fn answered(&self) -> Time {
        self.answer.as_ref().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// `is_traced` says whether each owner of the name learns what earlier owners have executed.
    /// If not, a retry may find the name as the request itself and later ones have left it.
    fn steps(&self, number: u64, is_traced: bool) -> impl Iterator<Item = (u64, u64, Step)> {
        let unknown = if self.is_start {
            vec![Step::TakeIfFree(number), Step::GiveBackIfHeld(number)]
        } else {
            vec![Step::FreeIfTaken]
        };
        // The requester ignores the failure of a delegated hatch if two nests had permission for
        // the start, because it can't tell whose hatch that was. Its retry then starts again.
        let may_have_run_twice = self.is_start && self.has_seen_failed_hatch && !is_traced;
        let first_run = if may_have_run_twice { unknown.clone() } else { Vec::new() };
        let (answered, steps) = match &self.answer {
            None | Some((_, Answer::TimedOut)) => (Time::NEVER, unknown),
            Some((at, Answer::Started { fresh: true })) => {
                (*at, [first_run, vec![Step::Take(number)]].concat())
            }
            Some((at, Answer::Started { .. } | Answer::AlreadyExists { .. }))
                if may_have_run_twice =>
            {
                (*at, [first_run, vec![Step::FindTaken]].concat())
            }
            Some((at, Answer::Started { .. } | Answer::AlreadyExists { .. }))
                if !is_traced && at.since(self.sent) >= Config::default().retry_every =>
            {
                (*at, vec![Step::TakeIfFree(number), Step::FindTaken])
            }
            Some((at, Answer::Started { .. } | Answer::AlreadyExists { .. })) => {
                (*at, vec![Step::FindTaken])
            }
            Some((at, Answer::Stopped)) if is_traced => (*at, vec![Step::Free]),
            Some((at, Answer::Stopped | Answer::HatchFailed { .. })) => (*at, unknown),
            Some((at, Answer::NoSuchBird)) => (*at, vec![Step::FindFree]),
            Some((at, _)) => (*at, Vec::new()),
        };
        steps.into_iter().map(move |step| (self.sent.as_micros(), answered.as_micros(), step))
    }
}

/// Whether more than [`MAX_OVERLAP`] steps are open at some moment.
fn is_too_dense(steps: &[(u64, u64, Step)]) -> bool {
    let open_at = |at| steps.iter().filter(|(from, to, _)| (*from..=*to).contains(&at)).count();
    steps.iter().any(|(from, ..)| open_at(*from) > MAX_OVERLAP)
}

impl World {
    /// Records an answer. Returns the bird's name if the answer proves nothing, because a retried
    /// stop may have taken an earlier start for a later one. That needs clocks that differ by more
    /// than the time between the two.
    pub(in crate::sim) fn note_answer(&mut self, req: ReqId, answer: &Answer) -> Option<BirdName> {
        let skew = if self.checks.skewed {
            self.config.max_clock_skew.max(self.spread_of_clocks())
        } else {
            self.config.clock_skew * u32::from(self.is_fenced)
        };
        let requests = &self.checks.order.requests;
        let request = requests.get(&req)?;
        let is_close = |start: &Request| {
            start.is_start
                && start.name == request.name
                && start.answer.as_ref().is_some_and(|(at, _)| request.sent < *at + skew)
        };
        let may_have_missed = *answer == Answer::Stopped
            && !skew.is_zero()
            && (self.now >= request.sent + self.config.retry_every
                || self.checks.view_changes.iter().any(|(_, at)| *at >= request.sent)
                || self.checks.diverted.get(&request.name).is_some_and(|at| *at >= request.sent))
            && (skew > self.elapsed() || requests.values().any(is_close));
        let request = self.checks.order.requests.get_mut(&req)?;
        let answer = if may_have_missed { Answer::TimedOut } else { answer.clone() };
        request.answer.get_or_insert((self.now, answer));
        may_have_missed.then(|| request.name.clone())
    }

    /// The greatest difference between two hosts' clocks.
    fn spread_of_clocks(&self) -> Duration {
        let skews = || self.hosts.iter().map(|host| host.skew);
        Duration::from_micros(skews().max().unwrap_or(0).abs_diff(skews().min().unwrap_or(0)))
    }

    /// Checks the history of a flock that has converged, and begins the next one.
    pub(super) fn check_order(&mut self) {
        let Some(nest) = self.hosts.iter().find_map(|host| host.nest.as_ref()) else { return };
        let after: BTreeSet<_> = nest.page(None, usize::MAX).into_iter().map(|b| b.name).collect();
        let next = History { taken: after.clone(), ..History::default() };
        let History { requests, ends, taken } = std::mem::replace(&mut self.checks.order, next);
        // Calls start birds on demand without a request.
        if self.checks.has_had_fault || self.variety.on_demand {
            return;
        }
        let is_alike = self.variety.builds.is_empty() && !self.checks.skewed && !self.is_fenced;
        let mut by_name = BTreeMap::<&BirdName, Vec<_>>::new();
        for (req, request) in &requests {
            let answered = request.answered();
            let meanwhile = |(_, at): &(usize, Time)| (request.sent..=answered).contains(at);
            let is_traced = is_alike && !self.checks.view_changes.iter().any(meanwhile);
            by_name.entry(&request.name).or_default().extend(request.steps(req.0, is_traced));
        }
        for (name, from, to) in &ends {
            let step = (from.as_micros(), to.as_micros(), Step::FreeIfTaken);
            by_name.entry(name).or_default().push(step);
        }
        let end = self.now.as_micros() + 1;
        for (name, mut steps) in by_name {
            steps.push((0, 0, Step::Begin(taken.contains(name).then_some(0))));
            let last = if after.contains(name) { Step::FindTaken } else { Step::FindFree };
            steps.push((end, end, last));
            if !is_too_dense(&steps) && !fits(steps) {
                return self.checks.fail("I22", format!("the answers about {name} fit no order"));
            }
        }
    }
}
