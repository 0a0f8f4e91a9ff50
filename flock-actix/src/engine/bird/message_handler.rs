//! Makes a bird handle a message, and passes on its answer.

use std::any::{Any, TypeId};
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use actix::dev::MessageResponse;
use actix::{
    Actor, ActorContext, Context, Handler, MessageResult, ResponseActFuture, ResponseFuture,
};
use flock_proto::{MessageId, SpeciesId};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::base::codec::{self, Value, ValueType};
use crate::base::error::CallError;
use crate::base::runtime::activity;
use crate::base::spans;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::builds::names;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::{Envelope, TypedMessage};
use crate::cluster::delivery::pending_calls::Completion;
use crate::cluster::delivery::reminders::declared::DeclaredSchedule;
use crate::cluster::delivery::reminders::due::Retry;
use crate::cluster::delivery::reply::{AnswerTo, Caller};
use crate::engine::bird::any_actor::{Fired, NotHandled};
use crate::engine::bird::field_rules::decode_message;
use crate::engine::bird::handlers::{AcceptedMessage, Handlers};
use crate::engine::bird::method::{Returned, handler_id, warn_of_unreported_error};
use crate::engine::bird::shared::Shared;
use crate::engine::bird::stored_message;
use crate::engine::bird::{Bird, Hears, Migration, Wire, field_rules, responses};
use crate::engine::durability::{
    Answer, DeferredAnswer, Engine, InboxMethod, StoredField, log_of_running_bird,
};
use crate::engine::feeds::joining::{Followed, on_follow};
use crate::engine::feeds::locating::on_locate;
use crate::engine::feeds::wire::{FOLLOW, LOCATE, LogExtent};
use crate::engine::in_flight::crash_exemptions::{CrashExemption, is_reminder};
use crate::store::Capabilities;

/// What [`bird!`](crate::bird!) declares about a species. Don't implement it by hand.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no list of the messages that it accepts",
    note = "put `#[species(\"…\")]` on `impl {Self}`, or write `bird!({Self} as \"…\" {{ … }})`"
)]
pub trait SpeciesInfo: Actor<Context = Context<Self>> {
    /// The wire name of the species. A species that was renamed keeps its first, so that builds from
    /// before and after can share a flock and a store.
    const SPECIES: &'static str;
    /// The name that the species has now.
    const SHOWN_AS: &'static str = Self::SPECIES;
    /// Further names under which builds have stored its birds.
    const ALSO_STORED_AS: &'static [&'static str] = &[];
    /// Set if the species implements [`ById`](crate::birds::ById).
    const ID_PREFIX: Option<&'static str> = None;
    /// The messages that the species accepts.
    const HANDLERS: &'static [MessageHandler<Self>];
    /// How the state is taken and restored when a bird moves; `None` if the species doesn't
    /// migrate.
    const MIGRATION: Option<Migration<Self>> = None;
    /// Whether `bird!` has the word `migrates`.
    const DEMANDS_MIGRATE: bool = false;
    /// True if each new fencing token of a bird must be greater than all earlier ones, even after a
    /// crash of its nest.
    const FENCED: bool = false;
    /// True if a bird hatches again whenever another instance of it may have run.
    const REHATCHES: bool = false;
    /// True if an instance without `Migrate` goes on although another one has run.
    const KEEPS_INSTANCE: bool = false;
    /// True if an instance owns its futures, tasks and children.
    const SCOPED: bool = false;
    /// Set if the actor implements actix's `Supervised`.
    const RESTART: Option<Restart> = None;
    /// Whether `bird!` has the word `supervised`.
    const DEMANDS_SUPERVISED: bool = false;
    /// Lets generic code send a chirp to an `Addr`.
    const CHIRP_RECIPIENT: Option<ChirpRecipient<Self>> = None;
    /// True if a store keeps the birds of this species.
    const DURABLE: bool = false;
    /// What its birds need of the store, as far as that is known before they hatch.
    const NEEDS: Capabilities = Capabilities::NONE;
    /// What its fields keep in the store, as far as that is known before they hatch.
    const STORED_FIELDS: &'static [StoredField] = &[];
    /// Whether its birds may have values that change, and that aren't stored.
    const HAS_PLAIN_FIELDS: bool = true;
    /// Whether such a value may even change through `&self`.
    const MAY_HAVE_CELLS: bool = true;
    /// Set if the species implements [`OnDemand`](crate::birds::OnDemand).
    const DEMAND: Option<super::Demand> = None;
    /// The idle time, unless the nest sets another.
    const IDLE_AFTER: Option<std::time::Duration> = None;
}

