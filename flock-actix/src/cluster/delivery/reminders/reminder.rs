//! [`Reminder`], the message of a reminder without a value.

use std::time::{Duration, SystemTime};

use actix::Message;
use flock_proto::wire::ReminderEntry;
use serde::{Deserialize, Serialize};

/// The message that a bird receives when one of its [reminders](crate::reminders::Reminders) is due. Write a
/// [method](macro@crate::species) that takes it, or list its `Handler` in [`bird!`](crate::bird!).
/// A reminder with a value arrives as [`Due`](crate::reminders::Due) instead.
#[derive(Clone, Debug, PartialEq, Eq, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct Reminder {
    /// The name that the bird gave the reminder.
    pub name: String,
    /// When the reminder is or was due. The time stays the same if the delivery is retried.
    pub due: SystemTime,
    /// The period, if the reminder repeats.
    pub every: Option<Duration>,
}

impl Reminder {
    pub(crate) fn of(entry: &ReminderEntry) -> Self {
        Self {
            name: entry.key.to_string(),
            due: SystemTime::UNIX_EPOCH + Duration::from_micros(entry.due),
            every: (entry.every > 0).then(|| Duration::from_micros(entry.every)),
        }
    }
}
