//! Guards that keep a bird from becoming idle.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// A handle that lets a bird suspend its idle timeout. Get it from
/// [`Hatching::awake`](crate::Hatching::awake), and store it in the bird.
#[derive(Clone, Debug)]
pub struct Awake(pub(super) Weak<AtomicBool>);

impl Awake {
    /// Keeps the bird from [becoming idle](crate::Builder::idle_after) until the guard is dropped.
    /// The bird can still move, crash or be stopped.
    pub fn keep(&self) -> KeepAwake {
        KeepAwake { _count: self.0.upgrade() }
    }

    /// Restarts the bird's idle time, as a call does. Flock doesn't see messages to the actor's `Addr`
    /// or the items of its streams, so call this in their handlers.
    pub fn touch(&self) {
        if let Some(is_touched) = self.0.upgrade() {
            is_touched.store(true, Ordering::Relaxed);
        }
    }
}

/// A guard that keeps a bird awake. Dropping the guard lets the bird become idle again. See
/// [`Awake::keep`] and [`BirdRef::keep_awake`](crate::BirdRef::keep_awake).
#[derive(Clone, Debug)]
#[must_use = "the bird is kept awake only while this guard exists"]
pub struct KeepAwake {
    pub(crate) _count: Option<Arc<AtomicBool>>,
}