type ChirpRecipient<B> = fn(actix::Addr<B>) -> actix::Recipient<crate::engine::bird::Chirp>;

/// What actix's `Supervisor` calls when its actor has stopped. It takes the actor's `ContextFut`, which only the
/// probe of an actor could name.
pub type Restart = fn(&mut dyn Any);

/// One message that a species accepts, with the function that decodes and handles it.
pub struct MessageHandler<B: Actor<Context = Context<B>>> {
    pub(crate) accepted: AcceptedMessage,
    run: fn(&mut B, &mut Context<B>, &Shared, BoxedCall),
    /// Set if the species is durable, whose reminders don't pass through the mailbox.
    pub(crate) fire: Option<Fire<B>>,
}

type Fire<B> = fn(&mut B, &mut Context<B>, &Arc<DataPlane>, &[u8]) -> Result<Fired, CallError>;

impl<B: Actor<Context = Context<B>>> MessageHandler<B> {
    /// Creates the handler for the message `M`.
    pub const fn new<M: Wire>() -> Self
    where
        B: Hears<M>,
    {
        // `#[species]` checks its methods itself.
        if B::JOB.is_some() && B::METHOD.is_none() {
            assert!(
                B::DURABLE,
                "only a durable bird has jobs; remove the handler of `Done`, or make the species durable"
            );
            assert!(
                B::ANSWERS_AT_ONCE,
                "a job's result takes effect in one turn; give the handler of `Done` the result type `()`"
            );
        }
        let accepted = AcceptedMessage {
            name: B::NAME,
            id: B::ID,
            message_type: TypeId::of::<M>(),
            value_type: ValueType::of::<M>(1),
            is_method: B::METHOD.is_some(),
            has_irreversible_effects: B::TAKES_CONTEXT
                || if B::ONLY_READS { B::MAY_HAVE_CELLS } else { B::HAS_PLAIN_FIELDS },
            takes_context: B::TAKES_CONTEXT,
            job: B::JOB,
            progress_of: B::PROGRESS_OF,
            schedule: None,
            inbox: match B::INBOX {
                Some(name) => Some(InboxMethod::of::<M>(name)),
                None => None,
            },
            not_compared: B::NOT_COMPARED,
            read: if B::DURABLE {
                stored_message::read_message::<M>
            } else {
                |_, _| Err(String::new())
            },
            rewrite: if B::DURABLE { stored_message::rewrite_message::<M> } else { |_| None },
        };
        let fire: Option<Fire<B>> = if B::DURABLE { Some(fire::<B, M>) } else { None };
        Self { accepted, run: handle_encoded::<B, M>, fire }
    }

    /// Returns the same handler under another wire name.
    pub const fn named(self, name: &'static str) -> Self {
        Self {
            accepted: AcceptedMessage { name, id: MessageId::of(name), ..self.accepted },
            ..self
        }
    }

    /// Returns the same handler, which Flock also calls by this schedule.
    pub const fn scheduled(self, schedule: &'static DeclaredSchedule) -> Self {
        Self { accepted: AcceptedMessage { schedule: Some(schedule), ..self.accepted }, ..self }
    }

    /// The wire name of the message.
    pub const fn name(&self) -> &'static str {
        self.accepted.name
    }

    /// The message's id on the wire: the hash of its wire name.
    pub const fn id(&self) -> MessageId {
        self.accepted.id
    }
}

impl<B: Actor<Context = Context<B>>> fmt::Debug for MessageHandler<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MessageHandler({})", self.name())
    }
}

pub(crate) const fn of<B: Bird>() -> &'static Handlers {
    &const {
        Handlers {
            species: B::SPECIES,
            id: SpeciesId::of(B::SPECIES),
            shown_as: B::SHOWN_AS,
            fields: field_rules::of::<B>(),
            at: |position| Some(&B::HANDLERS.get(position)?.accepted),
        }
    }
}

#[inline(always)]
pub(crate) fn find<B: Bird>(message: MessageId) -> Option<&'static MessageHandler<B>> {
    B::HANDLERS.iter().find(|handler| handler.id() == message)
}

