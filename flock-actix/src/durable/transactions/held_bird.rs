//! A bird that a round holds.
//!
//! Its actor runs this script and nothing else: no messages, timers, futures, reminders or steps of jobs.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;

use flock_proto::{MessageId, Time};

use crate::base::codec;
use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::tasks::{detach, spawn_local};
use crate::base::spans;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::{EncodedCall, Envelope};
use crate::cluster::delivery::hold_state::{HoldGuard, HoldState};
use crate::cluster::delivery::reply::ReplyTo;
use crate::durable::calls::deduplication::Encode;
use crate::durable::calls::terms::{CallMode, Wrapped};
use crate::durable::transactions::held_birds::{StepReceiver, StepRequest};
use crate::durable::transactions::held_turns::HeldTurns;
use crate::durable::transactions::keys;
use crate::durable::transactions::limits::MAX_BYTES;
use crate::durable::transactions::members::MemberOutcomes;
use crate::durable::transactions::pending_write::PendingWrite;
use crate::durable::transactions::read_check::ReadCheck;
use crate::durable::transactions::wire::{
    self, Checked, Handed, KeyedAnswer, MethodAnswer, MethodCall, PendingReply, STEP_REFUSED,
    SentWrite, Step, Verdict, not_stored,
};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::Halt;
use crate::durable::unique_values::participant::{CHANGE_CLAIMS, Change};
use crate::engine::bird::any_actor::{AnyActor, Script};
use crate::engine::bird::handlers::Handlers;
use crate::engine::calls::deferred_casts::{Deferral, Sender};
use crate::engine::in_flight::{InFlight, InFlightGuard};
use crate::store::Write;

tokio::task_local! {
    /// When the running method began.
    static METHOD_BEGAN: Time;
}

pub(super) struct HeldBird {
    pub(super) turns: Rc<Turns>,
    pub(super) entry: Arc<BirdEntry>,
    pub(super) handlers: &'static Handlers,
    pub(super) in_flight: Rc<InFlight>,
    pub(super) steps: StepReceiver,
    pub(super) held: HeldTurns,
    pub(super) hold_guard: HoldGuard,
    /// Makes a move wait.
    pub(super) _in_flight_guard: InFlightGuard,
}

/// Passes what a held bird's method has returned to the coordinator.
#[cold]
pub(crate) fn answer_method(
    turns: &Turns,
    reply: ReplyTo,
    answer: &dyn Encode,
    is_err: bool,
    is_stopping: bool,
) {
    let took = METHOD_BEGAN.try_with(|began| reply.plane.now().since(*began));
    let micros = took.map_or(0, |took| took.as_micros() as u64);
    let returned = if is_stopping {
        Err(TransactionRefusal::Stopped(turns.gate().name().as_str().into()).into())
    } else {
        answer.encode().map(|answer| MethodAnswer { answer, is_err, micros })
    };
    wire::answer(reply, returned);
}

impl HeldBird {
    /// Carries out the next step, and returns the rest of the script.
    pub(super) fn serve(mut self: Box<Self>) -> Script {
        Script::after(async move {
            let Some(StepRequest { step, reply }) = self.next_request().await else {
                return self.abort();
            };
            match step {
                Step::LookUp(keys) => {
                    let mut reply = PendingReply(Some(reply));
                    reply.send(Ok(Box::pin(keys::look_up(&self.turns, &keys)).await));
                    self.serve()
                }
                Step::Call { member, outcomes, call } => self.call(member, outcomes, call, reply),
                Step::HandOver { outcomes, receipts, is_shared } => {
                    Box::pin(self.hand_over(outcomes, receipts, is_shared, reply)).await
                }
                Step::Check { outcomes, is_shared } => self.check(outcomes, is_shared, reply),
                // A bird that must end doesn't wait with its coordinator.
                Step::Renew if self.entry.phase() == BirdPhase::Running => {
                    wire::answer(reply, Ok(()));
                    self.serve()
                }
                Step::End(_) | Step::Renew => {
                    wire::answer(reply, Ok(()));
                    self.abort()
                }
            }
        })
    }

