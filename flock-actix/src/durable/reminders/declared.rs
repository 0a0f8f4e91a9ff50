//! Makes a bird's reminders agree with the schedules that its methods declare.
//!
//! The build that runs the bird decides. In a rolling deploy the bird may go back and forth between two
//! builds, and each time must still fire once. So a schedule takes over from the one that it replaces:
//!
//! | the bird has | the next firing |
//! |---|---|
//! | this method's schedule with the same times | stays |
//! | this method's schedule with other times | is the next new time, unless a time has moved: see [`ScheduleChange`] |
//! | a removed method's schedule with the same times | stays, because that is a rename |
//! | none of these | is its first time from now on |

use std::time::SystemTime;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::reminders::declared::DeclaredSchedule;
use crate::durable::reminders::changed_times::ScheduleChange;
use crate::durable::reminders::cron::Cron;
use crate::durable::reminders::stored::{DECLARED, ReminderList, StoredReminder, Value};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::engine::bird::handlers::{AcceptedMessage, Handlers};

/// If a method is renamed, it takes over a failed run of the old method that is at most this many microseconds late.
/// The deploy itself may have interrupted that run.
const STILL_ON_TIME: i64 = 60_000_000;

/// The schedules of one bird. Most birds have none.
pub(super) struct Schedules(Vec<Schedule>);

struct Schedule {
    declared: &'static DeclaredSchedule,
    name: BirdName,
    cron: Cron,
}

/// The message of a method that takes the time.
#[derive(Serialize, Deserialize)]
struct WithTime {
    due: SystemTime,
}

