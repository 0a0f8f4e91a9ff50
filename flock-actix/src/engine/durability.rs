//! All that the engine uses of `durable`, the layer above it. No other module of the engine may import that layer.
//!
//! The engine keeps the `Storage`, the `StoredBird` and the `Engine` in an `Option`, which is `None` if there is no
//! store. They are concrete types, because a trait object would make each call slower.

// A nest with a store has a `Storage`, which takes part in its leave and in its periodic work.
pub(crate) use crate::durable::jobs::leave::CutOffAttempt;
pub(crate) use crate::durable::storage::Storage;

// A durable bird has a `StoredBird`, which loads its row before each instance, and waits for the last commit after it.
pub(crate) use crate::durable::life::stored_bird::StoredBird;

// Each of its instances has an `Engine`, which admits the messages, and holds the answers until their commit.
pub(crate) use crate::durable::calls::answers::{Answer, DeferredAnswer, UndoWatcher};
pub(crate) use crate::durable::engine::{Engine, Halted};

// Its feed waits for commits, too, and carries the items of its logs.
pub(crate) use crate::durable::handle::{EngineHandle, EventTurns, log_of_running_bird};

// A species declares these about its messages and fields. The engine only passes them on.
pub(crate) use crate::durable::inbox::method::InboxMethod;
pub(crate) use crate::durable::jobs::job::JobType;
pub(crate) use crate::durable::stored_part::{StoredField, StoredPart};
