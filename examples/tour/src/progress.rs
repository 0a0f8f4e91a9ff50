//! Prints what the tour is doing, and the results of each step.

use std::io::{IsTerminal as _, Write as _};

/// The column at which results begin, after the title of their step.
const INDENT: usize = 14;

/// Where to print progress and results.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Whether standard output is reserved for the JSON figures. Result lines then go to standard
    /// error.
    json: bool,
    /// Whether standard error is a terminal, where a progress line can be overwritten.
    terminal: bool,
}

impl Progress {
    /// With `json`, only the figures are written to standard output.
    pub fn new(json: bool) -> Self {
        Self { json, terminal: std::io::stderr().is_terminal() }
    }

    /// Shows the current activity. On a terminal, the next line overwrites this one.
    pub fn now(&self, what: &str) {
        let mut err = std::io::stderr().lock();
        // Ignore write errors: the tour should continue even if nobody reads its progress.
        let _ = if self.terminal {
            write!(err, "\r\x1b[2K  … {what}").and_then(|()| err.flush())
        } else {
            writeln!(err, "  … {what}")
        };
    }

    /// Prints a line to standard error. Unlike a progress line, it is never overwritten.
    pub fn note(&self, what: &str) {
        self.wipe();
        let _ = writeln!(std::io::stderr(), "{what}");
    }

    /// Like `note`, but indents the line to align it with the results.
    pub fn detail(&self, what: &str) {
        self.note(&format!("{:INDENT$}{what}", ""));
    }

    /// Prints results. Pass a `title` to begin a new step, or `""` to continue the current one.
    pub fn act(&self, title: &str, what: &str) {
        self.wipe();
        let gap = if title.is_empty() { "" } else { "\n" };
        let what = what.replace('\n', &format!("\n{:INDENT$}", ""));
        let line = format!("{gap}{title:INDENT$}{what}");
        let _ = if self.json {
            writeln!(std::io::stderr(), "{line}")
        } else {
            writeln!(std::io::stdout(), "{line}")
        };
    }

    fn wipe(&self) {
        if self.terminal {
            let _ = write!(std::io::stderr(), "\r\x1b[2K");
        }
    }
}

/// Formats 12345 as "12,345".
pub fn thousands(number: usize) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
