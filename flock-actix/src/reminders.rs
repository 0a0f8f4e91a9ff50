//! Reminders: timers that outlive a bird's crashes, moves and sleep.
//!
//! A durable bird sets them with [`Stored::remind`](crate::Stored::remind), and other birds through [`Reminders`]. A
//! reminder arrives as the message [`Reminder`], or as [`Due`] if it has a value.
//!
//! A bird handles one reminder at a time, and a sleeping bird wakes up to 250 ms late. If a reminder is due before the
//! turn that set it has committed, the reminder and the bird's messages wait. After an operator has written a bird's
//! row, as in a restore, an idle flock can take 2 s to notice its reminders.
//!
//! # A `#[schedule]` in a deploy
//!
//! If a release changes the time of a run, that run still happens once. Suppose that you deploy at 3:30:
//!
//! | the nightly times change | that night, the method |
//! |---|---|
//! | from 3:00 to 4:00 | doesn't run again |
//! | from 4:00 to 3:00 | runs at once, unless it has never run |
//! | from 3:00 to both 3:00 and 4:00 | runs again at 4:00 |
//! | from 4:00 to both 3:00 and 4:00 | runs only at 4:00 |
//!
//! A run that is overdue at the deploy still happens, unless its time is removed. A renamed method takes over a failed
//! run that is more than a minute late only if it has the old name as its `alias`. Also add the `alias` if you rename a
//! method and change its times in one release.
//!
//! The bird of a species with schedules never sleeps, and starts again within a minute after a stop or a deletion.
//!
//! # Schedules that `hatch` sets
//!
//! A repeating reminder that `hatch` sets is stored data, so a deploy doesn't touch it:
//!
//! - **If a release changes the times in `hatch`,** a sleeping bird keeps its old schedule until it wakes. So each
//!   reminder may fire once more at the old time, and misses the new times until then. To update a bird at once, call
//!   it.
//! - **If a release stops setting the reminder,** it keeps firing, and the nest's health flags its bird. To remove the
//!   reminder, call `cancel_reminder` in `hatch`.
//!
//! A species without an id can replace such a reminder with a `#[schedule]`: give the method the reminder's name.

#[cfg(feature = "cron")]
pub use crate::base::error::CronError;
pub use crate::cluster::delivery::reminders::due::{Due, Retry};
pub use crate::cluster::delivery::reminders::reminder::Reminder;
#[cfg(feature = "cron")]
pub use crate::durable::reminders::cron::Cron;
pub use crate::durable::reminders::handle::{Remind, Reminders};
pub use crate::durable::reminders::schedule::{Schedule, When};
