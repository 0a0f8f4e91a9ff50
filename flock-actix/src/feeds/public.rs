//! The public names of `feeds`. They are defined above this module, whose own code doesn't use them.

pub use crate::api::topic::{Topic, TopicEvent};
pub use crate::bird::{Feed, PresenceChange, Publishes};
pub use crate::calls::follow::{FollowRequest, Forwarding};
pub use crate::calls::following::{Follow, Following};
pub use crate::durable::absence::notices::{Absent, Returned};
pub use crate::error::{FollowError, PublishError};
