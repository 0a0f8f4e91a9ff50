//! An actix-web scope that serves health probes, metrics, the JSON API and the live page. Uses
//! `inspector` and `monitor`.
//!
//! - `routes`: the paths, and the handlers that only read.
//! - `public_problems`: what `/ready` says of each problem.
//! - `access`: who may read and who may act.
//! - `hosts`: under which names the page may be opened.
//! - `actions`: the requests that change the flock.
//! - `calls`: an operator's call to a bird. `patches`: an operator's change of its values.
//! - `restores`: kept copies, restores, and undoing an upgrade.
//! - `event_stream`: events as server-sent events.
//! - `server`: the nest's own HTTP server.
//! - `page/`: the files of the live page.

pub(crate) mod access;
mod actions;
mod calls;
mod event_stream;
pub(crate) mod hosts;
mod patches;
mod public_problems;
mod restores;
mod routes;
pub(crate) mod server;

use std::net::SocketAddr;
use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, Scope};
use serde_json::Value;

use crate::base::documents::errors::{Kind as ErrorKind, Refusal};
use crate::engine::flock::Flock;
use crate::engine::flock::parts::HttpSite;
use crate::ops::inspector::{self, Inspector};

/// The HTTP state of a nest, shared by its own server and all `Flock::http_scope` mounts.
pub(crate) struct Site {
    pub(crate) access: access::Access,
    /// The address of the nest's own server.
    pub(crate) address: Option<SocketAddr>,
    /// The nest's settings, without secrets.
    pub(crate) config: Value,
    /// The most recent `/metrics` response, and when its scrape began. Locked during a scrape.
    pub(crate) scrape: tokio::sync::Mutex<Option<(std::time::Instant, String)>>,
    /// Each open event stream holds a clone, so the reference count is the number of streams.
    pub(crate) streams: Arc<()>,
    pub(crate) inspector: Arc<inspector::State>,
}

/// The app data of one actix-web `Scope`.
struct Context {
    site: Arc<Site>,
    inspector: Inspector,
    /// True in a user's app, false on the nest's own server.
    is_mounted: bool,
}

/// # The live page and health probes
impl Flock {
    /// Returns an actix-web scope at `path`, for your own app. Needs the feature `http`.
    ///
    /// `/alive`, `/ready` and `/metrics` are open to everybody. In this scope, the live page and
    /// its API always need the [token](crate::Builder::http_token). Requests from the loopback
    /// interface aren't exempt, because behind a reverse proxy every request would look local.
    ///
    /// Like any scope, this one takes all requests below `path`. Only at `"/"` does it take just
    /// its own paths, and leaves all others to the routes that the app adds later.
    ///
    /// The scope doesn't keep the nest running.
    pub fn http_scope(&self, path: &str) -> Scope {
        self.parts().site.clone().mount(self.without_shutdown_guard(), path)
    }

    /// Returns the address of the server that [`Builder::http`](crate::Builder::http) has started.
    /// Needs the feature `http`.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.parts().site.address()
    }
}

impl Site {
    fn scope(self: Arc<Self>, flock: Flock, path: &str, is_mounted: bool) -> Scope {
        let inspector = Inspector { flock, state: self.inspector.clone() };
        routes::add(routes::scope_at(path), Context { site: self, inspector, is_mounted })
    }
}

impl HttpSite for Site {
    fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    fn mount(self: Arc<Self>, flock: Flock, path: &str) -> Scope {
        self.scope(flock, path, true)
    }
}

impl ErrorKind {
    fn response(self, status: StatusCode, text: impl std::fmt::Display) -> HttpResponse {
        HttpResponse::build(status).json(Refusal { error: text.to_string(), kind: self })
    }
}

fn error(status: StatusCode, text: impl std::fmt::Display) -> HttpResponse {
    ErrorKind::Other.response(status, text)
}
