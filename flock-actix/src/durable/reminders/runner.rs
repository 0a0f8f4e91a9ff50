//! Fires the reminders of a durable bird that is awake. `sleepers` wakes the others.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, Waker, ready};
use std::time::Duration;

use actix::Context;
use tokio::time::{Sleep, sleep};

use crate::bird::message_handler::Fired;
use crate::bird::{Bird, MessageHandler, message_handler, method};
use crate::codec::{self, Format};
use crate::delivery::DataPlane;
use crate::durable::reminders::firing::{Failure, Outcome};
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::retry::{compact, unreadable};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::error::CallError;
use crate::in_flight::InFlight;
use crate::reminders::due::EncodedDue;
use crate::reminders::reminder::Reminder;

/// The timer runs for at most this long, because the system's clock may be set meanwhile.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Alarm {
    /// The timer, and the time that it is set for.
    timer: Option<(i64, Pin<Box<Sleep>>)>,
}

impl Alarm {
    /// Whether the bird must look at its reminders now. If not, its task is woken when it must.
    #[inline]
    pub(crate) fn is_due(&mut self, turns: &Turns, task: &mut TaskContext<'_>) -> bool {
        let wake_at = turns.parts().reminders.due_at();
        wake_at.is_some_and(|at| self.poll(at, turns, task))
    }

    /// Whether this time has come. If not, the bird's task is woken when it has.
    pub(crate) fn poll(&mut self, at: i64, turns: &Turns, task: &mut TaskContext<'_>) -> bool {
        let left = at.saturating_sub(turns.gate().storage().clocks.system_time());
        let Ok(left @ 1..) = u64::try_from(left) else { return true };
        if self.timer.as_ref().is_none_or(|(set_for, timer)| *set_for != at || timer.is_elapsed()) {
            let timer = Box::pin(sleep(Duration::from_micros(left).min(LONGEST_SLEEP)));
            // `unconstrained` makes the poll register the timer even if the task has used up its
            // budget.
            let mut timer = tokio::task::unconstrained(&mut self.timer.insert((at, timer)).1);
            if Pin::new(&mut timer).poll(task).is_ready() {
                task.waker().wake_by_ref();
            }
        }
        false
    }
}

/// Fires the earliest reminder, if it is due and no other is being handled. Until its handler's last
/// turn, it counts as a call in progress. Pending until the turn that has set it is committed.
pub(crate) fn fire<B: Bird>(
    (turns, task): (&Turns, &Waker),
    (bird, ctx): (&mut B, &mut Context<B>),
    plane: &Arc<DataPlane>,
    in_flight: &Rc<InFlight>,
) -> Poll<()> {
    let Some(due) = ready!(turns.parts().reminders.begin_firing(turns.gate())) else {
        return Poll::Ready(());
    };
    let (flight, fired) = (in_flight.begin(), start(&due, bird, ctx, plane));
    #[cfg(feature = "testing")]
    let flight = (flight, plane.settings.system_clock.begin_reminder(turns.gate().name()));
    let may_await = matches!(fired, Ok(Fired::Handler(_)));
    turns.change(|parts, turn| parts.reminders.on_first_turn(turn, may_await));
    let outcome: Outcome = match fired {
        Ok(Fired::Handler(mut outcome)) => Box::new(move |task| {
            let _in_progress = &flight;
            outcome(task)
        }),
        Ok(Fired::Method(error)) => {
            known(method::end_notice(turns, ctx, error).map(Failure::Retry))
        }
        Err(why) => known(Some(Failure::Unfinished(why))),
    };
    turns.parts().reminders.await_outcome(outcome, task);
    turns.end(End::Keep);
    Poll::Ready(())
}

fn known(failure: Option<Failure>) -> Outcome {
    Box::new(move |_| Poll::Ready(failure.clone().map_or(Ok(()), Err)))
}

fn start<B: Bird>(
    reminder: &StoredReminder,
    bird: &mut B,
    ctx: &mut Context<B>,
    plane: &Arc<DataPlane>,
) -> Result<Fired, String> {
    let (handler, body) = message_of::<B>(reminder)?;
    message_handler::count::<B>(plane, handler.id());
    handler.fire(bird, ctx, plane, &body).map_err(|error| match error {
        CallError::NotDecodable(why) => unreadable("its value", handler.name(), &why),
        error => error.to_string(),
    })
}

/// The handler of a reminder, and the encoded message for it.
pub(crate) fn message_of<B: Bird>(
    reminder: &StoredReminder,
) -> Result<(&'static MessageHandler<B>, Vec<u8>), String> {
    let handler = B::HANDLERS.iter().find(|handler| match &reminder.value {
        Some(value) => handler.name() == value.message,
        None => handler.message_type() == std::any::TypeId::of::<Reminder>(),
    });
    // The name that the error shows must work as an alias.
    let handler = handler.or_else(|| {
        let message = compact(&reminder.value.as_ref()?.message);
        B::HANDLERS.iter().find(|handler| compact(handler.name()) == message)
    });
    let handler = handler.ok_or_else(|| {
        let message = compact(reminder.value.as_ref().map_or("Reminder", |value| &value.message));
        format!("the species has no handler with the wire name {message:?}; if that was renamed, add it as an `alias`")
    })?;
    reminder.cron.as_ref().map(|cron| cron.after(reminder.due)).transpose()?;
    Ok((handler, encode(reminder, B::SPECIES).map_err(|error| error.to_string())?))
}

fn encode(reminder: &StoredReminder, species: &str) -> Result<Vec<u8>, CallError> {
    let plain = Reminder::of_stored(reminder);
    let Some(value) = &reminder.value else {
        return Ok(codec::encode_for(species, Format::Extended, &plain)?.0.to_vec());
    };
    if reminder.is_return {
        return Ok(value.bytes.to_vec());
    }
    let Reminder { name, due, every } = plain;
    let (attempt, value) = (reminder.failures().saturating_add(1), value.bytes.clone());
    let due = EncodedDue { name, due, every, attempt, value };
    Ok(codec::encode_for(species, Format::Extended, &due)?.0.to_vec())
}
