//! Ends an instance that has had no messages and no work for a while.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context as TaskContext;
use std::time::Duration;

use actix::{AsyncContext, Context, fut};
use flock_proto::Event;
use tokio::time::{Sleep, sleep, timeout};

use crate::bird::Bird;
use crate::delivery::bird_entry::Entry;
use crate::delivery::unanswered_calls::LazyInFlight;

/// The idle timeout is divided into this many timer ticks. Counting ticks avoids reading the clock
/// for each message. In return, an idle bird may be stopped up to one tick late.
const TICKS: u32 = 4;

pub(super) struct IdleTimer {
    tick: Duration,
    /// `None` until the first poll.
    sleep: Option<Pin<Box<Sleep>>>,
    /// The ticks since the bird was last busy.
    pub(super) quiet_ticks: u32,
}

impl IdleTimer {
    pub(super) fn new(idle_after: Duration) -> Box<Self> {
        let tick = (idle_after / TICKS).max(Duration::from_millis(1));
        Box::new(Self { tick, sleep: None, quiet_ticks: 0 })
    }

    /// Returns true if the bird has become idle. Must always be called from the same task.
    #[inline]
    pub(super) fn poll(
        &mut self,
        entry: &Entry,
        in_flight: &LazyInFlight,
        task: &mut TaskContext<'_>,
    ) -> bool {
        self.sleep.as_ref().is_none_or(|sleep| sleep.is_elapsed())
            && self.tick(entry, in_flight, task)
    }

    fn tick(
        &mut self,
        entry: &Entry,
        in_flight: &LazyInFlight,
        task: &mut TaskContext<'_>,
    ) -> bool {
        self.quiet_ticks += u32::from(self.sleep.is_some());
        // `unconstrained` makes the poll register the timer even if the task has used up its tokio
        // coop budget.
        let mut next = tokio::task::unconstrained(self.sleep.insert(Box::pin(sleep(self.tick))));
        if Pin::new(&mut next).poll(task).is_ready() {
            task.waker().wake_by_ref();
        }
        // Treat the bird as busy while `has_profiles` is false, which means that some nest may run
        // version 0.1.0. Calls can't start birds in such a flock, so an idle bird must keep
        // running.
        let is_busy =
            !entry.may_sleep() || has_work(in_flight) || !entry.home.view().has_profiles();
        let is_idle = !is_busy && self.quiet_ticks > TICKS;
        if is_busy || is_idle {
            self.quiet_ticks = 0;
        }
        is_idle
    }
}

fn has_work(in_flight: &LazyInFlight) -> bool {
    in_flight.get().is_some_and(|it| it.has_work())
}

/// Lets an idle bird save its state, and then ends the instance. New messages stay queued in the
/// meantime.
pub(super) fn end_idle<B: Bird>(
    bird: &mut B,
    ctx: &mut Context<B>,
    entry: Arc<Entry>,
    in_flight: Rc<LazyInFlight>,
) {
    let (save, limit) = (bird.before_idle_end(), entry.home.settings.drain_timeout);
    // Count `save` as a call in progress, so that the bird isn't moved or stopped until it has
    // saved its state.
    let saving = in_flight.get_or_init(Rc::default).begin();
    ctx.wait(fut::wrap_future(async move {
        let saved = timeout(limit, save).await;
        drop(saving);
        match saved.unwrap_or_else(|_| Err(anyhow::anyhow!("it took longer than {limit:?}"))) {
            // A snapshot from a duplicate instance arrived while the bird was saving its state.
            // Keep running, because that snapshot still has to be merged and saved.
            Ok(()) if has_work(&in_flight) => {}
            Ok(()) => entry.end_idle(),
            Err(error) => entry
                .home
                .nest
                .event(Event::NotSaved { bird: entry.name.clone(), why: format!("{error:#}") }),
        }
    }));
}