/// The error says which schedule this nest can't follow, and why.
pub(crate) fn check(schedules: &[&'static DeclaredSchedule]) -> Result<(), String> {
    schedules.iter().try_for_each(|declared| {
        let checked = Schedule::new(declared).and_then(|schedule| schedule.cron.check());
        checked.map_err(|why| format!("in the method `{}`: {why}", declared.method))
    })
}

/// The method of a declared schedule's reminder, and the encoded message for it.
pub(super) fn message_of(
    handlers: &Handlers,
    wire_name: &str,
    due: SystemTime,
) -> Result<(&'static AcceptedMessage, Vec<u8>), String> {
    let found = handlers.named(wire_name).and_then(|handler| Some((handler, handler.schedule?)));
    let (handler, declared) = found.ok_or("this build doesn't declare the schedule")?;
    let body = if declared.takes_time {
        codec::encode_args(wire_name, &WithTime { due })?
    } else {
        codec::encode_args(wire_name, &())?
    };
    Ok((handler, body.into()))
}

impl Schedules {
    /// `None` if the bird neither declares schedules, nor has reminders from schedules that an earlier build
    /// declared.
    pub(super) fn of(entry: &BirdEntry, list: &ReminderList) -> Option<Box<Self>> {
        let species = entry.species().filter(|species| species.name == entry.name.as_str());
        let declared = species.iter().flat_map(|species| &species.schedules);
        // The nest has checked them at its start.
        let own: Vec<_> = declared.filter_map(|declared| Schedule::new(declared).ok()).collect();
        let is_needed =
            !own.is_empty() || list.own().any(|reminder| reminder.declared_by().is_some());
        is_needed.then(|| Self(own).into())
    }

    /// Sets and removes reminders in a turn of its own, if any differ. Call this before each firing.
    pub(super) fn apply(&self, turns: &Turns) {
        let storage = turns.gate().storage();
        if turns.parts().reminders.is_firing() {
            return;
        }
        let changes = self.changes(turns.parts().reminders.list(), storage.clocks.system_time());
        if !changes.is_empty() {
            turns.change(|parts, turn| {
                for (name, new) in changes {
                    parts.reminders.set(&name, new.map(|reminder| reminder.set_in(turn.version)));
                }
            });
            turns.end(End::Keep);
        }
    }

    /// Each name whose reminders must change, with the one that replaces them. Removals come first.
    fn changes(&self, list: &ReminderList, now: i64) -> Vec<(BirdName, Option<StoredReminder>)> {
        let declared = || list.own().filter(|reminder| reminder.declared_by().is_some());
        let removed =
            || declared().filter(|reminder| !self.0.iter().any(|own| own.continues(reminder)));
        let mut changes = Vec::new();
        for old in declared().filter(|reminder| !self.0.iter().any(|own| own.name == reminder.name))
        {
            let other = list.named(&old.name).find(|reminder| reminder.declared_by().is_none());
            changes.push((old.name.clone(), other.cloned()));
        }
        for own in &self.0 {
            let next = match list
                .own()
                .filter(|reminder| own.continues(reminder))
                .min_by_key(|reminder| reminder.due)
            {
                Some(old) if own.has_times_of(old) => Ok(own.relabelled(old)),
                Some(old) => own.with_new_times(old, now),
                None => {
                    let renamed = removed().filter(|reminder| own.has_times_of(reminder));
                    own.first(renamed.max_by_key(|reminder| reminder.due), now)
                }
            };
            // A schedule without a further time has no reminder.
            let next = next.ok();
            if list.named(&own.name).ne(&next) {
                changes.push((own.name.clone(), next));
            }
        }
        changes
    }
}

impl Schedule {
    fn new(declared: &'static DeclaredSchedule) -> Result<Self, String> {
        let name = BirdName::new(declared.method).map_err(|why| why.to_string())?;
        Ok(Self { declared, name, cron: Cron::unchecked(declared.expression, declared.zone) })
    }

    /// Whether the method's schedule replaces this reminder: either some build has declared it for the method, or the
    /// bird has set it under the method's name.
    fn continues(&self, reminder: &StoredReminder) -> bool {
        match reminder.declared_by() {
            Some(wire_name) => self.declared.wire_names.contains(&wire_name),
            None => reminder.passes_to(self.declared.method),
        }
    }

    fn value(&self) -> Value {
        let wire_name = self.declared.wire_names.first().unwrap_or(&"");
        Value { message: [DECLARED, wire_name].concat(), bytes: Bytes::new() }
    }

    fn relabelled(&self, old: &StoredReminder) -> StoredReminder {
        let name = self.name.clone();
        StoredReminder { name, value: Some(self.value()), from_hatch: false, ..old.clone() }
    }

    fn has_times_of(&self, reminder: &StoredReminder) -> bool {
        reminder.cron.as_deref() == Some(&self.cron)
    }

    fn with_new_times(&self, old: &StoredReminder, now: i64) -> Result<StoredReminder, String> {
        let change =
            ScheduleChange { old: old.cron.as_deref().unwrap_or(&self.cron), new: &self.cron };
        let due = change.next_firing(old.due, old.fired_at, now)?;
        Ok(if due == old.due {
            StoredReminder { cron: Some(self.cron.clone().into()), ..self.relabelled(old) }
        } else {
            StoredReminder { due, fired_at: old.fired_at, ..self.after(now)? }
        })
    }

    /// The reminder of a new method. `renamed` is that of a removed method with the same times, whose next firing the
    /// new method takes over. The exception is a run that has failed and is late, because the new method may do
    /// something else.
    fn first(&self, renamed: Option<&StoredReminder>, now: i64) -> Result<StoredReminder, String> {
        let first = self.after(now)?;
        Ok(match renamed {
            Some(old) if old.retry.is_none() || now.saturating_sub(old.due) < STILL_ON_TIME => {
                StoredReminder { due: old.due, fired_at: old.fired_at, ..first }
            }
            _ => first,
        })
    }

    fn after(&self, time: i64) -> Result<StoredReminder, String> {
        StoredReminder::of_cron(self.name.clone(), self.cron.clone(), Some(self.value()), time)
    }
}
