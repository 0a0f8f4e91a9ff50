//! Delivers the outbox of a durable bird that is awake, with one task for each receiver. `sleepers`
//! looks after the outboxes of other birds.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::BirdName;
use tokio::time::sleep;

use crate::delivery::DataPlane;
use crate::durable::outbox::attempts::{Round, Route, WINDOW};
use crate::durable::turns::Turns;

/// The pause after a failed attempt. It doubles with each further failure, up to [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LAST_PAUSE: Duration = Duration::from_secs(5);

/// How long the removal of a delivered message waits for a commit that the bird makes anyway.
const TIDY_AFTER: Duration = Duration::from_millis(100);

/// Begins to deliver the messages that the instance has loaded, and those that it will send. `era` is
/// the one in which it has read its row.
pub(crate) fn start(turns: &Rc<Turns>, plane: &Arc<DataPlane>, era: u64) {
    let checked = Rc::new(Cell::new(era));
    let (weak, plane) = (Rc::downgrade(turns), Arc::downgrade(plane));
    turns.start_deliveries(Box::new(move |to| {
        if let Some((turns, plane)) = weak.upgrade().zip(plane.upgrade()) {
            let checked = checked.clone();
            actix_rt::spawn(async move {
                deliver(&turns, &plane, &to, &checked).await;
                turns.tidy_after(sleep(TIDY_AFTER)).await;
            });
        }
    }));
}

/// Runs until the receiver has no message left. After the instance has ended, it stops at the first
/// failure.
async fn deliver(turns: &Turns, plane: &Arc<DataPlane>, to: &BirdName, checked: &Cell<u64>) {
    let (storage, mut window, mut pause) = (turns.gate().storage(), WINDOW, FIRST_PAUSE);
    while let Some((outbox, messages)) = turns.next_messages(to, window).await {
        // After an interruption, the store may no longer have these messages.
        let era = storage.history.era(storage);
        if era != checked.get() {
            match turns.gate().check_row(|| turns.version()).await {
                Ok(Some(_)) => checked.set(era),
                Err(_) if !turns.is_halted() && !plane.is_closed() => continue,
                _ => return,
            }
        }
        let route = Route { plane, storage, outbox, to };
        // After a failure, the messages behind the first would most likely be sent in vain.
        window = 1;
        match (route.deliver(&messages).await, messages.first()) {
            (Round::Delivered(number), _) => {
                turns.on_delivered(to, number);
                (window, pause) = (WINDOW, FIRST_PAUSE);
            }
            (Round::GivenUp(failure), Some(message)) => {
                let back = message.returned(to, &failure, storage.earliest_time());
                if !turns.give_up(to, message.number, back).await {
                    return;
                }
                route.report(turns.gate().name(), message, failure);
            }
            _ => {
                sleep(pause).await;
                pause = (pause * 2).min(LAST_PAUSE);
                if turns.is_halted() || plane.is_closed() {
                    return;
                }
            }
        }
    }
}
