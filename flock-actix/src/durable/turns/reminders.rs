//! How turns set, cancel and fire the bird's reminders.

use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};

use flock_proto::{BirdName, Event, MAX_REMINDERS};

use crate::durable::gate::HeldAnswer;
use crate::durable::headroom::Limit;
use crate::durable::reminders::{PendingChange, ReminderList, StoredReminder};
use crate::durable::turns::firing::{Failure, Firing, Outcome};
use crate::durable::turns::{Books, Turns};
use crate::error::{CallError, RequestError};

impl Turns {
    /// Reads the bird's reminders, with the changes of the open turn.
    pub(crate) fn reminders<R>(&self, read: impl FnOnce(&ReminderList) -> R) -> R {
        let books = self.books.borrow();
        read(books.open.reminders.as_ref().unwrap_or(&books.record.reminders))
    }

    /// Sets or cancels a reminder in the open turn.
    pub(crate) fn put_reminder(
        &self,
        name: &BirdName,
        reminder: Option<StoredReminder>,
    ) -> Result<(), RequestError> {
        self.replace_reminder(name, reminder, false)
    }

    /// `hatch` and `started` run at each wake-up, and so must neither drop nor keep postponing what an
    /// earlier instance has set. The handle `Reminders` never drops a firing that is due.
    fn replace_reminder(
        &self,
        name: &BirdName,
        reminder: Option<StoredReminder>,
        is_by_handle: bool,
    ) -> Result<(), RequestError> {
        if reminder.is_some() {
            self.reminders(|list| list.check_room(name))?;
        }
        let mut old = self.reminders(|list| list.named(name).min_by_key(|it| it.due).cloned());
        if let Some(firing) = &mut self.books.borrow_mut().firing
            && firing.reminder.name == *name
        {
            (firing.is_overruled, old) = (true, None);
        }
        let (now, is_first_turn) =
            (self.gate.storage().system_time(), self.count.load(Ordering::Relaxed) <= 1);
        old.take_if(|old| match is_first_turn {
            true => old.setting.version > 0,
            false => !is_by_handle || old.retry.is_some(),
        });
        let reminder = reminder.map(|mut it| {
            it.setting.version = self.version.get() + 1;
            it
        });
        let new = match (old, reminder) {
            (Some(old), Some(new)) if is_first_turn && new.only_postpones(&old, now) => {
                [None, Some(StoredReminder { due: old.due, retry: old.retry, ..new })]
            }
            (Some(old), Some(new)) if (old.due..new.due).contains(&now) => [Some(old), Some(new)],
            (_, new) => [None, new],
        };
        if self.reminders(|list| list.named(name).ne(new.iter().flatten())) {
            self.change(|books| books.put_reminder(name, new.into_iter().flatten()));
            Limit::Reminders.watch(&self.gate, self.reminders(ReminderList::count), MAX_REMINDERS);
        }
        Ok(())
    }

    pub(super) fn grant(&self, PendingChange { change, answer }: PendingChange) {
        let changed = change.map_or(Ok(()), |(name, new)| self.replace_reminder(&name, new, true));
        let list = changed.map(|()| self.reminders(Clone::clone));
        // The sends fail if nobody waits any more.
        if list.is_err() || self.books.borrow().is_hatching {
            return drop(answer.send(list));
        }
        let release = Box::new(move |verdict: Result<(), CallError>| {
            drop(answer.send(verdict.map_err(|_| RequestError::NoSuchBird).and(list)));
        });
        self.change(|books| books.open.waiters.push(HeldAnswer { since: 0, needs: 0, release }));
    }

    /// The reminder that was firing when the instance ended.
    pub(crate) fn interrupted(&self) -> Option<StoredReminder> {
        self.books.borrow().interrupted.clone()
    }

    /// Reports the handlers that the end of this instance has cut off for good.
    pub(crate) fn report_cut_handlers(&self) {
        self.books.borrow_mut().at_risk.report(&self.gate);
    }

