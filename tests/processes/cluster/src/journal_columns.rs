//! The view `counts` with a further column. This code runs in the nest under test.

use flock_actix::birds::BirdName;
use flock_actix::views::{ViewRow, view};
use flock_actix::{Builder, Flock};
use serde::{Deserialize, Serialize};

use crate::journal_bird::{JournalBird, State};
use crate::journal_views::Line;

#[derive(ViewRow, Serialize, Deserialize)]
struct Count {
    #[key]
    journal: String,
    lines: u64,
    reminded: Option<usize>,
}

#[view("counts", of = JournalBird, extends = "3f53889b3b8e1a90-e1522d8c-1ff14542")]
fn counts(journal: &BirdName, state: &State) -> Option<Count> {
    let reminded = Some(state.reminded.len());
    (state.count > 0).then(|| Count { journal: journal.to_string(), lines: state.count, reminded })
}

pub(crate) fn host(nest: Builder) -> Builder {
    nest.view::<Count>().view::<Line>()
}

pub(crate) async fn query(flock: &Flock) -> Result<Vec<(u64, Option<usize>)>, String> {
    let rows = flock.view::<Count>().all().await.map_err(|error| error.to_string())?;
    Ok(rows.iter().map(|row| (row.lines, row.reminded)).collect())
}
