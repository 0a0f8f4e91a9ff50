//! The pause of all work for which no caller waits, so that a copy of a store does nothing to the outside
//! world. It is one of the `notes`, and names no species, so it also holds for those of later builds.
//!
//! A nest reads it once, after it has entered the table of nests and before any bird runs. The answer holds
//! until that nest ends. So the pause has no gap at the start, and can't reach a nest that already works.
//!
//! | paused | where |
//! |---|---|
//! | attempts at jobs, and their results | `jobs/runner.rs` |
//! | reminders, schedules, returns and expected users | `reminders/runner.rs` |
//! | outbox messages | `outbox/dispatcher.rs`, `outbox/sleeping.rs` |
//! | rows of the inbox | `inbox.rs` |
//! | wake-ups, since a `hatch` may act, too | `sleepers.rs` |

use bytes::Bytes;

use crate::durable::storage::notes;
use crate::store::{Store, StoreError};

const KEY: Bytes = Bytes::from_static(b"w");

/// The format 1, and that the work may go on. Any other value pauses it, also one of a later format.
const RESUMED: [u8; 2] = [1, 0];

pub(crate) async fn is_work_paused(store: &dyn Store, flock: &str) -> Result<bool, StoreError> {
    let values = store.receipts(flock, &[(notes::owner(), KEY)]).await?;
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
    let note = notes::Note::new(KEY, vec![RESUMED[0], is_paused.into()].into(), is_paused);
    let marker = store.load(flock, &[notes::owner()]).await?.pop();
    notes::check_accepted(&store.commit(flock, &[notes::write(marker, vec![note])]).await?)
}
