//! How turns change what the store keeps beside the bird's row: its map and its receipts.

use std::cell::RefMut;
use std::rc::Rc;

use bytes::Bytes;

use crate::durable::gate::MAX_WEIGHT;
use crate::durable::receipts::Receipts;
use crate::durable::turns::{Books, Turns};
use crate::store::{Changes, Receipt};

/// Encodes the entries that have changed since its last call. `None` if the map is borrowed mutably.
pub(super) type EncodeMap = Box<dyn Fn() -> Option<Result<Changes, String>>>;

impl Turns {
    /// The entries as they were loaded. `None` if the bird has taken its map already.
    pub(crate) fn loaded_entries(&self) -> Option<Vec<(Bytes, Bytes)>> {
        let books = self.books.borrow();
        books.map.is_none().then(|| books.entries.clone())
    }

    pub(crate) fn set_map(&self, encode: EncodeMap) {
        self.books.borrow_mut().map = Some(Rc::new(encode));
    }

    /// Makes the open turn write the entries that have changed.
    pub(crate) fn change_map(&self) {
        self.change(|books| books.open.changes_map = true);
    }

    #[inline]
    pub(crate) fn receipts(&self) -> RefMut<'_, Receipts> {
        self.receipts.borrow_mut()
    }

    /// Makes the open turn write a receipt.
    pub(crate) fn put_receipt(&self, key: Bytes, receipt: Receipt) {
        self.change(|books| books.open.changes.receipts.insert(key, receipt));
    }

    /// Whether the bird must yield before its next message, so that no commit grows too large.
    #[inline]
    pub(crate) fn is_heavy(&self) -> bool {
        self.weight.get() >= MAX_WEIGHT
    }

    pub(super) fn seal_beside(&self, books: &mut Books, mut changes: Changes, receipts: Changes) {
        if !changes.is_empty() {
            // A build without maps may have deleted an earlier bird, and left its entries behind.
            changes.clears_entries |= !std::mem::replace(&mut books.record.has_map, true);
        }
        for (key, receipt) in &receipts.receipts {
            self.gate.rely_on_look_up(self.receipts().looked_up());
            self.receipts().on_sealed(key, &receipt.value, self.version.get());
        }
        changes.absorb(receipts);
        self.weight.set(self.weight.get() + changes.weight());
        books.changes.absorb(changes);
    }
}
