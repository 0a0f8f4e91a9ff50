//! Makes a bird handle a message, and passes on its answer.

use std::any::{Any, TypeId};
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use actix::dev::MessageResponse;
use actix::{Actor, ActorContext, Context, MessageResult, ResponseFuture};
use flock_proto::{MessageId, SpeciesId};
use tokio::sync::oneshot;

use crate::bird::field_rules::decode_message;
use crate::bird::method::{Returned, warn_of_unheard_error};
use crate::bird::stored_part::{self, ReadMessage, StoredField};
use crate::bird::{Bird, Hears, Migration, Wire, repeats, traced_response};
use crate::codec::{self, Format};
use crate::delivery::DataPlane;
use crate::delivery::boxed_call::BoxedCall;
use crate::delivery::call_info::{CallInfo, WAKE};
use crate::delivery::envelope::{Append, EncodedCall, Envelope, TypedMessage};
use crate::delivery::pending_calls::Completion;
use crate::delivery::reply::{AnswerTo, Caller};
use crate::delivery::stored_names::CHECK;
use crate::durable::calls::answers;
use crate::durable::calls::claims::{self, Claim, KeyRules, Verdict};
use crate::durable::calls::terms::{TERMS, Terms, Wrapped};
use crate::durable::jobs::job::JobType;
use crate::durable::jobs::stored::StoredJob;
use crate::durable::reminders::firing::{Failure, Outcome};
use crate::durable::signals::deletions::DELETING;
use crate::durable::signals::remedies::REMEDY;
use crate::durable::signals::{deletions, remedies};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::error::CallError;
use crate::feeds::joining::on_follow;
use crate::feeds::wire::FOLLOW;
use crate::in_flight::LazyInFlight;
use crate::in_flight::excuses::is_reminder;
use crate::reminders::due::Retry;
use crate::runtime::activity;
use crate::spans;
use crate::store::Capabilities;
use crate::transport::interface::LinkError;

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
    /// Set if the species implements [`ById`](crate::ById).
    const ID_PREFIX: Option<&'static str> = None;
    /// The messages that the species accepts.
    const HANDLERS: &'static [MessageHandler<Self>];
    /// How the state is taken and restored when a bird moves; `None` if the species doesn't
    /// migrate.
    const MIGRATION: Option<Migration<Self>> = None;
    /// Whether the species implements [`Migrate`](crate::Migrate). The nest uses this to warn about
    /// a `Migrate` impl that has no effect because `bird!` lacks `migrates`.
    const IMPLEMENTS_MIGRATE: bool = false;
    /// True if each new fencing token of a bird must be greater than all earlier ones, even after a
    /// crash of its nest.
    const FENCED: bool = false;
    /// True if a bird hatches again whenever another instance of it may have run.
    const REHATCHES: bool = false;
    /// True if a store keeps the birds of this species.
    const DURABLE: bool = false;
    /// What its birds need of the store, as far as that is known before they hatch.
    const NEEDS: Capabilities = Capabilities::NONE;
    /// What its fields keep in the store, as far as that is known before they hatch.
    const STORED_FIELDS: &'static [StoredField] = &[];
    /// Set if the species implements [`OnDemand`](crate::OnDemand).
    const DEMAND: Option<super::Demand> = None;
    /// The idle time, unless the nest sets another.
    const IDLE_AFTER: Option<std::time::Duration> = None;
}

/// One message that a species accepts, with the function that decodes and handles it.
pub struct MessageHandler<B: Actor<Context = Context<B>>> {
    name: &'static str,
    message_type: TypeId,
    id: MessageId,
    pub(crate) is_method: bool,
    /// Decodes a stored message without handling it.
    pub(crate) read: ReadMessage,
    pub(crate) job: Option<JobType>,
    run: fn(&mut B, &mut Context<B>, &LazyInFlight, BoxedCall),
    /// Set if the species is durable, whose reminders don't pass through the inbox.
    fire: Option<Fire<B>>,
    pub(super) rewrite: fn(&[u8]) -> Option<Vec<u8>>,
}

type Fire<B> = fn(&mut B, &mut Context<B>, &Arc<DataPlane>, &[u8]) -> Result<Fired, CallError>;

