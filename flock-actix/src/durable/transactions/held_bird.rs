//! A bird that a transaction holds.
//!
//! Its actor runs this script and nothing else: no messages, timers, futures, reminders or steps of jobs. All
//! the transaction's calls are one open turn.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{MessageId, Time};
use tokio::time::timeout;

use crate::bird::any_actor::{AnyActor, Script};
use crate::bird::handlers::Handlers;
use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::delivery::boxed_call::BoxedCall;
use crate::delivery::call_info::{CallInfo, HOLD};
use crate::delivery::envelope::{EncodedCall, Envelope};
use crate::delivery::reply::ReplyTo;
use crate::durable::calls::claims::Encode;
use crate::durable::calls::terms::{Terms, Wrapped};
use crate::durable::format::receipts::CallReceipt;
use crate::durable::transactions::desk::{Order, Steps};
use crate::durable::transactions::held_back::HeldBack;
use crate::durable::transactions::limits::{ANSWER_MARGIN, MAX_BYTES};
use crate::durable::transactions::proposal::Proposal;
use crate::durable::transactions::read_check::ReadCheck;
use crate::durable::transactions::wire::{
    self, Address, Dialect, HandOver, KeyedAnswer, MethodAnswer, MethodCall, SentWrite, Step,
    Taken, Unanswered, Verdict, not_stored,
};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::durable::turns::receipts::Known;
use crate::error::{CallError, TransactionRefusal};
use crate::in_flight::{Flight, InFlight};
use crate::runtime::bugs::{Bug, planted};
use crate::spans;
use crate::store::Write;

tokio::task_local! {
    /// Set if the coordinator reads how long the running method takes.
    static METHOD_BEGAN: Option<Time>;
}

/// The instance that a transaction asks for.
pub(crate) struct Wanted {
    pub(crate) turns: Rc<Turns>,
    pub(crate) entry: Arc<BirdEntry>,
    pub(crate) handlers: &'static Handlers,
    pub(crate) in_flight: Rc<InFlight>,
    pub(crate) dialect: Dialect,
}

struct HeldBird {
    bird: Wanted,
    steps: Steps,
    /// The number of the first turn that may have seen the transaction.
    first_turn: u64,
    /// Whether a method may have changed something that isn't undone, such as a plain field or a timer.
    has_traces: bool,
    held_back: HeldBack,
    /// Makes a move wait.
    _flight: Flight,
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
    let began = METHOD_BEGAN.try_with(|it| *it).ok().flatten();
    let micros = began.map(|it| reply.plane.now().since(it).as_micros() as u64);
    let returned = match is_stopping {
        true => Err(TransactionRefusal::Stopped(turns.gate().name().as_str().into()).into()),
        false => answer.encode().map(|answer| MethodAnswer { answer, is_err, micros }),
    };
    wire::answer(reply, returned);
}

impl Wanted {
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
            Some(Some(Known::Value(receipt))) => receipt,
            Some(Some(Known::Running)) => return reply.fail(CallError::KeyReused),
            Some(None) => return reply.fail(CallError::Overloaded),
        };
        if let Some(receipt) = receipt {
            let answer = |committed: Result<(), _>| {
                wire::answer(reply, committed.and(Ok(Taken::Receipt(receipt))))
            };
            return self.turns.hold(self.turns.version(), Box::new(answer));
        }
        let flight = self.in_flight.begin_call(HOLD);
        let mut reply = Unanswered(Some(reply));
        actor.run_alone(Script::after(async move {
            if let Err(error) = self.finish_commits(&info).await {
                reply.send::<()>(Err(error));
                return Script::Done;
            }
            let desk = &self.turns.gate().storage().transactions.desk;
            let steps = desk.open(self.entry.home.clone(), info.origin);
            reply.send(Ok(Taken::Held(Address {
                nest: self.entry.home.me(),
                bird: self.entry.hash,
                ticket: steps.ticket,
            })));
            let first_turn = self.turns.keep_open();
            Box::new(HeldBird {
                bird: self,
                steps,
                first_turn,
                has_traces: false,
                held_back: HeldBack::new(),
                _flight: flight,
            })
            .serve()
        }));
    }

    /// Waits until all earlier turns are committed, so that the transaction's write has no other changes.
    async fn finish_commits(&self, request: &CallInfo) -> Result<(), CallError> {
        let turns = &self.turns;
        loop {
            turns.end(End::Keep);
            let left = request.deadline.since(self.entry.home.now()).saturating_sub(ANSWER_MARGIN);
            // The future that holds a guard can't run now.
            if left.is_zero() || turns.is_halted() || turns.machine().is_guarded() {
                return Err(CallError::Interrupted);
            }
            if turns.is_committed() {
                return Ok(());
            }
            timeout(left, turns.committed()).await.or(Err(CallError::TimedOut))??;
        }
    }
}

