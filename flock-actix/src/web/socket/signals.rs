//! Passes a client's signals on to the feed. One is on its way at a time, with a pause after it, and only the
//! newest waits.

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use crate::base::error::{HttpError, HttpResult};
use crate::base::runtime::tasks::BoxFuture;
use crate::engine::feeds::follower::Reader;
use crate::web::socket::protocol::{self, Message};

/// Each signal goes to all sockets of its bird, so signals must be small and few.
const MAX_SIGNAL: usize = 4 << 10;
const SIGNAL_EVERY: Duration = Duration::from_millis(25);

/// Turns a user's message into the one that the other clients get.
pub(super) type Rewrite = fn(&[u8], &str) -> HttpResult<Bytes>;

/// Only what `T` has reaches the others.
pub(super) fn rewrite<T: Serialize + DeserializeOwned>(
    text: &[u8],
    user: &str,
) -> HttpResult<Bytes> {
    Ok(Message::Signal { user, value: &protocol::body::<T>(text)? }.json()?)
}

pub(super) struct Signals {
    rewrite: Option<Rewrite>,
    user: Arc<str>,
    newest: Option<Bytes>,
    in_flight: Option<BoxFuture<'static, ()>>,
}

impl Signals {
    pub(super) const fn new(rewrite: Option<Rewrite>, user: Arc<str>) -> Self {
        Self { rewrite, user, newest: None, in_flight: None }
    }

    pub(super) fn set(&mut self, text: &[u8]) -> HttpResult<()> {
        let rewrite = self.rewrite.ok_or_else(|| HttpError::new(400, "this socket takes none"))?;
        if text.len() > MAX_SIGNAL {
            return Err(HttpError::new(400, "it has more than 4 KiB"));
        }
        self.newest = Some(rewrite(text, &self.user)?);
        Ok(())
    }

    pub(super) fn drive(&mut self, reader: &Reader, cx: &mut Context<'_>) {
        while self.in_flight.as_mut().is_none_or(|sending| sending.as_mut().poll(cx).is_ready()) {
            self.in_flight = None;
            let Some(sent) = self.newest.as_ref().and_then(|signal| reader.signal(signal)) else {
                return;
            };
            self.in_flight = Some(Box::pin(async { _ = tokio::join!(sent, sleep(SIGNAL_EVERY)) }));
            self.newest = None;
        }
    }
}
