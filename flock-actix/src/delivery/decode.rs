//! Decodes received values. Each `BirdRef` in a value is bound to this nest, so that it sends its
//! calls from here.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use serde::de::DeserializeOwned;

use crate::codec::{self, Slot};
use crate::delivery::DataPlane;
use crate::error::CallError;

thread_local! {
    static BINDING: RefCell<Binding> = const { RefCell::new(Binding { to: Weak::new(), on: false }) };
}

/// The nest (`to`) that decoded `BirdRef`s are bound to on this thread. The binding only applies
/// while `on` is `true`.
///
/// `to` stays set after a payload is decoded, because the next payload is usually for the same
/// nest. Cloning the `Weak` for each payload would make all threads contend for its reference
/// count.
struct Binding {
    to: Weak<DataPlane>,
    on: bool,
}

impl DataPlane {
    /// Decodes a value. Bird references in the value are bound to this nest.
    pub(crate) fn decode<T: DeserializeOwned>(
        self: &Arc<Self>,
        bytes: &[u8],
    ) -> Result<T, CallError> {
        let mut slot = None;
        self.decode_into(bytes, &mut slot)?;
        Ok(codec::filled(slot))
    }

    /// Like [`Self::decode`], without the type.
    pub(crate) fn decode_into(
        self: &Arc<Self>,
        bytes: &[u8],
        slot: &mut dyn Slot,
    ) -> Result<(), CallError> {
        let outer = with_binding(|binding| {
            let is_same = std::ptr::eq(binding.to.as_ptr(), Arc::as_ptr(self));
            let other =
                (!is_same).then(|| std::mem::replace(&mut binding.to, Arc::downgrade(self)));
            (other, std::mem::replace(&mut binding.on, true))
        });
        let decoded = codec::decode_into(bytes, slot);
        if let Some((other, was_on)) = outer {
            with_binding(|binding| {
                // Restores the binding of the outer `decode`: a user's `Deserialize` may call
                // `decode` recursively.
                if let Some(other) = other.filter(|_| was_on) {
                    binding.to = other;
                }
                binding.on = was_on;
            });
        }
        decoded
    }
}

/// `None` while the thread ends. Unlike `with_borrow_mut`, `try_with` is inlined.
#[inline(always)]
fn with_binding<R>(change: impl FnOnce(&mut Binding) -> R) -> Option<R> {
    BINDING.try_with(|binding| change(&mut binding.borrow_mut())).ok()
}

/// The nest to which decoded bird references are bound. `None` if this thread isn't decoding a
/// value for a nest.
pub(crate) fn binding() -> Option<Arc<DataPlane>> {
    with_binding(|binding| if binding.on { binding.to.upgrade() } else { None })?
}
