//! Checks that the answers to the starts and stops of one name fit one order (linearizability).
//!
//! Each request must take effect at one moment between its sending and its answer. A start that
//! fails after it has taken the name has two such moments.

use std::collections::BTreeSet;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use super::expected_state::Wish;
use super::post::Refusal;

/// Stands for the start request of a bird that is older than the history.
pub(super) const EARLIER: u64 = 0;

/// A request and its answer. The moments count the events of all requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    pub(super) number: u64,
    pub(super) wish: Wish,
    pub(super) sent: u64,
    /// `None` if the request may still take effect.
    pub(super) answer: Option<(u64, Result<(), Refusal>)>,
}

/// Whether the requests fit one order that leads from `before` to `after`. Both are the start
/// request whose bird has the name.
pub(super) fn fits(before: Option<u64>, requests: &[Asked], after: Option<u64>) -> bool {
    const END: u64 = u64::MAX - 1;
    let mut steps = vec![(0, 0, Step::Begin(before)), (END, END, Step::End(after))];
    for request in requests {
        // A request without an answer can come after the end, where it has no effect.
        let answered = request.answer.map_or(u64::MAX, |(at, _)| at);
        steps.extend(request.steps().into_iter().map(|step| (request.sent, answered, step)));
    }
    let mut actions = Vec::new();
    for (client, (from, to, step)) in steps.into_iter().enumerate() {
        actions.push(((from, false), (client, Action::Call(step))));
        actions.push(((to, true), (client, Action::Response(step))));
    }
    actions.sort_by_key(|(moment, _)| *moment);
    let actions = actions.into_iter().map(|(_, action)| action).collect();
    WGLChecker::<Name>::is_linearizable(History::from_actions(actions))
}

impl Asked {
    fn steps(&self) -> Vec<Step> {
        let number = self.number;
        match (self.wish, self.answer.map(|(_, outcome)| outcome)) {
            (Wish::Revive, _) | (_, Some(Err(Refusal::NothingDone))) => vec![],
            (Wish::Start, Some(Ok(()))) => vec![Step::Take(number)],
            (Wish::Start, Some(Err(Refusal::Exists))) => vec![Step::FindTaken],
            (Wish::Start, Some(Err(Refusal::HatchFailed))) => {
                vec![Step::Take(number), Step::GiveBack(number)]
            }
            (Wish::Start, Some(Err(Refusal::Stopped))) => {
                vec![Step::Take(number), Step::FindStopped(number)]
            }
            (Wish::Start, _) => vec![Step::TakeIfFree(number), Step::GiveBackIfHeld(number)],
            (Wish::Stop, Some(Err(Refusal::NoSuchBird))) => vec![Step::FindFree],
            (Wish::Stop, Some(Ok(()))) => vec![Step::Free],
            (Wish::Stop, _) => vec![Step::FreeIfTaken],
        }
    }
}

/// What happens to a name at one moment. Numbers are those of start requests.
#[derive(Clone, Copy, Debug)]
enum Step {
    Begin(Option<u64>),
    End(Option<u64>),
    Take(u64),
    TakeIfFree(u64),
    /// The hatch fails. The bird may have been stopped just before.
    GiveBack(u64),
    GiveBackIfHeld(u64),
    FindStopped(u64),
    FindTaken,
    FindFree,
    Free,
    FreeIfTaken,
}

/// A name in a flock that handles one request at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Name {
    holder: Option<u64>,
    /// The start requests that have taken the name at some time.
    takers: BTreeSet<u64>,
}

impl Specification for Name {
    type State = Self;
    type Operation = Step;

    fn init() -> Self {
        Self::default()
    }

    fn apply(step: &Step, name: &Self) -> (bool, Self) {
        let Self { holder, mut takers } = name.clone();
        let without = |number| holder.filter(|holder| *holder != number);
        let (is_possible, holder) = match *step {
            Step::Begin(before) => (true, before),
            Step::End(after) => (holder == after, holder),
            Step::Take(number) => (holder.is_none() && takers.insert(number), Some(number)),
            Step::TakeIfFree(number) => (true, holder.or(Some(number))),
            Step::GiveBack(number) => (takers.contains(&number), without(number)),
            Step::GiveBackIfHeld(number) => (true, without(number)),
            Step::FindStopped(number) => {
                (takers.contains(&number) && holder != Some(number), holder)
            }
            Step::FindTaken => (holder.is_some(), holder),
            Step::FindFree => (holder.is_none(), None),
            Step::Free => (holder.is_some(), None),
            Step::FreeIfTaken => (true, None),
        };
        (is_possible, Self { holder, takers })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The request's number is the moment at which it was sent.
    const fn asked(wish: Wish, (sent, at): (u64, u64), outcome: Result<(), Refusal>) -> Asked {
        Asked { number: sent, wish, sent, answer: Some((at, outcome)) }
    }

    #[test]
    fn a_start_whose_bird_was_stopped_cannot_have_the_name_afterwards() {
        let requests = [asked(Wish::Start, (1, 4), Ok(())), asked(Wish::Stop, (2, 3), Ok(()))];
        assert!(fits(None, &requests, None));
        assert!(!fits(None, &requests, Some(1)));
        assert!(fits(Some(EARLIER), &requests, Some(1)));
    }

    #[test]
    fn a_start_that_was_stopped_has_had_an_effect() {
        let with = |first| {
            let (stop, second) =
                (asked(Wish::Stop, (2, 3), Ok(())), asked(Wish::Start, (4, 5), Ok(())));
            fits(None, &[asked(Wish::Start, (1, 6), Err(first)), stop, second], Some(4))
        };
        assert!(with(Refusal::Stopped));
        assert!(!with(Refusal::Exists));
    }

    #[test]
    fn a_request_without_an_answer_takes_effect_at_any_later_time_or_never() {
        let open = Asked { answer: None, ..asked(Wish::Start, (1, 2), Ok(())) };
        let requests = [open, asked(Wish::Stop, (3, 4), Err(Refusal::NoSuchBird))];
        assert!(fits(None, &requests, Some(1)) && fits(None, &requests, None));
    }
}
