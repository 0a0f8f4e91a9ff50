//! Prints what a bench is doing, on standard error.

use std::fmt;
use std::io::{IsTerminal as _, Write as _};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Minimum time between two progress lines if standard error isn't a terminal.
const PAUSE: Duration = Duration::from_secs(5);

/// Shows what a bench is doing. Failed writes are ignored.
pub struct Progress {
    /// Whether standard error is a terminal, where a progress line can be overwritten.
    terminal: bool,
    last: Mutex<Option<Instant>>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self { terminal: std::io::stderr().is_terminal(), last: Mutex::new(None) }
    }

    /// Shows what the bench is doing. On a terminal, each update overwrites the previous one.
    /// Otherwise, most updates are skipped.
    pub fn now(&self, what: impl fmt::Display) {
        let mut last = self.last.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let pause = if self.terminal { Duration::from_millis(50) } else { PAUSE };
        if last.is_some_and(|last| last.elapsed() < pause) {
            return;
        }
        *last = Some(Instant::now());
        let mut err = std::io::stderr().lock();
        let _ = if self.terminal {
            write!(err, "\r\x1b[2K  … {what}").and_then(|()| err.flush())
        } else {
            writeln!(err, "  … {what}")
        };
    }

    /// Prints a line that later progress lines don't replace.
    pub fn note(&self, what: impl fmt::Display) {
        self.wipe();
        let _ = writeln!(std::io::stderr(), "{what}");
    }

    pub(super) fn wipe(&self) {
        if self.terminal {
            let _ = write!(std::io::stderr(), "\r\x1b[2K");
        }
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress").field("terminal", &self.terminal).finish_non_exhaustive()
    }
}
