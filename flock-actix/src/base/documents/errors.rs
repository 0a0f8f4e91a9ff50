//! The body of an error.

for_clients! {
    pub struct Refusal {
        pub error: String,
        pub kind: Option<Kind>,
    }

    /// Tells apart errors that have the same status.
    ///
    /// A flockctl of version 0.1.4 or older goes by the first words of their texts, so those must stay.
    #[derive(Clone, Copy, PartialEq, Eq)]
    #[serde(rename_all = "snake_case")]
    pub enum Kind {
        UnknownPath,
        UnknownAction,
        #[serde(other)]
        Other,
    }
}

/// A nest of version 0.1.4 or older sends no kind. Its texts begin with these words.
const OF_OLDER_NESTS: [(&str, Kind); 2] =
    [("nothing is at", Kind::UnknownPath), ("POST one of", Kind::UnknownAction)];

impl Refusal {
    pub fn kind(&self) -> Kind {
        self.kind.unwrap_or_else(|| {
            let known = OF_OLDER_NESTS.iter().find(|(words, _)| self.error.starts_with(words));
            known.map_or(Kind::Other, |(_, kind)| *kind)
        })
    }
}