/// Runs the bird's handler for a message. Decodes the message first if it is encoded.
#[inline(always)]
pub(crate) fn run<B: Bird>(
    envelope: Envelope,
    bird: &mut B,
    ctx: &mut Context<B>,
    shared: &Shared,
) {
    match envelope {
        Envelope::Typed(message) => message.run(bird, ctx, shared, B::SPECIES),
        Envelope::Encoded(call) if call.info.species == const { SpeciesId::of(B::SPECIES) } => {
            run_encoded(call, bird, ctx, shared);
        }
        Envelope::Encoded(call) => {
            call.into_reply().fail(CallError::WrongSpecies { actual: Some(B::SPECIES.into()) });
        }
    }
}

#[inline(always)]
fn run_encoded<B: Bird>(call: BoxedCall, bird: &mut B, ctx: &mut Context<B>, shared: &Shared) {
    match find::<B>(call.info.message) {
        Some(handler) => (handler.run)(bird, ctx, shared, call),
        None if call.info.message == FOLLOW => follow(call, bird, ctx, shared),
        None if call.info.message == LOCATE => on_locate(call.into_inner()),
        None => refuse_unknown_message(call, B::SPECIES),
    }
}

#[cold]
fn refuse_unknown_message(call: BoxedCall, species: &'static str) {
    call.reply.plane.note_unknown_message(species, call.info.message, call.info.origin);
    call.into_reply().fail(CallError::NotHeard);
}

/// Handles the call of a follower, which wraps the message whose answer is the snapshot.
#[cold]
#[inline(never)]
fn follow<B: Bird>(call: BoxedCall, bird: &mut B, ctx: &mut Context<B>, shared: &Shared) {
    let hears = |message| find::<B>(message).is_some();
    let run = &mut |inner| run_encoded(inner, bird, ctx, shared);
    on_follow(call.into_inner(), Followed { hears, log: log_extent }, &shared.lazy, run);
}

fn log_extent(name: &str) -> Option<LogExtent> {
    let (id, positions) = log_of_running_bird(name)?;
    Some(LogExtent { id, first: positions.start, end: positions.end })
}

fn handle_encoded<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    shared: &Shared,
    call: BoxedCall,
) {
    let is_from_outbox = engine::<B>(shared).is_some_and(Engine::runs_outbox_message);
    // Only a method's `Err` sends an outbox message back to its sender. After the `Err` of a hand-written handler,
    // the message would count as delivered, and be lost. So it is refused. This happens if the sender runs a build in
    // which this handler is a method.
    if B::HANDLER_MAY_FAIL && is_from_outbox {
        return call.into_reply().fail(CallError::NotHeard);
    }
    let decoded = if B::DURABLE && is_from_outbox {
        decode_stored::<B, M>(&call.reply.plane, &call.body, Some(&call.info))
    } else {
        decode_message::<B, M>(&call.reply.plane, &call.body, Some(&call.info))
    };
    let reply = call.into_reply();
    match decoded {
        Ok(message) => handle(bird, ctx, message, shared, AnswerTo::Nest(reply, B::SPECIES)),
        Err(error) => reply.fail(error),
    }
}

#[inline(always)]
fn engine<B: SpeciesInfo>(shared: &Shared) -> Option<&Engine> {
    if B::DURABLE { shared.engine.as_deref() } else { None }
}

/// Decodes a message that was stored, such as a reminder. Refuses it if it contains a `Versioned` type, because
/// stored messages aren't upgraded.
#[inline(never)]
fn decode_stored<B: Hears<M>, M: Wire>(
    plane: &Arc<DataPlane>,
    body: &[u8],
    call: Option<&CallInfo>,
) -> Result<M, CallError> {
    let decoded = decode_message::<B, M>(plane, body, call);
    if let Ok(message) = &decoded
        && let Err(why) = codec::refuse_versions(message)
    {
        return Err(CallError::NotDecodable(why));
    }
    decoded
}

fn fire<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    plane: &Arc<DataPlane>,
    body: &[u8],
) -> Result<Fired, CallError> {
    let message = decode_stored::<B, M>(plane, body, None)?;
    if const { B::METHOD.is_some() } {
        return Ok(Fired::Method(call_method(bird, ctx, message).error));
    }
    let mut response = Some(call_handler(bird, ctx, message));
    if const { B::ANSWERS_AT_ONCE } {
        return Ok(fired_at_once(&ready_answer::<M>(&mut response)));
    }
    responses::time::<B, M::Result>(handler_id::<B, M>(), &mut response);
    if spans::are_on() {
        responses::instrument::<B, M::Result>(&mut response);
    }
    let (to, from) = oneshot::channel();
    if let Some(response) = response {
        response.handle(ctx, Some(to));
    }
    Ok(fired_later(from))
}

