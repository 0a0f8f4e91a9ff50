//! Tells the repeat of a transaction that a restore has discarded one bird's part of it.
//!
//! A restore changes only the receipts of its own bird. So each bird that a transaction changes gets one.

use crate::durable::format::receipts::{CallReceipt, PartReceipt};
use crate::durable::format::record::Record;
use crate::durable::transactions::plan::Plan;
use crate::error::CallError;
use crate::runtime::backoff::Backoff;
use crate::store::{Row, Status, Write};

pub(super) fn add_receipts(plan: &Plan, writes: &mut [Write]) {
    let Some(key) = &plan.key else { return };
    // The birds' nests say how long keys are kept. A coordinator without species may have another setting.
    let own = CallReceipt::key(&key.bytes);
    let life = writes.iter().find_map(|it| Some(it.changes.receipts.get(&own)?.life));
    let key = PartReceipt::key(plan.home.name(), &key.bytes);
    let receipt = PartReceipt::encode(life.unwrap_or(plan.plane.settings.keep_keys_for));
    for Write { row, changes, .. } in writes {
        if row.name != *plan.home.name() && may_be_changed(row) {
            changes.receipts.insert(key.clone(), receipt.clone());
        }
    }
}

/// A turn that is part of a transaction notes its stamp in the record. A deletion leaves no record.
fn may_be_changed(row: &Row) -> bool {
    row.status == Status::Deleted
        || Record::decode(&row.record)
            .is_ok_and(|it| it.transaction == Some(row.stamp.cast_unsigned()))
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
