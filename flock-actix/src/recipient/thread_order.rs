//! Keeps the messages of one thread in order, also if they go through several proxies.
//!
//! A sender normally forwards its own message. But if another thread is just emptying that proxy, it takes the message
//! along, and the sender returns early. Its next message, through another proxy of the same actor, could overtake the
//! first. So a thread waits until its previous message is forwarded. That takes as long as encoding a few messages.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The other thread runs the user's `Serialize`, which might wait for this one.
const MAX_WAIT: Duration = Duration::from_secs(1);

thread_local! {
    /// Each unforwarded message of this thread holds a clone.
    static UNFORWARDED: Arc<()> = Arc::default();
    static IS_FORWARDING: Cell<bool> = const { Cell::new(false) };
}

/// Delays the next message of its thread, until it is dropped.
pub(super) struct Unforwarded {
    _count: Option<Arc<()>>,
}

pub(super) fn after_previous() -> Unforwarded {
    let count = UNFORWARDED.try_with(|count| {
        if Arc::strong_count(count) > 1 && !IS_FORWARDING.get() {
            let began = Instant::now();
            while Arc::strong_count(count) > 1 && began.elapsed() < MAX_WAIT {
                std::thread::yield_now();
            }
        }
        count.clone()
    });
    Unforwarded { _count: count.ok() }
}

/// A message's `Serialize` or `drop` may send another one, which must not wait for the first.
pub(super) fn forwarding(forward: impl FnOnce()) {
    let outer = IS_FORWARDING.replace(true);
    forward();
    IS_FORWARDING.set(outer);
}
