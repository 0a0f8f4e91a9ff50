//! Bounds each wait of a coordinator, and renews the leases of its birds meanwhile.
//!
//! Its timer is a pending call that nobody answers. That works on any runtime, and ends with the nest.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use flock_proto::{CallId, SpeciesId, Time, Timeout};

use crate::delivery::DataPlane;
use crate::delivery::call_info::{CallInfo, HOLD};
use crate::delivery::pending_calls::Completion;
use crate::durable::transactions::hold;
use crate::durable::transactions::limits::{LEASE, RENEW_EVERY};
use crate::durable::transactions::wire::{Address, Step};
use crate::error::CallError;

pub(super) struct Pacer {
    plane: Arc<DataPlane>,
    /// That of the whole transaction.
    pub(super) deadline: Time,
    pub(super) leases: Vec<Address>,
    timer: Option<(CallId, Arc<Completion<()>>)>,
}

impl Pacer {
    pub(super) const fn new(plane: Arc<DataPlane>, deadline: Time) -> Self {
        Self { plane, deadline, leases: Vec::new(), timer: None }
    }

    pub(super) async fn wait<T>(
        &mut self,
        work: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        self.wait_until(Time::NEVER, work).await?
    }

    /// Fails with `TimedOut` at this time, or at the deadline.
    pub(super) async fn wait_until<T>(
        &mut self,
        until: Time,
        work: impl Future<Output = T>,
    ) -> Result<T, CallError> {
        let until = until.min(self.deadline);
        let mut work = pin!(work);
        poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.poll_timer(until, cx).map(Err),
        })
        .await
    }

    fn poll_timer(&mut self, until: Time, cx: &mut Context<'_>) -> Poll<CallError> {
        let plane = &self.plane;
        loop {
            if plane.is_closed() {
                return Poll::Ready(CallError::Leaving);
            }
            if let Some((_, timer)) = &self.timer {
                let _ = ready!(timer.poll(cx));
                self.timer = None;
                self.leases
                    .iter()
                    .for_each(|it| drop(hold::send::<()>(plane, *it, &Step::Renew, LEASE)));
            }
            let now = plane.now();
            if now >= until {
                return Poll::Ready(CallError::TimedOut);
            }
            let mut info = CallInfo::new(plane.me(), SpeciesId(0), HOLD);
            let at = Timeout::At(until.min(now + RENEW_EVERY));
            match plane.pending_calls().add(&mut info, |_, _| Ok(()), at, None, None) {
                Some(timer) => self.timer = Some((info.id, timer)),
                None => return Poll::Ready(CallError::Overloaded),
            }
        }
    }
}

impl Drop for Pacer {
    fn drop(&mut self) {
        if let Some((id, _)) = self.timer {
            self.plane.pending_calls().remove(id);
        }
    }
}
