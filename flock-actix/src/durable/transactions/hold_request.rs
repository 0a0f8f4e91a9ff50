//! A bird that a transaction or a round asks for, until it is held.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::Hlc;
use tokio::time::timeout;

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::{CallInfo, HOLD};
use crate::cluster::delivery::hold_state::HoldGuard;
use crate::durable::transactions::held_bird::HeldBird;
use crate::durable::transactions::held_turns::HeldTurns;
use crate::durable::transactions::keys;
use crate::durable::transactions::limits::ANSWER_MARGIN;
use crate::durable::transactions::wire::{
    self, Address, PendingReply, RoundRequest, STEP_REFUSED, Sharing, Taken,
};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::durable::turns::receipts::KnownReceipt;
use crate::engine::bird::any_actor::{AnyActor, Script};
use crate::engine::bird::handlers::Handlers;
use crate::engine::in_flight::InFlight;

pub(crate) struct HoldRequest {
    pub(crate) turns: Rc<Turns>,
    pub(crate) entry: Arc<BirdEntry>,
    pub(crate) handlers: &'static Handlers,
    pub(crate) in_flight: Rc<InFlight>,
    pub(crate) round: Option<RoundRequest>,
    /// When an earlier bird of this name was stopped.
    pub(crate) last_stop: Option<Hlc>,
}

impl HoldRequest {
    /// Answers the request for this bird. It must know the receipt with this key.
    pub(crate) fn take(
        self,
        request: BoxedCall,
        receipt_key: Option<Bytes>,
        actor: &mut dyn AnyActor,
    ) {
        let info = request.info;
        let reply = request.into_reply();
        let receipt = match receipt_key.map(|key| self.turns.parts().receipts.get(&key)) {
            None => None,
            Some(Some(KnownReceipt::Value(receipt))) => receipt,
            Some(Some(KnownReceipt::Running)) => return reply.fail(CallError::KeyReused),
            Some(None) => return reply.fail(CallError::Overloaded),
        };
        if let Some(receipt) = receipt {
            let answer = |committed: Result<(), _>| {
                wire::answer(reply, committed.and(Ok(Taken::Receipt(receipt))))
            };
            return self.turns.hold(self.turns.version(), Box::new(answer));
        }
        let in_flight_guard = self.in_flight.begin_call(HOLD);
        let hold_guard = HoldGuard::new(self.entry.clone());
        let mut reply = PendingReply(Some(reply));
        actor.run_alone(Script::after(async move {
            if let Err(error) = self.finish_commits(&info).await {
                reply.send::<()>(Err(error));
                return Script::Done;
            }
            let held_birds = &self.turns.gate().storage().transactions.held_birds;
            let steps = held_birds.open(self.entry.home.clone(), info.origin);
            reply.send(Ok(self.grant(steps.ticket)));
            let Self { turns, entry, handlers, in_flight, round, .. } = self;
            let held = HeldTurns::begin(turns.clone(), round.is_some_and(|round| round.only_reads));
            let bird = HeldBird {
                turns,
                entry,
                handlers,
                in_flight,
                steps,
                held,
                hold_guard,
                _in_flight_guard: in_flight_guard,
            };
            Box::new(bird).serve()
        }));
    }

    fn grant(&self, ticket: u64) -> Taken {
        let address = Address { nest: self.entry.home.me(), bird: self.entry.hash, ticket };
        let Some(round) = &self.round else { return Taken::Held(address) };
        let has_new_keys = keys::are_new(&self.turns, &round.keys);
        Taken::Shared(address, Sharing { last_stop: self.last_stop, has_new_keys })
    }

    /// Waits until all earlier turns are committed, so that the transaction's write has no other changes.
    async fn finish_commits(&self, request: &CallInfo) -> Result<(), CallError> {
        let turns = &self.turns;
        loop {
            turns.end(End::Keep);
            let left = request.deadline.since(self.entry.home.now()).saturating_sub(ANSWER_MARGIN);
            // The future that holds a guard can't run now.
            if left.is_zero() || turns.is_halted() || turns.machine().is_guarded() {
                return Err(STEP_REFUSED);
            }
            if turns.is_committed() {
                return Ok(());
            }
            timeout(left, turns.committed()).await.or(Err(CallError::TimedOut))??;
        }
    }
}
