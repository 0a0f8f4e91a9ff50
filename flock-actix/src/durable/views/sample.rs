//! Recomputes the rows of a few birds, and compares them with the stored ones.
//!
//! That detects a view whose helper functions have changed although its `version` wasn't raised, and one whose function
//! depends on more than its arguments.
//!
//! After a difference, the comparison is repeated. The nest's health reports it until the rows of all birds are right.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::time::Instant;

use crate::base::codec::field_digests;
use crate::base::collections::SortedMap;
use crate::base::error::advice::Advice;
use crate::durable::views::backfill;
use crate::durable::views::comparison::stored_rows::reread;
use crate::durable::views::nest_views::Trouble;
use crate::durable::views::query::beginning_with;
use crate::durable::views::recompute::Recompute;
use crate::durable::views::row::FIRST_BYTE;
use crate::durable::views::throttle::Throttle;
use crate::store::StoreError;
use crate::store::views::{Found, Read, Take};

/// The sample has this many of the first birds, and the birds of as many of the first and last rows.
const OF_EACH: usize = 16;

/// While all birds are compared, the fill closes its gaps after this many.
const BIRDS_AT_ONCE: usize = 64;

/// The pause after a difference, and while a backfill is under way.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// How far the comparison of one view has come.
pub(super) struct Sampler {
    stage: Stage,
    due_at: Instant,
}

enum Stage {
    Sample {
        has_differed: bool,
    },
    /// The sample has become right, so all birds are compared. Those up to this name are right, too.
    All(Option<BirdName>),
    Done,
}

/// The birds to compare, each with the positions of some of its stored rows.
type Birds = SortedMap<BirdName, Vec<Bytes>>;

impl Sampler {
    pub(super) fn new() -> Self {
        Self { stage: Stage::Sample { has_differed: false }, due_at: Instant::now() }
    }

    /// Compares the next birds if that is due, and updates the nest's health.
    pub(super) async fn advance(
        &mut self,
        source: &Arc<Recompute>,
        throttle: &Throttle,
    ) -> Result<(), StoreError> {
        if matches!(self.stage, Stage::Done) || Instant::now() < self.due_at {
            return Ok(());
        }
        if backfill::is_under_way(source).await? {
            self.due_at = Instant::now() + AGAIN_AFTER;
            return Ok(());
        }
        let birds = match &self.stage {
            Stage::All(after) => Some(birds_after(source, after.as_ref(), BIRDS_AT_ONCE).await?),
            _ => sample(source).await?,
        };
        let Some(birds) = birds else { return Ok(()) };
        let report =
            |why| source.storage.views.report(source.declaration().name, Trouble::RowsDiffer, why);
        let mut last = None;
        for (name, positions) in birds {
            if throttle.step(differs(source, &name, positions)).await? {
                report(Some(advice(&name)));
                self.on_difference(last);
                return Ok(());
            }
            last = Some(name);
        }
        self.stage = match self.stage {
            Stage::Sample { has_differed: true } => Stage::All(None),
            Stage::All(_) if last.is_some() => Stage::All(last),
            _ => {
                report(None);
                Stage::Done
            }
        };
        Ok(())
    }

    /// `last_right` is the bird that was compared before the one that differs.
    fn on_difference(&mut self, last_right: Option<BirdName>) {
        self.due_at = Instant::now() + AGAIN_AFTER;
        match &mut self.stage {
            Stage::Sample { has_differed } => *has_differed = true,
            Stage::All(after) if last_right.is_some() => *after = last_right,
            Stage::All(_) | Stage::Done => {}
        }
    }
}

fn advice(bird: &BirdName) -> Advice {
    Advice::new(format!(
        "the stored rows of {bird} aren't those that its function returns now. Raise `version` in \
         `#[view]` or `#[table]`, and let the function depend on nothing but its arguments. If a serde \
         default varies, make its field an `Option` first"
    ))
}

/// `None` if the view is incomplete.
async fn sample(source: &Recompute) -> Result<Option<Birds>, StoreError> {
    let mut birds = birds_after(source, None, OF_EACH).await?;
    for take in [Take::First(OF_EACH), Take::Last(OF_EACH)] {
        let Some(found) = read(source, &[FIRST_BYTE], take).await? else { return Ok(None) };
        found
            .rows
            .into_iter()
            .for_each(|row| birds.entry(row.name).or_default().push(row.position));
    }
    Ok(Some(birds))
}

async fn birds_after(
    source: &Recompute,
    after: Option<&BirdName>,
    limit: usize,
) -> Result<Birds, StoreError> {
    let storage = &source.storage;
    let species = source.declaration().species;
    let birds = storage.store.list(&storage.flock, species, after, limit).await?;
    Ok(birds.into_iter().map(|bird| (bird.name, Vec::new())).collect())
}

/// Compares the rows at these positions, and the first four rows that the bird should have. Returns false for a bird
/// that is too large to read at once, or that changes meanwhile.
async fn differs(
    source: &Arc<Recompute>,
    name: &BirdName,
    mut positions: Vec<Bytes>,
) -> Result<bool, StoreError> {
    let preview = async || {
        source.previews(std::slice::from_ref(name)).await.map(|mut previews| previews.pop())
    };
    let Some(before) = preview().await? else { return Ok(false) };
    let stamp = before.row.stamp;
    let Some(Ok(rows)) = source.on_job_thread(move |source| source.bird(&before)).await? else {
        return Ok(false);
    };
    let rows: SortedMap<_, _> =
        rows.into_values().flatten().map(|row| (row.position, row.value)).collect();
    positions.extend(
        rows.keys()
            .take(4)
            .filter(|position| !positions.contains(position))
            .cloned()
            .collect::<Vec<_>>(),
    );
    // A build whose floats have another width may have written the stored rows.
    let has_floats = (source.view.define)().spelling.has_floats();
    for position in positions {
        let Some(found) = read(source, &position, Take::First(1)).await? else { break };
        let fits = match (found.rows.first(), rows.get(&position)) {
            (Some(stored), Some(made)) => {
                let is_made = |value: &[u8]| digest(value) == digest(made);
                is_made(&stored.value)
                    || have_other_fields(&stored.value, made)
                    || (has_floats
                        && reread(&source.view, &stored.value).is_ok_and(|value| is_made(&value)))
            }
            (stored, made) => stored.is_none() && made.is_none(),
        };
        if !fits {
            return Ok(preview().await?.is_some_and(|after| after.row.stamp == stamp));
        }
    }
    Ok(false)
}

/// `None` unless the view is complete.
async fn read(source: &Recompute, prefix: &[u8], take: Take) -> Result<Option<Found>, StoreError> {
    let range = beginning_with(prefix.to_vec());
    let read = Read {
        view: source.declaration().id,
        positions: range.start.into()..range.end.into(),
        take,
    };
    Ok(source.views()?.read(&source.storage.flock, &read).await?.filter(|found| found.missing == 0))
}

/// Builds with more or fewer columns can share the rows.
fn have_other_fields(stored: &[u8], made: &[u8]) -> bool {
    field_digests(stored).keys().ne(field_digests(made).keys())
}

/// Sorts a row's bytes for a comparison that ignores their order, because a `HashSet` or a `HashMap` is encoded in
/// another order each time.
fn digest(value: &[u8]) -> Vec<u8> {
    let mut bytes = value.to_vec();
    bytes.sort_unstable();
    bytes
}
