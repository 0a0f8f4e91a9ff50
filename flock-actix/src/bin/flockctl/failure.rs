//! Errors, and their exit codes.

/// Why the program ends. Scripts rely on the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    /// The reader of the output has gone, as `head` does.
    OutputClosed = 0,
    /// The flock, the store or the file doesn't allow it. Nothing was changed.
    Refused = 1,
    /// An argument or a variable is wrong. clap uses this number, too.
    Usage = 2,
    NotFound = 3,
    /// Nothing was changed.
    Unreachable = 4,
    NoAccess = 5,
    /// The action may have taken effect, or may still do so.
    Unknown = 6,
    Problems = 7,
    NotConfirmed = 8,
}

#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: Code,
    /// What is wrong. If it is empty, nothing is printed.
    pub(crate) text: String,
    /// What to do next, unless the text says so.
    pub(crate) hint: Option<String>,
}

pub(crate) type Result<T = ()> = std::result::Result<T, Failure>;

impl Code {
    pub(crate) fn because(self, text: impl ToString) -> Failure {
        Failure { code: self, text: text.to_string(), hint: None }
    }
}

impl Failure {
    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Adds the hint only to a failure with this code.
    pub(crate) fn hint_for(self, code: Code, hint: &str) -> Self {
        if self.code == code { self.hint(hint) } else { self }
    }
}
