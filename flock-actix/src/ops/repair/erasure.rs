//! Erases a bird. The steps are:
//!
//! 1. Remove its rows from the inbox, and delete the bird.
//! 2. Overwrite the stored answers of its keyed calls.
//! 3. Make sure that its copies are gone, and clear its flags.
//! 4. Wait until its logs are removed, and its outbox is delivered. That outbox frees its claims.
//! 5. Look for the claims that its id owns, which the erasure can't free.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::SpeciesId;
use tokio::time::timeout;

use crate::base::error::RequestError;
use crate::durable::calls::operators as calls;
use crate::durable::flags::operators as flags;
use crate::durable::format::copies::OF_COPIES;
use crate::durable::format::record::Record;
use crate::durable::inbox::operators as inbox;
use crate::durable::logs::operators as logs;
use crate::durable::outbox::operators as outbox;
use crate::durable::signals::rewrite::Rewrite;
use crate::durable::storage::gate::{BaseRow, Gate};
use crate::durable::storage::version::Version;
use crate::durable::unique_values::operators::{self as claims, ClaimsLeft};
use crate::ops::repair::end_request::EndRequest;
use crate::store::{Changes, MARKER_LIFE, Receipt, Row, Status, StoreError, StoreErrorKind};

const POLL_EVERY: Duration = Duration::from_millis(100);

/// The waits for the logs and the outbox end this long before the deadline, so that the caller learns the cause.
const MARGIN: Duration = Duration::from_millis(500);

/// How many receipts of copies one commit overwrites.
const PIECES_AT_ONCE: usize = 2048;

const COPIES_LEFT: &str = "the bird is deleted, but the store keeps copies of its values. On PostgreSQL, apply what \
    `flockctl store schema` prints, and check the triggers on Flock's tables; for a store of your own, run the \
    conformance suite. Then repeat the request";

pub(crate) async fn erase(
    request: EndRequest,
    key: Option<String>,
) -> Result<ClaimsLeft, RequestError> {
    // First, so that none of these rows starts the bird again.
    let had_rows =
        inbox::erase(&request.storage, &request.name).await.map_err(RequestError::Store)?;
    let was_deleted = match request.wake_and_delete(key.as_deref()).await {
        Err(RequestError::NoSuchBird) => false,
        deleted => deleted.map(|()| true)?,
    };
    let had_traces = erase_answers(&request).await?;
    let had_copies = erase_copies(&request).await?;
    let lowered = flags::lower(&request.storage, |flagged, _| flagged.bird == request.name).await;
    lowered.map_err(RequestError::Store)?;
    let had_items = erase_items(&request).await?;
    await_outbox(&request).await?;
    let EndRequest { flock, storage, name, deadline } = &request;
    let left = deadline.since(storage.clocks.now() + MARGIN);
    let claims = claims::left_by(flock.plane(), storage, name, left).await;
    (was_deleted || had_traces || had_copies || had_rows || had_items)
        .then_some(claims)
        .ok_or(RequestError::NoSuchBird)
}

/// Overwrites the stored answers of keyed calls. Returns whether the name has a row or such an answer.
///
/// A call may have started a new bird with this name by now. Its first answers are then erased, too.
async fn erase_answers(request: &EndRequest) -> Result<bool, RequestError> {
    let EndRequest { flock, storage, name, deadline } = request;
    let mut rewrite = Rewrite::new(flock.plane(), name, *deadline);
    let mut after = None;
    loop {
        // The row is read first, so that the store refuses the write if a receipt changes after it was read.
        let row = storage.reads.load_with_retries(name).await.map_err(RequestError::Store)?;
        let page = calls::erase_page(storage, name, after.as_deref()).await;
        let Some((changes, last)) = page.map_err(RequestError::Store)? else {
            return Ok(row.is_some() || after.is_some());
        };
        if changes.is_empty() || commit(request, &mut rewrite, row.as_ref(), changes).await? {
            after = Some(last);
        }
    }
}

