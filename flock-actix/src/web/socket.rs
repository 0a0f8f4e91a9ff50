//! [`Socket`], which carries a feed to a browser, and its commands and signals back.
//!
//! - `protocol`: the messages, the close codes and the limits. The crate's folder `client` has the other end.
//! - `connection`: the loop, which knows no web server. `flow_control`: its rate limit, heartbeat and backpressure.
//! - `downstream`: turns the follower's items into messages. `history`: the same for a log.
//! - `commands`: runs commands in order. `acks`: sends each answer only after its command's events.
//! - `repeats`: keeps a command that runs again from taking effect twice.
//! - `owner`: checks that a client reconnects as the same user. `parts`: splits large messages.
//! - `last_commands`: runs the commands of a client that has left.
//! - `signals`: passes the client's signals on.
//! - `admission`: checks the request. `script`: serves the client.
//! - `for_actix_ws`, `for_axum_ws`: each server's WebSocket as a transport.

mod acks;
mod admission;
mod commands;
mod connection;
mod downstream;
mod flow_control;
#[cfg(feature = "actix-ws")]
pub(super) mod for_actix_ws;
#[cfg(feature = "axum-ws")]
pub(super) mod for_axum_ws;
mod history;
mod last_commands;
mod owner;
mod parts;
pub(crate) mod protocol;
mod repeats;
mod script;
mod signals;

