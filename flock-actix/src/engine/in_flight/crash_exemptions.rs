//! Tells whether a crash has interrupted a message that Flock itself repeats, such as a reminder. Such a crash
//! doesn't count towards the restart limit.

use std::any::TypeId;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use actix::Message;

use crate::cluster::delivery::reminders::due::Retry;
use crate::cluster::delivery::reminders::reminder::Reminder;

/// Counts the handlers of such messages that an instance has begun and not finished.
#[derive(Default)]
pub(crate) struct CrashExemptions(OnceCell<Rc<Cell<u32>>>);

/// Counts one handler until it is dropped. If a panic drops it, the handler stays counted.
pub(crate) struct CrashExemption(Rc<Cell<u32>>);

/// Whether `M` is `Reminder` or a `Due<T>`.
#[inline]
pub(crate) fn is_reminder<M: Message + 'static>() -> bool {
    TypeId::of::<M>() == TypeId::of::<Reminder>()
        || TypeId::of::<M::Result>() == TypeId::of::<Result<(), Retry>>()
}

impl CrashExemptions {
    pub(crate) fn begin(&self) -> CrashExemption {
        let count = self.0.get_or_init(Rc::default);
        count.set(count.get() + 1);
        CrashExemption(count.clone())
    }

    /// Another handle to the same count.
    pub(crate) fn share(&self) -> Self {
        Self(self.0.get_or_init(Rc::default).clone().into())
    }

    pub(crate) fn any(&self) -> bool {
        self.0.get().is_some_and(|count| count.get() > 0)
    }
}

impl Drop for CrashExemption {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.0.set(self.0.get() - 1);
        }
    }
}
