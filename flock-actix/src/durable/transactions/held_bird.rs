//! A bird that a round holds.
//!
//! Its actor runs this script and nothing else: no messages, timers, futures, reminders or steps of jobs.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;

use flock_proto::{MessageId, Time};

use crate::bird::any_actor::{AnyActor, Script};
use crate::bird::handlers::Handlers;
use crate::codec;
use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::delivery::boxed_call::BoxedCall;
use crate::delivery::builds::types::Part;
use crate::delivery::call_info::CallInfo;
use crate::delivery::envelope::{EncodedCall, Envelope};
use crate::delivery::reply::ReplyTo;
use crate::delivery::tries::{Occupancy, Occupied};
use crate::durable::calls::claims::Encode;
use crate::durable::calls::terms::{Terms, Wrapped};
use crate::durable::transactions::desk::{Order, Steps};
use crate::durable::transactions::held_turns::HeldTurns;
use crate::durable::transactions::keys;
use crate::durable::transactions::limits::MAX_BYTES;
use crate::durable::transactions::members::Fates;
use crate::durable::transactions::proposal::Proposal;
use crate::durable::transactions::read_check::ReadCheck;
use crate::durable::transactions::wire::{
    self, Checked, Dialect, HandOver, Handed, KeyedAnswer, MethodAnswer, MethodCall, SentWrite,
    Step, Unanswered, Verdict, not_stored,
};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::Halt;
use crate::durable::unique_values::participant::{Change, OWN};
use crate::error::{CallError, TransactionRefusal};
use crate::in_flight::{Flight, InFlight};
use crate::runtime::bugs::{Bug, planted};
use crate::spans;
use crate::store::Write;

tokio::task_local! {
    /// Set if the coordinator reads how long the running method takes.
    static METHOD_BEGAN: Option<Time>;
}

pub(super) struct HeldBird {
    pub(super) turns: Rc<Turns>,
    pub(super) entry: Arc<BirdEntry>,
    pub(super) handlers: &'static Handlers,
    pub(super) in_flight: Rc<InFlight>,
    pub(super) dialect: Dialect,
    pub(super) steps: Steps,
    pub(super) held: HeldTurns,
    pub(super) occupied: Occupied,
    /// Makes a move wait.
    pub(super) _flight: Flight,
}

