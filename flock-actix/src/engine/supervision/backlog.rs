//! Lets a bird that ends for good handle the casts in its mailbox, as an actor does with those before its stop.

use std::future::poll_fn;
use std::task::Poll;

use tokio::time::Instant;

use crate::cluster::delivery::commands::Commands;
use crate::cluster::delivery::ending::Ending;
use crate::engine::in_flight::Admits;
use crate::engine::supervision::instance::{Ended, Instance};

/// Runs the instance until it has taken the last cast that waits now. Returns `false` if the drain timeout passes first.
/// The error says how the instance has ended meanwhile.
pub(super) async fn work_off(instance: &mut Instance, commands: &Commands) -> Result<bool, Ended> {
    let entry = &commands.entry;
    let count = entry.backlog();
    if count == 0 {
        return Ok(true);
    }
    let in_flight = instance.shared.in_flight().clone();
    in_flight.admits.set(Admits::Next(count.try_into().unwrap_or(u32::MAX)));
    let is_done =
        || in_flight.admits.get() == Admits::Nothing || entry.with(|state| state.inbox.is_empty());
    let taken = poll_fn(|cx| {
        if let Poll::Ready(Ending::NoQuorum | Ending::Superseded) = commands.poll_next_ending(cx) {
            return Poll::Ready(Ok(true));
        }
        match instance.poll(cx) {
            Poll::Ready(ended) => Poll::Ready(Err(ended)),
            Poll::Pending if is_done() => Poll::Ready(Ok(true)),
            Poll::Pending => Poll::Pending,
        }
    });
    let until = Instant::now() + entry.home.settings.drain_timeout;
    let outcome = tokio::select! {
        biased;
        taken = taken => taken,
        () = entry.home.shutdown.out_of_time(until) => Ok(false),
    };
    in_flight.admits.set(Admits::Nothing);
    outcome
}
