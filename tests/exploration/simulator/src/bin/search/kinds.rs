//! The kinds of scenarios.

/// A kind of scenario of either simulator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// The name that selects all kinds of its simulator.
    pub(crate) group: &'static str,
    /// What follows the seed in a command of `story`.
    pub(crate) options: &'static [&'static str],
}

impl Kind {
    pub(crate) fn is_selected_by(&self, word: &str) -> bool {
        word == self.name || word == self.group
    }
}

pub(crate) const KINDS: &[Kind] = &[
    Kind { name: "small", group: "core", options: &["--core", "small"] },
    Kind { name: "mixed", group: "core", options: &["--core", "mixed"] },
    Kind { name: "restless", group: "core", options: &["--core", "restless"] },
    Kind { name: "thawing", group: "core", options: &["--core", "thawing"] },
    Kind { name: "demand", group: "core", options: &["--core", "demand"] },
    Kind { name: "builds", group: "core", options: &["--core", "builds"] },
    Kind { name: "calls", group: "nests", options: &[] },
    Kind { name: "keyed", group: "nests", options: &["--keyed"] },
    Kind { name: "awake", group: "nests", options: &["--awake"] },
    Kind { name: "work", group: "nests", options: &["--work"] },
    Kind { name: "deploys", group: "nests", options: &["--deploys"] },
    Kind { name: "columns", group: "nests", options: &["--columns"] },
    Kind { name: "additions", group: "nests", options: &["--additions"] },
    Kind { name: "tenants", group: "nests", options: &["--tenants"] },
    Kind { name: "ledgers", group: "nests", options: &["--ledgers"] },
    Kind { name: "heals", group: "nests", options: &["--heals"] },
    Kind { name: "absences", group: "nests", options: &["--absences"] },
    Kind { name: "recipients", group: "nests", options: &["--recipients"] },
    Kind { name: "delivery", group: "nests", options: &["--delivery"] },
    Kind { name: "rush", group: "nests", options: &["--rush"] },
    Kind { name: "transactions", group: "nests", options: &["--transactions"] },
];