/// A deletion removes the copies, unless the store lacks its trigger. This overwrites any that are left with empty
/// receipts that expire at once, and returns whether there were any.
async fn erase_copies(request: &EndRequest) -> Result<bool, RequestError> {
    let EndRequest { flock, storage, name, deadline } = request;
    let mut rewrite = Rewrite::new(flock.plane(), name, *deadline);
    let mut overwritten = None;
    loop {
        let pieces = storage.reads.list_receipts(name, OF_COPIES, PIECES_AT_ONCE).await;
        let pieces = pieces.map_err(RequestError::Store)?;
        let Some((first, _)) = pieces.first().cloned() else { return Ok(overwritten.is_some()) };
        if overwritten.as_ref() == Some(&first) {
            return Err(RequestError::Store(StoreError::new(
                StoreErrorKind::Misconfigured,
                COPIES_LEFT,
            )));
        }
        let mut changes = Changes::default();
        for (key, _) in pieces {
            changes.receipts.insert(key, Receipt { value: Bytes::new(), life: Duration::ZERO });
        }
        let row = storage.reads.load_with_retries(name).await.map_err(RequestError::Store)?;
        if commit(request, &mut rewrite, row.as_ref(), changes).await? {
            overwritten = Some(first);
        }
    }
}

/// Waits until the store has removed the logs of the name's earlier birds. Returns whether it had any.
async fn erase_items(request: &EndRequest) -> Result<bool, RequestError> {
    let EndRequest { flock, storage, name, deadline } = request;
    let mut rewrite = Rewrite::new(flock.plane(), name, *deadline);
    let mut are_trashed = false;
    loop {
        // The row is read first, so that the store refuses the write if a new bird with this name begins a log
        // meanwhile.
        let row = storage.reads.load_with_retries(name).await.map_err(RequestError::Store)?;
        let trashing = logs::trash_orphans(storage, name, row.as_ref()).await;
        let Some(changes) = trashing.map_err(RequestError::Store)? else { return Ok(are_trashed) };
        if storage.clocks.now() + MARGIN >= *deadline {
            return Err(RequestError::ItemsLeft);
        } else if are_trashed {
            let left = deadline.since(storage.clocks.now() + MARGIN);
            // The nests report a store whose expiry fails.
            let _ = timeout(left, storage.store.expire(&storage.flock, MARKER_LIFE)).await;
            flock.plane().side.pause(POLL_EVERY).await;
        } else {
            // The deletion has already marked the items for removal, but a store that was imported from an export
            // of an earlier format may lack these marks.
            are_trashed = commit(request, &mut rewrite, row.as_ref(), changes).await?;
        }
    }
}

/// Commits changes to a bird's entries or receipts, and leaves its record as it is. Returns false if somebody else has
/// written the row since it was read.
async fn commit(
    EndRequest { storage, name, .. }: &EndRequest,
    rewrite: &mut Rewrite<'_>,
    row: Option<&Row>,
    changes: Changes,
) -> Result<bool, RequestError> {
    let gate = match row {
        Some(row) if row.status == Status::Live => Gate::in_place(storage.clone(), row),
        Some(row) => Gate::replacing(storage.clone(), row),
        None => Gate::new(storage.clone(), name.clone(), NO_SPECIES.into(), BaseRow::of(None)),
    };
    let species = SpeciesId::of(row.map_or(NO_SPECIES, |row| &row.species));
    rewrite.commit(gate, species, Version::unchanged(row).after(changes)).await
}

/// The species of the deletion marker that is written for a name whose row has expired.
const NO_SPECIES: &str = "flock.erased";

/// Waits until the deleted bird's outbox is empty. Its messages are still delivered, and its deletion marker stores
/// them until then.
async fn await_outbox(request: &EndRequest) -> Result<(), RequestError> {
    let EndRequest { flock, storage, name, deadline } = request;
    let mut has_begun = false;
    loop {
        let row = storage.reads.load_with_retries(name).await.map_err(RequestError::Store)?;
        let marker = row.filter(|row| row.status == Status::Deleted);
        let record = marker.and_then(|marker| Record::decode(&marker.record).ok());
        match record.as_ref().map_or(0, outbox::count) {
            0 => return Ok(()),
            left if storage.clocks.now() + MARGIN >= *deadline => {
                return Err(RequestError::MessagesLeft(left));
            }
            _ => {
                if !std::mem::replace(&mut has_begun, true) {
                    outbox::deliver_now(flock.plane(), storage, name);
                }
                flock.plane().side.pause(POLL_EVERY).await;
            }
        }
    }
}
