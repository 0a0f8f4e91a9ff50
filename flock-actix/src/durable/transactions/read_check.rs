//! Confirms that no rival has changed what a transaction has read.
//!
//! The bird is free meanwhile, so a store that fails delays none of its reads. If the row has a later stamp of the
//! same instance, the store has accepted that on top of what was read, which proves the same.
//! The casts of the transaction's methods wait for the check, and then for the coordinator's verdict.

use std::rc::Rc;

use crate::base::error::CallError;
use crate::base::runtime::bugs::{Bug, planted};
use crate::durable::transactions::held_birds::StepReceiver;
use crate::durable::transactions::wire::{
    self, Checked, PendingReply, STEP_REFUSED, Step, Verdict, not_stored,
};
use crate::durable::turns::Turns;
use crate::engine::calls::deferred_casts::DeferredCastsGuard;

pub(super) struct ReadCheck {
    pub(super) turns: Rc<Turns>,
    pub(super) steps: StepReceiver,
    pub(super) deferred: Vec<DeferredCastsGuard>,
}

impl ReadCheck {
    pub(super) async fn run(mut self, mut reply: PendingReply) {
        if let Err(error) = self.check_row().await {
            return reply.send::<()>(Err(error));
        }
        if self.deferred.is_empty() {
            return reply.send(Ok(()));
        }
        reply.send(Ok(Checked::AwaitsVerdict));
        while let Some(request) = self.steps.next().await {
            if matches!(request.step, Step::End(Verdict::Committed)) {
                self.deferred.iter().for_each(DeferredCastsGuard::release);
            }
            wire::answer(request.reply, Ok(()));
            if !matches!(request.step, Step::Renew) {
                return;
            }
        }
        self.deferred.iter().for_each(DeferredCastsGuard::lose);
    }

    async fn check_row(&self) -> Result<(), CallError> {
        if planted(Bug::UncheckedReads) {
            return Ok(());
        }
        let own_row = self.turns.gate().check_row(|| self.turns.version(), || false).await;
        own_row.map_err(not_stored)?.map(drop).ok_or(STEP_REFUSED)
    }
}
