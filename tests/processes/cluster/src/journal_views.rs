//! Views of a `JournalBird`'s state and of its map. This code runs in the nest
//! under test.

use flock_actix::birds::BirdName;
use flock_actix::views::{View, ViewError, ViewRow, view};
use flock_actix::{Builder, Flock};
use serde::{Deserialize, Serialize};

use crate::journal_bird::{JournalBird, State};
use crate::protocol::Viewed;

#[derive(ViewRow, Serialize, Deserialize)]
struct Count {
    #[key]
    journal: String,
    lines: u64,
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Line {
    #[key]
    journal: String,
    #[key]
    number: u64,
    text: String,
}

#[view("counts", of = JournalBird)]
fn counts(journal: &BirdName, state: &State) -> Option<Count> {
    (state.count > 0).then(|| Count { journal: journal.to_string(), lines: state.count })
}

#[view("lines", of = JournalBird)]
fn lines(journal: &BirdName, number: &u64, text: &str) -> Line {
    Line { journal: journal.to_string(), number: *number, text: text.into() }
}

pub(crate) fn host(nest: Builder) -> Builder {
    nest.view::<Count>().view::<Line>()
}

pub(crate) async fn query(flock: &Flock) -> Result<[Viewed; 2], String> {
    Ok([
        read(flock, |row: Count| format!("{}: {}", row.journal, row.lines)).await?,
        read(flock, |row: Line| format!("{}: {}", row.journal, row.text)).await?,
    ])
}

async fn read<V: View>(flock: &Flock, text: fn(V) -> String) -> Result<Viewed, String> {
    match flock.view::<V>().all().await {
        Ok(rows) => Ok(Viewed::Rows(rows.into_iter().map(text).collect())),
        Err(ViewError::Incomplete { missing, .. }) => Ok(Viewed::Missing(missing)),
        Err(error) => Err(format!("{error:?}")),
    }
}
