//! What Flock relies on in actix and actix-rt, although they don't document it. These tests use no code of Flock, so a
//! failure names what a new version has changed. "Dependence on actix" in `docs/internals/architecture.md` says which
//! code needs each property.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::task::{Context as TaskContext, Wake, Waker};

use actix::dev::{AsyncContextParts, ContextFut};
use actix::prelude::*;
use tokio::task::LocalSet;

#[derive(Default)]
struct Counts {
    handled: Cell<usize>,
    started: Cell<usize>,
    stopped: Cell<usize>,
}

struct Subject(Rc<Counts>);

impl Actor for Subject {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Context<Self>) {
        self.0.started.update(|times| times + 1);
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.0.stopped.update(|times| times + 1);
    }
}

impl Supervised for Subject {}

#[derive(Message)]
#[rtype(result = "()")]
struct Ping;

impl Handler<Ping> for Subject {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Context<Self>) {
        self.0.handled.update(|times| times + 1);
    }
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, SeqCst);
    }
}

/// An actor that only the test polls. It has started, and has a future that never ends, as a bird has its pump.
struct Polled {
    actor: ContextFut<Subject, Context<Subject>>,
    counts: Rc<Counts>,
    wakes: Arc<Wakes>,
    endless: SpawnHandle,
}

impl Polled {
    fn new() -> Self {
        let counts = Rc::<Counts>::default();
        let mut actor = Context::new().into_future(Subject(counts.clone()));
        let endless = actor.ctx().spawn(fut::wrap_future(std::future::pending()));
        let mut polled = Self { actor, counts, wakes: Arc::default(), endless };
        polled.poll();
        polled
    }

    fn poll(&mut self) {
        let waker = Waker::from(self.wakes.clone());
        let _ = Pin::new(&mut self.actor).poll(&mut TaskContext::from_waker(&waker));
    }

    /// Whether the task was woken since the last call.
    fn was_woken(&self) -> bool {
        self.wakes.0.swap(0, SeqCst) > 0
    }

    fn ctx(&mut self) -> &mut Context<Subject> {
        self.actor.ctx()
    }
}

#[test]
fn a_poll_that_leaves_messages_wakes_its_task_and_an_idle_poll_does_not() {
    let mut subject = Polled::new();
    let address = subject.actor.address();
    (0..10_000).for_each(|_| address.do_send(Ping));
    while subject.was_woken() {
        subject.poll();
    }
    assert_eq!(subject.counts.handled.get(), 10_000);
    subject.poll();
    assert!(!subject.was_woken());
}

#[test]
fn a_new_address_takes_one_message_and_a_second_only_below_the_capacity() {
    for (capacity, takes_second) in [(1, false), (4, false), (5, true), (0, true)] {
        let mut subject = Polled::new();
        assert_eq!(subject.ctx().parts().capacity(), 16);
        (0..3).for_each(|_| subject.actor.address().do_send(Ping));
        subject.ctx().set_mailbox_capacity(capacity);
        let recipient = subject.actor.address().recipient();
        let _first = recipient.send(Ping);
        assert_eq!(recipient.try_send(Ping).is_ok(), takes_second, "{capacity}");
        subject.poll();
        assert_eq!(subject.counts.handled.get(), 4 + usize::from(takes_second));
    }
}

#[test]
fn a_message_whose_request_is_dropped_is_skipped() {
    let mut subject = Polled::new();
    drop(subject.actor.address().send(Ping));
    subject.actor.address().do_send(Ping);
    subject.poll();
    assert_eq!(subject.counts.handled.get(), 1);
}

#[test]
fn a_send_and_the_drop_of_the_last_address_call_the_waker_at_once() {
    let mut subject = Polled::new();
    let address = subject.actor.address();
    address.do_send(Ping);
    assert!(subject.was_woken());
    subject.poll();
    drop(address.clone());
    assert!(!subject.was_woken() && subject.ctx().connected());
    drop(address);
    assert!(subject.was_woken() && !subject.ctx().connected());
}

#[test]
fn a_weak_sender_upgrades_for_as_long_as_the_mailbox_exists() {
    let (sender, mailbox) = actix::dev::channel::channel::<Subject>(1);
    let weak = sender.downgrade();
    drop(sender);
    assert!(!mailbox.connected() && weak.upgrade().is_some());
    drop(mailbox);
    assert!(weak.upgrade().is_none());
}

