//! [`Sse`], a follower's items as server-sent events.

use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use serde::Serialize;
use tokio::time::{Sleep, sleep};

use crate::base::error::{CallError, FollowError, ForClient as _};
use crate::engine::calls::following::{Follow, Following};
use crate::engine::feeds::Feeds;
use crate::engine::feeds::streams::StreamEnd;

/// Well below the 30 to 60 s after which common proxies cut a silent connection.
const HEARTBEAT: Duration = Duration::from_secs(15);
const SHORTEST_HEARTBEAT: Duration = Duration::from_millis(10);

type PollItem = dyn FnMut(&mut Context<'_>) -> Poll<Option<Bytes>> + Send;

/// The body of a response with [server-sent events], made by [`Following::sse`]. Each item is one event,
/// with the JSON of [`Follow`] as its data. Dropping the body ends the follower.
///
/// With the feature `actix-web` or `axum`, a handler can return it. For other servers, it is a `Stream`
/// of bytes that needs tokio's timer: send it with [`HEADERS`](Self::HEADERS).
///
/// [server-sent events]: https://html.spec.whatwg.org/multipage/server-sent-events.html
#[must_use = "dropping it ends the follower"]
pub struct Sse {
    poll_item: Box<PollItem>,
    heartbeat: Duration,
    /// Made by the first poll that needs it, which is surely within the server's runtime.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<S, E, V> Following<S, E, V>
where
    Self: Stream<Item = Follow<S, E, V>> + Send + 'static,
    Follow<S, E, V>: Serialize,
{
    /// Turns the follower into server-sent events for a browser.
    ///
    /// If JSON can't express an item, such as a map with tuples as keys, the nest logs a warning, and
    /// the stream ends with [`Follow::End`].
    ///
    /// A plain `JSON.parse` rounds integers from 2<sup>53</sup> on. The script in the manual's page on feeds reads
    /// them as `BigInt`s.
    pub fn sse(self) -> Sse {
        let mut end = self.plane().map(|plane| StreamEnd::of(&Feeds::of(plane).streams));
        let mut following = Some(self);
        let poll_item = move |cx: &mut Context<'_>| {
            let Some(items) = &mut following else { return Poll::Ready(None) };
            if end.as_mut().is_some_and(|end| end.is_due(cx.waker())) {
                following = None;
                return Poll::Ready(
                    encode::<(), (), ()>(&Follow::End(CallError::Leaving.into())).ok(),
                );
            }
            let Some(item) = ready!(Pin::new(items).poll_next(cx)) else {
                return Poll::Ready(None);
            };
            let event = encode(&item).or_else(|why| {
                following = None;
                let error = CallError::NotEncodable(format!("an item of a feed isn't JSON: {why}"));
                encode::<(), (), ()>(&Follow::End(FollowError::Call(error)))
            });
            Poll::Ready(event.ok())
        };
        Sse { poll_item: Box::new(poll_item), heartbeat: HEARTBEAT, timer: None }
    }
}

fn encode<S, E, V>(item: &Follow<S, E, V>) -> serde_json::Result<Bytes>
where
    Follow<S, E, V>: Serialize,
{
    // Other ends come to all followers at once, and the nest logs their cause.
    if let Follow::End(error) = item
        && error.for_client().status() == 500
    {
        error.reported();
    }
    let mut event = b"data: ".to_vec();
    serde_json::to_writer(&mut event, item)?;
    event.extend_from_slice(b"\n\n");
    Ok(event.into())
}

impl Sse {
    /// The headers of the response. They keep proxies from buffering, compressing or caching it.
    pub const HEADERS: [(&'static str, &'static str); 3] = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store, no-transform"),
        ("x-accel-buffering", "no"),
    ];

    /// Sets how often a comment line is sent, which scripts don't see. It keeps proxies from cutting a
    /// quiet stream, and lets the server notice a browser that has gone. Default: 15 s. Minimum: 10 ms.
    pub fn heartbeat(self, every: Duration) -> Self {
        Self { heartbeat: every.max(SHORTEST_HEARTBEAT), timer: None, ..self }
    }
}

impl Stream for Sse {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { poll_item, heartbeat, timer } = self.get_mut();
        if let Poll::Ready(event) = poll_item(cx) {
            return Poll::Ready(event.map(Ok));
        }
        ready!(timer.get_or_insert_with(|| Box::pin(sleep(*heartbeat))).as_mut().poll(cx));
        *timer = None;
        Poll::Ready(Some(Ok(Bytes::from_static(b":\n\n"))))
    }
}

impl fmt::Debug for Sse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sse").field("heartbeat", &self.heartbeat).finish_non_exhaustive()
    }
}
