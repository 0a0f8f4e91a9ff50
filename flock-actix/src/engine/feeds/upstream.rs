//! The requests that a WebSocket's follower makes after it has joined: for the feed's current position, and to
//! forward a signal.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::delivery::call_info::CallInfo;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::follower::Reader;
use crate::engine::feeds::record::Signal;
use crate::engine::feeds::wire::{self, LOCATE, Locate, SIGNAL};

/// The deadline of one call to the bird's nest.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(250);

/// A position in a feed. It is valid only for the cursor with this join id.
#[derive(Clone, Copy)]
pub(crate) struct FeedPosition {
    join_id: u64,
    position: u64,
}

impl Reader {
    /// Finds the position after all events that the bird has published until now. Never resolves if the follower
    /// gets a new snapshot or its end instead.
    pub(crate) fn locate(&self) -> BoxFuture<'static, FeedPosition> {
        let Some(cursor) = self.cursor() else { return Box::pin(std::future::pending()) };
        let (subscription, join_id) = cursor.id();
        let plane = self.plane().clone();
        let nest = cursor.session().map_or(plane.me(), |session| session.0);
        let locate = Locate { bird: self.bird().clone(), nest, subscription };
        let species = self.species();
        Box::pin(async move {
            let call = wire::encode(&locate).unwrap_or_default();
            loop {
                let info = CallInfo::new(plane.me(), species, LOCATE);
                match plane.call_encoded(locate.bird.as_str(), info, &call, ANSWER_WITHIN).await {
                    Ok(Some(position)) => return FeedPosition { join_id, position },
                    Ok(None) | Err(_) => sleep(PAUSE).await,
                }
            }
        })
    }

    /// Whether the follower has read all records before this position.
    pub(crate) fn has_reached(&self, target: FeedPosition) -> bool {
        self.cursor().is_some_and(|cursor| {
            cursor.join_id == target.join_id && cursor.position() >= target.position
        })
    }

    /// Sends a signal to the other followers, in one attempt. It goes to the publisher and not to the bird, so it
    /// waits for no turn. `None` while the follower waits for a snapshot.
    pub(crate) fn signal(&self, json: &Bytes) -> Option<BoxFuture<'static, ()>> {
        let cursor = self.cursor()?;
        let signal = Signal { from: cursor.id(), json: json.clone() };
        let session = cursor.session();
        let plane = self.plane().clone();
        Some(Box::pin(async move {
            match session {
                None => Feeds::of(&plane).publishers.forward_signal(None, signal),
                Some(session) => {
                    let Ok(call) = wire::encode(&signal) else { return };
                    let _ = plane.call_service::<()>(session.0, SIGNAL, &call, ANSWER_WITHIN).await;
                }
            }
        }))
    }
}
