//! Makes a bird's reminders agree with the schedules that its methods declare.
//!
//! The build that runs the bird decides. In a rolling deploy the bird may go back and forth between two
//! builds, and each time must still fire once. So a schedule takes over from the one that it replaces:
//!
//! | the bird has | the next firing |
//! |---|---|
//! | this method's schedule with the same times | stays |
//! | this method's schedule with other times | moves to the new times: see [`moved`] |
//! | none of this method | is the first time that no removed schedule has served, so a rename skips none |

use std::time::SystemTime;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::bird::handlers::{Accepted, Handlers};
use crate::bird::schedule::DeclaredSchedule;
use crate::codec::{self, Format};
use crate::delivery::bird_entry::BirdEntry;
use crate::durable::format::record::WITH_JOBS;
use crate::durable::reminders::cron::Cron;
use crate::durable::reminders::stored::{DECLARED, ReminderList, StoredReminder, Value};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;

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
        let first = Schedule::new(declared).and_then(|it| it.cron.after(0));
        first.map(drop).map_err(|why| format!("in the method `{}`: {why}", declared.method))
    })
}

/// The method of a declared schedule's reminder, and the encoded message for it.
pub(super) fn message_of(
    handlers: &Handlers,
    wire_name: &str,
    due: SystemTime,
) -> Result<(&'static Accepted, Vec<u8>), String> {
    let found = handlers.named(wire_name).and_then(|it| Some((it, it.schedule?)));
    let (handler, declared) = found.ok_or("this build doesn't declare the schedule")?;
    let body = match declared.takes_time {
        true => codec::encode_args(wire_name, Format::Extended, &WithTime { due })?,
        false => codec::encode_args(wire_name, Format::Extended, &())?,
    };
    Ok((handler, body.into()))
}

impl Schedules {
    /// `None` if the bird needs no look at its schedules.
    pub(super) fn of(entry: &BirdEntry, list: &ReminderList) -> Option<Box<Self>> {
        let species = entry.species().filter(|it| it.name == entry.name.as_str());
        let declared = species.iter().flat_map(|it| &it.schedules);
        // The nest has checked them at its start.
        let own: Vec<_> = declared.filter_map(|it| Schedule::new(it).ok()).collect();
        let is_needed = !own.is_empty() || list.own().any(|it| it.declared_by().is_some());
        is_needed.then(|| Self(own).into())
    }

    /// Sets and removes reminders in a turn of its own, if any differ. Call this before each firing.
    pub(super) fn apply(&self, turns: &Turns) {
        let storage = turns.gate().storage();
        if turns.parts().reminders.is_firing() {
            return;
        }
        let mut changes =
            self.changes(turns.parts().reminders.list(), storage.clocks.system_time());
        // A nest of version 0.1.2 couldn't read the bird.
        if !changes.is_empty() && storage.nest_before_format(WITH_JOBS).is_some() {
            changes.retain(|(_, new)| new.is_none());
        }
        if !changes.is_empty() {
            turns.change(|parts, turn| {
                for (name, new) in changes {
                    parts.reminders.set(&name, new.map(|it| it.set_in(turn.version)));
                }
            });
            turns.end(End::Keep);
        }
    }

    /// Each name whose reminders must change, with the one that replaces them. Removals come first.
    fn changes(&self, list: &ReminderList, now: i64) -> Vec<(BirdName, Option<StoredReminder>)> {
        let declared = || list.own().filter(|it| it.declared_by().is_some());
        let removed = || declared().filter(|it| !self.0.iter().any(|own| own.continues(it)));
        let fired_at = removed().filter_map(|it| it.fired_at).max();
        let unserved = removed().map(|it| it.due.saturating_sub(1)).fold(now, i64::min);
        let served = fired_at.map_or(unserved, |it| it.max(unserved));
        let mut changes = Vec::new();
        for old in declared().filter(|it| !self.0.iter().any(|own| own.name == it.name)) {
            let other = list.named(&old.name).find(|it| it.declared_by().is_none());
            changes.push((old.name.clone(), other.cloned()));
        }
        for own in &self.0 {
            let next = match list.own().filter(|it| own.continues(it)).min_by_key(|it| it.due) {
                Some(old) if old.cron.as_deref() == Some(&own.cron) => Ok(own.relabelled(old)),
                Some(old) => moved(old, &own.cron, now).and_then(|it| own.after(it, old.fired_at)),
                None => own.after(served, fired_at),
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

    /// Whether this is the method's reminder from any build, or one that passes to the method.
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

    fn after(&self, time: i64, fired_at: Option<i64>) -> Result<StoredReminder, String> {
        let value = Some(self.value());
        let first = StoredReminder::of_cron(self.name.clone(), self.cron.clone(), value, time)?;
        Ok(StoredReminder { fired_at, ..first })
    }
}

/// The time after which a schedule with new times fires first.
///
/// If a nightly job moves from 3:00 to 4:00 and is deployed at 3:30, it must not run again that night. In
/// the other direction it must run at once. So it fires no sooner than half a period after its last firing,
/// and catches up with a new time that is less than half a period ago.
fn moved(old: &StoredReminder, new: &Cron, now: i64) -> Result<i64, String> {
    let next = new.after(now)?;
    let period = new.after(next)? - next;
    let half = old.fired_at.map_or(period, |it| period.min(old.due - it)) / 2;
    let catches_up_from = now.min(old.due) - half;
    Ok(match old.fired_at {
        Some(last) => catches_up_from.max(last + half),
        None if old.due <= now => catches_up_from,
        None => now,
    })
}
