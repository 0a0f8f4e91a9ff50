//! Retries, drops and erases rows of the inbox, a few at a time.

use flock_proto::BirdName;

use crate::durable::storage::Storage;
use crate::store::StoreError;
use crate::store::inbox::Order;

/// Commits may wait for one step.
const AT_ONCE: usize = 500;

/// Carries out the order for all rows that it selects. Tells `on_step` how many each step has changed.
pub(crate) async fn apply(
    storage: &Storage,
    order: &Order,
    mut on_step: impl FnMut(usize),
) -> Result<(), StoreError> {
    let Some(inbox) = storage.store.inbox() else { return Ok(()) };
    loop {
        let changed =
            storage.client.patiently(|| inbox.apply(&storage.flock, order, AT_ONCE)).await?;
        on_step(changed);
        // A step falls short of its limit by the rows that birds take meanwhile.
        if changed < AT_ONCE / 2 {
            return Ok(());
        }
    }
}

/// Removes all rows of a bird, and returns whether it had any.
pub(crate) async fn erase(storage: &Storage, bird: &BirdName) -> Result<bool, StoreError> {
    let mut removed = 0;
    apply(storage, &Order::Erase(bird.as_str().into()), |count| removed += count).await?;
    Ok(removed > 0)
}
