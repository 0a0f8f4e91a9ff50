//! The reminders of one durable bird. They are part of its record, so they commit with its state.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use flock_proto::wire::ReminderValue;
use flock_proto::{BirdName, MAX_REMINDERS, reminder_backoff};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::base::collections::SortedSet;
use crate::base::error::RequestError;
use crate::cluster::delivery::reminders::reminder::Reminder;
use crate::durable::deaths::Deaths;
use crate::durable::format::sentinels::Cause;
use crate::durable::format::time::{micros, span, system_time};
use crate::durable::reminders::cron::Cron;
use crate::durable::reminders::schedule::{First, MIN_PERIOD, Schedule};
use crate::durable::retry::{Remedy, shortened};

/// How far a time that the bird's code has read from the clock may be from Flock's own `now`, in microseconds.
const ABOUT_NOW: u64 = 1_000_000;

/// In the [`Value`] of a declared schedule, this precedes its method's wire name. No handler has such a
/// name, so a build without that method passes the reminder to no other.
pub(super) const DECLARED: &str = "flock.schedule.";

/// One reminder. Times are in microseconds since 1970, by the system's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredReminder {
    pub(crate) name: BirdName,
    pub(crate) due: i64,
    /// The period in microseconds.
    pub(crate) every: Option<i64>,
    /// `None` for a reminder that is delivered as `Reminder`.
    pub(crate) value: Option<Value>,
    /// Set if the handler has returned an error for this firing.
    pub(crate) retry: Option<Backoff>,
    /// Set if this isn't the bird's own reminder, but brings back an undelivered outbox message. Its value
    /// is then the whole message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_return: bool,
    /// Set in place of `every` for a reminder that follows the calendar.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cron: Option<Box<Cron>>,
    /// The error that has set `retry`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<Cause>,
    /// Set if `hatch` or `started` has set this repeating reminder.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_hatch: bool,
    /// When a declared schedule has last fired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fired_at: Option<i64>,
    #[serde(skip)]
    pub(crate) setting: Setting,
}

/// How this instance has set a reminder. That isn't stored, and doesn't count in comparisons.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(crate) struct Setting {
    /// The version that commits the reminder. 0 if it was loaded.
    pub(super) version: u64,
    /// Whether its time was given as a span from now.
    is_relative: bool,
}

