//! The body of an error.

for_clients! {
    pub struct Refusal {
        pub error: String,
        pub kind: Kind,
    }

    /// Tells apart errors that have the same status.
    #[derive(Clone, Copy, PartialEq, Eq)]
    #[serde(rename_all = "snake_case")]
    pub enum Kind {
        UnknownPath,
        UnknownAction,
        #[serde(other)]
        Other,
    }
}