/// What the first turn of a reminder's handler has left.
pub(crate) enum Fired {
    Handler(Outcome),
    /// A method has returned, with this error.
    Method(Option<String>),
}

impl<B: Actor<Context = Context<B>>> MessageHandler<B> {
    /// Creates the handler for the message `M`.
    pub const fn new<M: Wire>() -> Self
    where
        B: Hears<M>,
    {
        Self {
            name: B::NAME,
            id: B::ID,
            is_method: B::METHOD.is_some(),
            read: if B::DURABLE {
                stored_part::read_message::<M>
            } else {
                |_, _| Err(String::new())
            },
            job: B::JOB,
            message_type: TypeId::of::<M>(),
            run: handle_encoded::<B, M>,
            fire: if B::DURABLE { Some(fire::<B, M>) } else { None },
            rewrite: if B::DURABLE { repeats::rewrite::<M> } else { |_| None },
        }
    }

    /// Runs the handler for the encoded message of a reminder, or for the result of a job.
    pub(crate) fn fire(
        &self,
        bird: &mut B,
        ctx: &mut Context<B>,
        plane: &Arc<DataPlane>,
        body: &[u8],
    ) -> Result<Fired, CallError> {
        self.fire.ok_or(CallError::NotHeard)?(bird, ctx, plane, body)
    }

    pub(crate) const fn message_type(&self) -> TypeId {
        self.message_type
    }

    /// Returns the same handler under another wire name.
    pub const fn named(self, name: &'static str) -> Self {
        Self { name, id: MessageId::of(name), ..self }
    }

    /// The wire name of the message.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// The message's id on the wire: the hash of its wire name.
    pub const fn id(&self) -> MessageId {
        self.id
    }
}

impl<B: Actor<Context = Context<B>>> fmt::Debug for MessageHandler<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MessageHandler({})", self.name)
    }
}

/// Runs the bird's handler for a message. Decodes the message first if it is encoded.
#[inline(always)]
pub(crate) fn run<B: Bird>(
    envelope: Envelope,
    bird: &mut B,
    ctx: &mut Context<B>,
    in_flight: &LazyInFlight,
) {
    match envelope {
        Envelope::Typed(message) => message.run(bird, ctx, in_flight, B::SPECIES),
        Envelope::Encoded(call) => {
            if call.info.species != const { SpeciesId::of(B::SPECIES) }
                && !(B::DURABLE && is_withdrawal(&call))
            {
                let actual = Some(B::SPECIES.into());
                return call.into_reply().fail(CallError::WrongSpecies { actual });
            }
            match call.info.message {
                TERMS if B::DURABLE => run_on_terms(call, bird, ctx, in_flight),
                // The row that is due belongs to an earlier bird, and the waker looks after it.
                WAKE if B::DURABLE
                    && !turns_of(in_flight).is_some_and(|it| it.parts().row.exists()) =>
                {
                    call.into_reply().fail(CallError::NoSuchBird)
                }
                WAKE | CHECK if B::DURABLE => {
                    run_encoded(const { MessageId::of("flock.chirp") }, call, bird, ctx, in_flight);
                }
                DELETING
                    if B::DURABLE
                        && let Some(turns) = turns_of(in_flight) =>
                {
                    deletions::note(call, turns.gate());
                }
                REMEDY
                    if B::DURABLE
                        && let Some(turns) = turns_of(in_flight) =>
                {
                    remedies::apply(call, turns, can_take::<B>);
                }
                message => run_encoded(message, call, bird, ctx, in_flight),
            }
        }
    }
}

/// Counts a message that a bird takes, if it is one of its species.
#[inline]
pub(crate) fn count<B: Bird>(plane: &DataPlane, message: MessageId) {
    if cfg!(feature = "metrics")
        && let Some(position) = B::HANDLERS.iter().position(|handler| handler.id == message)
        && let Some(species) = plane.species(const { SpeciesId::of(B::SPECIES) })
    {
        species.handled.count(position);
    }
}

