//! The mailbox of a nest's [`Router`]. A sender on an actix thread empties it itself, so that no other thread has to
//! wake up for its message.
//!
//! actix calls the mailbox's waker on the sender's thread, and the waker runs the handlers. An actor on the data thread
//! does that for all other senders, and takes over when many messages wait. Only one thread at a time runs handlers, and
//! all use the router's lane. So messages leave in the order in which they have entered the mailbox, whoever has sent them.
//!
//! A program may give the router handlers of its own. These belong on the data thread, but actix hides the type of a
//! waiting message. So a sender runs handlers only if it has just made a `Call` or a `Cast`. If one of them then uses
//! its context or panics, the data thread handles all further messages.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::task::{self, Poll, Wake, Waker};

use actix::dev::channel::{AddressReceiver, channel};
use actix::dev::{Envelope, EnvelopeProxy};
use actix::{ActorFuture, Addr, Arbiter, AsyncContext, Context};
use futures_core::Stream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::base::runtime::panics::caught;
use crate::base::runtime::pending_wakes::PendingWakes;
use crate::base::runtime::threads::{self, Executors, Threads};
use crate::base::runtime::{lock, persistent_actor, tasks};
use crate::engine::calls::deferred_casts::send_now;
use crate::engine::calls::interception;
use crate::engine::calls::restriction;
use crate::engine::calls::router::spare_context::SpareContext;
use crate::engine::flock::router::{CAPACITY, Router};

/// A thread handles at most this many messages before it goes back to its own work.
const MESSAGES_AT_ONCE: usize = 64;

thread_local! {
    /// Whether this thread has made a `Call` or a `Cast` since it last woke a mailbox.
    static HAS_MADE_MESSAGE: Cell<bool> = const { Cell::new(false) };
}

struct Mailbox {
    receiver: Mutex<AddressReceiver<Router>>,
    waker: Waker,
    /// The thread that claims these may hand its responsibility over to the data thread.
    wakes: PendingWakes,
    /// Makes the data thread responsible.
    hand_over: mpsc::UnboundedSender<()>,
    needs_data_thread: AtomicBool,
    executors: Executors,
}

/// The address closes when the data thread ends.
pub(crate) fn start(threads: &Threads) -> Addr<Router> {
    let (address, receiver) = channel(CAPACITY);
    let (hand_over, handed_over) = mpsc::unbounded_channel();
    let mailbox = Arc::new_cyclic(|mailbox| Mailbox {
        receiver: Mutex::new(receiver),
        waker: Arc::new(MailboxWaker(mailbox.clone())).into(),
        wakes: PendingWakes::claimed(),
        hand_over,
        needs_data_thread: AtomicBool::new(false),
        executors: threads.executors.clone(),
    });
    threads.data.run(move || {
        let mut context = Context::new();
        context.spawn(OnDataThread { mailbox, handed_over, is_responsible: true });
        tasks::spawn_local(persistent_actor::run(context.into_future(Router::default())));
    });
    Addr::new(address)
}

#[inline]
pub(super) fn note_new_message() {
    HAS_MADE_MESSAGE.set(true);
}

struct OnDataThread {
    mailbox: Arc<Mailbox>,
    handed_over: mpsc::UnboundedReceiver<()>,
    is_responsible: bool,
}

impl ActorFuture<Router> for OnDataThread {
    type Output = ();

    fn poll(
        mut self: Pin<&mut Self>,
        router: &mut Router,
        context: &mut Context<Router>,
        cx: &mut task::Context<'_>,
    ) -> Poll<()> {
        while self.is_responsible || self.handed_over.poll_recv(cx).is_ready() {
            self.is_responsible = !self.mailbox.handle_some(|envelope| {
                handle(envelope, router, context);
                !context.waiting()
            });
            if self.is_responsible {
                cx.waker().wake_by_ref();
                break;
            }
        }
        Poll::Pending
    }
}

struct MailboxWaker(Weak<Mailbox>);

impl Wake for MailboxWaker {
    fn wake(self: Arc<Self>) {
        let Some(mailbox) = self.0.upgrade() else { return };
        mailbox.executors.note_router_sender();
        let may_handle = mailbox.may_handle_here();
        if mailbox.wakes.claim()
            && !(may_handle && mailbox.handle_some(|envelope| mailbox.handle_here(envelope)))
        {
            // The error means that the data thread has ended.
            let _ = mailbox.hand_over.send(());
        }
    }
}

impl Mailbox {
    fn may_handle_here(&self) -> bool {
        let is_actix = || Handle::try_current().is_ok() && Arbiter::try_current().is_some();
        // The rules of a transaction or of a socket's command must not apply to the messages of other senders.
        HAS_MADE_MESSAGE.replace(false)
            && !self.needs_data_thread.load(SeqCst)
            && is_actix()
            && !restriction::applies()
            && interception::current().is_none()
    }

    /// Handles messages for as long as `handle` returns `true`. Returns whether the mailbox is empty. If so, this
    /// thread is no longer responsible for it.
    fn handle_some(&self, mut handle: impl FnMut(Envelope<Router>) -> bool) -> bool {
        let mut receiver = lock(&self.receiver);
        let cx = &mut task::Context::from_waker(&self.waker);
        threads::in_router_lane(|| {
            for _ in 0..MESSAGES_AT_ONCE {
                let seen = self.wakes.seen();
                if let Poll::Ready(Some(envelope)) = Pin::new(&mut *receiver).poll_next(cx) {
                    if !handle(envelope) {
                        break;
                    }
                } else if self.wakes.try_release(seen) {
                    return true;
                }
            }
            false
        })
    }

    /// Returns whether this sender may handle further messages.
    fn handle_here(&self, envelope: Envelope<Router>) -> bool {
        let mut spare = SpareContext::take();
        // The message may be another sender's, so the turn that runs on this thread must not hold it.
        let has_returned =
            send_now(|| handle(envelope, &mut Router::default(), &mut spare.context));
        let used = spare.put_back();
        if has_returned && used.is_none() {
            return true;
        }
        self.needs_data_thread.store(true, SeqCst);
        if let Some(context) = used {
            survive(|| _ = tasks::spawn_local(context.into_future(Router::default())));
        }
        false
    }
}

/// Returns `false` after a panic.
fn handle(
    mut envelope: Envelope<Router>,
    router: &mut Router,
    context: &mut Context<Router>,
) -> bool {
    survive(move || envelope.handle(router, context))
}

fn survive(run: impl FnOnce()) -> bool {
    let log = |panic: &String| {
        tracing::error!("a handler of the router {panic}; the router keeps running")
    };
    caught(run).inspect_err(log).is_ok()
}
