//! The messages and handlers of the [`Router`], an actor that calls birds for other actors.
//!
//! It accepts [`Call`] and [`Cast`] as ordinary actix messages, and sends them as
//! [`BirdRef::send`] does, with the same limits. It has no state, so any number of routers can run.
//!
//! actix's backpressure can't bound a router's mailbox: it applies to each `Addr` clone separately,
//! and `do_send` bypasses it. So this module adds a process-wide limit on the messages queued for
//! routers.
//!
//! - `mailbox`: runs the nest's own router on the threads of its senders. `spare_context`: their actix context.

pub(crate) mod mailbox;
mod spare_context;

use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{self, Poll, ready};
use std::time::Duration;

use actix::dev::{MessageResponse, OneshotSender};
use actix::prelude::*;
use tracing::Span;

use crate::base::error::CallError;
use crate::base::runtime::inline;
use crate::base::runtime::panics::caught;
use crate::base::spans;
use crate::cluster::delivery::stats::CallKind;
use crate::cluster::overload::origin::CallOrigin;
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::deferred_casts::{Deferral, MessageKind};
use crate::engine::calls::request::{Reply, Unsent};
use crate::engine::calls::{interception, restriction};
use crate::engine::flock::router::Router;

impl<B: Hears<M>, M: Wire> Handler<Call<B, M>> for Router {
    type Result = Reply<M::Result>;

    fn handle(
        &mut self,
        Call { to, message, span, deferred, is_withheld, origin, deadline }: Call<B, M>,
        _: &mut Context<Self>,
    ) -> Self::Result {
        if is_withheld {
            return Reply::failed(CallError::OutcomeUnknown);
        }
        let _entered = span.map(|span| span.entered());
        let Some(message) = message.take() else {
            super::measurement::rejected(&to.to, &CallKind::new(B::SPECIES, B::NAME));
            return Reply::failed(CallError::Overloaded);
        };
        let call = Unsent { deadline, ..Unsent::new(to, message) };
        // Only calls to durable birds are shed.
        let send =
            || if B::DURABLE { origin.of_calls_in(|| call.send(None)) } else { call.send(None) };
        caught(|| Deferral::within(deferred, send)).unwrap_or_else(|panic| {
            tracing::error!("the code of the message {} for a {} {panic}", B::NAME, B::SPECIES);
            // The outcome is unknown, because the call may have been sent before the panic.
            Reply::failed(CallError::OutcomeUnknown)
        })
    }
}

/// The thread that receives the answer passes it on. The call goes on if nobody waits for it, as after `do_send`.
impl<B: Hears<M>, M: Wire> MessageResponse<Router, Call<B, M>> for Reply<M::Result> {
    fn handle(self, _: &mut Context<Router>, caller: Option<Caller<M::Result>>) {
        inline::spawn(PassOn(Some((self, caller))));
    }
}

type Caller<R> = OneshotSender<Result<R, CallError>>;

/// Gives the outcome of a call to the actix caller, if there is one.
struct PassOn<R>(Option<(Reply<R>, Option<Caller<R>>)>);

impl<R: Send + 'static> Future for PassOn<R> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<()> {
        let Some((reply, caller)) = &mut self.0 else { return Poll::Ready(()) };
        ready!(reply.poll_end(cx));
        // Code that fails a call may hold a lock, which the search for a precise error would take again.
        if let Some(plane) = reply.nest_if_failed() {
            if let Some((reply, caller)) = self.0.take() {
                plane.spawn(async move { answer(caller, reply.await) });
            }
            return Poll::Ready(());
        }
        Pin::new(reply).poll(cx).map(|outcome| answer(caller.take(), outcome))
    }
}

fn answer<R>(caller: Option<Caller<R>>, outcome: Result<R, CallError>) {
    let _ = caller.map(|caller| caller.send(outcome));
}

impl<B: Hears<M>, M: Wire> Handler<Cast<B, M>> for Router {
    type Result = ();

    fn handle(&mut self, cast: Cast<B, M>, _: &mut Context<Self>) {
        let Cast { to, message, span, deferred, is_withheld: false } = cast else { return };
        let _entered = span.map(|span| span.entered());
        let Some(message) = message.take() else {
            let why = "too many messages wait for routers, or a transaction has refused it";
            let plane = to.to.home();
            return plane
                .into_iter()
                .for_each(|plane| plane.losses.lose_cast(to.name().as_str(), &why));
        };
        if let Err(panic) = caught(|| Deferral::within(deferred, || to.do_send(message))) {
            tracing::error!("the code of a message for {} {panic}", to.name());
        }
    }
}

