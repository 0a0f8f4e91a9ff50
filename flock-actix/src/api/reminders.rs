//! [`Reminders`]: timers that survive crashes, moves and idle timeouts.

use std::time::{Duration, SystemTime};

use flock_proto::{Answer, BirdName, Input, ReminderRequest, ReminderWish};

use crate::api::request::{DEADLINE, Pending};
use crate::{FenceHandle, Flock, Hatching, Reminder, RequestError};

/// The shortest period of a reminder. Firing is expensive, because it sends a message to every
/// nest.
const MIN_PERIOD: Duration = Duration::from_millis(100);

/// A handle that lets a bird set, cancel and list its reminders. Get it from
/// [`Hatching::reminders`], and store it in the bird.
///
/// When a reminder fires, the bird receives the message [`Reminder`], on whichever nest it runs.
/// Delivery is at least once, and wakes a sleeping (passivated) bird. A bird's reminders are
/// deleted when it is stopped or stops itself.
///
/// The futures that this handle returns do nothing until they are awaited. They don't borrow the
/// handle, so a handler can return them as a `ResponseFuture`.
#[derive(Clone, Debug)]
pub struct Reminders {
    flock: Flock,
    bird: BirdName,
    fence: FenceHandle,
    is_heard: bool,
}

/// A request to set a reminder, made by [`Reminders::remind`].
#[derive(Debug)]
#[must_use = "a reminder is set when this request is awaited"]
pub struct Remind {
    reminders: Reminders,
    name: String,
    at: SystemTime,
    every: Duration,
}

impl Hatching {
    /// Returns a handle to the bird's reminders. It already works during the hatch.
    pub fn reminders(&self) -> Reminders {
        let is_heard = self.entry.species().is_some_and(|it| it.reminder.is_some());
        Reminders { flock: self.flock(), bird: self.name().clone(), fence: self.fence(), is_heard }
    }
}

impl Reminders {
    /// Sets a reminder, or replaces the one with this name. Resolves once two nests have stored the
    /// reminder (one, in a single-nest flock). If `at` is in the past, the reminder fires at once.
    ///
    /// # Errors
    /// - [`NoReminderHandler`](RequestError::NoReminderHandler): `bird!` doesn't list [`Reminder`].
    /// - [`TooManyReminders`](RequestError::TooManyReminders): the bird already has 64 reminders.
    /// - [`OldNests`](RequestError::OldNests): a nest runs a Flock version without reminders.
    /// - The errors of [`cancel`](Self::cancel).
    pub fn remind(&self, name: impl Into<String>, at: SystemTime) -> Remind {
        Remind { reminders: self.clone(), name: name.into(), at, every: Duration::ZERO }
    }

    /// Deletes a reminder, if it exists. A [`Reminder`] that is already in the inbox still arrives.
    ///
    /// # Errors
    /// - [`NoSuchBird`](RequestError::NoSuchBird): this instance has ended or moved away.
    /// - [`BadName`](RequestError::BadName): the reminder's name is invalid.
    /// - [`TimedOut`](RequestError::TimedOut): no nest confirmed within 10 s. The change may still
    ///   take effect.
    pub fn cancel(&self, name: &str) -> impl Future<Output = Result<(), RequestError>> + use<> {
        let (this, key) = (self.clone(), BirdName::new(name));
        async move { this.ask(ReminderWish::Cancel { key: key? }).await.map(drop) }
    }

    /// Returns the bird's reminders, the earliest first.
    ///
    /// # Errors
    /// As for [`cancel`](Self::cancel).
    pub fn list(&self) -> impl Future<Output = Result<Vec<Reminder>, RequestError>> + use<> {
        self.clone().ask(ReminderWish::List)
    }

    async fn ask(self, wish: ReminderWish) -> Result<Vec<Reminder>, RequestError> {
        let (name, fence) = (self.bird, self.fence.now());
        let input = move |req, deadline| {
            Input::Reminder(Box::new(ReminderRequest { req, name, fence, wish, deadline }))
        };
        match self.flock.ask(DEADLINE, input).await? {
            Answer::Stored => Ok(Vec::new()),
            Answer::Reminders(entries) => Ok(entries.iter().map(Reminder::of).collect()),
            Answer::TooManyReminders => Err(RequestError::TooManyReminders),
            other => Err(self.flock.refusal(other)),
        }
    }
}

impl Remind {
    /// Repeats the reminder with this period, which is at least 100 ms. If several periods were
    /// missed, the reminder fires once.
    pub fn every(self, period: Duration) -> Self {
        Self { every: period.max(MIN_PERIOD), ..self }
    }
}

impl IntoFuture for Remind {
    type Output = Result<(), RequestError>;
    type IntoFuture = Pending<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        let due = micros(self.at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        Box::pin(async move {
            if !self.reminders.is_heard {
                return Err(RequestError::NoReminderHandler);
            }
            let (key, every) = (BirdName::new(&self.name)?, micros(self.every));
            self.reminders.ask(ReminderWish::Set { key, due, every }).await.map(drop)
        })
    }
}
