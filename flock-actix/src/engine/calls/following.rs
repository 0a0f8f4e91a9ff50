//! [`Following`], the stream of a bird's snapshots, events and changes of presence.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use actix::Message;
use futures_core::{FusedStream, Stream};
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use crate::base::error::FollowError;
use crate::cluster::delivery::DataPlane;
use crate::engine::bird::Bird;
use crate::engine::bird::PresenceChange;
use crate::engine::bird::field_rules::decode_from_feed;
use crate::engine::feeds::follower::{Read, Reader};
use crate::engine::feeds::record::Content;

/// An item of a [`Following`], with a snapshot `S`, an event `E`, and the value `V` of a presence.
///
/// It can be serialized for a browser. As JSON, it is an object with one of the keys `start`,
/// `event`, `presence` and `end`.
///
/// # Recovery
///
/// | what happens | what the follower gets |
/// |---|---|
/// | The bird moves or crashes, or its nest dies. | `Start`, from the next instance |
/// | The follower, or its whole nest, falls 8 MiB behind. | `Start`. |
/// | A connection between two nests breaks for a few seconds. | the next events, a little later |
/// | A partition cuts the follower off from the bird. | `Start` from the instance on its own side, and again after the heal if that instance ends or merges |
/// | Another instance has changed the state of a durable bird. | `Start`, within a few seconds |
/// | The bird is stopped or deleted. | the remaining events, and `End(Stopped)` |
/// | The follower's own message panics when it is sent again, for example on a stale cursor. | `End` with `Crashed`. The other followers get `Start`. The crash doesn't count towards the restart limit. |
/// | The bird is grounded, or the follower's own nest shuts down. | `End` with that `CallError` |
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", bound = "S: Serialize, E: Serialize, V: Serialize")]
pub enum Follow<S, E, V = ()> {
    /// The first item, and the next one after a crash, a move, a partition or a lag. It replaces
    /// everything that came before.
    Start {
        /// The bird's answer to the follower's message.
        snapshot: S,
        /// Who is present. A new follower's own name comes with the next change.
        #[serde(serialize_with = "shared")]
        present: Arc<BTreeMap<String, V>>,
    },
    /// The next event after the snapshot. The followers on a nest share it.
    Event(#[serde(serialize_with = "shared")] Arc<E>),
    /// The next change to the list of those who are present.
    Presence(#[serde(serialize_with = "shared")] Arc<PresenceChange<V>>),
    /// The last item.
    End(FollowError),
}

fn shared<T: Serialize, S: Serializer>(value: &Arc<T>, serializer: S) -> Result<S::Ok, S::Error> {
    T::serialize(value, serializer)
}

impl<S, E, V> Message for Follow<S, E, V> {
    type Result = ();
}

/// A follower of a bird, made by [`BirdRef::follow`](crate::BirdRef::follow). It is a `Stream` of
/// [`Follow`] items, and works on any thread and under any async runtime. Dropping it ends the
/// follower.
#[must_use = "dropping it ends the follower"]
pub struct Following<S, E, V = ()> {
    /// `None` after the last item.
    reader: Option<Reader>,
    /// An item that was read, but not returned yet.
    first: Option<Box<Follow<S, E, V>>>,
    decode: DecodeItem<S, E, V>,
}

/// A function, because the public bounds of [`Following`] don't let it examine the values.
pub(super) type DecodeItem<S, E, V> =
    fn(&Arc<DataPlane>, Read<E>) -> Result<Follow<S, E, V>, FollowError>;

impl<S, E, V> Following<S, E, V>
where
    S: DeserializeOwned,
    E: DeserializeOwned + Send + Sync + 'static,
    V: DeserializeOwned + Send + Sync + 'static,
{
    pub(super) fn new(reader: Result<Reader, FollowError>, decode: DecodeItem<S, E, V>) -> Self {
        let (reader, first) = match reader {
            Ok(reader) => (Some(reader), None),
            Err(error) => (None, Some(Box::new(Follow::End(error)))),
        };
        Self { reader, first, decode }
    }

    /// Waits for the first snapshot.
    pub(super) async fn started(mut self) -> Result<Self, FollowError> {
        match self.next().await {
            Some(Follow::End(error)) => Err(error),
            first => Ok(Self { first: first.map(Box::new), ..self }),
        }
    }

    /// Waits for the first snapshot of a follower whose snapshots are `Result`s, and unwraps each.
    pub(super) async fn started_while_ok<B: Bird, X>(
        mut reader: Reader,
    ) -> Result<Result<Self, X>, FollowError>
    where
        Result<S, X>: Serialize + DeserializeOwned,
        E: Serialize,
        V: Serialize,
    {
        let read = poll_fn(|cx| reader.poll::<E>(cx.waker())).await;
        let plane = reader.plane();
        if let Some(refusal) = reader.take_refusal().filter(|_| matches!(read, Read::End(_))) {
            let refusal = decode_from_feed::<B, Result<S, X>>(plane, &refusal)?;
            return refusal.err().map(Err).ok_or(FollowError::Refused);
        }
        match decode_item::<B, Result<S, X>, E, V>(plane, read)?.transpose() {
            Ok(Follow::End(error)) => Err(error),
            first => Ok(first.map(|first| Self {
                reader: Some(reader),
                first: Some(Box::new(first)),
                decode: |plane, read| {
                    decode_item::<B, Result<S, X>, E, V>(plane, read)?
                        .transpose()
                        .map_err(|_| FollowError::Refused)
                },
            })),
        }
    }

    /// Waits for the next item. Returns `None` after [`Follow::End`]. Dropping the future loses no
    /// item.
    pub async fn next(&mut self) -> Option<Follow<S, E, V>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

pub(super) fn decode_item<B, S, E, V>(
    plane: &Arc<DataPlane>,
    read: Read<E>,
) -> Result<Follow<S, E, V>, FollowError>
where
    B: Bird,
    S: Serialize + DeserializeOwned,
    E: Serialize + DeserializeOwned + Send + Sync + 'static,
    V: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    Ok(match read {
        Read::Event(event) => Follow::Event(event),
        Read::Record(record) => match record.content() {
            Content::Event(event) | Content::Private { event, .. } => {
                Follow::Event(record.decoded(|| decode_from_feed::<B, E>(plane, event))?)
            }
            Content::Item(_) | Content::Signal(_) => {
                unreachable!("only a socket asks for these")
            }
            Content::Presence(change) => {
                Follow::Presence(record.decoded(|| PresenceChange::decode::<B>(plane, change))?)
            }
        },
        Read::Start(start) => Follow::Start {
            snapshot: decode_from_feed::<B, S>(plane, &start.snapshot)?,
            present: start.present.decoded(|| {
                start
                    .present
                    .joined()
                    .map(|(name, value)| {
                        Ok((name.clone(), decode_from_feed::<B, V>(plane, value)?))
                    })
                    .collect()
            })?,
        },
        Read::End(error) => Follow::End(*error),
    })
}

impl<S, X, E, V> Follow<Result<S, X>, E, V> {
    fn transpose(self) -> Result<Follow<S, E, V>, X> {
        Ok(match self {
            Self::Start { snapshot, present } => Follow::Start { snapshot: snapshot?, present },
            Self::Event(event) => Follow::Event(event),
            Self::Presence(change) => Follow::Presence(change),
            Self::End(error) => Follow::End(error),
        })
    }
}

impl<S, E, V> Following<S, E, V> {
    /// `None` after the last item.
    pub(crate) fn plane(&self) -> Option<&Arc<DataPlane>> {
        self.reader.as_ref().map(Reader::plane)
    }
}

impl<S, E, V> Stream for Following<S, E, V>
where
    S: DeserializeOwned,
    E: DeserializeOwned + Send + Sync + 'static,
    V: DeserializeOwned + Send + Sync + 'static,
{
    type Item = Follow<S, E, V>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(*first));
        }
        let decode = self.decode;
        let Some(reader) = &mut self.reader else { return Poll::Ready(None) };
        let read = match ready!(reader.poll(cx.waker())) {
            Read::Event(event) => return Poll::Ready(Some(Follow::Event(event))),
            read => read,
        };
        let item = decode(reader.plane(), read).unwrap_or_else(Follow::End);
        if matches!(item, Follow::End(_)) {
            self.reader = None;
        }
        Poll::Ready(Some(item))
    }
}

impl<S, E, V> FusedStream for Following<S, E, V>
where
    Self: Stream,
{
    fn is_terminated(&self) -> bool {
        self.reader.is_none() && self.first.is_none()
    }
}

impl<S, E, V> fmt::Debug for Following<S, E, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Following").field(&self.reader.as_ref().map(Reader::bird)).finish()
    }
}
