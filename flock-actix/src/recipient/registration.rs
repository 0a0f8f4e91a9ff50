//! Keeps an actor registered with a bird that may lose its state.
//!
//! A call's answer can be lost after the bird has handled it, and the actor then can't cancel an id that it never
//! learned. So each attempt gives the bird a recipient of its own, and disconnects that of the attempt before.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use actix::dev::{OneshotSender, ToEnvelope};
use actix::fut::{self, LocalBoxActorFuture};
use actix::{Actor, ActorFuture, ActorFutureExt, AsyncContext, Handler, Recipient, SpawnHandle};
use futures_core::Stream;
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep};

use crate::base::error::CallError;
use crate::base::runtime::backoff::Backoff;
use crate::cluster::control::loss_watches::LossWatches;
use crate::cluster::control::losses::Losses;
use crate::cluster::delivery::recipients::warn;
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::flock::Flock;
use crate::recipient::proxy::{Forward, Proxy};

/// The pauses after failed attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));

/// Registers an actor with a bird now, and again whenever that bird [may have lost its state](Flock::losses). Call
/// this in `started`.
///
/// `message` makes the call that registers the actor, with the recipient that it is given. `on_answer` gets each answer:
///
/// ```
/// # use actix::prelude::*; use serde::{Deserialize, Serialize};
/// # use flock_actix::{BirdRef, bird, birds::*};
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Line;
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "u64")]
/// # struct Connect(#[serde(with = "flock_actix::recipient")] Recipient<Line>);
/// # struct Server;
/// # impl Actor for Server { type Context = Context<Self>; }
/// # impl Bird for Server { type Args = (); async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> { Ok(Self) } }
/// # impl Handler<Connect> for Server { type Result = u64; fn handle(&mut self, _: Connect, _: &mut Context<Self>) -> u64 { 1 } }
/// # bird!(Server as "server" { Connect });
/// # impl Handler<Line> for Session { type Result = (); fn handle(&mut self, _: Line, _: &mut Context<Self>) {} }
/// use flock_actix::recipient::register;
///
/// struct Session {
///     id: u64,
///     server: BirdRef<Server>,
/// }
///
/// impl Actor for Session {
///     type Context = Context<Self>;
///     fn started(&mut self, ctx: &mut Context<Self>) {
///         register(ctx, &self.server, |_, me| Connect(me), |session, id| session.id = id);
///     }
/// }
/// # fn main() {}
/// ```
///
/// **The actor is never registered twice.** Each call has a new recipient, and the earlier one is disconnected first. So
/// the bird's handler may hand out a new id each time. But its other effects repeat, such as a notice to a room. A
/// [`monitor`](super::monitor()) lets the bird forget the earlier recipients.
///
/// - The actor handles nothing else until the call has ended, as with `ctx.wait`.
/// - A call that fails is logged, and repeated within a second. The pause doubles with each further failure, up to 15 s,
///   and differs between actors. That goes on while the bird doesn't exist.
/// - An idle end is a loss, too. So a bird that starts on demand wakes again at once.
/// - The recipient ends with the actor, or when you pass the returned handle to `ctx.cancel_future`. It isn't equal to
///   `ctx.address().recipient()`.
/// - Its `try_send` is a `do_send`, on any nest. So a burst of messages after a freeze doesn't make the bird drop the
///   actor. As with actix's `do_send`, nothing limits what a bird on the actor's own nest puts into its mailbox.
pub fn register<A, C, B, M, R>(
    ctx: &mut C,
    bird: &BirdRef<B>,
    message: impl Fn(&mut A, Recipient<R>) -> M + 'static,
    on_answer: impl Fn(&mut A, M::Result) + 'static,
) -> SpawnHandle
where
    A: Actor<Context = C> + Handler<R>,
    C: AsyncContext<A> + ToEnvelope<A, R>,
    B: Hears<M>,
    M: Wire,
    R: Wire,
{
    let flock = bird.to.home().and_then(|plane| Flock::of(plane));
    let losses = flock.map(|flock| {
        LossWatches::subscribe(&flock.parts().core, flock.plane(), bird.name().clone())
    });
    let registration = Rc::new(Registration {
        bird: bird.clone(),
        message: Box::new(message),
        on_answer: Box::new(on_answer),
        actor: Arc::new(LocalTarget {
            actor: ctx.address().recipient(),
            runtime: Handle::current(),
        }),
        proxy: RefCell::default(),
        backoff: Cell::new(BACKOFF),
        pause: Cell::default(),
    });
    ctx.wait(registration.attempt());
    ctx.spawn(Renewals { registration, losses, retry: None })
}

type MakeMessage<A, R, M> = Box<dyn Fn(&mut A, Recipient<R>) -> M>;
type LocalProxy<R> = Arc<Proxy<Arc<LocalTarget<R>>>>;
type OnAnswer<A, R> = Box<dyn Fn(&mut A, R)>;

