//! The running parts of a nest, and the order in which they shut down.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use actix::Addr;
use tokio::sync::watch;

use crate::base::runtime::threads::Threads;
use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;
use crate::cluster::transport::Links;
use crate::engine::durability::Storage;
use crate::engine::flock::leave::Leave;
use crate::engine::flock::router::Router;

/// What all handles to one nest share. It is complete before the first bird hatches.
pub(crate) struct NestParts {
    pub(crate) core: Arc<Core>,
    pub(crate) plane: Arc<DataPlane>,
    pub(crate) storage: Option<Arc<Storage>>,
    /// Weak, so that the sockets close when the nest's threads end.
    pub(crate) links: Weak<Links>,
    pub(crate) threads: Arc<Threads>,
    pub(crate) router: Addr<Router>,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) leave: Leave,
    #[cfg(feature = "http")]
    pub(crate) site: Arc<dyn HttpSite>,
    /// Lets the nest wait for its HTTP server at shutdown. The server holds a receiver, and drops
    /// it after closing its port.
    pub(crate) server: watch::Sender<()>,
}

/// The nest's HTTP site: its probes, API and live page. The module `http` implements this trait. It
/// imports `Flock` for its handlers, so this module can't import it in turn.
#[cfg(feature = "http")]
pub(crate) trait HttpSite: Send + Sync {
    /// The address of the nest's own server.
    fn address(&self) -> Option<SocketAddr>;

    /// The site's routes below `path`, for a user's app.
    fn mount(self: Arc<Self>, flock: super::Flock, path: &str) -> actix_web::Scope;
}

impl NestParts {
    /// Closes all sockets at once, ends every call and bird, and tells the threads to end.
    pub(crate) fn shut_down(&self) {
        self.close();
        self.threads.stop();
    }

    /// Like [`shut_down`](Self::shut_down), but the threads keep running.
    pub(super) fn close(&self) {
        // Close the queue first. Closing the data plane ends all birds, and if the core heard about
        // that, it would conclude that the birds had stopped themselves.
        self.core.close_inbox();
        self.plane.close();
        if let Some(links) = self.links.upgrade() {
            links.close();
        }
        self.core.events.close();
    }

    /// Shuts the nest down if a worker thread exits early, so that the core doesn't treat that
    /// thread's birds as still running. A worker exits early if a bird or service stops its actix
    /// `System` or `Arbiter`.
    pub(crate) fn end_with_its_threads(self: &Arc<Self>) {
        let Some(mut ended) = self.threads.worker_ended.clone() else { return };
        let parts = Arc::downgrade(self);
        self.threads.executors.control.spawn(async move {
            // Ignore the error: it means that all worker threads have ended.
            let _ = ended.wait_for(|ended| *ended).await;
            let Some(parts) = parts.upgrade().filter(|parts| !parts.core.is_closed()) else { return };
            tracing::error!(
                nest = parts.plane.name.as_str(),
                "this nest is shut down because one of its worker threads has ended: a bird, or an actor that a bird \
                 started, stopped its actix System or Arbiter"
            );
            parts.shut_down();
        });
    }

    /// Resolves when the nest's threads have ended. Doesn't wait for a thread that a bird is
    /// blocking.
    pub(crate) async fn ended(&self) {
        // Ignore the error: it means that the control thread has ended, too.
        let _ = self.threads.ended.clone().wait_for(|ended| *ended).await;
        self.server.closed().await;
    }

    /// Whether [`ended`](Self::ended) would resolve at once.
    pub(super) fn has_ended(&self) -> bool {
        let threads = &self.threads.ended;
        (*threads.borrow() || threads.has_changed().is_err()) && self.server.is_closed()
    }

    /// Removes this nest's row from the store, if it has one. Peers refuse the nest from then on.
    pub(crate) async fn withdraw(&self) {
        if let Some(storage) = &self.storage {
            storage.withdraw(self.threads.executors.at(None)).await;
        }
    }
}
