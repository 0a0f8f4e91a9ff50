//! Binds the references in a value to this nest while the value is decoded or encoded. A decoded `BirdRef` then sends
//! its calls from here, and a `Recipient` is registered here.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use serde::de::DeserializeOwned;

use crate::base::codec::{self, Encoded, Slot, Value};
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;

thread_local! {
    static BINDING: RefCell<Binding> = const { RefCell::new(Binding { to: Weak::new(), purpose: None }) };
}

/// The nest (`to`) that references are bound to on this thread. The binding only applies while it has a `purpose`.
///
/// `to` stays set after a payload is decoded, because the next payload is usually for the same
/// nest. Cloning the `Weak` for each payload would make all threads contend for its reference
/// count.
struct Binding {
    to: Weak<DataPlane>,
    purpose: Option<BindingPurpose>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BindingPurpose {
    Decoding,
    /// Encoding a value that isn't stored, and perhaps reading it back.
    Encoding,
    /// Encoding a snapshot only for its size. Its recipients aren't registered, which would keep their actors running.
    Measuring,
    /// Running `Migrate::restore`, which may read its snapshot as another type.
    Restoring,
}

impl DataPlane {
    /// Decodes one of Flock's own values, or one that this build has encoded. All others need [`Self::decode`]. Bird
    /// references in the value are bound to this nest.
    pub(crate) fn decode_own<T: DeserializeOwned>(
        self: &Arc<Self>,
        bytes: &[u8],
    ) -> Result<T, CallError> {
        let mut slot = None;
        self.decode_own_into(bytes, &mut slot)?;
        Ok(codec::filled(slot))
    }

    /// Like [`Self::decode_own`], but not generic: the value is put into `slot`.
    pub(crate) fn decode_own_into(
        self: &Arc<Self>,
        bytes: &[u8],
        slot: &mut dyn Slot,
    ) -> Result<(), CallError> {
        self.bound(BindingPurpose::Decoding, || codec::decode_into(bytes, slot))
    }

    /// Like [`codec::encode_for`], for a value that isn't stored, and so may have recipients.
    pub(crate) fn encode(
        self: &Arc<Self>,
        species: &str,
        value: &dyn Value,
    ) -> Result<Encoded, CallError> {
        self.bound(BindingPurpose::Encoding, || codec::encode_for(species, value))
    }

    /// Calls `run` with this thread's references bound to this nest. `run` must not panic, or the previous binding
    /// wouldn't be restored.
    #[inline(always)]
    pub(crate) fn bound<R>(
        self: &Arc<Self>,
        purpose: BindingPurpose,
        run: impl FnOnce() -> R,
    ) -> R {
        let outer = with_binding(|binding| {
            let is_same = std::ptr::eq(binding.to.as_ptr(), Arc::as_ptr(self));
            let other =
                (!is_same).then(|| std::mem::replace(&mut binding.to, Arc::downgrade(self)));
            (other, binding.purpose.replace(purpose))
        });
        let result = run();
        if let Some((other, outer_purpose)) = outer {
            with_binding(|binding| {
                // Restores the outer binding: a user's `Serialize` or `Deserialize` may send a message.
                if let Some(other) = other.filter(|_| outer_purpose.is_some()) {
                    binding.to = other;
                }
                binding.purpose = outer_purpose;
            });
        }
        result
    }
}

/// `None` while the thread ends. Unlike `with_borrow_mut`, `try_with` is inlined.
#[inline(always)]
fn with_binding<R>(change: impl FnOnce(&mut Binding) -> R) -> Option<R> {
    BINDING.try_with(|binding| change(&mut binding.borrow_mut())).ok()
}

fn bound_nest(applies: impl FnOnce(BindingPurpose) -> bool) -> Option<Arc<DataPlane>> {
    with_binding(|binding| if applies(binding.purpose?) { binding.to.upgrade() } else { None })?
}

/// The nest to which decoded bird references are bound. `None` if this thread isn't decoding a
/// value for a nest.
pub(crate) fn binding() -> Option<Arc<DataPlane>> {
    bound_nest(|purpose| purpose == BindingPurpose::Decoding)
}

/// The nest that registers an encoded recipient. `None` if the value may not have one.
pub(crate) fn exporting_nest() -> Option<Arc<DataPlane>> {
    bound_nest(|purpose| purpose == BindingPurpose::Encoding)
}

/// The nest that encodes a snapshot only for its size.
pub(crate) fn measuring_nest() -> Option<Arc<DataPlane>> {
    bound_nest(|purpose| purpose == BindingPurpose::Measuring)
}

/// The nest that makes the proxy for a decoded recipient.
pub(crate) fn importing_nest() -> Option<Arc<DataPlane>> {
    bound_nest(|_| true)
}
