//! What a socket's follower asks of its feed after it has begun: how far the feed is, and to pass a signal on.
//!
//! Both go to the publisher and not to the bird, so they wait for no turn.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::feeds::Feeds;
use crate::feeds::follower::Reader;
use crate::feeds::record::Signal;
use crate::feeds::wire::{self, LOCATE, Locate, SIGNAL, SendSignal};

/// The deadline of one call to the bird's nest.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) type Asked<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A place in a feed. It holds for one cursor.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    join_id: u64,
    position: u64,
}

impl Reader {
    /// Finds the place behind all events that the bird has published until now. Resolves to `None` if the
    /// follower gets a new snapshot or its end instead.
    pub(crate) fn locate(&self) -> Asked<Option<Place>> {
        let Some(cursor) = self.cursor() else { return Box::pin(std::future::ready(None)) };
        let (subscription, join_id) = cursor.id();
        let session = cursor.session();
        let plane = self.plane().clone();
        Box::pin(async move {
            let position = match session {
                None => Feeds::of(&plane).publishers.locate(subscription).await.ok(),
                Some(session) => loop {
                    let call = wire::encode(&Locate(session, subscription)).ok()?;
                    match plane.call_service(session.0, LOCATE, &call, ANSWER_WITHIN).await {
                        Ok(position) => break position,
                        Err(_) => sleep(PAUSE).await,
                    }
                },
            };
            Some(Place { join_id, position: position? })
        })
    }

    /// Whether the follower has read all records before this place.
    pub(crate) fn has_reached(&self, place: Place) -> bool {
        self.cursor()
            .is_some_and(|it| it.join_id == place.join_id && it.position() >= place.position)
    }

    /// Sends a signal to the other followers, in one attempt. `None` while the follower waits for a snapshot.
    pub(crate) fn signal(&self, json: &Bytes) -> Option<Asked<()>> {
        let cursor = self.cursor()?;
        let signal = Signal { from: cursor.id(), json: json.clone() };
        let session = cursor.session();
        let plane = self.plane().clone();
        Some(Box::pin(async move {
            match session {
                None => Feeds::of(&plane).publishers.pass_on(None, signal),
                Some(session) => {
                    let Ok(call) = wire::encode(&SendSignal(session, signal)) else { return };
                    let _ = plane.call_service::<()>(session.0, SIGNAL, &call, ANSWER_WITHIN).await;
                }
            }
        }))
    }
}