/// Whether the bird has a method for the result of this job, and can read the job that comes with it.
fn can_take<B: Bird>(job: &StoredJob) -> bool {
    let own = B::HANDLERS.iter().find(|it| it.name == job.message).and_then(|it| it.job);
    own.is_some_and(|it| (it.can_read)(&job.input))
}

fn turns_of(in_flight: &LazyInFlight) -> Option<&Turns> {
    in_flight.get()?.turns.as_deref()
}

/// A withdrawal concerns the name, so a durable bird of any species takes it.
fn is_withdrawal(call: &EncodedCall) -> bool {
    call.info.message == TERMS
        && Wrapped::read(&call.body).is_some_and(|it| matches!(it.terms, Terms::Withdrawal { .. }))
}

#[inline(always)]
fn run_encoded<B: Bird>(
    message: MessageId,
    call: BoxedCall,
    bird: &mut B,
    ctx: &mut Context<B>,
    in_flight: &LazyInFlight,
) {
    match B::HANDLERS.iter().find(|handler| handler.id == message) {
        Some(handler) => (handler.run)(bird, ctx, in_flight, call),
        None if message == FOLLOW => follow(bird, ctx, in_flight, call.into_inner()),
        None => call.into_reply().fail(CallError::NotHeard),
    }
}

#[inline(never)]
fn run_on_terms<B: Bird>(
    mut call: BoxedCall,
    bird: &mut B,
    ctx: &mut Context<B>,
    lazy: &LazyInFlight,
) {
    let in_flight = lazy.get_or_init(Rc::default);
    let Some(turns) = &in_flight.turns else { return call.into_reply().fail(CallError::NotHeard) };
    let Some(wrapped) = Wrapped::read(&call.body) else {
        return call.into_reply().fail(CallError::NotHeard);
    };
    let settings = &call.reply.plane.settings;
    let rules = KeyRules { life: settings.keep_keys_for, max_answer: settings.snapshot_bytes };
    let claim = match claims::judge((&wrapped, repeats::was_sent_as::<B>), rules, turns) {
        Ok(Verdict::Handle(claim)) => claim,
        Ok(Verdict::Answer(it)) => {
            return claims::answer(turns, turns.version(), call.into_reply(), it);
        }
        Err(error) => return call.into_reply().fail(error),
    };
    // Flock's own repeats must not count towards the restart limit, or they would ground the bird.
    let is_excused =
        matches!(wrapped.terms, Terms::Outbox { .. } | Terms::Once { has_crashed: true, .. });
    let _excuse = is_excused.then(|| in_flight.reminders.begin());
    let (message, head) = (wrapped.message, call.body.len() - wrapped.payload.len());
    call.body.drain(..head);
    (call.info.message, call.reply.claim) = (message, claim.map(Box::new));
    run_encoded(message, call, bird, ctx, lazy);
}

/// Handles the call of a follower, which wraps the message whose answer is the snapshot.
#[cold]
#[inline(never)]
fn follow<B: Bird>(
    bird: &mut B,
    ctx: &mut Context<B>,
    in_flight: &LazyInFlight,
    call: EncodedCall,
) {
    let hears = |message| B::HANDLERS.iter().any(|handler| handler.id == message);
    on_follow(call, hears, in_flight, &mut |inner| {
        run_encoded(inner.info.message, inner, bird, ctx, in_flight);
    });
}

fn handle_encoded<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    in_flight: &LazyInFlight,
    call: BoxedCall,
) {
    // A hand-written handler's `Err` can't return an outbox message, so the message would be lost. Its
    // sender has a build in which this handler is a method.
    if B::DURABLE
        && B::METHOD.is_none()
        && matches!(call.reply.claim.as_deref(), Some(Claim::Outbox { .. }))
        && std::any::type_name::<M::Result>().starts_with("core::result::Result<")
    {
        return call.into_reply().fail(CallError::NotHeard);
    }
    let mut decoded = decode_message::<B, M>(&call.reply.plane, &call.body);
    if B::DURABLE && matches!(call.reply.claim.as_deref(), Some(Claim::Outbox { .. })) {
        decoded = decoded.and_then(unversioned);
    }
    let reply = call.into_reply();
    match decoded {
        Ok(message) => handle(bird, ctx, message, in_flight, AnswerTo::Nest(reply, B::SPECIES)),
        Err(error) => reply.fail(error),
    }
}

