//! Tells `TestFlock::advance` which messages wait for a later time, and for which.

use std::time::Duration;

use flock_proto::Time;

use crate::base::error::CallError;
use crate::base::runtime::test_time::{Calendar, Refusal};
use crate::durable::calls::refusal;
use crate::durable::format::receipts::OUTBOX_RECEIPT_LIFE;
use crate::durable::outbox::attempts::Route;
use crate::durable::outbox::stored::OutboxMessage;

/// In a test, a message's age grows by these factors between two attempts. With the pauses of a real nest, a
/// simulated day would take 17,000 attempts.
const GROWTH: u32 = 2;
const GROWTH_IF_SLOW: u32 = 64;

const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// Whether the error ends by itself, as after a move, or means that something hangs. In both cases the test's clock
/// must not advance.
pub(crate) const fn holds_time_up(error: &CallError) -> bool {
    error.leaves_doubt() || matches!(error, CallError::NotStored { .. })
}

pub(super) struct TestAttempt<'a> {
    route: &'a Route<'a>,
    began: Calendar,
}

impl<'a> TestAttempt<'a> {
    pub(super) fn begin(route: &'a Route<'a>) -> Self {
        let began = route.storage.clocks.test_time().map(|time| time.shared.calendar());
        Self { route, began: began.unwrap_or_default() }
    }

    pub(super) fn on_error(&self, message: &OutboxMessage, cause: &refusal::Refusal) {
        let error = if let refusal::Refusal::Failed(error) = cause { Some(error) } else { None };
        let Some(now) = self.began.frozen_at.filter(|_| !error.is_some_and(holds_time_up)) else {
            return;
        };
        let is_slow = matches!(error, Some(CallError::NotHatched { .. } | CallError::Crashed));
        let age = self.route.storage.clocks.system_time().saturating_sub(message.sent_at);
        let age = Duration::from_micros(age.try_into().unwrap_or(0));
        let grown = (age * if is_slow { GROWTH_IF_SLOW } else { GROWTH }).max(age + FIRST_PAUSE);
        let limits = [self.route.plane.settings.deliver_within, OUTBOX_RECEIPT_LIFE / 2];
        let next = limits.into_iter().filter(|limit| *limit > age).fold(grown, Duration::min);
        self.note(cause.to_string(), now + next.saturating_sub(age), is_slow);
    }

    pub(super) fn on_parked(&self) {
        self.note("it is parked".into(), Time::NEVER, false);
    }

    fn note(&self, why: String, retry_at: Time, is_slow: bool) {
        let Route { storage, outbox, to, .. } = *self.route;
        let refusal = Refusal { why, step: self.began.step, retry_at, is_slow };
        storage.clocks.test_time().inspect(|time| time.shared.note_refusal(outbox, to, refusal));
    }
}
