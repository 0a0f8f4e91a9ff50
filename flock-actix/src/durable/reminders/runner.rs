//! Fires the reminders of a durable bird that is awake.

use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use flock_proto::BirdName;
use tracing::Span;

use crate::base::codec;
use crate::base::error::CallError;
use crate::base::spans::{self, Parent};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::reminders::due::EncodedDue;
use crate::cluster::delivery::reminders::reminder::Reminder;
use crate::durable::absence::expectation::Expectation;
use crate::durable::absence::tracker::AbsenceTracker;
use crate::durable::alarm::Alarm;
use crate::durable::calls::methods::end_internal_call;
use crate::durable::reminders::declared::{self, Schedules};
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::retry::{compact, unreadable};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::engine::bird::any_actor::{AnyActor, Fired, NotHandled, PollResult};
use crate::engine::bird::handlers::{AcceptedMessage, Handlers};
use crate::engine::in_flight::InFlight;

pub(crate) struct ReminderRunner {
    entry: Arc<BirdEntry>,
    handlers: &'static Handlers,
    schedules: Option<Box<Schedules>>,
    absence: Option<Box<AbsenceTracker>>,
    alarm: Alarm,
}

impl ReminderRunner {
    pub(crate) fn new(handlers: &'static Handlers, entry: &Arc<BirdEntry>, turns: &Turns) -> Self {
        let schedules = Schedules::of(entry, turns.parts().reminders.list());
        Self {
            entry: entry.clone(),
            handlers,
            schedules,
            absence: AbsenceTracker::of(entry),
            alarm: Alarm::new(&entry.home),
        }
    }

    /// Whether the bird must look at its reminders now. If not, its task is woken when it must.
    #[inline]
    pub(crate) fn is_due(&mut self, turns: &Turns, task: &mut Context<'_>) -> bool {
        if let Some(schedules) = &self.schedules {
            schedules.apply(turns);
        }
        let due_at = turns.parts().reminders.due_at();
        let is_due =
            self.absence.as_ref().is_some_and(|tracker| tracker.has_updates(turns, task.waker()))
                || due_at.is_some_and(|at| self.alarm.poll(at, turns, task));
        is_due && !turns.gate().storage().is_work_paused()
    }

    /// Fires the earliest reminder, if it is due and no other is being handled. Until its handler's last
    /// turn, it counts as a call in progress. Pending until the turn that has set it is committed.
    pub(crate) fn fire(
        &self,
        turns: &Turns,
        actor: &mut dyn AnyActor,
        plane: &Arc<DataPlane>,
        in_flight: &Rc<InFlight>,
        task: &Waker,
    ) -> Poll<()> {
        if self.absence.as_ref().is_some_and(|tracker| !tracker.review(turns)) {
            return Poll::Ready(());
        }
        let suspect = turns.parts().reminders.suspect(turns.gate());
        if let Some(suspect) = suspect {
            turns.change(|parts, turn| parts.reminders.mark(turn, suspect));
            turns.end(End::Keep);
            // The reminder was postponed instead. The next one may need a crash marker, too, so none fires yet.
            if !turns.parts().reminders.has_pending_crash_marker() {
                return Poll::Ready(());
            }
        }
        let Some(due) = ready!(turns.parts().reminders.begin_firing(turns.gate())) else {
            return Poll::Ready(());
        };
        let guards = in_flight.begin();
        let bird = turns.gate().name();
        let span = spans::reminder(bird, due.name.as_str());
        let fired = span.in_scope(|| self.start(&due, bird, actor, plane));
        #[cfg(feature = "testing")]
        let guards = (guards, plane.settings.system_clock.begin_reminder(turns.gate().name()));
        let may_await = matches!(fired, Ok(Fired::Handler(_)));
        turns.change(|parts, turn| parts.reminders.on_first_turn(turn, may_await));
        let result: PollResult = match fired {
            Ok(Fired::Handler(mut result)) => Box::new(move |task| {
                let _in_progress = &guards;
                result(task)
            }),
            Ok(Fired::Method(error)) => {
                known(end_internal_call(turns, error, actor.is_stopping()).map(NotHandled::Retry))
            }
            Err(why) => known(Some(NotHandled::Unfinished(why))),
        };
        turns.parts().reminders.await_outcome(traced(result, span), task);
        turns.end(End::Keep);
        Poll::Ready(())
    }