/// Asks the [`Router`] to call a bird. Other actors send it as an ordinary actix
/// message.
#[derive(Debug)]
pub struct Call<B, M> {
    pub(crate) to: BirdRef<B>,
    pub(crate) message: Queued<M>,
    span: Option<Span>,
    deferred: Option<Deferral>,
    is_withheld: bool,
    origin: CallOrigin,
    deadline: Option<Duration>,
}

impl<B: Hears<M>, M: Wire> Call<B, M> {
    /// Creates a call to this bird.
    pub fn new(to: &BirdRef<B>, message: M) -> Self {
        let Cast { to, message, span, deferred, is_withheld } =
            Cast::of(to, message, MessageKind::Call);
        Self {
            to,
            message,
            span,
            deferred,
            is_withheld,
            origin: CallOrigin::current(),
            deadline: None,
        }
    }

    /// Sets how long the router waits for the answer, as [`Outgoing::deadline`](crate::calls::Outgoing::deadline)
    /// does. actix's own `timeout` can only shorten that wait.
    #[must_use]
    pub fn deadline(self, within: Duration) -> Self {
        Self { deadline: Some(within), ..self }
    }
}

impl<B: Hears<M>, M: Wire> Message for Call<B, M> {
    type Result = Result<M::Result, CallError>;
}

/// Asks the [`Router`] to send a bird a message without waiting for an answer.
#[derive(Debug)]
pub struct Cast<B, M> {
    pub(crate) to: BirdRef<B>,
    pub(crate) message: Queued<M>,
    span: Option<Span>,
    deferred: Option<Deferral>,
    /// Whether the sender is a socket's command that may have sent this before.
    is_withheld: bool,
}

impl<B: Hears<M>, M: Wire> Cast<B, M> {
    /// Creates a message to this bird that needs no answer.
    pub fn new(to: &BirdRef<B>, message: M) -> Self {
        to.to.home().inspect(|plane| plane.casts.note_sent());
        Self::of(to, message, MessageKind::Cast)
    }

    #[inline]
    fn of(to: &BirdRef<B>, message: M, kind: MessageKind) -> Self {
        mailbox::note_new_message();
        // A message to a durable bird is dropped within a transaction. The refusal ends that transaction.
        let is_refused = B::DURABLE && restriction::refuse_plain_call(to.name()).is_err();
        let message =
            if is_refused { Queued(None) } else { Queued::within(MOST, &QUEUED, message) };
        let deferred = Deferral::current(kind);
        let span = spans::are_on().then(Span::current);
        Self { to: to.clone(), message, span, deferred, is_withheld: interception::refuses_cast() }
    }
}

impl<B: Hears<M>, M: Wire> Message for Cast<B, M> {
    type Result = ();
}

/// The maximum number of messages queued for all routers in this process. A message beyond this
/// limit is dropped as soon as it is created, and its call fails with `Overloaded`.
const MOST: usize = 1 << 20;

/// Counts the messages queued for routers: each message holds a clone of this `Arc`.
static QUEUED: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// A message for a router. It holds a clone of [`QUEUED`], so that it counts towards the limit.
/// `None` if the limit was already reached when the message was created.
#[derive(Debug)]
pub(crate) struct Queued<M>(Option<(M, Arc<()>)>);

impl<M> Queued<M> {
    fn within(most: usize, queued: &Arc<()>, message: M) -> Self {
        Self((Arc::strong_count(queued) <= most).then(|| (message, queued.clone())))
    }

    pub(crate) fn take(self) -> Option<M> {
        self.0.map(|(message, _)| message)
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::calls::router::*;

    #[test]
    fn one_message_too_many_is_dropped_and_makes_room_for_no_other() {
        let queued = Arc::default();
        let queue = |n: u8| Queued::within(2, &queued, n);
        let (first, second, third) = (queue(1), queue(2), queue(3));
        assert_eq!((third.take(), first.take()), (None, Some(1)));
        assert_eq!((queue(4).take(), second.take()), (Some(4), Some(2)));
        assert_eq!(Arc::strong_count(&queued), 1);
    }
}