    async fn next_request(&mut self) -> Option<StepRequest> {
        let request = self.steps.next().await;
        if request.is_none() {
            self.on_silence();
        }
        request
    }

    /// Turns away all transactions that wait. Their nests may be silent too, or may have given the requests up, and
    /// each would cost another lease. Those that still want the bird ask again.
    #[cold]
    fn on_silence(&self) {
        let Self { entry, turns, .. } = self;
        turns.gate().storage().transactions.stats.note_expired_hold();
        tracing::debug!(bird = %entry.name, "the bird frees itself from a silent transaction");
        let asks_for_hold = |envelope: &Envelope| {
            Wrapped::of(envelope).is_some_and(|call| matches!(call.mode, CallMode::Hold { .. }))
        };
        let requests = entry.with(|state| state.withdraw(|inbox| inbox.take_if(asks_for_hold)));
        entry.fail_all(requests, &STEP_REFUSED);
    }

    fn call(
        mut self: Box<Self>,
        member: usize,
        outcomes: MemberOutcomes,
        call: MethodCall,
        reply: ReplyTo,
    ) -> Script {
        Script::act(move |actor| {
            let mut reply = PendingReply(Some(reply));
            if MessageId(call.message) == CHANGE_CLAIMS {
                reply.send(self.change_claims(member, outcomes, &call.payload));
                return self.serve();
            }
            self.run_method(member, outcomes, call, reply, actor);
            if actor.is_stopping() { self.abort() } else { self.serve() }
        })
    }

    fn change_claims(
        &mut self,
        member: usize,
        outcomes: MemberOutcomes,
        payload: &[u8],
    ) -> Result<MethodAnswer, CallError> {
        let change = codec::decode(payload)?;
        let is_release = matches!(change, Change::Remove { .. });
        // A closure may release the values that it has got from the method that deletes the bird.
        let owner = if is_release && self.held.is_deleted_by(member) {
            self.turns.parts().claims.owner()
        } else {
            self.held.enter(member, outcomes)?;
            self.turns.change(|parts, _| parts.claims.apply(change))?
        };
        Ok(MethodAnswer { answer: wire::encode(&owner).into(), is_err: false, micros: 0 })
    }

    /// The method's answer goes to [`answer_method`].
    fn run_method(
        &mut self,
        member: usize,
        outcomes: MemberOutcomes,
        call: MethodCall,
        mut reply: PendingReply,
        actor: &mut dyn AnyActor,
    ) {
        let Self { entry, handlers, in_flight, held, steps, .. } = self;
        let message = MessageId(call.message);
        let payload = (PayloadKind::Message(call.message), &call.payload[..]);
        // The bird moves when this round has freed it, and the next attempt finds it there.
        if entry.home.builds.differ() && !entry.suits_build(Some(payload)) {
            return reply.send::<()>(Err(STEP_REFUSED));
        }
        let Some(method) = handlers.with_id(message).filter(|method| method.is_method) else {
            entry.home.note_unknown_message(handlers.species, message, steps.coordinator);
            return reply.send::<()>(Err(CallError::NotHeard));
        };
        let turn = match held.enter(member, outcomes) {
            Ok(turn) => turn,
            Err(error) => return reply.send::<()>(Err(error)),
        };
        // From here on, a panic is this member's.
        let Some(reply) = reply.0.take() else { return };
        turn.has_used_context |= method.takes_context;
        turn.has_side_effects |= method.has_irreversible_effects && !planted(Bug::KeptPlainFields);
        handlers.count(&entry.home, || message);
        let nest_and_bird = (&entry.home.name, &entry.name);
        let _span =
            spans::result(call.trace.as_ref(), nest_and_bird, handlers.shown_as, method.name)
                .entered();
        // A panic fails only its transaction. One client's bad input must not ground a bird that all need.
        let _exemption = in_flight.crash_exemptions.begin();
        let info = CallInfo::new(steps.coordinator, handlers.id, message);
        let body = call.payload[..].into();
        let call = EncodedCall { info, body, unhandled: None, reply, parent: None };
        let method = || actor.handle(Envelope::Encoded(BoxedCall::new(|| call)));
        let deferral = turn.deferred.deferral(Sender::MethodInTransaction);
        METHOD_BEGAN.sync_scope(entry.home.now(), || Deferral::within(Some(deferral), method));
    }

