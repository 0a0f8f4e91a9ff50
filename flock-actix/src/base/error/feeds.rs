//! The errors of feeds.

use flock_proto::Shown;
use serde::{Serialize, Serializer};

use crate::base::error::amounts::Size;
use crate::base::error::{CallError, ForClient as _};

/// Why a subscriber (*follower*) of a feed was refused, or why its subscription has ended.
///
/// The error is serialized as its text, for a browser. The text of a [`CallError`] may quote a panic, so the browser
/// gets the text of the matching [`HttpError`](crate::web::HttpError) instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// The bird was stopped or deleted during the subscription.
    #[error("the bird was stopped")]
    Stopped,
    /// The call for the feed's snapshot has failed, or an item can't be decoded. Once a subscriber has received a
    /// snapshot, only permanent errors end the subscription, such as [`Grounded`](CallError::Grounded), or
    /// [`Crashed`](CallError::Crashed) if the handler of the subscriber's own message panics.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The bird's instance has no [`Feed`](crate::feeds::Feed).
    #[error("the bird has no feed; call `bird.feed()` in `hatch`, and keep the result in the bird")]
    NoFeed,
    /// The bird has reached its [`MAX_FOLLOWERS`](crate::feeds::Publishes::MAX_FOLLOWERS).
    #[error(
        "the bird already has {most} subscribers, which is its limit (`Publishes::MAX_FOLLOWERS`)"
    )]
    TooManyFollowers {
        /// The bird's limit.
        most: usize,
    },
    /// The names and values in the bird's presence list would exceed 4 MiB.
    #[error(
        "the bird's presence list is full; use smaller values, or subscribe without `present_as`"
    )]
    TooManyPresent,
    /// The name or the value in [`present_as`](crate::feeds::FollowRequest::present_as) is invalid.
    #[error("the presence is invalid: {}", Shown(.0))]
    BadPresence(String),
    /// The name in [`as_user`](crate::feeds::FollowRequest::as_user) is empty or too long.
    #[error("a user's name must have 1 to 200 bytes")]
    BadUser,
    /// The snapshot method has returned an `Err`. To receive the method's error, use
    /// [`while_ok`](crate::feeds::FollowRequest::while_ok).
    #[error("the bird has refused the subscriber")]
    Refused,
}

impl Serialize for FollowError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Call(_) => serializer.collect_str(&self.for_client()),
            _ => serializer.collect_str(self),
        }
    }
}

/// Why an event wasn't published. No subscriber has received the event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The encoded event is larger than 1 MiB.
    #[error("the event has {}, more than the {} that a feed allows; split it into smaller events", Size(*.bytes), Size(*.most))]
    TooLarge {
        /// The size of the encoded event.
        bytes: usize,
        /// The limit.
        most: usize,
    },
    /// The event's `Serialize` has failed.
    #[error("the event can't be encoded: {}", Shown(.0))]
    NotEncodable(String),
}