use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::error::HttpResult;
use crate::durable::logs::reader::LogReader;
use crate::engine::bird::{Durable, Hears, Publishes, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::follow::FollowRequest;
pub use crate::web::socket::commands::{Command, CommandKey};
use crate::web::socket::connection::SocketConfig;
use crate::web::socket::downstream::FeedTypes;
use crate::web::socket::history::TypedLog;
pub use crate::web::socket::script::{ClientScript, client_script};

/// What a WebSocket carries for one user of one bird. Needs the feature `actix-ws` or `axum-ws`.
///
/// [`FollowRequest::socket`] makes it, and `ActixUpgrade::serve` or `AxumUpgrade::serve` turns it into a
/// response. The other end is [`client_script`]. The manual has a [guide].
///
#[doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/durable/sockets.md")]
///
/// ```
/// # #[cfg(feature = "actix-ws")] mod handlers {
/// use actix_web::HttpResponse;
/// use actix_web::web::Data;
/// use flock_actix::prelude::*;
/// use flock_actix::web::{ActixUpgrade, Command, HttpResult};
/// # #[derive(Hatch)]
/// # struct Counter { count: Stored<u64>, feed: Feed<Self> }
/// # impl Publishes for Counter { type Event = u64; type Presence = (); }
/// # #[species("counter", id = u64)]
/// # impl Counter {
/// #     pub fn add(&mut self, n: u64) { *self.count.write() += n; }
/// #     #[message(type = Get)]
/// #     pub fn get(&self) -> u64 { *self.count.read() }
/// # }
///
/// async fn live(flock: Data<Flock>, upgrade: ActixUpgrade) -> HttpResult<HttpResponse> {
///     let user = "ada"; // from the session
///     let socket = flock.by_id::<Counter>(7)?.follow(Get {}).socket(user).commands(add);
///     Ok(upgrade.serve(socket))
/// }
///
/// async fn add(Command { bird, body, .. }: Command<Counter, u64>) -> HttpResult<()> {
///     Ok(bird.add(body).await?)
/// }
/// # }
/// # fn main() {}
/// ```
#[must_use = "a socket does nothing until it is served"]
pub struct Socket<B> {
    bird: BirdRef<B>,
    /// The origins that may connect, besides the server's own.
    origins: Vec<String>,
    config: Box<SocketConfig>,
}

impl<B: Publishes + Hears<M>, M: Wire> FollowRequest<B, M> {
    /// Turns the follower into a WebSocket for this user. Needs the feature `actix-ws` or `axum-ws`.
    ///
    /// Take the user from the session. The socket gets that user's [private events](crate::feeds::Feed::publish_to),
    /// and its commands and signals carry that name, which has 1 to 200 bytes.
    ///
    /// A client ends if a later connection has another user. So the name must be the same for each connection:
    /// keep a guest's random name in a cookie or in the URL.
    ///
    /// If the snapshot is a `Result`, the client gets the value inside its `Ok`. An `Err` refuses the client,
    /// which then stops connecting.
    pub fn socket(self, user: &str) -> Socket<B> {
        let bird = self.bird().clone();
        let config = SocketConfig {
            user: user.into(),
            follower: self.as_user(user).prepare(),
            types: FeedTypes::of::<B, M::Result, B::Event, B::Presence>(),
            log: None,
            commands: None,
            signals: None,
        };
        Socket { bird, origins: Vec::new(), config: Box::new(config) }
    }
}

impl<B: Publishes> Socket<B> {
    /// Lets the client send commands of the type `C`, as JSON. `run` gets them one at a time, in order. The
    /// client gets its answer after the events that the followed bird has published by then.
    ///
    /// # Repeats
    /// A client sends a command again if a lost connection has taken its answer. If the followed bird isn't durable, the
    /// command then fails with 504, and doesn't run. Otherwise it runs again, and takes effect at most once:
    ///
    /// - Each call to a durable bird's `BirdRef` gets a [key](crate::calls::Outgoing::once), also one that only reads. So
    ///   the repeat gets the first answers. Such a call keeps its order and its deadline, but dropping it doesn't cancel it.
    /// - The repeat fails with 504 at a call that differs from the first run's. Make the calls to one bird in the same
    ///   order each time: if they overlap, they are all sent before the difference shows.
    /// - It also fails with 504 at a message that can have no key: a cast, a call to a bird that isn't durable, and any
    ///   message through the router, a group, an actix `Recipient` or a decoded `BirdRecipient`.
    ///   [`CommandKey::not_needed`] lets them through.
    /// - Other work runs again: a spawned task, a message to a local actix actor, or a request to another service. Move
    ///   it into a method or a job of the bird.
    ///
    /// After an error with the status 503 or 504, `run` gets the command again, and later commands wait. This happens
    /// only if a call to a durable bird has failed, or the command has used its key. Any other error goes to the client.
    /// Such a run may send messages without keys, unless an earlier one has.
    ///
    /// # Leaving
    /// If the client leaves, the commands that have arrived still run, for up to 60 s in all. Its user stays
    /// present until then. After a lost connection, they begin only within 2 s, because the client may be back.
    ///
    /// A command with several calls can stay half done if its nest dies and its client never
    /// returns, so prefer a [transaction](crate::transactions).
    pub fn commands<C, R, F>(mut self, run: impl Fn(Command<B, C>) -> F + Send + 'static) -> Self
    where
        C: DeserializeOwned,
        R: Serialize,
        F: Future<Output = HttpResult<R>> + Send + 'static,
    {
        self.config.commands = Some(commands::erase(self.bird.clone(), run));
        self
    }

    /// Lets the client send signals of the type `T`, such as the position of its cursor. The bird's other sockets
    /// get each with the user's name. Signals bypass the bird, so they wait for no commit. A signal may be lost, or
    /// replaced by the next one.
    pub fn signals<T: Serialize + DeserializeOwned>(mut self) -> Self {
        self.config.signals = Some(signals::rewrite::<T>);
        self
    }

    /// Sends the items of one of the bird's [logs](crate::logs::StoredLog): first those that the client lacks,
    /// and then each new one. The client gets each item once and in order, or learns that it was trimmed.
    ///
    /// `is_visible` gets an item and the user, and says whether that user may see it. `T` must be the type of
    /// the log's items. A socket carries one log, so this replaces an earlier one.
    pub fn log<T>(
        mut self,
        name: &str,
        is_visible: impl Fn(&T, &str) -> bool + Send + Sync + 'static,
    ) -> Self
    where
        B: Durable,
        T: Serialize + DeserializeOwned + Send + Sync + 'static,
    {
        let reader = LogReader::new(&self.bird, name);
        let user = self.config.user.clone();
        self.config.log = Some(Arc::new(TypedLog { name: name.into(), reader, user, is_visible }));
        self
    }

    /// Sends only the events for which `is_wanted` returns true. If you call this twice, an event must pass both
    /// filters. For private events, use [`publish_to`](crate::feeds::Feed::publish_to), which holds for every follower.
    pub fn only_events(mut self, is_wanted: impl Fn(&B::Event) -> bool + Send + 'static) -> Self {
        self.config.types.filter_events::<B, _>(is_wanted);
        self
    }

    /// Lets the pages of another origin connect, such as `https://app.example.com`. By default, only the
    /// server's own pages may, because a browser sends the user's cookies for the page of any site.
    pub fn allow_origin(mut self, origin: &str) -> Self {
        self.origins.push(origin.trim_end_matches('/').into());
        self
    }
}

impl<B> fmt::Debug for Socket<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Socket").field("bird", self.bird.name()).finish_non_exhaustive()
    }
}
