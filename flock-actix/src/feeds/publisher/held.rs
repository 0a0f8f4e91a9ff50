//! The steps of a feed that wait, mostly for a commit, or behind one that does.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::error::CallError;
use crate::feeds::publisher::Step;

/// Resolves with whether to take the step, which is `false` if its turn was undone in place. After an
/// error, the feed takes no further step.
type Verdict = Pin<Box<dyn Future<Output = Result<bool, CallError>> + Send>>;

/// What a step waits for.
pub(crate) struct Hold {
    /// The flag that the steps of one turn share. `None` unless the bird is durable.
    pub(crate) turn: Option<Arc<AtomicBool>>,
    pub(crate) verdict: Verdict,
}

#[derive(Default)]
pub(super) struct HeldSteps(VecDeque<Held>);

struct Held {
    step: Step,
    turn: Option<Arc<AtomicBool>>,
    verdict: Option<Verdict>,
}

impl HeldSteps {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A recheck takes the place of the events that its turn has published before it. Without turns,
    /// it takes that of all events that wait.
    pub(super) fn push(&mut self, step: Step, hold: Option<Hold>) {
        let (turn, verdict) = hold.map(|hold| (hold.turn, hold.verdict)).unzip();
        let turn = turn.flatten();
        if matches!(step, Step::Recheck) {
            let own = turn.as_ref().map(Arc::as_ptr);
            for held in self.0.iter_mut().filter(|held| held.turn.as_ref().map(Arc::as_ptr) == own)
            {
                if matches!(held.step, Step::Publish(_)) {
                    held.step = Step::Recheck;
                }
            }
        }
        self.0.push_back(Held { step, turn, verdict });
    }

    pub(super) fn has_recheck(&self) -> bool {
        self.0.iter().any(|held| matches!(held.step, Step::Recheck))
    }

    pub(super) fn take_first_verdict(&mut self) -> Option<Verdict> {
        self.0.front_mut()?.verdict.take()
    }

    pub(super) fn pop(&mut self) -> Option<Step> {
        self.0.pop_front().map(|held| held.step)
    }
}