/// How the members have ended.
struct Summary {
    fates: Fates,
    receipts: Vec<KeyedAnswer>,
    /// If not, the coordinator expects the answers for a transaction that is alone.
    is_shared: bool,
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

impl HeldBird {
    /// Carries out the next step, and returns the rest of the script.
    pub(super) fn serve(mut self: Box<Self>) -> Script {
        Script::after(async move {
            let Some(Order { step, reply }) = self.next_order().await else { return self.abort() };
            match step {
                Step::LookUp(keys) => {
                    let mut reply = Unanswered(Some(reply));
                    reply.send(Ok(Box::pin(keys::look_up(&self.turns, &keys)).await));
                    self.serve()
                }
                Step::Call(call) => self.call(0, Fates::default(), call, reply),
                Step::MemberCall { member, fates, call } => self.call(member, fates, call, reply),
                Step::HandOver(HandOver { undoes, receipt }) => {
                    Box::pin(self.hand_over(Summary::of_one(undoes, receipt), reply)).await
                }
                Step::HandOverAll(fates, receipts) => {
                    Box::pin(self.hand_over(Summary::of_all(fates, receipts), reply)).await
                }
                Step::Check => self.check(&Summary::of_one(false, None), reply),
                Step::CheckAll(fates) => self.check(&Summary::of_all(fates, Vec::new()), reply),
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

    async fn next_order(&mut self) -> Option<Order> {
        let order = self.steps.next().await;
        if order.is_none() {
            self.on_silence();
        }
        order
    }

    /// Turns away all transactions that wait. Their nests may be silent too, or may have given the requests up, and
    /// each would cost another lease. Those that still want the bird ask again.
    #[cold]
    fn on_silence(&self) {
        let Self { entry, turns, .. } = self;
        turns.gate().storage().transactions.stats.note_expired_hold();
        tracing::debug!(bird = %entry.name, "the bird frees itself from a silent transaction");
        let asks_for_hold = |envelope: &Envelope| {
            Wrapped::of(envelope).is_some_and(|call| matches!(call.terms, Terms::Hold { .. }))
        };
        let requests = entry.with(|state| state.withdraw(|inbox| inbox.take_if(asks_for_hold)));
        entry.home.losses.fail_all(requests, &CallError::Interrupted);
    }

    fn call(
        mut self: Box<Self>,
        member: usize,
        fates: Fates,
        call: MethodCall,
        reply: ReplyTo,
    ) -> Script {
        Script::act(move |actor| {
            let mut reply = Unanswered(Some(reply));
            if MessageId(call.message) == OWN {
                reply.send(self.change_claims(member, fates, &call.payload));
                return self.serve();
            }
            self.run_method(member, fates, call, reply, actor);
            if actor.is_stopping() { self.abort() } else { self.serve() }
        })
    }

    fn change_claims(
        &mut self,
        member: usize,
        fates: Fates,
        payload: &[u8],
    ) -> Result<MethodAnswer, CallError> {
        let change = codec::decode(payload)?;
        let is_release = matches!(change, Change::Remove { .. });
        // A closure may release the values that it has got from the method that deletes the bird.
        let owner = if is_release && self.held.is_deleted_by(member) {
            self.turns.parts().claims.owner()
        } else {
            self.held.enter(member, fates)?;
            self.turns.change(|parts, _| parts.claims.apply(change))?
        };
        Ok(MethodAnswer { answer: wire::encode(&owner).into(), is_err: false, micros: None })
    }

    /// The method's answer goes to [`answer_method`].
    fn run_method(
        &mut self,
        member: usize,
        fates: Fates,
        call: MethodCall,
        mut reply: Unanswered,
        actor: &mut dyn AnyActor,
    ) {
        let Self { entry, handlers, in_flight, dialect, held, steps, .. } = self;
        let message = MessageId(call.message);
        let payload = (Part::Message(call.message), &call.payload[..]);
        // The bird moves when this round has freed it, and the next attempt finds it there.
        if entry.home.builds.differ() && !entry.suits_build(Some(payload)) {
            return reply.send::<()>(Err(CallError::Interrupted));
        }
        let Some(method) = handlers.with_id(message).filter(|it| it.is_method) else {
            entry.home.note_unheard(handlers.species, message, steps.coordinator);
            return reply.send::<()>(Err(CallError::NotHeard));
        };
        let turn = match held.enter(member, fates) {
            Ok(turn) => turn,
            Err(error) => return reply.send::<()>(Err(error)),
        };
        // From here on, a panic is this member's.
        let Some(reply) = reply.0.take() else { return };
        turn.has_used_context |= method.takes_context;
        turn.has_traces |= method.leaves_traces && !planted(Bug::KeptPlainFields);
        handlers.count(&entry.home, || message);
        let place = (&entry.home.name, &entry.name);
        let _span =
            spans::result(call.trace.as_ref(), place, handlers.shown_as, method.name).entered();
        // A panic fails only its transaction. One client's bad input must not ground a bird that all need.
        let _excuse = in_flight.excuses.begin();
        let info = CallInfo::new(steps.coordinator, handlers.id, message);
        let body = call.payload[..].into();
        let call = EncodedCall { info, body, held: None, reply, parent: None };
        let method = || actor.handle(Envelope::Encoded(BoxedCall::new(|| call)));
        let began = (*dialect >= Dialect::Second).then(|| entry.home.now());
        METHOD_BEGAN.sync_scope(began, || turn.held_back.collect(method));
    }

    fn abort(self) -> Script {
        self.held.abort();
        go_on(&self.turns)
    }

    /// Ends a round that only reads.
    fn check(mut self, summary: &Summary, reply: ReplyTo) -> Script {
        let mut reply = Unanswered(Some(reply));
        if let Err(error) = self.held.end_reading(summary.fates) {
            let culprit = self.held.culprit.filter(|_| summary.is_shared);
            reply.send(culprit.map(Checked::SpoiltBy).ok_or(error));
            return self.abort();
        }
        self.held.wipe_traces();
        let Self { turns, steps, held: HeldTurns { held_back, .. }, dialect, .. } = self;
        let rest = go_on(&turns);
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

    async fn hand_over(mut self: Box<Self>, summary: Summary, reply: ReplyTo) -> Script {
        let turns = self.turns.clone();
        let mut reply = Unanswered(Some(reply));
        let write = match self.seal(summary.fates, summary.receipts).await {
            Ok(write) => write,
            Err(error) => {
                let culprit = self.held.culprit.filter(|_| summary.is_shared);
                reply.send(culprit.map(Handed::SpoiltBy).ok_or(error));
                return self.abort();
            }
        };
        self.occupied.set(Occupancy::Committing);
        let entry = self.entry.clone();
        let proposal =
            Proposal { turns: turns.clone(), entry, seen: write.seen, stamp: write.row.stamp };
        let write = Some(SentWrite::new(write)).filter(|it| it.size() <= MAX_BYTES);
        let write = write.ok_or(TransactionRefusal::TooLarge.into());
        match summary.is_shared {
            true => reply.send(write.map(|it| Handed::Write(Box::new(it), self.held.changed_by))),
            false => reply.send(write),
        }
        self.held.wipe_traces();
        // A task of its own, because the write must be settled even if the actor ends.
        let settled = actix_rt::spawn(self.settle(proposal));
        if !turns.is_halted() {
            let _ = settled.await;
        }
        go_on(&turns)
    }

    async fn seal(&mut self, fates: Fates, receipts: Vec<KeyedAnswer>) -> Result<Write, CallError> {
        if !planted(Bug::NoWitness) {
            self.turns.gate().storage().history.verify().await.map_err(not_stored)?;
        }
        self.held.hand_over(fates, receipts, self.entry.home.settings.keep_keys_for)
    }

    async fn settle(mut self: Box<Self>, proposal: Proposal) {
        while let Some(Order { step, reply }) = self.next_order().await {
            if let Step::End(verdict) = step {
                self.obey(verdict, proposal).await;
                // If the instance is gone, the coordinator must ask the next one to check its row.
                let is_current = self.turns.gate().is_open();
                return wire::answer(reply, is_current.then_some(()).ok_or(CallError::Interrupted));
            }
            let is_renewal = matches!(step, Step::Renew);
            wire::answer(reply, is_renewal.then_some(()).ok_or(CallError::Interrupted));
        }
        self.obey(Verdict::Unknown, proposal).await;
    }

    async fn obey(&self, verdict: Verdict, proposal: Proposal) {
        // A bird that must ask the store isn't well, so knocks wait for it.
        self.occupied.set(Occupancy::Free);
        proposal.settle(verdict, &self.held.held_back).await;
    }
}

impl Summary {
    fn of_one(is_err: bool, receipt: Option<KeyedAnswer>) -> Self {
        let mut fates = Fates::default();
        fates.note(0, is_err);
        Self { fates, receipts: Vec::from_iter(receipt), is_shared: false }
    }

    const fn of_all(fates: Fates, receipts: Vec<KeyedAnswer>) -> Self {
        Self { fates, receipts, is_shared: true }
    }
}

/// Ends the script. An instance that must hatch again runs nothing more, not even what a method has spawned.
fn go_on(turns: &Turns) -> Script {
    match turns.machine().why_halted() {
        None | Some(Halt::Deleted) => Script::Done,
        Some(_) => Script::after(pending()),
    }
}
