//! Feeds: a bird's events for subscribers on every nest, with presence and topics.
//!
//! Implement [`Publishes`], and give the bird a [`Feed`]. A subscriber, which the API calls a *follower*, calls
//! [`BirdRef::follow`](crate::BirdRef::follow). It gets the current value (the feed's *snapshot*), and then the events.
//! The manual has a [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/durable/feeds.md")]

pub use crate::api::topic::{Topic, TopicEvent};
pub use crate::base::error::{FollowError, PublishError};
pub use crate::durable::absence::notices::{Absent, Returned};
pub use crate::engine::bird::{Feed, PresenceChange, Publishes};
pub use crate::engine::calls::follow::{FollowRequest, Forwarding};
pub use crate::engine::calls::following::{Follow, Following};
