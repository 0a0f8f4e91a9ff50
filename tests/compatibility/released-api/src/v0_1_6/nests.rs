//! Birds that stay awake, expected users, and the flock of a socket's command.

use std::fmt::Debug;
use std::time::Duration;

use flock_actix::feeds::{Absent, Returned};
use flock_actix::{Builder, Feed, Publishes, RequestError};
use serde::Serialize;
use serde::de::DeserializeOwned;

implement!(Absent, Returned => Clone, Debug, Eq, Serialize, DeserializeOwned, Send, Sync);

const _: fn(Builder) -> Builder = Builder::stay_awake;
const _: fn(String) -> RequestError = RequestError::BadExpectation;

/// A user's generic code has only the released bounds.
fn expect_any<B: Publishes>(feed: &mut Feed<B>, user: &str) -> Result<(), RequestError> {
    let _: fn(&mut Feed<B>, &str) = Feed::stop_expecting;
    feed.expect(user, Duration::from_secs(5))
}

#[cfg(feature = "sockets")]
fn flock_of<B, C>(command: flock_actix::web::Command<B, C>) -> flock_actix::Flock {
    command.flock
}