/// Refuses a stored message with a part whose type has a version, since nothing has upgraded that.
fn unversioned<M: Wire>(message: M) -> Result<M, CallError> {
    codec::refuse_versions(&message).map(|()| message).map_err(CallError::NotDecodable)
}

fn fire<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    plane: &Arc<DataPlane>,
    body: &[u8],
) -> Result<Fired, CallError> {
    let message = decode_message::<B, M>(plane, body).and_then(unversioned)?;
    if let Some(method) = B::METHOD {
        return Ok(Fired::Method(activity::handling(B::ID, || method(bird, message, ctx)).error));
    }
    let (to, mut from) = oneshot::channel();
    activity::handling(B::ID, || B::handle(bird, message, ctx)).handle(ctx, Some(to));
    Ok(Fired::Handler(Box::new(move |task| {
        // `unconstrained`, so that a result is seen in the turn in which it appears.
        Pin::new(&mut tokio::task::unconstrained(&mut from)).poll(task).map(|result| {
            let result =
                result.map_err(|_| Failure::Unfinished("its handler was interrupted".into()))?;
            match (&result as &dyn Any).downcast_ref::<Result<(), Retry>>() {
                Some(Err(retry)) => Err(Failure::Retry(retry.reason().to_owned())),
                _ => Ok(()),
            }
        })
    })))
}

/// Makes the bird handle a message. `answer_to` gets the answer, at once or when it is ready.
fn handle<B: Hears<M>, M: Wire>(
    bird: &mut B,
    ctx: &mut Context<B>,
    message: M,
    in_flight: &LazyInFlight,
    answer_to: AnswerTo<M::Result>,
) {
    // The answer of a durable bird passes its gate. For other species this is a constant `None`.
    let turns = if B::DURABLE { in_flight.get().and_then(|it| it.turns.as_ref()) } else { None };
    let gate = turns.map(|turns| (turns, turns.version()));
    let finish = |ctx: &Context<B>, answer_to: AnswerTo<M::Result>, outcome| match gate {
        Some((turns, since)) if B::DURABLE => {
            answers::finish((turns, since), ctx.state().stopping(), answer_to, outcome);
        }
        _ => answer_to.finish(outcome),
    };
    let mut reminder =
        is_reminder::<M>().then(|| in_flight.get_or_init(Rc::default).reminders.begin());
    if let Some(method) = B::METHOD {
        let returned = activity::handling(B::ID, || method(bird, message, ctx));
        return finish_method::<B, M>(gate, ctx, answer_to, returned);
    }
    let mut response = Some(activity::handling(B::ID, || B::handle(bird, message, ctx)));
    if let Some(answer) = ready_answer::<M, _>(&mut response) {
        return match turns {
            Some(turns) if !ends_as_read(turns, ctx, &answer_to) => {
                finish(ctx, answer_to, Ok(answer))
            }
            _ => answer_to.finish(Ok(answer)),
        };
    }
    // actix runs a `ResponseFuture` outside the actor, where no crash interrupts it.
    reminder.take_if(|_| (&response as &dyn Any).is::<Option<ResponseFuture<M::Result>>>());
    if let Some(blame) = in_flight.get().and_then(|it| it.blame.take()) {
        blame.watch::<B, M::Result>(&mut response);
    }
    let span = spans::are_on().then(|| traced_response::instrument::<B, M::Result>(&mut response));
    let saw_undone = turns.and_then(|it| answers::watch_future::<B, M::Result>(it, &mut response));
    let Some(response) = response else {
        return finish(ctx, answer_to, Err(CallError::Interrupted));
    };
    // A cast has no answer, but still needs this channel to signal that the handler has finished.
    // The bird waits for that signal before it moves to another nest.
    let (to, mut from) = oneshot::channel();
    response.handle(ctx, Some(to));
    match from.try_recv() {
        Ok(answer) => finish(ctx, answer_to, Ok(answer)),
        Err(oneshot::error::TryRecvError::Closed) => {
            finish(ctx, answer_to, Err(CallError::Interrupted))
        }
        Err(oneshot::error::TryRecvError::Empty) => {
            match (in_flight.get_or_init(Rc::default), gate) {
                (in_flight, Some((turns, since))) if B::DURABLE => {
                    answers::follow(
                        (in_flight, turns),
                        (B::ID, since),
                        (from, answer_to),
                        saw_undone,
                        span,
                    );
                }
                (in_flight, _) => in_flight.follow(B::ID, from, answer_to, (span, reminder)),
            }
        }
    }
}

