//! Compares whom an instance expects with who is present in its feed. Times and spans are in microseconds.

use std::cell::Cell;
use std::sync::Arc;
use std::task::Waker;

use flock_proto::Time;

use crate::delivery::bird_entry::BirdEntry;
use crate::durable::absence::expectation::{CHECK_EVERY, Expectation, Phase};
use crate::durable::absence::notices::{Absent, Returned, hears};
use crate::durable::format::time::{LAST_TIME, micros};
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::storage::gate::Gate;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::durable::warnings;
use crate::feeds::Feeds;
use crate::feeds::publisher::Publisher;
use crate::feeds::publisher::attendance::Attendance;
use crate::runtime::bugs::{Bug, planted};

/// The time for a user who couldn't reach the bird. A browser pauses for up to 10 s between two attempts.
const GRACE: i64 = 15_000_000;

/// A bird that comes to a reminder later than this probably couldn't take followers either.
const LATE: i64 = 2_000_000;

/// Without a limit, a bird whose wake-ups are always late would never hear of an absence.
const MAX_EXTENSIONS: u8 = 3;

pub(crate) struct Lookout {
    publisher: Arc<Publisher>,
    hears_returns: bool,
    /// Until the first review, those who are stored as present were so at an earlier instance.
    is_new: Cell<bool>,
}

/// What holds for all users in one review.
struct Review<'a> {
    gate: &'a Gate,
    now: i64,
    is_first: bool,
    /// When a nest has last left or died, and so closed its sockets.
    last_departure: Option<Time>,
    /// All who are present are renewed together, so that they share a commit.
    renews: bool,
}

impl Lookout {
    /// `None` if this bird can't expect anybody.
    pub(crate) fn of(entry: &BirdEntry) -> Option<Box<Self>> {
        let species = entry.species().filter(|it| hears::<Absent>(it))?;
        let publisher = Feeds::of(&entry.home).publishers.find(&entry.name)?;
        publisher.alert_watcher();
        Some(
            Self { publisher, hears_returns: hears::<Returned>(species), is_new: true.into() }
                .into(),
        )
    }

    /// Whether somebody may have come or gone since the last review. If not, the task is woken then.
    pub(crate) fn has_news(&self, turns: &Turns, task: &Waker) -> bool {
        if !self.publisher.is_watcher_alerted(task)
            || turns.machine().is_held()
            || turns.parts().reminders.is_firing()
        {
            return false;
        }
        let may_expect = turns.parts().reminders.list().own().any(Expectation::is_in);
        if !may_expect {
            self.publisher.clear_alert();
        }
        may_expect
    }

    /// Brings the expectations up to date, in a turn of its own. Returns whether a reminder may fire now. One
    /// that becomes due a moment later may not, because it hasn't been reviewed as due.
    pub(crate) fn review(&self, turns: &Turns) -> bool {
        if turns.parts().reminders.is_firing() {
            return true;
        }
        self.publisher.clear_alert();
        let now = turns.gate().storage().clocks.system_time();
        for new in self.changes(turns, now) {
            let name = new.name.clone();
            // Replacing a reminder can't fail.
            let _ = turns.change(|parts, turn| parts.reminders.put(turn, &name, Some(new)));
        }
        turns.end(End::Keep);
        // Forgets the mark of an expectation that was just replaced, which would count as due.
        turns.parts().reminders.suspect(turns.gate());
        let may_fire = turns.parts().reminders.due_at().is_some_and(|at| at <= now);
        match may_fire {
            // A notice begins the next phase, which needs a review of its own.
            true => self.publisher.alert_watcher(),
            // The next reminder needs a timer.
            false => turns.gate().wake_task(),
        }
        may_fire
    }

