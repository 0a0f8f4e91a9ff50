//! Distinguishes a scenario's deliberate panics from unexpected ones. An unexpected panic fails the
//! scenario.

use std::cell::Cell;
use std::sync::Once;

use super::ledger;

pub(super) const WANTED: &str = "this panic is intended";

thread_local! {
    static IN_A_STORY: Cell<bool> = const { Cell::new(false) };
}

/// While this value exists, an unintended panic in this thread is recorded as a violation.
pub(super) struct Watch;

impl Watch {
    pub(super) fn begin() -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let before = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                let wanted = panic.payload_as_str() == Some(WANTED);
                let in_a_story = IN_A_STORY.try_with(Cell::get).unwrap_or(false);
                if !in_a_story {
                    return before(panic);
                }
                if !wanted {
                    before(panic);
                    // Record the panic here. The scenario wouldn't notice it, because tokio catches
                    // panics in tasks.
                    ledger::broken("no panics", panic.to_string());
                }
            }));
        });
        IN_A_STORY.set(true);
        Self
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        IN_A_STORY.set(false);
    }
}