#[inline(always)]
fn finish_method<B: Hears<M>, M: Wire>(
    gate: Option<(&Rc<Turns>, u64)>,
    ctx: &Context<B>,
    answer_to: AnswerTo<M::Result>,
    returned: Returned<M::Result>,
) {
    if let Some(why) = &returned.error
        && (!answer_to.is_call() || is_reminder::<M>())
    {
        warn_of_unheard_error(B::SPECIES, B::NAME, why);
    }
    match gate {
        Some((turns, since)) if B::DURABLE && !ends_as_read(turns, ctx, &answer_to) => {
            answers::finish_method((turns, since), ctx.state().stopping(), answer_to, returned);
        }
        _ => answer_to.finish(Ok(returned.answer)),
    }
}

/// The short way for reads: ends the turn, if its answer may leave at once.
#[inline(always)]
fn ends_as_read<B: Bird, R>(turns: &Turns, ctx: &Context<B>, answer_to: &AnswerTo<R>) -> bool
where
    R: serde::Serialize + serde::de::DeserializeOwned,
{
    let is_read = turns.machine().is_quiet()
        && turns.is_committed()
        && !ctx.state().stopping()
        && !answer_to.has_claim();
    is_read && turns.end(End::Keep).is_none()
}

/// Returns the answer if the handler responded synchronously. This fast path avoids allocating a
/// channel.
fn ready_answer<M: Wire, R: 'static>(response: &mut Option<R>) -> Option<M::Result> {
    let response: &mut dyn Any = response;
    if let Some(result) = response.downcast_mut::<Option<MessageResult<M>>>() {
        return result.take().map(|MessageResult(answer)| answer);
    }
    if is_plain::<R>() { response.downcast_mut::<Option<M::Result>>()?.take() } else { None }
}

/// Whether `R` is a standard type that actix returns to the caller unchanged. User types are
/// excluded, because their `MessageResponse` impl may change the answer.
fn is_plain<R: 'static>() -> bool {
    macro_rules! is_one_of {
        ($($plain:ty),*) => { $(TypeId::of::<R>() == TypeId::of::<$plain>())||* };
    }
    is_one_of!((), bool, u8, u16, u32, u64, usize, i8, i16, i32, i64, isize, f32, f64, String)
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
        self.caller.0.as_ref().is_some_and(|completion| !completion.is_waiting())
    }

    fn run(
        self: Box<Self>,
        bird: &mut dyn Any,
        ctx: &mut dyn Any,
        in_flight: &LazyInFlight,
        species: &'static str,
    ) {
        if self.is_cancelled() {
            return Envelope::Typed(self).fail(CallError::TimedOut);
        }
        let Self { message, mut caller, .. } = *self;
        match (bird.downcast_mut::<B>(), ctx.downcast_mut()) {
            (Some(bird), Some(ctx)) => {
                handle(bird, ctx, message, in_flight, AnswerTo::Caller(caller))
            }
            _ => caller.finish(Err(CallError::WrongSpecies { actual: Some(species.into()) })),
        }
    }

    fn fail(self: Box<Self>, error: CallError) {
        let Self { message, mut caller, .. } = *self;
        caller.finish(Err(error));
        drop(message);
    }

    fn with_body(
        &self,
        format: Format,
        append: Append<'_>,
    ) -> Result<Result<(), LinkError>, CallError> {
        Ok(append(&codec::encode_for(B::SPECIES, format, &self.message)?.0))
    }

    fn disarm(mut self: Box<Self>) {
        self.caller.0 = None;
    }
}
