//! Stands for an actor on another nest.
//!
//! Only an actix mailbox can be behind a `Recipient`, so a proxy has one. But no task reads it. actix calls the
//! mailbox's waker on the sender's thread, and the waker itself encodes the message and queues it for the other nest.
//! So a proxy costs little memory, and nothing piles up in its mailbox.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};

use actix::dev::channel::{AddressReceiver, channel};
use actix::dev::{Envelope, EnvelopeProxy, OneshotSender, ToEnvelope};
use actix::{Actor, ActorContext, ActorState, Addr, Handler, MessageResult, Recipient};
use flock_proto::NestName;
use futures_core::Stream;

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::endpoints::Caller;
use crate::cluster::delivery::recipients::registry::Connection;
use crate::cluster::delivery::recipients::wire::{Address, Failure, Id, Outcome, Question, Target};
use crate::cluster::delivery::recipients::{self, lose_cast, warn};
use crate::engine::bird::Wire;
use crate::recipient::local_actor::encode;
use crate::recipient::thread_order::{self, Unforwarded};

pub(super) fn new<M: Wire>(plane: &Arc<DataPlane>, to: &Address) -> (Recipient<M>, Connection) {
    // The capacity 0 means no limit.
    let (sender, mailbox) = channel::<RemoteActor>(0);
    let proxy = Arc::new_cyclic(|proxy| Proxy {
        actor: RemoteActor { plane: Arc::downgrade(plane), nest: to.0.clone(), id: to.1 },
        mailbox: Mutex::new(mailbox),
        waker: Arc::new(ProxyWaker(proxy.clone())).into(),
        wakes: AtomicUsize::new(0),
    });
    // This registers the waker.
    proxy.forward();
    (Addr::new(sender).recipient(), proxy)
}

struct Proxy {
    actor: RemoteActor,
    mailbox: Mutex<AddressReceiver<RemoteActor>>,
    waker: Waker,
    /// The calls of `forward` that aren't served yet. The thread that raises this from 0 serves them all.
    wakes: AtomicUsize,
}

impl Proxy {
    fn forward(&self) {
        if self.wakes.fetch_add(1, SeqCst) > 0 {
            return;
        }
        let mut actor = self.actor.clone();
        loop {
            let served = self.wakes.load(SeqCst);
            while let Poll::Ready(Some(mut envelope)) = self.next() {
                thread_order::forwarding(|| envelope.handle(&mut actor, &mut ProxyContext));
            }
            if self.wakes.fetch_sub(served, SeqCst) == served {
                return;
            }
        }
    }

    fn next(&self) -> Poll<Option<Envelope<RemoteActor>>> {
        Pin::new(&mut *lock(&self.mailbox)).poll_next(&mut Context::from_waker(&self.waker))
    }
}

struct ProxyWaker(Weak<Proxy>);

impl Wake for ProxyWaker {
    fn wake(self: Arc<Self>) {
        if let Some(proxy) = self.0.upgrade() {
            proxy.forward();
        }
    }
}

#[derive(Clone)]
struct RemoteActor {
    plane: Weak<DataPlane>,
    nest: NestName,
    id: Id,
}

impl Actor for RemoteActor {
    type Context = ProxyContext;
}

// `Addr::recipient` requires this.
impl<M: Wire> Handler<M> for RemoteActor {
    type Result = MessageResult<M>;

    fn handle(&mut self, _: M, _: &mut ProxyContext) -> Self::Result {
        unreachable!("the envelopes of `ProxyContext` call no handler")
    }
}

struct ProxyContext;

impl ActorContext for ProxyContext {
    fn stop(&mut self) {}

    fn terminate(&mut self) {}

    fn state(&self) -> ActorState {
        ActorState::Running
    }
}

impl<M: Wire> ToEnvelope<RemoteActor, M> for ProxyContext {
    fn pack(message: M, answer: Option<OneshotSender<M::Result>>) -> Envelope<RemoteActor> {
        let _order = thread_order::after_previous();
        Envelope::with_proxy(Box::new(Outgoing { _order, message: Some(message), answer }))
    }
}

struct Outgoing<M: Wire> {
    _order: Unforwarded,
    message: Option<M>,
    answer: Option<OneshotSender<M::Result>>,
}

impl<M: Wire> EnvelopeProxy<RemoteActor> for Outgoing<M> {
    fn handle(&mut self, actor: &mut RemoteActor, _: &mut ProxyContext) {
        let Some(plane) = actor.plane.upgrade() else { return };
        let Some(message) = self.message.take() else { return };
        let to = Target::Actor(actor.id);
        match (encode(&plane, message), self.answer.take()) {
            (Ok(message), None) => recipients::cast(&plane, &actor.nest, to, message),
            (Ok(message), Some(answer)) => {
                let caller = Box::new(ActixCaller::<M>(answer));
                recipients::call(&plane, &actor.nest, Question::Message(to, message, None), caller);
            }
            (Err(error), None) => lose_cast(&plane, &error),
            (Err(error), Some(_)) => warn_of_failed_call(&plane, &error),
        }
    }
}

/// Dropping this ends the call with `MailboxError::Closed`, the only failure that actix knows.
struct ActixCaller<M: Wire>(OneshotSender<M::Result>);

impl<M: Wire> Caller for ActixCaller<M> {
    fn is_waiting(&self) -> bool {
        !self.0.is_closed()
    }

    fn finish(self: Box<Self>, plane: &Arc<DataPlane>, outcome: Outcome) {
        let answer = match outcome {
            Ok(answer) => plane.decode(&answer),
            Err(Failure::Gone) => return,
            Err(Failure::Error(code, text)) => Err(CallError::from_code(code, &text)),
        };
        match answer {
            Ok(answer) => _ = self.0.send(answer),
            Err(error) => warn_of_failed_call(plane, &error),
        }
    }
}

fn warn_of_failed_call(plane: &DataPlane, error: &CallError) {
    // An interrupted actor has stopped, which is just what `Closed` says.
    if *error != CallError::Interrupted {
        warn(plane, &format_args!("a call to a recipient has ended as `Closed`: {error}"));
    }
}