struct Registration<A, B, M: Wire, R: Wire> {
    bird: BirdRef<B>,
    message: MakeMessage<A, R, M>,
    on_answer: OnAnswer<A, M::Result>,
    actor: Arc<LocalTarget<R>>,
    /// Stands behind the recipient of the latest attempt.
    proxy: RefCell<Option<LocalProxy<R>>>,
    backoff: Cell<Backoff>,
    /// The pause before the next attempt, from a failure until that pause begins.
    pause: Cell<Option<Duration>>,
}

impl<A: Actor, B: Hears<M>, M: Wire, R: Wire> Registration<A, B, M, R> {
    /// Does nothing further once the registration is cancelled.
    fn attempt(self: &Rc<Self>) -> LocalBoxActorFuture<A, ()> {
        let (before, after) = (Rc::downgrade(self), Rc::downgrade(self));
        let call = fut::ready(()).then(move |(), actor: &mut A, _| {
            let call = before.upgrade().map(|this| {
                let proxy = Proxy::new(this.actor.clone());
                let recipient = proxy.recipient();
                this.proxy.replace(Some(proxy));
                this.bird.send((this.message)(actor, recipient))
            });
            fut::wrap_future(async { Some(call?.await) })
        });
        Box::pin(call.map(move |answer, actor, _| match after.upgrade().zip(answer) {
            Some((this, Ok(answer))) => {
                this.backoff.set(BACKOFF);
                (this.on_answer)(actor, answer);
            }
            Some((this, Err(error))) => this.on_failure(&error),
            None => {}
        }))
    }

    fn on_failure(&self, error: &CallError) {
        // Without jitter, the actors that have failed together would all try again together.
        let jitter =
            self.bird.to.home().map_or(0, |plane| {
                plane.settings.system_clock.host.seed(self.bird.name().as_str())
            });
        let mut backoff = self.backoff.get();
        self.pause.set(Some(backoff.advance_with_jitter(jitter)));
        self.backoff.set(backoff);
        let text = format_args!("an actor couldn't register with {}: {error}", self.bird.name());
        match self.bird.to.home() {
            Some(plane) => warn(plane, &text),
            None => tracing::warn!("{text}"),
        }
    }
}

/// Begins an attempt after each loss and each failure. It owns the registration.
struct Renewals<A, B, M: Wire, R: Wire> {
    registration: Rc<Registration<A, B, M, R>>,
    /// `None` if the nest is shut down, so that no attempt can succeed.
    losses: Option<Losses>,
    retry: Option<Pin<Box<Sleep>>>,
}

impl<A, B, M: Wire, R: Wire> Renewals<A, B, M, R> {
    fn is_due(&mut self, task: &mut Context<'_>) -> bool {
        if let Some(pause) = self.registration.pause.take() {
            self.retry = Some(Box::pin(sleep(pause)));
        }
        let mut is_due =
            self.retry.as_mut().is_some_and(|retry| retry.as_mut().poll(task).is_ready());
        while let Some(losses) = &mut self.losses {
            match Pin::new(losses).poll_next(task) {
                Poll::Ready(Some(_)) => is_due = true,
                Poll::Ready(None) => self.losses = None,
                Poll::Pending => return is_due,
            }
        }
        false
    }
}

impl<A, B, M, R> ActorFuture<A> for Renewals<A, B, M, R>
where
    A: Actor<Context: AsyncContext<A>>,
    B: Hears<M>,
    M: Wire,
    R: Wire,
{
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        _: &mut A,
        ctx: &mut A::Context,
        task: &mut Context<'_>,
    ) -> Poll<()> {
        let this = self.get_mut();
        if this.is_due(task) {
            this.retry = None;
            // actix polls this future again when that one has finished.
            ctx.wait(this.registration.attempt());
        }
        Poll::Pending
    }
}

/// Passes a proxy's messages to an actor in this process.
struct LocalTarget<M: Wire> {
    actor: Recipient<M>,
    /// The actor's own, which runs as long as an answer can come.
    runtime: Handle,
}

impl<M: Wire> Forward<M> for Arc<LocalTarget<M>> {
    type Sender = ();

    fn sender() {}

    fn forward(&self, (): (), message: M, answer: Option<OneshotSender<M::Result>>) {
        let Some(mut answer) = answer else { return self.actor.do_send(message) };
        // actix takes the first message of a new clone even if the mailbox is full, so the order is kept.
        let request = self.actor.clone().send(message);
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                result = request => drop(result.map(|result| answer.send(result))),
                // As in actix, a message whose request is dropped isn't handled.
                () = answer.closed() => {}
            }
        });
    }
}
