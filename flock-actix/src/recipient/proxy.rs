//! Stands behind a `Recipient` whose messages go elsewhere: to an actor on another nest, or to a bird.
//!
//! Only an actix mailbox can be behind a `Recipient`, so a proxy has one. But no task reads it. actix calls the
//! mailbox's waker on the sender's thread, and the waker itself forwards the message. So a proxy costs little memory,
//! and nothing piles up in its mailbox.

use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, Wake, Waker};

use actix::dev::channel::{AddressReceiver, channel};
use actix::dev::{Envelope, EnvelopeProxy, OneshotSender, ToEnvelope};
use actix::{Actor, ActorContext, ActorState, Addr, Handler, MessageResult, Recipient};
use futures_core::Stream;

use crate::base::runtime::lock;
use crate::base::runtime::pending_wakes::PendingWakes;
use crate::engine::bird::Wire;
use crate::engine::calls::interception;
use crate::recipient::thread_order::{self, Unforwarded};

/// Where a proxy sends its messages.
pub(super) trait Forward<M: Wire>: Clone + Send + Sync + Unpin + 'static {
    /// What the target must know about a message's sender. Another thread may forward the message.
    type Sender: Send;

    fn sender() -> Self::Sender;

    /// Dropping `answer` ends the call with `MailboxError::Closed`, the only failure that actix knows.
    fn forward(&self, sender: Self::Sender, message: M, answer: Option<OneshotSender<M::Result>>);
}

/// Dropping this disconnects its recipients.
pub(super) struct Proxy<T: Unpin + 'static> {
    actor: ProxyActor<T>,
    mailbox: Mutex<AddressReceiver<ProxyActor<T>>>,
    waker: Waker,
    wakes: PendingWakes,
    /// Set by [`Self::keep_while_used`].
    itself: OnceLock<Mutex<Option<Arc<Self>>>>,
}

impl<T: Clone + Send + Sync + Unpin + 'static> Proxy<T> {
    pub(super) fn new(target: T) -> Arc<Self> {
        // The capacity 0 means no limit.
        let (_, mailbox) = channel(0);
        let proxy = Arc::new_cyclic(|proxy| Self {
            actor: ProxyActor(target),
            mailbox: Mutex::new(mailbox),
            waker: Arc::new(ProxyWaker(proxy.clone())).into(),
            wakes: PendingWakes::default(),
            itself: OnceLock::new(),
        });
        // This registers the waker.
        proxy.forward();
        proxy
    }

    pub(super) fn recipient<M: Wire>(&self) -> Recipient<M>
    where
        T: Forward<M>,
    {
        Addr::new(lock(&self.mailbox).sender()).recipient()
    }

    /// Whether a recipient exists, or one of its messages is still being forwarded.
    pub(super) fn is_used(&self) -> bool {
        let forwards = || self.wakes.is_claimed();
        // actix may call the waker on a thread that forwards, and so holds the lock.
        forwards() || lock(&self.mailbox).connected() || forwards()
    }

    /// Keeps the proxy without an owner until its last recipient is dropped. actix calls the waker then.
    pub(super) fn keep_while_used(self: &Arc<Self>) {
        self.itself.get_or_init(|| Mutex::new(Some(self.clone())));
        self.release_if_unused();
    }

    fn release_if_unused(&self) {
        if let Some(itself) = self.itself.get()
            && !self.is_used()
        {
            lock(itself).take();
        }
    }

    fn forward(&self) {
        if !self.wakes.claim() {
            return;
        }
        let mut actor = self.actor.clone();
        loop {
            let seen = self.wakes.seen();
            while let Poll::Ready(Some(mut envelope)) = self.next() {
                thread_order::forwarding(|| envelope.handle(&mut actor, &mut ProxyContext));
            }
            if self.wakes.try_release(seen) {
                return;
            }
        }
    }

    fn next(&self) -> Poll<Option<Envelope<ProxyActor<T>>>> {
        Pin::new(&mut *lock(&self.mailbox)).poll_next(&mut Context::from_waker(&self.waker))
    }
}

struct ProxyWaker<T: Unpin + 'static>(Weak<Proxy<T>>);

impl<T: Clone + Send + Sync + Unpin + 'static> Wake for ProxyWaker<T> {
    fn wake(self: Arc<Self>) {
        if let Some(proxy) = self.0.upgrade() {
            proxy.forward();
            proxy.release_if_unused();
        }
    }
}

#[derive(Clone)]
struct ProxyActor<T>(T);

impl<T: Unpin + 'static> Actor for ProxyActor<T> {
    type Context = ProxyContext;
}

// `Addr::recipient` requires this.
impl<T: Forward<M>, M: Wire> Handler<M> for ProxyActor<T> {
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

impl<T: Forward<M>, M: Wire> ToEnvelope<ProxyActor<T>, M> for ProxyContext {
    fn pack(message: M, answer: Option<OneshotSender<M::Result>>) -> Envelope<ProxyActor<T>> {
        let _order = thread_order::after_previous();
        let message = (!interception::refuses_cast()).then(|| (T::sender(), message));
        Envelope::with_proxy(Box::new(Outgoing::<T, M> { _order, message, answer }))
    }
}

struct Outgoing<T: Forward<M>, M: Wire> {
    _order: Unforwarded,
    message: Option<(T::Sender, M)>,
    answer: Option<OneshotSender<M::Result>>,
}

impl<T: Forward<M>, M: Wire> EnvelopeProxy<ProxyActor<T>> for Outgoing<T, M> {
    fn handle(&mut self, ProxyActor(target): &mut ProxyActor<T>, _: &mut ProxyContext) {
        if let Some((sender, message)) = self.message.take() {
            // This thread may be running another sender's command.
            interception::within(None, || target.forward(sender, message, self.answer.take()));
        }
    }
}
