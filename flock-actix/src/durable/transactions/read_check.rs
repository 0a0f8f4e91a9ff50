//! Confirms that no rival has changed what a transaction has read.
//!
//! The bird is free meanwhile, so a store that fails delays none of its reads. If the row has a later stamp of the
//! same instance, the store has accepted that on top of what was read, which proves the same.
//! Only a bird that holds casts back waits for the check.

use std::rc::Rc;

use crate::durable::transactions::desk::Steps;
use crate::durable::transactions::held_back::HeldBack;
use crate::durable::transactions::wire::{
    self, Checked, Dialect, Step, Unanswered, Verdict, not_stored,
};
use crate::durable::turns::Turns;
use crate::error::CallError;
use crate::runtime::bugs::{Bug, planted};

pub(super) struct ReadCheck {
    pub(super) turns: Rc<Turns>,
    pub(super) steps: Steps,
    pub(super) held_back: Vec<HeldBack>,
    pub(super) dialect: Dialect,
}

impl ReadCheck {
    pub(super) async fn run(mut self, mut reply: Unanswered) {
        if let Err(error) = self.check_row().await {
            return reply.send::<()>(Err(error));
        }
        if self.held_back.is_empty() || self.dialect < Dialect::Second {
            self.held_back.iter().for_each(HeldBack::release);
            return reply.send(Ok(()));
        }
        reply.send(Ok(Checked::AwaitsVerdict));
        while let Some(order) = self.steps.next().await {
            if matches!(order.step, Step::End(Verdict::Committed)) {
                self.held_back.iter().for_each(HeldBack::release);
            }
            wire::answer(order.reply, Ok(()));
            if !matches!(order.step, Step::Renew) {
                return;
            }
        }
        self.held_back.iter().for_each(HeldBack::lose);
    }

    async fn check_row(&self) -> Result<(), CallError> {
        if planted(Bug::UncheckedReads) {
            return Ok(());
        }
        let own_row = self.turns.gate().check_row(|| self.turns.version(), || false).await;
        own_row.map_err(not_stored)?.map(drop).ok_or(CallError::Interrupted)
    }
}
