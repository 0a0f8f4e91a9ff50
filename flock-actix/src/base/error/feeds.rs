//! The errors of feeds.

use flock_proto::Shown;
use serde::{Serialize, Serializer};

use crate::base::error::amounts::Size;
use crate::base::error::{CallError, ForClient as _};

/// Why a follower was refused, or why it has ended. It is serialized as its text, for a browser.
/// The text of a [`CallError`] may quote a panic, so that of its [`HttpError`](crate::web::HttpError)
/// takes its place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// The bird was stopped or deleted while it was followed.
    #[error("the bird was stopped")]
    Stopped,
    /// The call for the snapshot has failed, or an item can't be decoded. Once a follower has had a snapshot, only
    /// permanent errors end it, such as [`Grounded`](CallError::Grounded), or [`Crashed`](CallError::Crashed) if its
    /// own message panics.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The bird's instance has no [`Feed`](crate::feeds::Feed).
    #[error("the bird has no feed; call `bird.feed()` in `hatch`, and keep the result in the bird")]
    NoFeed,
    /// The bird has reached its [`MAX_FOLLOWERS`](crate::feeds::Publishes::MAX_FOLLOWERS).
    #[error("the bird has {most} followers, which is its `Publishes::MAX_FOLLOWERS`")]
    TooManyFollowers {
        /// The bird's limit.
        most: usize,
    },
    /// The names and values of those who are present would exceed 4 MiB.
    #[error("the bird's presence list is full; use smaller values, or follow without `present_as`")]
    TooManyPresent,
    /// The name or the value in [`present_as`](crate::feeds::FollowRequest::present_as) is invalid.
    #[error("the presence is invalid: {}", Shown(.0))]
    BadPresence(String),
    /// The name in [`as_user`](crate::feeds::FollowRequest::as_user) is empty or too long.
    #[error("a user's name has 1 to 200 bytes")]
    BadUser,
    /// The snapshot method has returned an `Err`. To get that, use [`while_ok`](crate::feeds::FollowRequest::while_ok).
    #[error("the bird has refused the follower")]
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

/// Why an event wasn't published. No follower has got it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The encoded event is larger than 1 MiB.
    #[error("the event has {}, more than the {} that a feed allows; split it", Size(*.bytes), Size(*.most))]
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
