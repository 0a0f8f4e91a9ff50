//! The members of the flock as the core has last published them, and this nest's own id.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::{ArcSwap, Guard};
use flock_proto::{NestId, View};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::base::runtime::lock;

pub(crate) struct Members {
    view: ArcSwap<View>,
    changes: Notify,
    me: AtomicU64,
    /// Former ids of this nest. Calls made under these ids still get their answers.
    former: Mutex<Vec<NestId>>,
}

impl Members {
    pub(super) fn new(view: Arc<View>) -> Self {
        Self {
            me: AtomicU64::new(view.me().0),
            view: ArcSwap::new(view),
            changes: Notify::new(),
            former: Mutex::default(),
        }
    }

    /// Returns the previous view.
    pub(super) fn replace(&self, view: Arc<View>) -> Arc<View> {
        let before = self.view.swap(view);
        self.changes.notify_waiters();
        before
    }

    /// Resolves at the first new view after this call, even if it is polled only later.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changes.notified()
    }

    /// Like [`Self::view`], but cheaper if the result is dropped soon.
    #[inline]
    pub(super) fn load(&self) -> Guard<Arc<View>> {
        self.view.load()
    }

    /// The id of this nest's current incarnation.
    #[inline]
    pub(crate) fn me(&self) -> NestId {
        NestId(self.me.load(Ordering::Acquire))
    }

    /// Whether `id` is this nest's current id or one of its former ids.
    ///
    /// A former id doesn't count if it now belongs to another member. This can happen after an id
    /// collision: this nest picks a new id, and the other nest keeps the old one.
    #[inline]
    pub(crate) fn is_me(&self, id: NestId) -> bool {
        id == self.me() || self.was_me(id)
    }

    fn was_me(&self, id: NestId) -> bool {
        // Checks the view first to avoid the lock: `id` nearly always belongs to another member.
        let view = self.view.load();
        (view.me() == id || view.member(id).is_none()) && lock(&self.former).contains(&id)
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    pub(crate) fn renamed(&self, id: NestId) {
        let before = self.me.swap(id.0, Ordering::AcqRel);
        lock(&self.former).push(NestId(before));
    }
}
