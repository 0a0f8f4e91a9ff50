//! The inputs for birds on demand and for reminders.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{BirdName, Fence, Hlc, ReqId, SpeciesId, Time};

/// A call that starts its bird if the name is free.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstCall {
    /// The bird's name.
    pub name: BirdName,
    /// The species that the caller expects.
    pub species: SpeciesId,
    /// The encoded arguments that follow from the name.
    pub args: Bytes,
    /// The calling nest's [last timestamp](crate::Nest::last_stamp) when the call was made.
    pub made: Hlc,
}

/// A bird's request about its own reminders.
#[derive(Clone, Debug)]
pub struct ReminderRequest {
    /// The request's id, repeated in its answer.
    pub req: ReqId,
    /// The bird's name.
    pub name: BirdName,
    /// The fencing token of the instance that asks.
    pub fence: Fence,
    /// The requested action.
    pub wish: ReminderWish,
    /// When the bird stops waiting.
    pub deadline: Time,
}

/// What a bird does with its reminders.
#[derive(Clone, Debug)]
pub enum ReminderWish {
    /// Set a reminder, or replace the one with this key.
    Set {
        /// The reminder's name.
        key: BirdName,
        /// When the reminder fires, in microseconds since the Unix epoch.
        due: u64,
        /// The period in microseconds, or 0.
        every: u64,
    },
    /// Delete a reminder.
    Cancel {
        /// The reminder's name.
        key: BirdName,
    },
    /// List all reminders.
    List,
}
