//! The pauses of a `supervised` actor between a stop and its next start. They grow as those after crashes
//! do, but have no limit on their number: a peer's outage must not ground the bird.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::species::Restart;
use crate::engine::supervision::context::Pumping;
use crate::engine::supervision::restart_limit::CrashLog;

/// The first pause of this length in a series is a warning.
const LONG: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Pauses {
    stops: Option<CrashLog>,
    current: Option<Pin<Box<Sleep>>>,
    was_long: bool,
}

impl Pauses {
    /// Call this when the actor has stopped itself.
    pub(super) fn begin(&mut self, Pumping { pump, shared }: &mut Pumping, task: &mut Context<'_>) {
        shared.in_flight().ended();
        pump.on_pause(shared, task);
        let entry = &pump.entry;
        let settings = &entry.home.settings;
        let now = entry.home.now();
        // An actor that stops itself after each start never reads its mailbox, so expired messages are failed here.
        let overdue = entry.with(|state| state.withdraw(|inbox| inbox.take_overdue(now)));
        entry.fail_all(overdue, &CallError::TimedOut);
        let stops = self.stops.get_or_insert_with(|| {
            CrashLog::new(u32::MAX, settings.restart_window, now, &[], entry.hash)
        });
        let pause = stops.record(now, settings.backoff).unwrap_or(LONG);
        self.report(entry, pause);
        self.current = Some(Box::pin(sleep(pause)));
    }

    fn report(&mut self, entry: &BirdEntry, pause: Duration) {
        entry.count_restart(Restart::Stopped, "it stopped itself");
        let bird = &entry.name;
        let is_long = pause >= LONG;
        match (std::mem::replace(&mut self.was_long, is_long), is_long) {
            (_, false) => tracing::info!("{bird} stopped itself, and restarts in {pause:?}"),
            (false, true) => tracing::warn!(
                "{bird} keeps stopping itself, and goes on restarting; the level `debug` logs each further restart"
            ),
            (true, true) => tracing::debug!("{bird} stopped itself, and restarts in {pause:?}"),
        }
    }

    pub(super) const fn is_on(&self) -> bool {
        self.current.is_some()
    }

    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<()> {
        if let Some(pause) = &mut self.current {
            ready!(pause.as_mut().poll(task));
        }
        self.cancel();
        Poll::Ready(())
    }

    pub(super) fn cancel(&mut self) {
        self.current = None;
    }
}
