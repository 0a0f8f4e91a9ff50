//! Runs user code, such as handlers and `Serialize` implementations, and catches its panics.

use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::Once;

thread_local! {
    /// The text and the source location of the last panic on this thread.
    static LAST: Cell<Option<(String, String)>> = const { Cell::new(None) };
    /// Set while a panic on this thread is expected, and no hook should report it.
    static IS_EXPECTED: Cell<bool> = const { Cell::new(false) };
}

/// Makes [`explained`] know the source locations of panics, which only a panic hook is told. The hook that the
/// process had goes on working.
pub(crate) fn record_locations() {
    static HOOK: Once = Once::new();
    if std::thread::panicking() {
        return;
    }
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if IS_EXPECTED.get() {
                return;
            }
            let text = describe(info.payload());
            let last = info.location().map(|location| (text, location.to_string()));
            let _ = LAST.try_with(|cell| cell.set(last));
            previous(info);
        }));
    });
}

/// Adds to the error of [`caught`] which message was being handled, and where the panic was.
#[cold]
pub(crate) fn explained(panic: String, message: Option<&str>) -> String {
    // `resume_unwind` skips the hook, so the last location may be that of another panic.
    let location = LAST.take().filter(|(text, _)| *text == panic).map(|(_, location)| location);
    match (message, location) {
        (Some(message), Some(location)) => format!("{panic} (handling {message}, at {location})"),
        (Some(message), None) => format!("{panic} (handling {message})"),
        (None, Some(location)) => format!("{panic} (at {location})"),
        (None, None) => panic,
    }
}

/// Runs user code. If it panics, returns the panic message as the error.
#[inline(always)]
pub(crate) fn caught<R>(run: impl FnOnce() -> R) -> Result<R, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(text_of)
}

/// Runs code whose panic is an expected result, and shouldn't be reported. Returns `None` if it panics.
#[cfg(all(unix, panic = "unwind"))]
pub(super) fn quietly<R>(run: impl FnOnce() -> R) -> Option<R> {
    IS_EXPECTED.set(true);
    let result = caught(run);
    IS_EXPECTED.set(false);
    result.ok()
}

#[cold]
fn text_of(panic: Box<dyn Any + Send>) -> String {
    let text = describe(&*panic);
    // A panic's payload can be of any type, so dropping it may panic again. If it does, leak the
    // payload of the new panic, because dropping that could panic a third time.
    if let Err(another) = catch_unwind(AssertUnwindSafe(|| drop(panic))) {
        std::mem::forget(another);
    }
    text
}

fn describe(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    format!("panicked: {}", text.unwrap_or("(no text)"))
}
