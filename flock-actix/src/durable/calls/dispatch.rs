//! Decides what an encoded message means to a durable bird: a wrapped message, one of Flock's own, or a
//! plain one.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::call_info::DELETING;
use crate::cluster::delivery::call_info::{CHIRP, PING_EVEN_IF_HELD, TRY_HOLD, WAKE};
use crate::cluster::delivery::envelope::{EncodedCall, Envelope};
use crate::durable::calls::answers::Answers;
use crate::durable::calls::deduplication::{self, Decision, KeyRules};
use crate::durable::calls::orderly_restart::OrderlyRestart;
use crate::durable::calls::terms::{CallMode, IF_EXISTS, WRAPPED_CALL, Wrapped};
use crate::durable::calls::waiters::{ONLY_READS, WaiterMethod};
use crate::durable::format::receipts::ASK_PREFIX;
use crate::durable::inbox::json::{self, JSON};
use crate::durable::life::loaded::LoadedInstance;
use crate::durable::patches::turn as patches;
use crate::durable::patches::wire::PATCH;
use crate::durable::signals::deletions;
use crate::durable::signals::remedies::{self, REMEDY};
use crate::durable::signals::restart::{self, RESTART};
use crate::durable::signals::rewrite::PAUSE;
use crate::durable::signals::wake::CHECK;
use crate::durable::transactions::hold_request::HoldRequest;
use crate::durable::transactions::wire::RoundRequest;
use crate::durable::turns::Turns;
use crate::engine::bird::any_actor::AnyActor;
use crate::engine::bird::handlers::Handlers;
use crate::engine::in_flight::InFlight;

pub(crate) struct Dispatch<'a> {
    pub(crate) turns: &'a Rc<Turns>,
    pub(crate) loaded: &'a LoadedInstance,
    pub(crate) entry: &'a Arc<BirdEntry>,
    pub(crate) handlers: &'static Handlers,
    pub(crate) in_flight: &'a Rc<InFlight>,
    pub(crate) answers: &'a Answers,
    /// Set when a transaction takes the bird.
    pub(crate) was_taken: &'a Cell<bool>,
    pub(crate) orderly_restart: &'a OrderlyRestart,
}

