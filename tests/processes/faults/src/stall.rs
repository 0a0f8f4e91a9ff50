//! Holds up a nest's control thread, so that the birds run first after a freeze. The scheduler may
//! choose that order, too, but rarely does.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use flock_actix::Flock;
use tokio::time::sleep;

/// How long the birds run alone.
const HEAD_START: Duration = Duration::from_millis(500);

const LOOK_EVERY: Duration = Duration::from_millis(5);

static IS_STALLED: AtomicBool = AtomicBool::new(false);

/// A waker that blocks its caller until [`end`].
struct Stall;

impl Wake for Stall {
    fn wake(self: Arc<Self>) {
        IS_STALLED.store(true, Ordering::SeqCst);
        while IS_STALLED.load(Ordering::SeqCst) {
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

pub(crate) async fn begin(flock: &Flock) {
    let waker = Waker::from(Arc::new(Stall));
    while !IS_STALLED.load(Ordering::SeqCst) {
        // The control thread answers this, and calls the waker unless it is faster than the poll.
        let mut question = pin!(flock.nests());
        let is_open = question.as_mut().poll(&mut Context::from_waker(&waker)).is_pending();
        while is_open && !IS_STALLED.load(Ordering::SeqCst) {
            sleep(LOOK_EVERY).await;
        }
    }
}

pub(crate) async fn end() {
    sleep(HEAD_START).await;
    IS_STALLED.store(false, Ordering::SeqCst);
}
