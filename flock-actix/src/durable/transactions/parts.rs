//! Tells the repeat of a transaction that a restore has discarded one bird's part of it.
//!
//! A restore changes only the receipts of its own bird. So each bird that a transaction changes gets one.

use crate::durable::format::receipts::{CallReceipt, PartReceipt};
use crate::durable::transactions::members::Members;
use crate::durable::transactions::plan::Plan;
use crate::error::CallError;
use crate::runtime::backoff::Backoff;
use crate::store::Write;

/// Each write comes with the members that have changed its bird.
pub(super) fn add_receipts(plan: &Plan, member: usize, writes: &mut [(Write, Members)]) {
    let Some(key) = &plan.key else { return };
    // The birds' nests say how long keys are kept. A coordinator without species may have another setting.
    let own = CallReceipt::key(&key.bytes);
    let life = writes.iter().find_map(|(it, _)| Some(it.changes.receipts.get(&own)?.life));
    let key = PartReceipt::key(plan.home.name(), &key.bytes);
    let receipt = PartReceipt::encode(life.unwrap_or(plan.plane.settings.keep_keys_for));
    for (Write { row, changes, .. }, changed_by) in writes {
        if changed_by.has(member) && row.name != *plan.home.name() {
            changes.receipts.insert(key.clone(), receipt.clone());
        }
    }
}

/// Fails with `Discarded` unless all parts still stand. Waits for a store that fails.
pub(super) async fn check(plan: &Plan) -> Result<(), CallError> {
    let Some(key) = plan.key.as_ref().filter(|_| plan.names.len() > 1) else { return Ok(()) };
    let key = PartReceipt::key(plan.home.name(), &key.bytes);
    let mut backoff = Backoff::CALLS;
    while !plan.plane.is_closed() {
        match plan.storage.reads.receipts_among(&plan.names, &key).await {
            Ok(parts) if parts.iter().any(PartReceipt::is_discarded) => {
                return Err(CallError::Discarded);
            }
            Ok(_) => return Ok(()),
            Err(_) => plan.plane.side.pause(backoff.advance()).await,
        }
    }
    Err(CallError::Leaving)
}
