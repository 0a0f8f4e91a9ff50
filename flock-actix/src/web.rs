//! Birds behind a web server: errors as HTTP statuses, and feeds as server-sent events or WebSockets.
//!
//! Turn on the feature `actix-web` or `axum`. That server's handlers can then return these types, and take an
//! `IdempotencyKey`. The features `actix-ws` and `axum-ws` add `Socket`. For another server on tokio, convert the types
//! by hand.
//!
//! ```
//! # #[cfg(feature = "actix-web")] mod handlers {
//! use actix_web::web::{Data, Path};
//! use flock_actix::prelude::*;
//! use flock_actix::web::{HttpResult, Sse};
//!
//! #[derive(Hatch)]
//! struct Counter { count: Stored<u64>, feed: Feed<Self> }
//!
//! impl Publishes for Counter {
//!     type Event = u64;
//!     type Presence = ();
//! }
//!
//! #[species("counter", id = u64)]
//! impl Counter {
//!     pub fn add(&mut self) {
//!         *self.count.write() += 1;
//!         self.feed.publish(&self.get());
//!     }
//!
//!     #[message(type = Get)]
//!     pub fn get(&self) -> u64 {
//!         *self.count.read()
//!     }
//! }
//!
//! async fn watch(flock: Data<Flock>, id: Path<u64>) -> HttpResult<Sse> {
//!     Ok(flock.by_id::<Counter>(*id)?.follow(Get {}).await?.sse())
//! }
//! # }
//! # fn main() {}
//! ```

// - `sse`: a follower's items as server-sent events. `socket`: the same with commands, over a WebSocket.
// - `shutdown`: ends both when the server shuts down.
// - `idempotency_key`: the extractor for the header `Idempotency-Key`.
// - `for_actix_web`, `for_axum`: each server's traits for these types and for Flock's errors.

#[cfg(feature = "actix-web")]
mod for_actix_web;
#[cfg(feature = "axum")]
mod for_axum;
#[cfg(any(feature = "actix-web", feature = "axum"))]
mod idempotency_key;
mod shutdown;
#[cfg(feature = "ws")]
pub(crate) mod socket;
mod sse;

pub use crate::base::error::{HttpError, HttpResult};
#[cfg(any(feature = "actix-web", feature = "axum"))]
pub use crate::web::idempotency_key::IdempotencyKey;
#[cfg(feature = "actix-ws")]
pub use crate::web::socket::for_actix_ws::ActixUpgrade;
#[cfg(feature = "axum-ws")]
pub use crate::web::socket::for_axum_ws::AxumUpgrade;
#[cfg(feature = "ws")]
pub use crate::web::socket::{ClientScript, Command, CommandKey, Socket, client_script};
pub use crate::web::sse::Sse;
