//! The body of an error of the API.

use serde::Deserialize;

#[derive(Deserialize)]
pub(crate) struct Refusal {
    pub(crate) error: String,
    kind: Option<Kind>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    UnknownPath,
    UnknownAction,
    #[serde(other)]
    Other,
}

/// A nest of version 0.1.4 or older sends no kind. Its texts begin with these words.
const OF_OLDER_NESTS: [(&str, Kind); 2] =
    [("nothing is at", Kind::UnknownPath), ("POST one of", Kind::UnknownAction)];

impl Refusal {
    pub(crate) fn kind(&self) -> Kind {
        self.kind.unwrap_or_else(|| {
            let known = OF_OLDER_NESTS.iter().find(|(words, _)| self.error.starts_with(words));
            known.map_or(Kind::Other, |(_, kind)| *kind)
        })
    }
}
