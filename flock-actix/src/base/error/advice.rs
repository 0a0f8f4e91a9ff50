//! A text for operators, which keeps the error that it quotes apart from Flock's own words.

use std::fmt::{self, Display};

#[derive(Clone, Debug)]
pub(crate) struct Advice {
    /// What is wrong, and what to do.
    pub(crate) text: String,
    /// An error of the user's code or of the store. It can be long, so it is shown last.
    pub(crate) error: Option<String>,
}

impl Advice {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), error: None }
    }

    pub(crate) fn with_error(text: impl Into<String>, error: impl Display) -> Self {
        Self { text: text.into(), error: Some(error.to_string()) }
    }
}

impl Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.error.iter().try_for_each(|error| write!(f, " Last error: {error}"))
    }
}
