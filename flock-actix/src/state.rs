//! What a durable bird keeps beside its [`Stored`](crate::Stored) state: maps, versions and its outbox.

pub use crate::bird::Durable;
pub use crate::bird::macros::versioned;
pub use crate::durable::outbox::undelivered::Undelivered;
pub use crate::durable::state::stored_map::StoredMap;
pub use crate::error::OutboxError;
pub use crate::versions::OldState;
pub use crate::versions::versioned::Versioned;
