//! [`Reminders`]: timers that survive crashes, moves and idle timeouts.

use std::time::{Duration, SystemTime};

use flock_proto::wire::ReminderValue;
use flock_proto::{Answer, BirdName, Input, ReminderAction, ReminderRequest, SpeciesId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::collections::sort_by_key;
use crate::base::error::RequestError;
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::control::DEADLINE;
use crate::cluster::delivery::reminders::due::encode_value;
use crate::cluster::delivery::reminders::reminder::Reminder;
use crate::cluster::delivery::species::Species;
use crate::durable::handle::EngineHandle;
use crate::durable::reminders::schedule::MIN_PERIOD;
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::transactions::scope;
use crate::engine::bird::fields::FromHatching;
use crate::engine::bird::{FenceHandle, Hatching};
use crate::engine::flock::Flock;

/// A handle that lets a bird set, cancel and list its reminders. Get it from
/// [`Hatching::reminders`], and store it in the bird.
///
/// When a reminder fires, the bird receives the message [`Reminder`], on whichever nest it runs. A
/// reminder [with a value](Remind::with) arrives as [`Due`](crate::reminders::Due) instead. Delivery is at
/// least once, and wakes a sleeping (passivated) bird. A bird's reminders are deleted when it is
/// stopped or stops itself.
///
/// For a durable bird, this handle changes the reminders in the store, each change in a turn of its
/// own. [`Stored::remind`](crate::Stored::remind) commits a reminder together with the state.
///
/// The futures that this handle returns do nothing until they are awaited. They don't borrow the
/// handle, so a handler can return them as a `ResponseFuture`.
#[derive(Clone, Debug)]
pub struct Reminders {
    flock: Flock,
    bird: BirdName,
    fence: FenceHandle,
    species: Option<SpeciesId>,
    /// Set if the bird is durable.
    engine: Option<EngineHandle>,
}

/// A request to set a reminder, made by [`Reminders::remind`].
#[derive(Debug)]
#[must_use = "a reminder is set when this request is awaited"]
pub struct Remind {
    reminders: Reminders,
    name: String,
    at: SystemTime,
    every: Duration,
    /// The outcome of [`with`](Self::with). An error waits here until the request is awaited.
    value: Option<Result<ReminderValue, RequestError>>,
}

#[diagnostic::do_not_recommend]
impl FromHatching for Reminders {
    fn from_hatching(bird: &Hatching) -> anyhow::Result<Self> {
        Ok(bird.reminders())
    }
}

impl Hatching {
    /// Returns a handle to the bird's reminders. It already works during the hatch.
    pub fn reminders(&self) -> Reminders {
        let species = self.entry.species().map(|species| SpeciesId::of(species.name));
        Reminders {
            flock: self.flock(),
            bird: self.name().clone(),
            fence: self.fence(),
            species,
            engine: self.engine.clone(),
        }
    }
}

impl Reminders {
    /// Sets a reminder, or replaces the one with this name. Resolves once two nests have stored the
    /// reminder (one, in a single-nest flock). If `at` is in the past, the reminder fires at once.
    ///
    /// # Errors
    /// - [`NoReminderHandler`](RequestError::NoReminderHandler): the species lacks [`Reminder`],
    ///   or, for a value of type `T`, `Due<T>`.
    /// - [`BadReminderValue`](RequestError::BadReminderValue): the value is too large or can't be
    ///   encoded.
    /// - [`TooManyReminders`](RequestError::TooManyReminders): the bird already has 64 reminders.
    /// - The errors of [`cancel_reminder`](Self::cancel_reminder).
    pub fn remind(&self, name: impl Into<String>, at: SystemTime) -> Remind {
        Remind {
            reminders: self.clone(),
            name: name.into(),
            at,
            every: Duration::ZERO,
            value: None,
        }
    }

    /// Deletes a reminder, if it exists. A [`Reminder`] that is already in the mailbox still arrives.
    ///
    /// # Errors
    /// - [`NoSuchBird`](RequestError::NoSuchBird): this instance has ended or moved away.
    /// - [`BadName`](RequestError::BadName): the reminder's name is invalid.
    /// - [`TimedOut`](RequestError::TimedOut): no nest confirmed within 10 s. The change may still
    ///   take effect.
    pub fn cancel_reminder(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<(), RequestError>> + use<> {
        let this = self.clone();
        let key = BirdName::new(name);
        async move { this.ask(ReminderAction::Cancel { key: key? }).await.map(drop) }
    }

    /// Another name for [`cancel_reminder`](Self::cancel_reminder).
    ///
    /// # Errors
    /// Those of `cancel_reminder`.
    pub fn cancel(&self, name: &str) -> impl Future<Output = Result<(), RequestError>> + use<> {
        self.cancel_reminder(name)
    }

    /// Returns the bird's reminders, the earliest first, without their values.
    ///
    /// # Errors
    /// As for [`cancel_reminder`](Self::cancel_reminder).
    pub fn list(&self) -> impl Future<Output = Result<Vec<Reminder>, RequestError>> + use<> {
        self.clone().ask(ReminderAction::List)
    }

    fn species(&self) -> Result<&Species, RequestError> {
        let species = self.species.and_then(|id| self.flock.plane().species(id));
        species.ok_or(RequestError::NoReminderHandler)
    }

    async fn ask(self, action: ReminderAction) -> Result<Vec<Reminder>, RequestError> {
        match &self.engine {
            Some(engine) => self.ask_stored(engine, action).await,
            None => self.ask_core(action).await,
        }
    }

    async fn ask_stored(
        &self,
        engine: &EngineHandle,
        action: ReminderAction,
    ) -> Result<Vec<Reminder>, RequestError> {
        let change = match action {
            ReminderAction::Set { key, due, every, value } => {
                Some((key.clone(), Some(StoredReminder::of_request(key, due, every, value))))
            }
            ReminderAction::Cancel { key } => Some((key, None)),
            ReminderAction::List => None,
        };
        if change.is_some() {
            scope::refuse_request(&self.bird)?;
        }
        let changed = change.as_ref().map(|change| change.0.clone());
        let stored = engine.change_reminder(change).await?;
        // The reminders from before the species became durable are still in memory.
        let mut all = self.ask_core(ReminderAction::List).await.unwrap_or_default();
        if let Some(key) =
            changed.filter(|key| all.iter().any(|reminder| reminder.name == key.as_str()))
        {
            self.ask_core(ReminderAction::Cancel { key }).await?;
        }
        all.extend(stored);
        sort_by_key(&mut all, |reminder| reminder.due);
        Ok(all)
    }

    async fn ask_core(&self, action: ReminderAction) -> Result<Vec<Reminder>, RequestError> {
        let name = self.bird.clone();
        let fence = self.fence.now();
        let input = move |req, deadline| {
            Input::Reminder(Box::new(ReminderRequest { req, name, fence, action, deadline }))
        };
        match self.flock.core().ask(DEADLINE, input).await? {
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

    /// Gives the reminder a value of at most 4 KiB, once encoded. The bird then receives
    /// [`Due<T>`](crate::reminders::Due) instead of [`Reminder`], and its handler can return an error to be
    /// tried again.
    pub fn with<T: Serialize + DeserializeOwned + 'static>(self, value: &T) -> Self {
        let encoded = self.reminders.species().and_then(|species| encode_value(species, value));
        let value = encoded.map(|(message, bytes)| ReminderValue::new(message, bytes));
        Self { value: Some(value), ..self }
    }
}

impl IntoFuture for Remind {
    type Output = Result<(), RequestError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        let due = micros(self.at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        Box::pin(async move {
            let value = self.value.transpose()?;
            if value.is_none() && self.reminders.species()?.reminder.is_none() {
                return Err(RequestError::NoReminderHandler);
            }
            let key = BirdName::new(&self.name)?;
            let every = micros(self.every);
            self.reminders.ask(ReminderAction::Set { key, due, every, value }).await.map(drop)
        })
    }
}