    fn changes(&self, turns: &Turns, now: i64) -> Vec<StoredReminder> {
        let parts = turns.parts();
        let reminders = parts.reminders.list().own();
        let all: Vec<_> = reminders.filter_map(|it| Some((it, Expectation::of(it)?))).collect();
        let review = Review {
            gate: turns.gate(),
            now,
            is_first: self.is_new.take(),
            last_departure: Feeds::of(self.publisher.plane()).departures.last(),
            renews: all.iter().any(|(stored, it)| {
                it.phase == Phase::Present && it.due.min(stored.fires_at()) <= now
            }),
        };
        let changed = all.into_iter().filter_map(|(stored, it)| self.next(it, stored, &review));
        changed.map(Expectation::into_reminder).collect()
    }

    /// `None` if the expectation stays as it is.
    fn next(
        &self,
        old: Expectation,
        stored: &StoredReminder,
        review: &Review<'_>,
    ) -> Option<Expectation> {
        use Attendance::{Connected, Gone};
        let &Review { gate, now, .. } = review;
        let period = if planted(Bug::UncheckedPresence) { i64::MAX } else { CHECK_EVERY };
        let next_check = gate.storage().clocks.not_within_advance(now.saturating_add(period));
        let (phase, due) = match (old.phase, self.publisher.attendance(old.user())) {
            (Phase::Missing { .. }, Connected) if planted(Bug::UnseenArrivals) => return None,
            (Phase::Present, Gone) => {
                let patience = if review.is_first { old.patience.max(GRACE) } else { old.patience };
                (Phase::Missing { was_absent: false, extensions: 0 }, now.saturating_add(patience))
            }
            (Phase::Present, _) if review.renews => (Phase::Present, next_check),
            (Phase::Absent | Phase::Missing { was_absent: true, .. }, Connected)
                if self.hears_returns =>
            {
                (Phase::Returned, now)
            }
            (Phase::Absent | Phase::Missing { .. }, Connected) => (Phase::Present, next_check),
            // An earlier build had the method.
            (Phase::Returned, _) if !self.hears_returns => (Phase::Present, next_check),
            // The method has failed, so for the bird this user has never returned.
            (Phase::Returned, Gone)
                if stored.retry.is_some_and(|it| it.at <= now) && !stored.is_marked() =>
            {
                (Phase::Absent, LAST_TIME)
            }
            (Phase::Missing { was_absent, extensions }, attendance) if stored.fires_at() <= now => {
                let Some(extensions) = review.extend(stored, attendance, extensions) else {
                    if self.publisher.has_only_unlisted_followers() {
                        warnings::of_unlisted_followers(gate);
                    }
                    return None;
                };
                (Phase::Missing { was_absent, extensions }, now.saturating_add(GRACE))
            }
            _ => return None,
        };
        Some(old.enter(phase, due))
    }
}

impl Review<'_> {
    /// Returns the new count of extensions, if the user of this due reminder gets more time.
    fn extend(&self, stored: &StoredReminder, attendance: Attendance, count: u8) -> Option<u8> {
        if stored.is_marked() {
            // The mark must stay, because it counts the deaths that the method may have caused.
            return None;
        }
        if self.gate.storage().client.problem().is_some() {
            // An outage may last any time, and nothing could be committed meanwhile.
            return Some(count);
        }
        let is_excused = attendance == Attendance::MayReturn || self.was_unreachable(stored);
        (is_excused && count < MAX_EXTENSIONS).then(|| count + 1)
    }

    /// Whether the user of this due reminder may have tried to come in time.
    fn was_unreachable(&self, stored: &StoredReminder) -> bool {
        let is_late = self.now.saturating_sub(stored.fires_at()) > LATE;
        let storage = self.gate.storage();
        let is_recent = |at: Time| micros(storage.clocks.now_after(at).since(at)) < GRACE;
        let follows_trouble =
            self.last_departure.max(storage.client.last_trouble()).is_some_and(is_recent);
        let follows_restart = storage.deaths.suspects(self.now - GRACE);
        // A reminder that has failed may come from a build that didn't look out for the user.
        is_late
            || follows_trouble
            || (stored.is_loaded() && (follows_restart || stored.retry.is_some()))
    }
}