impl Dispatch<'_> {
    pub(crate) fn run(&self, mut call: BoxedCall, actor: &mut dyn AnyActor) {
        let Self { turns, handlers, .. } = *self;
        if call.info.species != handlers.id && !is_withdrawal(&call) {
            let actual = Some(handlers.species.into());
            return call.into_reply().fail(CallError::WrongSpecies { actual });
        }
        match call.info.message {
            WRAPPED_CALL | TRY_HOLD | IF_EXISTS => self.run_wrapped(call, actor),
            // The work that is due belongs to an earlier bird of this name. The sender of the wake-up deals with it.
            WAKE if !turns.parts().row.exists() => call.into_reply().fail(CallError::NoSuchBird),
            WAKE | CHECK | PING_EVEN_IF_HELD => {
                call.info.message = CHIRP;
                actor.handle(Envelope::Encoded(call));
            }
            // `Admission` has handled a pause that names a time.
            PAUSE => self.orderly_restart.begin(call, self.entry),
            DELETING => deletions::note(call, turns.gate()),
            RESTART => restart::apply(call, turns, handlers),
            REMEDY => remedies::apply(call, turns, handlers),
            _ => actor.handle(Envelope::Encoded(call)),
        }
    }

    fn run_wrapped(&self, mut call: BoxedCall, actor: &mut dyn AnyActor) {
        let Self { turns, handlers, in_flight, answers, .. } = *self;
        // A call that already has a receipt gets its answer, even if this build can't read it.
        let unreadable = json::translate(&mut call, handlers).err();
        let Some(wrapped) = Wrapped::read(&call.body) else {
            return call.into_reply().fail(CallError::NotHeard);
        };
        if let CallMode::Hold { .. } = wrapped.mode {
            let last_stop = self.loaded.recent_stop();
            if last_stop.is_some_and(|at| call.info.made <= at) {
                return call.into_reply().fail(CallError::NoSuchBird);
            }
            let key = wrapped.mode.receipt_key();
            self.was_taken.set(true);
            let bird = HoldRequest {
                turns: turns.clone(),
                entry: self.entry.clone(),
                handlers,
                in_flight: in_flight.clone(),
                round: RoundRequest::of(wrapped.payload),
                last_stop,
            };
            return bird.take(call, key, actor);
        }
        let pending =
            if let CallMode::Reading(pending) = wrapped.mode { Some(pending) } else { None };
        if pending.is_some()
            && handlers.with_id(wrapped.message).is_some_and(|handler| !handler.is_method)
        {
            return call.into_reply().fail(CallError::NotEncodable(ONLY_READS.into()));
        }
        let settings = &call.reply.plane.settings;
        let rules = KeyRules { life: settings.keep_keys_for, max_answer: settings.snapshot_bytes };
        let pending_receipt = match deduplication::decide(&wrapped, handlers, rules, turns) {
            // Another call may have started an instance that has stored nothing yet.
            Ok(Decision::Handle(_))
                if call.info.message == IF_EXISTS && !turns.parts().row.exists() =>
            {
                return call.into_reply().fail(CallError::NoSuchBird);
            }
            Ok(Decision::Handle(_)) if let Some(error) = unreadable => {
                return call.into_reply().fail(error);
            }
            Ok(Decision::Handle(pending_receipt)) => pending_receipt,
            Ok(Decision::Answer(outcome)) => {
                return deduplication::answer(turns, turns.version(), call.into_reply(), outcome);
            }
            Err(error) => return call.into_reply().fail(error),
        };
        match wrapped.message {
            PATCH
                if pending_receipt.is_some()
                    && (self.orderly_restart.has_worked.get() || in_flight.calls() > 0)
                    && patches::would_change(wrapped.payload, turns, self.entry) =>
            {
                return self.orderly_restart.begin(call, self.entry);
            }
            PATCH => {
                let payload = wrapped.payload.to_vec();
                return patches::run(
                    &payload,
                    pending_receipt,
                    call.into_reply(),
                    turns,
                    self.entry,
                );
            }
            json::DRY_RUN => {
                let checked = json::check(wrapped.payload, handlers);
                return call.into_reply().send(checked);
            }
            _ => {}
        }
        // Flock's own repeats must not count towards the restart limit, or they would ground the bird.
        let is_crash_exempt = match wrapped.mode {
            CallMode::Outbox { .. } | CallMode::Inbox(_) => true,
            // An `ask` is a stored message, like that of an outbox, so none of its attempts counts.
            CallMode::Once { key, is_repeat } => {
                is_repeat || key.starts_with(ASK_PREFIX.as_bytes())
            }
            CallMode::Fresh
            | CallMode::Reading(_)
            | CallMode::Withdrawal { .. }
            | CallMode::Hold { .. } => false,
        };
        let _exemption = is_crash_exempt.then(|| in_flight.crash_exemptions.begin());
        let head = call.body.len() - wrapped.payload.len();
        call.info.message = wrapped.message;
        call.body.drain(..head);
        match pending {
            Some(pending) => {
                answers.waiters.run_method(WaiterMethod::new(&call, pending), call, actor)
            }
            None => answers
                .with_pending_receipt(pending_receipt, || actor.handle(Envelope::Encoded(call))),
        }
    }
}

/// The user's message within a call, if it has one.
pub(crate) fn payload_in(call: &EncodedCall) -> Option<(PayloadKind, &[u8])> {
    match call.info.message {
        WRAPPED_CALL | TRY_HOLD | IF_EXISTS => match Wrapped::read(&call.body)? {
            Wrapped { mode: CallMode::Hold { .. } | CallMode::Withdrawal { .. }, .. } => None,
            Wrapped { message: PATCH, .. } => None,
            Wrapped { message: JSON | json::DRY_RUN, payload, .. } => {
                Some((PayloadKind::Json, payload))
            }
            Wrapped { message, payload, .. } => Some((PayloadKind::Message(message.0), payload)),
        },
        WAKE | CHECK | PING_EVEN_IF_HELD | DELETING | RESTART | REMEDY | PAUSE => None,
        message => Some((PayloadKind::Message(message.0), &call.body)),
    }
}

/// Whether a sender withdraws an outbox message. That concerns the receiver's name, so a durable bird of any species
/// takes it.
fn is_withdrawal(call: &BoxedCall) -> bool {
    call.info.message == WRAPPED_CALL
        && Wrapped::read(&call.body)
            .is_some_and(|wrapped| matches!(wrapped.mode, CallMode::Withdrawal { .. }))
}
