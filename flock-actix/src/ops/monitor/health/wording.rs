//! The text of a problem in parts, so that the numbers of several nests can be added up.

use std::fmt::Display;

use flock_proto::Shown;
use serde::{Deserialize, Serialize};

use crate::base::error::advice::Advice;
use crate::base::error::amounts::Count;

/// Nests send this to each other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Wording {
    /// The text up to the count, or all of it.
    before: String,
    /// A number that covers only this nest's share, and its noun.
    count: Option<(u64, String)>,
    after: String,
    error: Option<String>,
}

impl Wording {
    pub(crate) fn plain(text: impl Display) -> Self {
        Self { before: text.to_string(), ..Self::default() }
    }

    pub(crate) fn counted(
        before: impl Display,
        count: Count<'_, impl TryInto<u64>>,
        after: impl Display,
    ) -> Self {
        let Count(number, noun) = count;
        let count = Some((number.try_into().unwrap_or(u64::MAX), noun.into()));
        Self { count, after: after.to_string(), ..Self::plain(before) }
    }

    pub(crate) fn quoting<'a>(self, error: impl Into<Option<&'a String>>) -> Self {
        Self { error: error.into().map(|error| Shown(error).to_string()), ..self }
    }

    /// Adds the count of another nest that has the same problem.
    #[cfg(feature = "http")]
    pub(crate) const fn merge(&mut self, other: &Self) {
        if let (Some((sum, _)), Some((number, _))) = (&mut self.count, &other.count) {
            *sum = sum.saturating_add(*number);
        }
    }

    pub(crate) fn advice(&self) -> Advice {
        let Self { before, count, after, error } = self;
        let count = count.as_ref().map(|(number, noun)| Count(*number, noun).to_string());
        Advice {
            text: format!("{before}{}{after}", count.unwrap_or_default()),
            error: error.clone(),
        }
    }
}