    fn abort(self) -> Script {
        self.held.abort();
        go_on(&self.turns)
    }

    /// Ends a round that only reads.
    fn check(mut self, outcomes: MemberOutcomes, is_shared: bool, reply: ReplyTo) -> Script {
        let mut reply = PendingReply(Some(reply));
        if let Err(error) = self.held.end_reading(outcomes) {
            let at_fault = self.held.failed_member.filter(|_| is_shared);
            reply.send(at_fault.map(Checked::FailedBy).ok_or(error));
            return self.abort();
        }
        self.held.restart_if_tainted();
        let Self { turns, steps, held: HeldTurns { deferred, .. }, .. } = self;
        let rest = go_on(&turns);
        detach(ReadCheck { turns, steps, deferred }.run(reply));
        rest
    }

    async fn hand_over(
        mut self: Box<Self>,
        outcomes: MemberOutcomes,
        receipts: Vec<KeyedAnswer>,
        is_shared: bool,
        reply: ReplyTo,
    ) -> Script {
        let turns = self.turns.clone();
        let mut reply = PendingReply(Some(reply));
        let write = match self.seal(outcomes, receipts).await {
            Ok(write) => write,
            Err(error) => {
                let at_fault = self.held.failed_member.filter(|_| is_shared);
                reply.send(at_fault.map(Handed::FailedBy).ok_or(error));
                return self.abort();
            }
        };
        self.hold_guard.set(HoldState::Committing);
        let entry = self.entry.clone();
        let pending_write =
            PendingWrite { turns: turns.clone(), entry, seen: write.seen, stamp: write.row.stamp };
        let write = Some(SentWrite::new(write)).filter(|write| write.size() <= MAX_BYTES);
        let write = write.ok_or(TransactionRefusal::TooLarge.into());
        reply.send(write.map(|write| Handed::Write(write, self.held.changed_by)));
        self.held.restart_if_tainted();
        // A task of its own, because the write must be settled even if the actor ends.
        let settled = spawn_local(self.settle(pending_write));
        if !turns.is_halted() {
            let _ = settled.await;
        }
        go_on(&turns)
    }

    async fn seal(
        &mut self,
        outcomes: MemberOutcomes,
        receipts: Vec<KeyedAnswer>,
    ) -> Result<Write, CallError> {
        if !planted(Bug::NoWitness) {
            self.turns.gate().storage().rollback_detector.verify().await.map_err(not_stored)?;
        }
        self.held.hand_over(outcomes, receipts, self.entry.home.settings.keep_keys_for)
    }

    async fn settle(mut self: Box<Self>, pending_write: PendingWrite) {
        while let Some(StepRequest { step, reply }) = self.next_request().await {
            if let Step::End(verdict) = step {
                self.obey(verdict, pending_write).await;
                // If the instance is gone, the coordinator must ask the next one to check its row.
                let is_current = self.turns.gate().is_open();
                return wire::answer(reply, is_current.then_some(()).ok_or(STEP_REFUSED));
            }
            let is_renewal = matches!(step, Step::Renew);
            wire::answer(reply, is_renewal.then_some(()).ok_or(STEP_REFUSED));
        }
        self.obey(Verdict::Unknown, pending_write).await;
    }

    async fn obey(&self, verdict: Verdict, pending_write: PendingWrite) {
        // A held bird answers `ping_even_if_held` at once. From here on this bird may have to wait for the store, so such
        // pings must wait too. Otherwise transactions would acquire their other birds, and then wait for this one.
        self.hold_guard.set(HoldState::Free);
        pending_write.settle(verdict, &self.held.deferred).await;
    }
}

/// Ends the script. An instance that must hatch again runs nothing more, not even what a method has spawned.
fn go_on(turns: &Turns) -> Script {
    match turns.machine().why_halted() {
        None | Some(Halt::Deleted) => Script::Done,
        Some(_) => Script::after(pending()),
    }
}
