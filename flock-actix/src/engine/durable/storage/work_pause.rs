//! Pauses all background work, which is the work that no caller waits for. A nest can then run on a clone of a store
//! without any effect on the outside world. The pause is an entry in `metadata`. It names no species, so it also
//! holds for the species of later builds.
//!
//! A nest reads it once, after it has entered the table of nests and before any bird runs. The value holds until that
//! nest ends. So no work slips through while a nest starts, and a nest that is already running is never paused.
//!
//! | paused | where |
//! |---|---|
//! | attempts at jobs, and their results | `jobs/runner.rs` |
//! | reminders, schedules, returns and expected users | `reminders/runner.rs` |
//! | outbox messages | `outbox/dispatcher.rs`, `outbox/sleeping.rs` |
//! | rows of the inbox | `inbox.rs` |
//! | wake-ups, since a `hatch` may act, too | `sleepers.rs` |

use bytes::Bytes;

use crate::engine::durable::storage::metadata;
use crate::store::{Store, StoreError};

const KEY: Bytes = Bytes::from_static(b"w");

/// The value for "not paused", in format 1. Any other value pauses the work, also one of a later format.
const RESUMED: [u8; 2] = [1, 0];

pub(crate) async fn is_work_paused(store: &dyn Store, flock: &str) -> Result<bool, StoreError> {
    let values = store.receipts(flock, &[(metadata::owner(), KEY)]).await?;
    Ok(values.iter().flatten().any(|value| **value != RESUMED))
}

/// Pauses or resumes the work of the nests that start from now on. Needs the feature `ctl`.
///
/// # Errors
/// The store fails.
#[cfg(feature = "ctl")]
pub async fn set_work_paused(
    store: &dyn Store,
    flock: &str,
    is_paused: bool,
) -> Result<(), StoreError> {
    let entry =
        metadata::MetadataEntry::new(KEY, vec![RESUMED[0], is_paused.into()].into(), is_paused);
    let marker = store.load(flock, &[metadata::owner()]).await?.pop();
    metadata::check_accepted(&store.commit(flock, &[metadata::write(marker, vec![entry])]).await?)
}
