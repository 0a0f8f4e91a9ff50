//! [`ValueType`], a type-erased handle with which code can decode values without naming their type.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::read::slot::filled;
use crate::base::codec::write::value::ValueSlot;

type LendSlot = fn(&mut dyn FnMut(&mut dyn ValueSlot));

#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueType {
    lend_slot: LendSlot,
    pub(crate) version: u32,
}

impl ValueType {
    pub(crate) const fn of<T: Serialize + DeserializeOwned>(version: u32) -> Self {
        Self { lend_slot: |borrow| borrow(&mut None::<T>), version }
    }

    /// Calls `borrow` with an empty slot for this type.
    pub(crate) fn with_slot<R>(self, mut borrow: impl FnMut(&mut dyn ValueSlot) -> R) -> R {
        let mut result = None;
        (self.lend_slot)(&mut |slot| result = Some(borrow(slot)));
        filled(result)
    }
}
