//! Reuses the memory of received calls.
//!
//! One socket read brings hundreds of calls, which is more than the system's allocator keeps at hand
//! for blocks of this size. Allocating and freeing each would take a tenth of a remote call.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

use crate::base::spare_buffers;
use crate::cluster::delivery::envelope::EncodedCall;
use crate::cluster::delivery::reply::ReplyTo;

/// How many empty boxes a thread keeps.
const MAX_SPARE: usize = 1024;

type Slot = Box<Option<EncodedCall>>;

thread_local! {
    static SPARE: RefCell<Vec<Slot>> = const { RefCell::new(Vec::new()) };
}

/// An [`EncodedCall`] on the heap. The box is empty only while it waits in `SPARE` to be reused.
pub(crate) struct BoxedCall(Slot);

impl BoxedCall {
    /// `make` runs once there is a box, so that the call is built directly in the box, and needn't be moved.
    #[inline(always)]
    pub(crate) fn new(make: impl FnOnce() -> EncodedCall) -> Self {
        let spare = SPARE.try_with(|spare| spare.borrow_mut().pop());
        let mut slot = spare.ok().flatten().unwrap_or_default();
        // The check tells the compiler that there is no old call to drop.
        if slot.is_none() {
            *slot = Some(make());
        }
        Self(slot)
    }

    #[inline(always)]
    pub(crate) fn into_inner(mut self) -> EncodedCall {
        let call = self.0.take().unwrap_or_else(|| is_spare());
        let _ = SPARE.try_with(|spare| {
            let mut spare = spare.borrow_mut();
            if spare.len() < MAX_SPARE {
                spare.push(self.0);
            }
        });
        call
    }

    #[inline]
    pub(crate) fn into_reply(self) -> ReplyTo {
        let EncodedCall { body, reply, .. } = self.into_inner();
        if body.spilled() {
            spare_buffers::recycle(body.into_vec());
        }
        reply
    }
}

impl Deref for BoxedCall {
    type Target = EncodedCall;

    #[inline]
    fn deref(&self) -> &EncodedCall {
        (*self.0).as_ref().unwrap_or_else(|| is_spare())
    }
}

impl DerefMut for BoxedCall {
    #[inline]
    fn deref_mut(&mut self) -> &mut EncodedCall {
        (*self.0).as_mut().unwrap_or_else(|| is_spare())
    }
}

#[cold]
fn is_spare() -> ! {
    unreachable!("only `into_inner` empties a box, and it consumes the `BoxedCall`")
}
