//! What a durable bird keeps beside its [`Stored`](crate::Stored) state: maps, versions and its outbox.

pub use crate::bird::macros::versioned;
pub use crate::bird::undelivered::Undelivered;
pub use crate::bird::versioned::Versioned;
pub use crate::bird::{Durable, OldState, StoredMap};
pub use crate::error::OutboxError;