#[test]
fn handles_count_each_spawn_and_each_notify() {
    let mut subject = Polled::new();
    assert_eq!(subject.endless, SpawnHandle::default().next());
    subject.ctx().notify(Ping);
    assert_eq!(subject.ctx().spawn(fut::ready(())).into_usize(), 3);
}

#[test]
fn the_context_shows_whether_a_wait_is_queued_has_begun_or_is_over() {
    let mut subject = Polled::new();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    subject.ctx().wait(fut::wrap_future(async { _ = ended.await }));
    assert!(subject.ctx().waiting());
    subject.poll();
    assert!(!subject.ctx().waiting());
    assert_ne!(subject.ctx().handle(), SpawnHandle::default());
    drop(end);
    subject.poll();
    assert_eq!(subject.ctx().handle(), SpawnHandle::default());
}

#[test]
fn a_queued_wait_sees_the_first_future_which_then_changes_places_with_the_last() {
    let mut subject = Polled::new();
    let [_, last] = [(); 2].map(|()| subject.ctx().spawn(fut::wrap_future(std::future::pending())));
    subject.poll();
    let seen = Rc::new(RefCell::new(Vec::new()));
    for _ in 0..2 {
        let seen = seen.clone();
        let note = move |(), _: &mut Subject, ctx: &mut Context<Subject>| {
            seen.borrow_mut().push(ctx.handle());
        };
        subject.ctx().wait(fut::ready(()).map(note));
        subject.poll();
    }
    assert_eq!(*seen.borrow(), [subject.endless, last]);
}

#[test]
fn no_future_runs_before_the_waits_of_the_start_are_over() {
    let mut actor = Context::new().into_future(Subject(Rc::default()));
    let has_run = Rc::new(Cell::new(false));
    let note = has_run.clone();
    actor.ctx().spawn(fut::wrap_future(async move { note.set(true) }));
    actor.ctx().wait(fut::wrap_future(std::future::pending()));
    let _ = Pin::new(&mut actor).poll(&mut TaskContext::from_waker(Waker::noop()));
    assert!(!has_run.get());
}

#[test]
fn a_dropped_context_runs_its_hooks_unless_it_was_terminated() {
    for (is_terminated, stops) in [(false, 1), (true, 0)] {
        let mut subject = Polled::new();
        if is_terminated {
            subject.ctx().terminate();
        }
        drop(subject.actor);
        assert_eq!(subject.counts.stopped.get(), stops);
    }
}

#[test]
fn a_restart_keeps_the_mailbox_and_only_the_context_knows_that_the_actor_has_started() {
    for (keeps_context, starts) in [(false, 2), (true, 1)] {
        let mut subject = Polled::new();
        let address = subject.actor.address();
        address.do_send(Ping);
        let own = keeps_context.then(|| std::mem::take(subject.ctx()));
        assert!(subject.actor.restart());
        own.into_iter().for_each(|own| *subject.ctx() = own);
        subject.poll();
        assert_eq!((subject.counts.started.get(), subject.counts.handled.get()), (starts, 1));
    }
}

#[actix::test]
async fn an_actor_starts_in_the_local_set_that_was_entered_last() {
    let (tasks, counts) = (LocalSet::new(), Rc::<Counts>::default());
    let entered = tasks.enter();
    drop(Subject(counts.clone()).start());
    drop(entered);
    tokio::task::yield_now().await;
    assert_eq!(counts.started.get(), 0);
    tasks.await;
    assert_eq!(counts.started.get(), 1);
}

#[test]
fn an_arbiter_keeps_the_system_that_a_task_has_set_and_refuses_tasks_after_its_stop() {
    let other = std::thread::spawn(|| System::new().block_on(async { System::current() }));
    let other = other.join().unwrap();
    System::new().block_on(async {
        let (arbiter, (tell, told)) = (Arbiter::new(), mpsc::channel());
        let (handle, id) = (arbiter.handle(), other.id());
        handle.spawn_fn(move || System::set_current(other));
        handle.spawn_fn(move || tell.send(System::current().id()).unwrap());
        assert_eq!(told.recv(), Ok(id));
        arbiter.stop();
        arbiter.join().unwrap();
        assert!(!handle.spawn_fn(|| {}));
    });
}
