//! How a durable bird sets, cancels and lists its reminders.

use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::base::error::RequestError;
use crate::cluster::delivery::reminders::due::encode_value;
use crate::cluster::delivery::reminders::reminder::Reminder;
use crate::durable::absence::expectation::Expectation;
use crate::durable::handle::EngineHandle;
use crate::durable::reminders::schedule::{Times, When};
use crate::durable::reminders::stored::{PendingChange, ReminderList, StoredReminder, Value};
use crate::durable::state::stored::Stored;
use crate::durable::turns::Turns;

impl<T> Stored<T> {
    /// Sets a reminder, or replaces the one with this name. When it is due, the bird wakes and
    /// receives [`Reminder`].
    ///
    /// The reminder commits with this turn, and doesn't fire before that. A firing is removed in the
    /// commit of its handler's changes, so they take effect once. A handler that awaits should
    /// therefore change the state only after its last await: see
    /// [`Event::ReminderCutOff`](crate::watching::Event::ReminderCutOff).
    ///
    /// `hatch` may set the same reminder each time. One that is due then still fires, and a periodic
    /// one that counts from now keeps its rhythm. Setting the same `Cron` again changes nothing.
    ///
    /// Times follow the clock of the bird's nest. If that is an hour ahead, reminders fire early. A retry
    /// that is scheduled meanwhile comes up to an hour late once the clock is corrected.
    ///
    /// To delete a bird that is no longer used, set the same reminder at each use, as in
    /// `state.remind("idle", 30 * DAY)`. Let its method call `state.delete()`.
    ///
    /// # Errors
    /// Nothing has changed after any of these:
    ///
    /// - [`NoReminderHandler`](RequestError::NoReminderHandler): the species lacks the message.
    /// - [`TooManyReminders`](RequestError::TooManyReminders): the bird already has 64 reminders.
    /// - [`BadName`](RequestError::BadName): the reminder's name is invalid.
    pub fn remind(&mut self, name: &str, when: impl When) -> Result<(), RequestError> {
        self.entry
            .species()
            .and_then(|species| species.reminder)
            .ok_or(RequestError::NoReminderHandler)?;
        self.set_reminder(name, when.times(), None)
    }

    /// Like [`remind`](Self::remind), but the bird receives [`Due<V>`](crate::reminders::Due) with this value.
    /// Its handler can return an error, and is then tried again.
    ///
    /// # Errors
    /// Those of `remind`, and [`BadReminderValue`](RequestError::BadReminderValue) if the value
    /// can't be encoded or has more than 4 KiB.
    pub fn remind_with<V: Serialize + DeserializeOwned + 'static>(
        &mut self,
        name: &str,
        when: impl When,
        value: &V,
    ) -> Result<(), RequestError> {
        let species = self.entry.species().ok_or(RequestError::NoReminderHandler)?;
        let (message, bytes) = encode_value(species, value)?;
        self.set_reminder(name, when.times(), Some(Value { message: message.into(), bytes }))
    }

    fn set_reminder(
        &self,
        name: &str,
        when: Times,
        value: Option<Value>,
    ) -> Result<(), RequestError> {
        if self
            .entry
            .species()
            .is_some_and(|species| species.schedules.iter().any(|schedule| schedule.method == name))
        {
            let why =
                format!("the `#[schedule]` of the method `{name}` has this name; choose another");
            return Err(RequestError::BadReminderValue(why));
        }
        let name = BirdName::new(name)?;
        let storage = self.turns.gate().storage();
        let now = storage.clocks.system_time();
        let reminder = match when {
            Times::Schedule(when) => StoredReminder::new(name.clone(), when, value, now),
            Times::Cron(cron) => StoredReminder::of_cron(name.clone(), cron, value, now)
                .map_err(RequestError::BadReminderValue)?,
        };
        let set = self.turns.change(|parts, turn| parts.reminders.put(turn, &name, Some(reminder)));
        set.inspect_err(|_| note_lack_of_room(&self.turns))
    }

    /// Deletes the reminder with this name, if there is one. It doesn't fire after this turn.
    pub fn cancel_reminder(&mut self, name: &str) {
        // No reminder has an invalid name, and removing one can't fail.
        let _ = BirdName::new(name)
            .map(|name| self.turns.change(|parts, turn| parts.reminders.put(turn, &name, None)));
    }

    /// Returns the bird's reminders, the earliest first.
    pub fn reminders(&self) -> Vec<Reminder> {
        listed(self.turns.parts().reminders.list())
    }
}

impl EngineHandle {
    /// Replaces or cancels the reminder with this name, in a turn of its own. Returns the bird's reminders
    /// once that is committed.
    pub(crate) async fn change_reminder(
        &self,
        change: Option<(BirdName, Option<StoredReminder>)>,
    ) -> Result<Vec<Reminder>, RequestError> {
        let (answer, answered) = oneshot::channel();
        self.0.add_change(PendingChange { change, answer });
        let list = answered.await.unwrap_or(Err(RequestError::NoSuchBird))?;
        Ok(listed(&list))
    }
}

/// Call this when a reminder is refused because the bird has too many. The refusal counts as transient only if one of
/// them ends when it fires, and so makes room.
pub(in crate::durable) fn note_lack_of_room(turns: &Turns) {
    let ends = |reminder: &StoredReminder| {
        reminder.every.is_none() && reminder.cron.is_none() && !Expectation::is_in(reminder)
    };
    let will_gain_room = turns.parts().reminders.sealed().own().any(ends);
    if will_gain_room {
        turns.note_transient_refusal();
    }
}

/// Leaves out the reminders in which `absence` keeps the users whom the bird expects. Otherwise a bird that cancels
/// all listed reminders would forget these users.
fn listed(list: &ReminderList) -> Vec<Reminder> {
    list.own()
        .filter(|reminder| !Expectation::is_in(reminder))
        .map(StoredReminder::message)
        .collect()
}