    fn start(
        &self,
        reminder: &StoredReminder,
        bird: &BirdName,
        actor: &mut dyn AnyActor,
        plane: &Arc<DataPlane>,
    ) -> Result<Fired, String> {
        let (handler, body) = message_of(self.handlers, reminder)?;
        self.entry.admit_work(self.handlers.id, || Some((handler.id, &body)))?;
        self.handlers.count(plane, || handler.id);
        let species = self.handlers.shown_as;
        let _span = Parent::current().map(|parent| {
            spans::handler(Some(&parent), &plane.name, bird, species, handler.name).entered()
        });
        actor.fire(handler.id, plane, &body).map_err(|error| match error {
            CallError::NotDecodable(why) => unreadable("its value", handler.name, &why),
            error => error.to_string(),
        })
    }
}

/// Ends the span with the outcome of the firing.
fn traced(mut result: PollResult, mut span: Span) -> PollResult {
    if span.is_disabled() {
        return result;
    }
    Box::new(move |task| {
        let outcome = ready!(result(task));
        let span = std::mem::replace(&mut span, Span::none());
        spans::finish(&span, outcome.is_err().then_some("failed"));
        Poll::Ready(outcome)
    })
}

fn known(failure: Option<NotHandled>) -> PollResult {
    Box::new(move |_| Poll::Ready(failure.clone().map_or(Ok(()), Err)))
}

/// The handler of a reminder, and the encoded message for it.
pub(crate) fn message_of(
    handlers: &Handlers,
    reminder: &StoredReminder,
) -> Result<(&'static AcceptedMessage, Vec<u8>), String> {
    if let Some(wire_name) = reminder.declared_by() {
        return declared::message_of(handlers, wire_name, reminder.due_time());
    }
    if let Some(expectation) = Expectation::of(reminder) {
        let value = Some(expectation.notice(|type_id| handlers.name_of_type(type_id))?);
        return message_of(handlers, &StoredReminder { value, ..reminder.clone() });
    }
    let handler = handlers.all().find(|handler| match &reminder.value {
        Some(value) => handler.name == value.message,
        None => handler.message_type == std::any::TypeId::of::<Reminder>(),
    });
    // The name that the error shows must work as an alias.
    let handler = handler.or_else(|| {
        let message = compact(&reminder.value.as_ref()?.message);
        handlers.all().find(|handler| compact(handler.name) == message)
    });
    let handler = handler.ok_or_else(|| {
        let message = compact(reminder.value.as_ref().map_or("Reminder", |value| &value.message));
        format!("the species has no handler with the wire name {message:?}; if that was renamed, add it as an `alias`")
    })?;
    reminder.cron.as_ref().map(|cron| cron.after(reminder.due)).transpose()?;
    Ok((handler, encode(reminder, handlers.species).map_err(|error| error.to_string())?))
}

fn encode(reminder: &StoredReminder, species: &str) -> Result<Vec<u8>, CallError> {
    let plain = reminder.message();
    let Some(value) = &reminder.value else {
        return Ok(codec::encode_for(species, &plain)?.0.to_vec());
    };
    if reminder.is_return {
        return Ok(value.bytes.to_vec());
    }
    let Reminder { name, due, every } = plain;
    let attempt = reminder.failures().saturating_add(1);
    let value = value.bytes.clone();
    let due = EncodedDue { name, due, every, attempt, value };
    Ok(codec::encode_for(species, &due)?.0.to_vec())
}
