//! Ties the casts of a bird to its turns. Those of one turn wait together, like an answer that needs that turn.

use std::sync::Arc;

use crate::base::error::CallError;
use crate::durable::storage::gate::{HeldAnswer, Urgency};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::Halt;
use crate::engine::calls::deferred_casts::{
    BirdQueue, Deferral, DeferredCastsGuard, MessageKind, Sender,
};
use crate::engine::calls::send_queue::{SendQueue, TurnOutcome};

impl Turns {
    pub(crate) fn send_queue(&self) -> Arc<SendQueue> {
        self.bird_queue.get_or_init(|| BirdQueue::new(self.gate.name().hash64())).queue.clone()
    }

    /// Whether messages of this instance wait.
    #[inline]
    pub(crate) fn has_deferred_casts(&self) -> bool {
        self.bird_queue.get().is_some_and(|own| !own.queue.is_empty())
    }

    /// What a message of the open turn waits for.
    pub(crate) fn deferral(&self, kind: MessageKind) -> Option<Deferral> {
        // The machine is borrowed while it encodes or drops the user's values. That code belongs to no turn.
        let mut machine = self.machine.try_borrow_mut().ok()?;
        let sender = if machine.is_hatching() { Sender::BeforeCommit } else { Sender::Bird };
        if kind == MessageKind::Call {
            return Some(Deferral::behind(self.bird_queue.get()?.queue.clone(), sender));
        }
        if let Some(deferral) = &machine.casts {
            return Some(deferral.clone().with_sender(sender));
        }
        let casts = DeferredCastsGuard::new(self.send_queue());
        let deferral = casts.deferral(sender);
        let needs = machine.version();
        let held = HeldAnswer {
            // A turn without changes shares the outcome of the version that it has seen.
            since: needs.saturating_sub(1),
            needs,
            urgency: Urgency::Urgent,
            release: Box::new(move |verdict| casts.settle(outcome_of(&verdict))),
        };
        match machine.why_halted() {
            None => {
                machine.await_open_turn(held);
                machine.casts = Some(deferral.clone());
            }
            // The hooks of a bird that has deleted itself wait for the commit of the deletion.
            Some(Halt::Deleted) => machine.hold(held),
            // No further turn is sealed, so the casts are undone.
            Some(_) => drop(held),
        }
        Some(deferral)
    }
}

const fn outcome_of(verdict: &Result<(), CallError>) -> TurnOutcome {
    match verdict {
        Ok(()) => TurnOutcome::Committed,
        Err(CallError::OutcomeUnknown) => TurnOutcome::Unknown,
        Err(_) => TurnOutcome::Undone,
    }
}
