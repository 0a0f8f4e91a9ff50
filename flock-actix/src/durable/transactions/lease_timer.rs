//! Ends each wait of a coordinator at the transaction's deadline or earlier, and renews the leases of its birds meanwhile.
//!
//! Its timer is a pending call that nobody answers. That works on any runtime, and ends with the nest.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use flock_proto::{CallId, SpeciesId, Time, Timeout};
use smallvec::SmallVec;

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CallInfo, HOLD};
use crate::cluster::delivery::pending_calls::Completion;
use crate::durable::transactions::hold::{self, Hold};
use crate::durable::transactions::limits::{LEASE, RENEW_EVERY};
use crate::durable::transactions::wire::{Address, Step};

pub(super) struct LeaseTimer {
    plane: Arc<DataPlane>,
    /// That of the whole transaction.
    pub(super) deadline: Time,
    pub(super) leases: Leases,
    renew_at: Time,
    alarm: Option<Alarm>,
}

/// The birds to renew. Clones share them, because a round gains birds while its scheduler waits.
#[derive(Clone, Default)]
pub(super) struct Leases(Arc<Mutex<SmallVec<Address, 3>>>);

struct Alarm {
    at: Time,
    call: CallId,
    elapsed: Arc<Completion<()>>,
}

impl Leases {
    pub(super) fn of(holds: &[Hold]) -> Self {
        Self(Arc::new(Mutex::new(holds.iter().map(|hold| hold.address).collect())))
    }

    pub(super) fn push(&self, bird: Address) {
        lock(&self.0).push(bird);
    }

    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }
}

impl LeaseTimer {
    pub(super) fn new(plane: Arc<DataPlane>, deadline: Time) -> Self {
        Self {
            renew_at: plane.now() + RENEW_EVERY,
            plane,
            deadline,
            leases: Leases::default(),
            alarm: None,
        }
    }

    pub(super) async fn wait<T, E: From<CallError>>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.wait_until(Time::NEVER, work).await?
    }

    /// Fails with `TimedOut` at this time, or at the deadline.
    pub(super) async fn wait_until<T>(
        &mut self,
        until: Time,
        work: impl Future<Output = T>,
    ) -> Result<T, CallError> {
        self.wait_until_moving_time(|| until, work).await?.ok_or(CallError::TimedOut)
    }

    /// Gives `None` at a time that may change meanwhile. Fails with `TimedOut` at the deadline.
    pub(super) async fn wait_until_moving_time<T>(
        &mut self,
        until: impl Fn() -> Time,
        work: impl Future<Output = T>,
    ) -> Result<Option<T>, CallError> {
        let mut work = pin!(work);
        poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(Some(output))),
            Poll::Pending => self.poll_timer(until(), cx).map_ok(|()| None),
        })
        .await
    }

    fn poll_timer(&mut self, until: Time, cx: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        loop {
            if self.plane.is_closed() {
                return Poll::Ready(Err(CallError::Leaving));
            }
            if let Some(alarm) = self.alarm.as_ref().filter(|alarm| alarm.at <= until) {
                let _ = ready!(alarm.elapsed.poll(cx));
                self.alarm = None;
            }
            let now = self.plane.now();
            if now >= self.deadline {
                return Poll::Ready(Err(CallError::TimedOut));
            } else if now >= until {
                return Poll::Ready(Ok(()));
            } else if now >= self.renew_at {
                self.renew_at = now + RENEW_EVERY;
                for lease in &*lock(&self.leases.0) {
                    drop(hold::send::<()>(&self.plane, *lease, Step::Renew, LEASE));
                }
            }
            self.set_timer(until.min(self.deadline).min(self.renew_at))?;
        }
    }

    fn set_timer(&mut self, at: Time) -> Result<(), CallError> {
        self.cancel_timer();
        let mut info = CallInfo::new(self.plane.me(), SpeciesId(0), HOLD);
        let elapsed =
            self.plane.pending_calls().add(&mut info, |_, _| Ok(()), Timeout::At(at), None, None);
        self.alarm =
            Some(Alarm { at, call: info.id, elapsed: elapsed.ok_or(CallError::Overloaded)? });
        Ok(())
    }

    fn cancel_timer(&mut self) {
        if let Some(alarm) = self.alarm.take() {
            self.plane.pending_calls().remove(alarm.call);
        }
    }
}

impl Drop for LeaseTimer {
    fn drop(&mut self) {
        self.cancel_timer();
    }
}