fn fired_at_once(answer: &dyn Any) -> Fired {
    let mut handled = Some(unless_retry(answer));
    Fired::Handler(Box::new(move |_| handled.take().map_or(Poll::Pending, Poll::Ready)))
}

fn fired_later<R: 'static>(mut from: oneshot::Receiver<R>) -> Fired {
    Fired::Handler(Box::new(move |task| {
        // `unconstrained`, so that a result is seen in the turn in which it appears.
        Pin::new(&mut tokio::task::unconstrained(&mut from)).poll(task).map(|result| {
            let result =
                result.map_err(|_| NotHandled::Unfinished("its handler was interrupted".into()))?;
            unless_retry(&result)
        })
    }))
}

fn unless_retry(answer: &dyn Any) -> Result<(), NotHandled> {
    match answer.downcast_ref::<Result<(), Retry>>() {
        Some(Err(retry)) => Err(NotHandled::Retry(retry.reason().to_owned())),
        _ => Ok(()),
    }
}

#[inline]
fn call_method<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
) -> Returned<M::Result> {
    let Some(method) = B::METHOD else { unreachable!("the message has no method") };
    activity::handling(handler_id::<B, M>(), || method(bird, message, ctx))
}

#[inline]
fn call_handler<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
) -> <B as Handler<M>>::Result {
    activity::handling(handler_id::<B, M>(), || B::handle(bird, message, ctx))
}

#[inline]
fn exempt_if(is_reminder: bool, shared: &Shared) -> Option<CrashExemption> {
    is_reminder.then(|| shared.in_flight().crash_exemptions.begin())
}

/// Makes the bird handle a message. `answer_to` gets the answer, at once or when it is ready.
#[inline(always)]
fn handle<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
    shared: &Shared,
    answer_to: AnswerTo<M::Result>,
) {
    // The conditions are constants, so that only one of the three is compiled for each message.
    if const { B::METHOD.is_some() } {
        run_method(bird, ctx, message, shared, answer_to);
    } else if const { B::ANSWERS_AT_ONCE } {
        run_at_once(bird, ctx, message, shared, answer_to);
    } else {
        run_handler(bird, ctx, message, shared, answer_to);
    }
}

fn run_method<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
    shared: &Shared,
    answer_to: AnswerTo<M::Result>,
) {
    let _exemption = exempt_if(is_reminder::<M>(), shared);
    let Returned { answer, error } = call_method(bird, ctx, message);
    if let Some(why) = &error
        && (!answer_to.is_call() || is_reminder::<M>())
    {
        warn_of_unreported_error(B::SPECIES, B::NAME, why);
    }
    match &shared.engine {
        Some(engine) if B::DURABLE => {
            engine.answer_method(answer_to, answer, error, ctx.state().stopping());
        }
        _ => answer_to.finish(Ok(answer)),
    }
}

fn run_at_once<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
    shared: &Shared,
    answer_to: AnswerTo<M::Result>,
) {
    let _exemption = exempt_if(is_reminder::<M>(), shared);
    let answer = ready_answer::<M>(&mut Some(call_handler(bird, ctx, message)));
    finish(ctx, shared, answer_to, Ok(answer));
}