impl HeldBird {
    /// Carries out the next step, and returns the rest of the script.
    fn serve(mut self: Box<Self>) -> Script {
        Script::after(async move {
            let Some(Order { step, reply }) = self.next_order().await else { return self.abort() };
            match step {
                Step::Call(call) => Script::act(move |actor| {
                    self.call(call, reply, actor);
                    if actor.is_stopping() { self.abort() } else { self.serve() }
                }),
                Step::HandOver(order) => Box::pin(self.hand_over(order, reply)).await,
                Step::Check => self.check(reply),
                // A bird that must end doesn't wait with its coordinator.
                Step::Renew if self.bird.entry.phase() == BirdPhase::Running => {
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

    async fn next_order(&mut self) -> Option<Order> {
        let order = self.steps.next().await;
        if order.is_none() {
            self.on_silence();
        }
        order
    }

    /// Turns away the other transactions of a silent nest. If it is dead, each would cost another lease.
    #[cold]
    fn on_silence(&self) {
        let Wanted { entry, turns, .. } = &self.bird;
        turns.gate().storage().transactions.stats.note_expired_hold();
        tracing::debug!(bird = %entry.name, "the bird frees itself from a silent transaction");
        let is_from_there = |it: &Envelope| {
            it.info().origin == self.steps.coordinator
                && Wrapped::of(it).is_some_and(|it| matches!(it.terms, Terms::Hold { .. }))
        };
        let requests = entry.with(|state| state.withdraw(|inbox| inbox.take_if(is_from_there)));
        entry.home.losses.fail_all(requests, &CallError::Interrupted);
    }

    /// The method's answer goes to [`answer_method`].
    fn call(&mut self, call: MethodCall, reply: ReplyTo, actor: &mut dyn AnyActor) {
        let Wanted { turns, entry, handlers, in_flight, dialect } = &self.bird;
        let message = MessageId(call.message);
        let Some(method) = handlers.with_id(message).filter(|it| it.is_method) else {
            return reply.fail(CallError::NotHeard);
        };
        if turns.parts().row.deletes() {
            let refusal = TransactionRefusal::Deleted(entry.name.as_str().into());
            return wire::answer::<()>(reply, Err(refusal.into()));
        }
        self.has_traces |= method.leaves_traces && !planted(Bug::KeptPlainFields);
        handlers.count(&entry.home, || message);
        let place = (&entry.home.name, &entry.name);
        let _span =
            spans::result(call.trace.as_ref(), place, handlers.shown_as, method.name).entered();
        let _excuse = call.is_repeat.then(|| in_flight.excuses.begin());
        let info = CallInfo::new(self.steps.coordinator, handlers.id, message);
        let body = call.payload[..].into();
        let call = EncodedCall { info, body, held: None, reply, parent: None };
        let method = || actor.handle(Envelope::Encoded(BoxedCall::new(|| call)));
        let began = (*dialect >= Dialect::Second).then(|| entry.home.now());
        METHOD_BEGAN.sync_scope(began, || self.held_back.collect(method));
    }

    fn abort(self) -> Script {
        self.bird.turns.release();
        self.bird.turns.end(End::Undo);
        self.wipe_traces();
        go_on(&self.bird.turns)
    }

    /// Call this after the calls were undone.
    fn wipe_traces(&self) {
        self.held_back.discard();
        if self.has_traces {
            self.bird.turns.restart_without(self.first_turn);
        }
    }

    /// Ends a transaction that only reads.
    fn check(self, reply: ReplyTo) -> Script {
        let turns = self.bird.turns.clone();
        let mut reply = Unanswered(Some(reply));
        if turns.parts().change_bird() || turns.parts().events.has_any() {
            let refusal = TransactionRefusal::ReadOnly(self.bird.entry.name.as_str().into());
            reply.send::<()>(Err(refusal.into()));
            return self.abort();
        }
        turns.release();
        let rest = go_on(&turns);
        let Self { steps, held_back, bird: Wanted { dialect, .. }, .. } = self;
        let has_sent = !held_back.is_empty();
        let checked = actix_rt::spawn(ReadCheck { turns, steps, held_back, dialect }.run(reply));
        if !has_sent {
            return rest;
        }
        // The casts of the next handler would overtake those that are held back.
        Script::after(async move {
            let _ = checked.await;
            rest
        })
    }

    async fn hand_over(self: Box<Self>, order: HandOver, reply: ReplyTo) -> Script {
        let turns = self.bird.turns.clone();
        let mut reply = Unanswered(Some(reply));
        let undoes = order.undoes;
        let write = match self.seal(order).await {
            Ok(write) => write,
            Err(error) => {
                reply.send::<()>(Err(error));
                return self.abort();
            }
        };
        let entry = self.bird.entry.clone();
        let proposal =
            Proposal { turns: turns.clone(), entry, seen: write.seen, stamp: write.row.stamp };
        let write = Some(SentWrite::new(write)).filter(|it| it.size() <= MAX_BYTES);
        reply.send(write.ok_or(TransactionRefusal::TooLarge.into()));
        if undoes {
            self.wipe_traces();
        }
        // A task of its own, because the write must be settled even if the actor ends.
        let settled = actix_rt::spawn(self.settle(proposal));
        if !turns.is_halted() {
            let _ = settled.await;
        }
        go_on(&turns)
    }

    async fn seal(&self, HandOver { undoes, receipt }: HandOver) -> Result<Write, CallError> {
        let Wanted { turns, entry, .. } = &self.bird;
        if !planted(Bug::NoWitness) {
            turns.gate().storage().history.verify().await.map_err(not_stored)?;
        }
        turns.release();
        if undoes {
            turns.end_call(End::Undo)?;
        }
        turns.change(|parts, turn| {
            if turn.has_changes {
                parts.copies.note_transaction();
            }
            parts.receipts.restamp();
            if let Some(KeyedAnswer { key, digest, answer }) = receipt {
                let receipt = CallReceipt { digest, outcome: Some(Ok(answer)) };
                let life = entry.home.settings.keep_keys_for;
                parts.receipts.put(CallReceipt::key(&key), receipt.encode(life));
            }
        });
        turns.end_call(End::KeepOrUndo)?;
        turns.gate().lend_write(|| turns.publish()).ok_or(CallError::Interrupted)
    }

    async fn settle(mut self: Box<Self>, proposal: Proposal) {
        while let Some(Order { step, reply }) = self.next_order().await {
            if let Step::End(verdict) = step {
                proposal.settle(verdict, &self.held_back).await;
                // If the instance is gone, the coordinator must ask the next one to check its row.
                let is_current = self.bird.turns.gate().is_open();
                return wire::answer(reply, is_current.then_some(()).ok_or(CallError::Interrupted));
            }
            let is_renewal = matches!(step, Step::Renew);
            wire::answer(reply, is_renewal.then_some(()).ok_or(CallError::Interrupted));
        }
        proposal.settle(Verdict::Unknown, &self.held_back).await;
    }
}

/// Ends the script. An instance that must hatch again runs nothing more, not even what a method has spawned.
fn go_on(turns: &Turns) -> Script {
    match turns.machine().why_halted() {
        None | Some(Halt::Deleted) => Script::Done,
        Some(_) => Script::after(pending()),
    }
}
