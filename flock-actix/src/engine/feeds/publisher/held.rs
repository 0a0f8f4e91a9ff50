//! The steps of a feed that wait, mostly for a commit, or behind one that does.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::base::error::CallError;
use crate::engine::feeds::publisher::Step;

/// Resolves with whether to apply the step. That is `false` if its turn was undone and the instance keeps running.
/// After an error, the feed applies no further step.
type ShouldApply = Pin<Box<dyn Future<Output = Result<bool, CallError>> + Send>>;

/// What a step waits for.
pub(crate) struct Precondition {
    /// Identifies the step's turn: all steps of one turn share this `Arc`. `None` unless the bird is durable.
    pub(crate) turn: Option<Arc<AtomicBool>>,
    pub(crate) should_apply: ShouldApply,
}

#[derive(Default)]
pub(super) struct HeldSteps(VecDeque<Held>);

struct Held {
    step: Step,
    turn: Option<Arc<AtomicBool>>,
    should_apply: Option<ShouldApply>,
}

impl HeldSteps {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Queues a step. A recheck replaces the events that its own turn has published before it, so that no follower
    /// that is about to be refused gets them. For a bird that isn't durable, it replaces all events that wait.
    pub(super) fn push(&mut self, step: Step, precondition: Option<Precondition>) {
        let (turn, should_apply) =
            precondition.map(|precondition| (precondition.turn, precondition.should_apply)).unzip();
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
        self.0.push_back(Held { step, turn, should_apply });
    }

    pub(super) fn has_recheck(&self) -> bool {
        self.0.iter().any(|held| matches!(held.step, Step::Recheck))
    }

    pub(super) fn take_first_condition(&mut self) -> Option<ShouldApply> {
        self.0.front_mut()?.should_apply.take()
    }

    pub(super) fn pop(&mut self) -> Option<Step> {
        self.0.pop_front().map(|held| held.step)
    }
}