    /// Postpones a reminder that an earlier instance didn't finish, unless it has changed since.
    pub(crate) fn back_off(&self, reminder: &StoredReminder) {
        if self.reminders(|list| list.all().contains(reminder)) {
            let mut again = reminder.again(self.gate.storage().system_time());
            // This instance has loaded the reminder, and has versions of its own.
            again.setting.version = 0;
            let successor = self.reminders(|list| list.successor_of(reminder));
            let both = successor.into_iter().chain([again]);
            self.change(|books| books.put_reminder(&reminder.name, both));
        }
    }

    pub(crate) fn is_firing(&self) -> bool {
        self.books.borrow().firing.is_some()
    }

    /// When the bird must next look at its reminders, in microseconds since 1970.
    #[inline]
    pub(crate) fn wake_at(&self) -> Option<i64> {
        let books = self.books.borrow();
        books.firing.as_ref().map(|it| it.deadline).or_else(|| books.record.reminders.wake_at())
    }

    /// Fires the earliest reminder, if it is due and no other is being handled. `handle` runs the
    /// first turn of the bird's handler. Pending until the turn that has set the reminder is committed.
    pub(crate) fn fire(
        &self,
        task: &Waker,
        handle: impl FnOnce(&StoredReminder) -> Outcome,
    ) -> Poll<()> {
        let now = self.gate.storage().system_time();
        let due =
            self.reminders(|list| list.all().first().filter(|it| it.fires_at() <= now).cloned());
        let Some(due) = due.filter(|_| !self.is_firing()) else { return Poll::Ready(()) };
        if self.gate.stalls_for(due.setting.version) {
            return Poll::Pending;
        }
        let successor = self.reminders(|list| list.successor_of(&due));
        self.change(|books| books.firing = Some(Firing::new(due.clone(), successor.clone(), now)));
        let outcome = handle(&due);
        {
            let books = &mut *self.books.borrow_mut();
            let has_changes = books.open.has_changes();
            let Some(firing) = &mut books.firing else { return Poll::Ready(()) };
            firing.outcome = Some((outcome, task.clone()));
            if has_changes && !firing.is_overruled {
                firing.is_advanced = true;
                books.put_reminder(&due.name, successor.or_else(|| due.next(now)));
            }
            if has_changes {
                books.at_risk.begin(&self.gate, due.name, self.version.get() + 1);
            }
        }
        self.end_turn();
        Poll::Ready(())
    }

    /// If the handler of the firing reminder has finished, records its result in the open turn.
    pub(super) fn follow_firing(&self) {
        let books = &mut *self.books.borrow_mut();
        let Some(firing) = &mut books.firing else { return };
        let storage = self.gate.storage();
        let now = storage.system_time();
        let Poll::Ready(outcome) = firing.poll(now) else { return };
        let Some(Firing { reminder, successor, is_advanced, is_overruled, .. }) =
            books.firing.take()
        else {
            return;
        };
        if matches!(outcome, Err(Failure::Unfinished(_))) {
            books.at_risk.give_up(&self.gate);
        }
        match outcome {
            Ok(()) => {
                storage
                    .counters
                    .reminders
                    .fetch_add((!reminder.is_return).into(), Ordering::Relaxed);
                if !is_advanced && !is_overruled {
                    books.put_reminder(&reminder.name, successor.or_else(|| reminder.next(now)));
                }
            }
            // Its changes are committed without it, so another firing would repeat them.
            Err(Failure::Unfinished(_)) if is_advanced => {}
            Err(Failure::Retry(why) | Failure::Unfinished(why)) => {
                if !is_overruled {
                    let both = successor.into_iter().chain([reminder.again(now)]);
                    books.put_reminder(&reminder.name, both);
                }
                let bird = self.gate.name().clone();
                storage.report(Event::ReminderFailed { bird, reminder: reminder.name, why });
            }
        }
        books.at_risk.finish(self.version.get() + u64::from(books.open.has_changes()));
        // The next reminder may be due, or need a timer.
        self.gate.wake_task();
    }
}

impl Books {
    pub(super) fn put_reminder(
        &mut self,
        name: &BirdName,
        new: impl IntoIterator<Item = StoredReminder>,
    ) {
        let sealed = &self.record.reminders;
        self.open.reminders.get_or_insert_with(|| sealed.clone()).put(name, new);
    }
}