fn run_handler<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
    shared: &Shared,
    answer_to: AnswerTo<M::Result>,
) {
    let mut exemption = exempt_if(is_reminder::<M>(), shared);
    let mut response = Some(call_handler(bird, ctx, message));
    // actix runs a `ResponseFuture` outside the actor, where no crash interrupts it.
    exemption.take_if(|_| (&response as &dyn Any).is::<Option<ResponseFuture<M::Result>>>());
    if let Some(panic_watch) = shared.lazy.get().and_then(|in_flight| in_flight.panic_watch.take())
    {
        panic_watch.watch::<B, M::Result>(&mut response);
    }
    responses::time::<B, M::Result>(handler_id::<B, M>(), &mut response);
    let span = spans::are_on().then(|| responses::instrument::<B, M::Result>(&mut response));
    let undone = match &shared.engine {
        Some(engine) if B::DURABLE => {
            responses::watch_for_undoing::<B, M::Result>(engine, &mut response)
        }
        _ => None,
    };
    if (&response as &dyn Any).is::<Option<ResponseActFuture<B, M::Result>>>() {
        shared.in_flight().response_futures.update(|count| count + 1);
    }
    let Some(response) = response else {
        return finish(ctx, shared, answer_to, Err(CallError::Interrupted));
    };
    // A cast has no answer, but still needs this channel to signal that the handler has finished.
    // The bird waits for that signal before it moves to another nest.
    let (sender, mut answer) = oneshot::channel();
    response.handle(ctx, Some(sender));
    match (answer.try_recv(), &shared.engine) {
        (Ok(answer), _) => finish(ctx, shared, answer_to, Ok(answer)),
        (Err(TryRecvError::Closed), _) => {
            finish(ctx, shared, answer_to, Err(CallError::Interrupted))
        }
        (Err(TryRecvError::Empty), Some(engine)) if B::DURABLE => {
            engine.answer_later(DeferredAnswer {
                message: B::ID,
                answer,
                to: answer_to,
                undone,
                span,
            });
        }
        (Err(TryRecvError::Empty), _) => {
            shared.in_flight().answer_later(B::ID, answer, answer_to, (span, exemption));
        }
    }
}

/// Passes on the outcome of a hand-written handler.
#[inline]
fn finish<B: Bird, R: Answer>(
    ctx: &Context<B>,
    shared: &Shared,
    to: AnswerTo<R>,
    outcome: Result<R, CallError>,
) {
    match &shared.engine {
        Some(engine) if B::DURABLE => engine.answer(to, outcome, ctx.state().stopping()),
        _ => to.finish(outcome),
    }
}

/// Takes the answer of a handler that answers at once. `response` is its result, wrapped in an `Option`.
#[inline(always)]
fn ready_answer<M: Wire>(response: &mut dyn Any) -> M::Result {
    if let Some(result) = response.downcast_mut::<Option<MessageResult<M>>>()
        && let Some(MessageResult(answer)) = result.take()
    {
        return answer;
    }
    let answer = response.downcast_mut().and_then(Option::take);
    answer.expect("`AtOnce` is implemented only for these two forms")
}

/// A message that isn't encoded, because the caller and the bird are in the same process.
struct Typed<B, M: Wire> {
    info: CallInfo,
    message: M,
    caller: Caller<M::Result>,
    bird: PhantomData<fn() -> B>,
}

/// Creates a message for a bird of species `B` without encoding it. `completion` is `None` for a
/// cast.
#[inline]
pub(crate) fn typed<B: Hears<M>, M: Wire>(
    info: CallInfo,
    message: M,
    completion: Option<Arc<Completion<M::Result>>>,
) -> Envelope {
    let caller = Caller(completion);
    Envelope::Typed(Box::new(Typed::<B, M> { info, message, caller, bird: PhantomData }))
}

impl<B: Hears<M>, M: Wire> TypedMessage for Typed<B, M> {
    fn info(&self) -> &CallInfo {
        &self.info
    }

    fn is_cancelled(&self) -> bool {
        matches!(&self.caller.0, Some(completion) if !completion.is_waiting())
    }

    fn run(
        self: Box<Self>,
        bird: &mut dyn Any,
        ctx: &mut dyn Any,
        shared: &dyn Any,
        species: &'static str,
    ) {
        if self.is_cancelled() {
            return Envelope::Typed(self).fail(CallError::TimedOut);
        }
        let Self { message, mut caller, .. } = *self;
        match (bird.downcast_mut::<B>(), ctx.downcast_mut(), shared.downcast_ref()) {
            (Some(bird), Some(ctx), Some(shared)) => {
                handle(bird, ctx, message, shared, AnswerTo::Caller(caller))
            }
            _ => caller.finish(Err(CallError::WrongSpecies { actual: Some(species.into()) })),
        }
    }

    fn fail(&mut self, error: CallError) {
        self.caller.finish(Err(error));
    }

    fn message(&self) -> (&'static str, &dyn Value) {
        names::note(B::ID, B::NAME);
        (B::SPECIES, &self.message)
    }

    fn give_back(self: Box<Self>, slot: &mut dyn Any) {
        if let Some(slot) = slot.downcast_mut() {
            *slot = Some(self.message);
        }
    }

    fn disarm(&mut self) {
        self.caller.0 = None;
    }
}
