//! Tells a nest's server-sent events and sockets to end, because its web server shuts down.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;

use slab::Slab;
use tokio::sync::watch;

use crate::base::runtime::lock;

#[derive(Default)]
pub(crate) struct Streams {
    must_end: AtomicBool,
    wakers: Mutex<Slab<Waker>>,
    pub(crate) open_sockets: SocketCounter,
    /// The sockets that run the commands of a client that has left.
    pub(crate) finishing_sockets: SocketCounter,
}

impl Streams {
    pub(super) fn have_ended(&self) -> bool {
        self.must_end.load(Ordering::SeqCst)
    }

    /// Ends all streams, also those that begin later.
    pub(crate) fn end(&self) {
        self.must_end.store(true, Ordering::SeqCst);
        let wakers: Vec<_> = lock(&self.wakers).iter().map(|(_, waker)| waker.clone()).collect();
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Tells one stream when it must end. This isn't a `Notify`, which would take a lock of the whole nest for each
/// event of each stream.
pub(crate) struct StreamEnd {
    streams: Arc<Streams>,
    /// The key of its waker, and a copy of that.
    entry: Option<(usize, Waker)>,
}

impl StreamEnd {
    pub(crate) fn of(streams: &Arc<Streams>) -> Self {
        Self { streams: streams.clone(), entry: None }
    }

    /// Whether the stream must end. If not, it is woken when that changes.
    pub(crate) fn is_due(&mut self, waker: &Waker) -> bool {
        if !self.entry.as_ref().is_some_and(|(_, known)| known.will_wake(waker)) {
            self.remove();
            self.entry = Some((lock(&self.streams.wakers).insert(waker.clone()), waker.clone()));
        }
        self.streams.must_end.load(Ordering::SeqCst)
    }

    fn remove(&mut self) {
        if let Some((key, _)) = self.entry.take() {
            lock(&self.streams.wakers).remove(key);
        }
    }
}

impl Drop for StreamEnd {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Counts sockets, and lets a shutdown wait until there are none.
#[derive(Default)]
pub(crate) struct SocketCounter(watch::Sender<()>);

/// A socket is counted until this is dropped.
#[cfg(feature = "ws")]
pub(crate) struct SocketGuard {
    _receiver: watch::Receiver<()>,
}

impl SocketCounter {
    #[cfg(feature = "ws")]
    pub(crate) fn enter(&self) -> SocketGuard {
        SocketGuard { _receiver: self.0.subscribe() }
    }

    #[cfg(feature = "metrics")]
    pub(crate) fn count(&self) -> usize {
        self.0.receiver_count()
    }

    pub(crate) async fn until_none(&self) {
        self.0.closed().await;
    }
}
