//! What a store supports beyond what every store must.

use std::ops::BitOr;

/// The optional parts of the [`Store`](super::Store) contract that a back end supports. Combine them
/// with `|`.
///
/// Flock hands a store nothing that it hasn't declared. A species that needs more is refused, at
/// [`join`](crate::Builder::join) if that is known, and otherwise when its birds hatch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(u32);

impl Capabilities {
    /// Only what every store supports.
    pub const NONE: Self = Self(0);

    /// Birds can have [named maps](crate::Hatching::named_map). The store applies
    /// [`Changes::cleared_ranges`](super::Changes::cleared_ranges), and takes entries whose keys have
    /// up to 1,024 bytes.
    pub const NAMED_MAPS: Self = Self(1);

    /// Flock keeps copies of the values that a release overwrites, and can [erase](crate::Flock::erase)
    /// a bird. The store implements [`list_receipts`](super::Store::list_receipts), and takes receipts
    /// whose keys have up to 1,024 bytes. When it accepts a write with
    /// [`Status::Deleted`](super::Status::Deleted), it removes the name's receipts whose keys begin
    /// with `c`.
    ///
    /// Without this, the store keeps neither flags nor the pauses and rates of jobs.
    pub const COPIES: Self = Self(2);

    /// Birds can have [logs](crate::logs), whose items are entries with keys from
    /// [`LOG_KEYS`](super::LOG_KEYS) on. The store applies
    /// [`Changes::trashed_ranges`](super::Changes::trashed_ranges), and
    /// [`clears_entries`](super::Changes::clears_entries) leaves those keys alone.
    pub const LOGS: Self = Self(4);

    /// Birds can take part in [transactions](crate::transactions). The store accepts all writes of a
    /// [`group`](super::Write::group) or none. A store that wraps another one must pass each group on
    /// whole, in one commit.
    pub const TRANSACTIONS: Self = Self(8);

    const NAMES: [(Self, &str); 4] = [
        (Self::NAMED_MAPS, "NAMED_MAPS"),
        (Self::COPIES, "COPIES"),
        (Self::LOGS, "LOGS"),
        (Self::TRANSACTIONS, "TRANSACTIONS"),
    ];

    /// Returns whether all of `others` are supported.
    pub const fn contains(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// Does what `|` does, also in a constant.
    #[doc(hidden)]
    #[must_use]
    pub const fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// The error names the first capability that is missing.
    pub(crate) fn require(self, needs: Self) -> Result<(), String> {
        let missing = Self::NAMES
            .iter()
            .find(|(capability, _)| needs.contains(*capability) && !self.contains(*capability));
        missing.map_or(Ok(()), |(_, name)| {
            Err(format!(
                "the store lacks `Capabilities::{name}`; implement it in your store, and declare it in `Store::capabilities`"
            ))
        })
    }
}

impl BitOr for Capabilities {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        self.with(other)
    }
}
