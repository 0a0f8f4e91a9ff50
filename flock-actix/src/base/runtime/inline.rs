//! Runs a short future without a task: the thread that wakes it polls it at once. That saves the wake-up of
//! another thread, which takes longer than all else in a call.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};

use tokio::task::{Unconstrained, unconstrained};

use crate::base::runtime::lock;
use crate::base::runtime::panics::caught;
use crate::base::runtime::pending_wakes::PendingWakes;

/// Polls `future` now, and again whenever it is woken. It lives as long as something holds its waker.
///
/// It runs on any thread, and within any code that wakes it. So it must use no timer and no socket, and take no lock
/// that this code may hold.
pub(crate) fn spawn(future: impl Future<Output = ()> + Send + Unpin + 'static) {
    // tokio's budget belongs to the task that happens to run.
    let future = Mutex::new(Some(unconstrained(future)));
    Arc::new(Inline { future, wakes: PendingWakes::default() }).wake();
}

struct Inline<F> {
    /// `None` once it has ended.
    future: Mutex<Option<Unconstrained<F>>>,
    wakes: PendingWakes,
}

impl<F: Future<Output = ()> + Send + Unpin + 'static> Wake for Inline<F> {
    fn wake(self: Arc<Self>) {
        if !self.wakes.claim() {
            return;
        }
        let waker = Waker::from(self.clone());
        let mut slot = lock(&self.future);
        while let Some(future) = &mut *slot {
            let seen = self.wakes.seen();
            // A panic must not reach the code that has woken the future. The panic hook has reported it.
            let polled = caught(|| Pin::new(future).poll(&mut Context::from_waker(&waker)));
            if !polled.is_ok_and(|polled| polled.is_pending()) {
                let _ = caught(|| *slot = None);
            } else if self.wakes.try_release(seen) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;
    use std::thread;

    use tokio::sync::oneshot;

    use super::spawn;

    #[test]
    fn a_future_goes_on_in_the_thread_that_wakes_it() {
        let (wake, woken) = oneshot::channel::<()>();
        let (tell, mut told) = oneshot::channel();
        spawn(Box::pin(async move {
            let _ = woken.await;
            let _ = tell.send(thread::current().id());
        }));
        let waking = thread::spawn(move || wake.send(()));
        let id = waking.thread().id();
        assert_eq!(waking.join().ok(), Some(Ok(())));
        assert_eq!(told.try_recv(), Ok(id));
    }

    #[test]
    fn a_future_that_wakes_itself_is_polled_again_and_its_panic_ends_only_itself() {
        let (held, mut dropped) = oneshot::channel::<()>();
        let mut polls = 0;
        spawn(poll_fn(move |cx| {
            let _held = &held;
            polls += 1;
            assert!(polls < 3, "a planned panic");
            cx.waker().wake_by_ref();
            Poll::Pending
        }));
        assert_eq!(dropped.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
