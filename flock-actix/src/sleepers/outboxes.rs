//! Delivers the outbox of a bird that can't wake: it was stopped or deleted, is grounded, or can't
//! hatch. A bird that does wake delivers its own.

use std::sync::Arc;

use flock_proto::BirdName;
use tokio::task::JoinSet;

use crate::delivery::DataPlane;
use crate::delivery::courier::{Courier, Round, WINDOW};
use crate::durable::outbox::{Letter, Outbox};
use crate::durable::record::Record;
use crate::durable::storage::Storage;
use crate::durable::version::Version;
use crate::store::Row;

/// An attempt at the oldest letters to one receiver.
struct Attempt {
    to: BirdName,
    letters: Vec<Arc<Letter>>,
    round: Round,
}

/// Goes on for as long as letters leave the outbox. The others stay due, and are tried again later.
pub(super) async fn deliver(plane: &Arc<DataPlane>, storage: &Arc<Storage>, name: &BirdName) {
    while let Ok(Some(row)) = storage.load(name).await
        && let Some(outbox) = Record::decode(&row.record).ok().and_then(|it| it.outbox)
    {
        let attempts = attempt_all(plane, storage, &outbox).await;
        let now = storage.system_time();
        let settled = storage.replace(name, |row| Ok(settle(row, outbox.id, &attempts, now))).await;
        if !matches!(settled, Ok(Some(_))) {
            return;
        }
        for Attempt { to, letters, round } in attempts {
            if let (Round::GivenUp(failure), Some(letter)) = (round, letters.first()) {
                Courier { plane, storage, outbox: outbox.id, to: &to }
                    .report(name, letter, failure);
            }
        }
    }
}

async fn attempt_all(
    plane: &Arc<DataPlane>,
    storage: &Arc<Storage>,
    outbox: &Outbox,
) -> Vec<Attempt> {
    let mut attempts = JoinSet::new();
    for to in outbox.receivers().cloned() {
        let letters: Vec<_> = outbox.letters_to(&to).take(WINDOW).cloned().collect();
        let (plane, storage, outbox) = (plane.clone(), storage.clone(), outbox.id);
        attempts.spawn(async move {
            let round = Courier { plane: &plane, storage: &storage, outbox, to: &to }
                .deliver(&letters)
                .await;
            Attempt { to, letters, round }
        });
    }
    let mut all = Vec::new();
    while let Some(attempt) = attempts.join_next().await {
        all.extend(attempt);
    }
    all
}

/// The row without the letters whose fate is known. `None` if it has none of them any more.
fn settle(row: &Row, id: u64, attempts: &[Attempt], now: i64) -> Option<Version> {
    let mut record = Record::decode(&row.record).ok()?;
    let (outbox, mut has_changed) = (record.outbox.as_mut().filter(|it| it.id == id)?, false);
    for Attempt { to, letters, round } in attempts {
        // The row's own letter counts, because its sender may have been deleted meanwhile.
        let first = outbox.letters_to(to).next().cloned();
        let first = first.filter(|it| letters.first().is_some_and(|sent| sent.number == it.number));
        has_changed |= match (round, first) {
            (Round::Delivered(number), _) => outbox.remove_through(to, *number),
            (Round::GivenUp(failure), Some(letter)) => {
                if let Some(back) = letter.returned(to, failure, now) {
                    record.reminders.put(&back.name.clone(), Some(back));
                }
                outbox.remove_through(to, letter.number)
            }
            _ => false,
        };
    }
    has_changed.then(|| Version::new(1, row.status, record))
}