impl PartialEq for Setting {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The value of a reminder that is delivered as `Due<T>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Value {
    /// The wire name of `Due<T>`.
    pub(crate) message: String,
    pub(crate) bytes: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backoff {
    pub(crate) failures: u32,
    pub(crate) at: i64,
}

impl Backoff {
    #[cfg(feature = "http")]
    pub(crate) fn failed_at(self) -> i64 {
        self.at.saturating_sub(micros(reminder_backoff(self.failures)))
    }
}

/// A request from a `Reminders` handle, which may be on any thread. The answer is the bird's
/// reminders, once the change is committed.
pub(crate) struct PendingChange {
    /// The name of the reminder to change, and what replaces it.
    pub(crate) change: Option<(BirdName, Option<StoredReminder>)>,
    pub(crate) answer: oneshot::Sender<Result<ReminderList, RequestError>>,
}

impl StoredReminder {
    pub(crate) fn new(name: BirdName, when: Schedule, value: Option<Value>, now: i64) -> Self {
        let due = when.first_time(now);
        let setting = Setting { version: 0, is_relative: matches!(when.first, First::After(_)) };
        Self { setting, ..Self::plain(name, due, when.every.map(micros), value) }
    }

    fn plain(name: BirdName, due: i64, every: Option<i64>, value: Option<Value>) -> Self {
        Self {
            name,
            due,
            every,
            value,
            retry: None,
            is_return: false,
            cron: None,
            error: None,
            from_hatch: false,
            fired_at: None,
            setting: Setting::default(),
        }
    }

    /// Notes the version that commits this reminder, before which it doesn't fire.
    pub(super) const fn set_in(mut self, version: u64) -> Self {
        self.setting.version = version;
        self
    }

    /// Whether an earlier instance has set it.
    pub(crate) const fn is_loaded(&self) -> bool {
        self.setting.version == 0
    }

    /// The wire name of the method that has declared this schedule, if one has.
    pub(crate) fn declared_by(&self) -> Option<&str> {
        self.value.as_ref()?.message.strip_prefix(DECLARED)
    }

    /// Whether the bird has set this schedule itself, under the name of a method that now declares one. The
    /// method then continues it, so that a schedule can move from `hatch` to the attribute.
    pub(crate) fn passes_to(&self, method: &str) -> bool {
        self.declared_by().is_none() && self.cron.is_some() && self.name.as_str() == method
    }

    /// The error says why this nest can't follow the schedule.
    pub(crate) fn of_cron(
        name: BirdName,
        cron: Cron,
        value: Option<Value>,
        now: i64,
    ) -> Result<Self, String> {
        let first = Schedule::at(system_time(cron.after(now)?));
        Ok(Self { cron: Some(cron.into()), ..Self::new(name, first, value, now) })
    }

    /// Makes a reminder from the fields of `ReminderAction::Set`.
    pub(crate) fn of_request(
        name: BirdName,
        due: u64,
        every: u64,
        value: Option<ReminderValue>,
    ) -> Self {
        let [due, every] = [due, every].map(|time| micros(Duration::from_micros(time)));
        let value = value.map(|value| Value { message: value.message, bytes: value.bytes });
        Self::plain(name, due, Some(every).filter(|every| *every > 0), value)
    }

    /// Whether this periodic reminder differs from `old` only in that it counts from now.
    pub(super) fn only_postpones(&self, old: &Self, now: i64) -> bool {
        // The handle `Reminders` takes no span, so its callers write `SystemTime::now() + period`.
        let is_a_period_away =
            |every: i64| now.saturating_add(every).abs_diff(self.due) < ABOUT_NOW;
        let counts_from_now = |every| self.setting.is_relative || is_a_period_away(every);
        self.every == old.every && self.due >= old.due && self.every.is_some_and(counts_from_now)
    }

    pub(crate) fn fires_at(&self) -> i64 {
        self.retry.map_or(self.due, |retry| retry.at)
    }

    pub(crate) fn message(&self) -> Reminder {
        Reminder { name: self.name.to_string(), due: self.due_time(), every: self.every.map(span) }
    }

    pub(crate) fn due_time(&self) -> SystemTime {
        system_time(self.due)
    }

    pub(crate) fn failures(&self) -> u32 {
        self.retry.map_or(0, |retry| retry.failures)
    }

    /// What follows this reminder once it is handled: its first period after `now`, if it repeats.
    pub(crate) fn next(&self, now: i64) -> Option<Self> {
        let due = match &self.cron {
            // A nest that can't follow the schedule doesn't fire the reminder, and mustn't lose it.
            Some(cron) => cron.after(now.max(self.due)).unwrap_or(now),
            None => {
                let every = self.every?.max(micros(MIN_PERIOD));
                let periods = (now.saturating_sub(self.due).max(0) / every).saturating_add(1);
                self.due.saturating_add(periods.saturating_mul(every))
            }
        };
        let fired_at = self.declared_by().map(|_| now.max(self.due));
        Some(Self { due, retry: None, error: None, fired_at, ..self.clone() })
    }

    /// What follows this reminder if its handler fails.
    pub(crate) fn again(&self, now: i64, why: &str) -> Self {
        let failures = self.failures().saturating_add(1);
        let at = now.saturating_add(micros(reminder_backoff(failures)));
        let error = Some(Cause::Error(shortened(why.into()).into()));
        Self { retry: Some(Backoff { failures, at }), error, ..self.clone() }
    }

    /// This reminder with a [crash marker](crate::durable::deaths). The record has that while the handler runs.
    pub(super) fn marked(&self, deaths: &Deaths) -> Self {
        let failures = self.failures().saturating_add(1);
        let at = deaths.end_of_pause(failures);
        Self {
            retry: Some(Backoff { failures, at }),
            error: Some(Cause::CrashMarker),
            ..self.clone()
        }
    }

    /// This reminder with a crash marker, for when `hatch` replaces one that may have killed a nest. It keeps the old
    /// one's count of deaths and its pause, so that setting it again doesn't escape the backoff.
    pub(super) fn with_crash_marker_of(self, old: &Self) -> Self {
        let retry = old.retry.filter(|_| old.has_crash_marker());
        Self { retry, error: Some(Cause::CrashMarker), ..self }
    }

    pub(crate) fn has_crash_marker(&self) -> bool {
        self.error == Some(Cause::CrashMarker)
    }

    /// Whether this is the other reminder, with or without a crash marker.
    pub(super) fn is_same_firing(&self, other: &Self) -> bool {
        self == other
            || (self.has_crash_marker() && self.name == other.name && self.due == other.due)
    }
}

/// The reminders of a bird, ordered by the time at which they fire. A name occurs twice if its
/// reminder was replaced while it was due, and has yet to fire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReminderList(Vec<StoredReminder>);

impl ReminderList {
    pub(crate) fn all(&self) -> &[StoredReminder] {
        &self.0
    }

    /// The reminders that the bird has set.
    pub(crate) fn own(&self) -> impl Iterator<Item = &StoredReminder> {
        self.0.iter().filter(|reminder| !reminder.is_return)
    }

    pub(crate) fn returns(&self) -> impl Iterator<Item = &StoredReminder> {
        self.0.iter().filter(|reminder| reminder.is_return)
    }

    #[cfg(feature = "http")]
    pub(crate) fn without_returns(&self) -> Self {
        Self(self.own().cloned().collect())
    }

    pub(crate) fn only_returns(mut self) -> Self {
        self.0.retain(|reminder| reminder.is_return);
        self
    }

    pub(crate) fn due_at(&self) -> Option<i64> {
        self.0.first().map(StoredReminder::fires_at)
    }

    pub(crate) fn has_failing(&self) -> bool {
        self.0.iter().any(|reminder| reminder.retry.is_some())
    }

    /// Retries or drops the failing firing with this name. Returns whether there is one.
    pub(crate) fn apply_remedy(&mut self, name: &str, remedy: Remedy, now: i64) -> bool {
        let is_meant =
            |reminder: &&StoredReminder| reminder.name.as_str() == name && reminder.retry.is_some();
        let Some(old) = self.0.iter().find(is_meant).cloned() else { return false };
        let name = old.name.clone();
        let successor = self.successor_of(&old);
        let retry = old.retry.map(|retry| Backoff { at: retry.at.min(now), ..retry });
        match remedy {
            Remedy::Retry => {
                self.put(&name, successor.into_iter().chain([StoredReminder { retry, ..old }]))
            }
            Remedy::Drop => self.put(&name, successor.or_else(|| old.next(now))),
        }
        true
    }

    /// Drops the firing with this name, which is due but whose bird can't wake. Returns whether there is one.
    pub(super) fn drop_overdue(&mut self, name: &str, now: i64) -> bool {
        let is_meant =
            |reminder: &&StoredReminder| reminder.name.as_str() == name && reminder.due <= now;
        let Some(old) = self.0.iter().find(is_meant).cloned() else { return false };
        self.put(&old.name, self.successor_of(&old).or_else(|| old.next(now)));
        true
    }

    pub(crate) fn check_room(&self, name: &BirdName) -> Result<(), RequestError> {
        let has_room = self.named(name).next().is_some() || self.count() < MAX_REMINDERS;
        has_room.then_some(()).ok_or(RequestError::TooManyReminders)
    }

    /// How many reminders count towards the bird's limit.
    pub(super) fn count(&self) -> usize {
        self.own().map(|reminder| &reminder.name).collect::<SortedSet<_>>().len()
    }

    pub(super) fn named(&self, name: &BirdName) -> impl Iterator<Item = &StoredReminder> {
        self.0.iter().filter(move |reminder| reminder.name == *name)
    }

    /// The reminder that has replaced this one while it was due.
    pub(super) fn successor_of(&self, old: &StoredReminder) -> Option<StoredReminder> {
        self.named(&old.name).find(|reminder| reminder.due > old.due).cloned()
    }

    pub(crate) fn put(&mut self, name: &BirdName, new: impl IntoIterator<Item = StoredReminder>) {
        self.0.retain(|reminder| reminder.name != *name);
        for reminder in new {
            let place = self.0.partition_point(|other| other.fires_at() <= reminder.fires_at());
            self.0.insert(place, reminder);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::reminders::stored::*;

    const SECOND: i64 = 1_000_000;

    fn reminder(when: Schedule) -> StoredReminder {
        StoredReminder::new(BirdName::new("rent").expect("a name"), when, None, 100 * SECOND)
    }

    #[test]
    fn a_periodic_reminder_skips_the_periods_that_it_missed_and_keeps_its_rhythm() {
        let weekly = reminder(Schedule::after(Duration::ZERO).every(Duration::from_secs(7)));
        assert_eq!(weekly.next(100 * SECOND).map(|next| next.due), Some(107 * SECOND));
        assert_eq!(weekly.next(130 * SECOND).map(|next| next.due), Some(135 * SECOND));
        assert_eq!(reminder(Duration::ZERO.into()).next(130 * SECOND), None);
    }

    #[test]
    fn the_pause_after_an_error_doubles_up_to_ten_minutes() {
        let mut failing = reminder(Duration::ZERO.into());
        let pauses = [0; 12].map(|_| {
            failing = failing.again(0, "no");
            failing.fires_at() / SECOND
        });
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
        assert_eq!(failing.due, 100 * SECOND);
    }

    #[test]
    fn the_longest_times_do_not_overflow() {
        let never = reminder(Schedule::after(Duration::MAX).every(Duration::MAX));
        assert_eq!(never.next(SECOND).map(|next| next.due), Some(i64::MAX));
        assert!(never.due_time() > SystemTime::now());
    }
}
