//! Handlers run in the bird's own task, even if the caller is on the same thread.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::time::Duration;

use crate::tests::birds::*;
use crate::tests::fake::*;
use crate::tests::nested_calls::{Hook, Runner, hook};

tokio::task_local! {
    static CALLER: &'static str;
}

thread_local! {
    static SEEN: Cell<Option<&'static str>> = const { Cell::new(Some("no handler ran")) };
    static COUNT: RefCell<u32> = const { RefCell::new(0) };
}

#[actix::test]
async fn a_handler_does_not_see_the_callers_task_locals() {
    let nest = alone();
    let runner = nest.start::<Runner>("own-locals", "own-locals".into()).await;
    let made = nest.on_bird_thread(async move {
        hook(|_| SEEN.set(CALLER.try_get().ok()));
        let answer = CALLER.scope("the caller", runner.send(Hook)).await;
        (answer, SEEN.get())
    });
    assert_eq!(made.await, (Ok(()), None));
}

#[actix::test]
async fn a_handler_can_borrow_data_that_the_caller_borrowed_while_sending() {
    let nest = alone();
    let runner = nest.start::<Runner>("own-borrows", "own-borrows".into()).await;
    let made = nest.on_bird_thread(async move {
        hook(|_| COUNT.with_borrow_mut(|count| *count += 1));
        let mut call = runner.send(Hook);
        // The first poll sends the message while this task borrows `COUNT`. If the handler ran
        // within this poll, its own borrow would panic.
        let answer = poll_fn(|cx| COUNT.with_borrow_mut(|_| Pin::new(&mut call).poll(cx))).await;
        (answer, COUNT.take())
    });
    assert_eq!(made.await, (Ok(()), 1));
    assert_eq!(nest.crashes("own-borrows"), 0);
}

#[actix::test]
async fn a_callers_timeout_ends_a_call_whose_answer_comes_late() {
    let (nest, wren) = lone_probe("own-timeout").await;
    let plane = nest.plane.clone();
    let made = nest.on_bird_thread(async move {
        let call = wren.send(Later("own-timeout".into()));
        let late = tokio::time::timeout(Duration::from_millis(10), call).await;
        (late.is_err(), plane.pending_calls().len(), wren.send(Add(1)).await)
    });
    assert_eq!(made.await, (true, 0, Ok(1)));
}
