//! Lets a view go on without the birds that only a withdrawn build can read.
//!
//! No call reaches such a bird in this build, and its gap would fail all queries for good. So the bird gets
//! no rows and a flag. The filler keeps trying the flagged birds, and takes in each that it can read again.

use std::sync::Arc;

use flock_proto::BirdName;

use crate::codec;
use crate::durable::flags::subject::Subject;
use crate::durable::flags::{self, Flag, Flagged};
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::{FORMAT, Record};
use crate::durable::logs::items;
use crate::durable::logs::stored::position_of;
use crate::durable::views::recompute::Recompute;
use crate::runtime::panics::caught;
use crate::store::views::{Basis, BirdFill, Sources};
use crate::store::{Preview, Status, StoreError};
use crate::versions::OldState;

const ITEMS_AT_ONCE: usize = 1000;

/// What this build makes of the values that a view takes from a bird.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reading {
    Readable,
    /// Another build may have written a value, such as a new variant. Or this build may be faulty.
    Unreadable,
    /// A value has a later version.
    Newer,
}

/// Leaves the bird out if it belongs to another build, and returns whether it has. No nest may run another
/// version of the view. `was_rolled_back` says whether the store has a later version.
pub(super) async fn leave_out(
    source: &Arc<Recompute>,
    name: &BirdName,
    was_rolled_back: bool,
) -> Result<bool, StoreError> {
    let is_backfill = source.rows_in().is_some();
    let least = if was_rolled_back || is_backfill { Reading::Unreadable } else { Reading::Newer };
    let Some((bird, _)) = read(source, name).await?.filter(|(_, reading)| *reading >= least) else {
        return Ok(false);
    };
    let view = source.declaration();
    if is_backfill {
        // Only the gap goes. The table keeps the rows of the build that could read the bird.
        let basis = Basis::Stamp(bird.row.stamp);
        let fill =
            [BirdFill { name: name.clone(), basis, rows: Ok(Sources::new()), rows_in: None }];
        return Ok(source
            .views()?
            .fill(&source.storage.flock, view.id, &fill, None)
            .await?
            .accepted
            == [true]);
    }
    // First, so that no crash leaves a view that lacks a bird in silence.
    let flagged = Flagged::new(Flag::LeftOutOfView, name, Subject::of_view(view));
    flags::stored::raise(&source.storage, flagged, view.species).await?;
    source.fill_one(name, Basis::Stamp(bird.row.stamp), Ok(Sources::new())).await
}

/// The flags of the birds that this view has left out.
pub(super) fn flagged(source: &Recompute) -> Vec<Flagged> {
    let view = Subject::of_view(source.declaration());
    let known = source.storage.flags.known().into_keys();
    known.filter(|flagged| flagged.flag == Flag::LeftOutOfView && flagged.subject == view).collect()
}

/// Gives a bird its rows and lowers its flag, if this build can read it now.
pub(super) async fn take_in(source: &Arc<Recompute>, flagged: Flagged) -> Result<(), StoreError> {
    let Some((bird, Reading::Readable)) = read(source, &flagged.bird).await? else { return Ok(()) };
    let basis = Basis::Stamp(bird.row.stamp);
    // A map may be too large for one write. An error leaves a gap, which the fill closes in parts.
    let rows = match source.map() {
        None => source.apart(move |source| source.bird(&bird)).await?,
        Some(_) => None,
    };
    let rows = rows.unwrap_or_else(|| Err("it is being taken in again".into()));
    if source.fill_one(&flagged.bird, basis, rows).await? {
        source.storage.flags.lower([flagged]);
    }
    Ok(())
}

/// `None` if the bird doesn't exist, or changes meanwhile.
async fn read(
    source: &Arc<Recompute>,
    name: &BirdName,
) -> Result<Option<(Preview, Reading)>, StoreError> {
    let reads = &source.storage.reads;
    let Some(row) = reads.load(name).await?.filter(|row| row.status != Status::Deleted) else {
        return Ok(None);
    };
    let log = Record::decode(&row.record)
        .ok()
        .zip(source.map())
        .and_then(|(record, space)| record.stored_log(space));
    let Some(log) = log else {
        let entries =
            if source.map().is_some() { reads.map(&row, None).await? } else { Some(Vec::new()) };
        let Some(entries) = entries else { return Ok(None) };
        return judge(source, Preview::new(row, 0, Some(entries))).await.map(Some);
    };
    let mut rest = log.head.positions();
    let mut worst = Reading::Readable;
    while worst < Reading::Newer {
        let page = items::first(&source.storage, name, &log, rest.clone(), ITEMS_AT_ONCE).await?;
        let Some((last, _)) = page.last() else { break };
        rest.start = position_of(last) + 1;
        worst = worst.max(judge(source, Preview::new(row.clone(), 0, Some(page))).await?.1);
    }
    Ok(Some((Preview::new(row, 0, None), worst)))
}

async fn judge(source: &Arc<Recompute>, bird: Preview) -> Result<(Preview, Reading), StoreError> {
    let judge = move |source: &Recompute| {
        let reading = caught(|| reading_of(source, &bird)).unwrap_or(Reading::Unreadable);
        (bird, reading)
    };
    source.apart(judge).await
}

fn reading_of(source: &Recompute, Preview { row, entries, .. }: &Preview) -> Reading {
    let decode = source.view.decoders;
    let judge = |version: u32, is_readable: bool| {
        if is_readable {
            Reading::Readable
        } else if version > decode.version {
            Reading::Newer
        } else {
            Reading::Unreadable
        }
    };
    match (Record::decode(&row.record), source.map()) {
        (Err(_), _) if row.record.first() > Some(&FORMAT) => Reading::Newer,
        (Err(_), _) => Reading::Unreadable,
        (Ok(record), None) => record.state.map_or(Reading::Readable, |state| {
            judge(state.version, (decode.state)(OldState::new(state, source.decoder())).is_ok())
        }),
        (Ok(_), Some(map)) => {
            let own = entries.iter().flatten().filter(|(key, _)| KeySpace::split(key).0 == *map);
            let readings = own.map(|(_, value)| {
                judge(
                    codec::split_version(value).0,
                    (decode.value)(&source.decoder(), value).is_ok(),
                )
            });
            readings.max().unwrap_or(Reading::Readable)
        }
    }
}
