//! Protocol features that some nests of a flock may not support.
//!
//! During a rolling update, nests of different releases share a flock. Older releases would misread
//! some features. So each nest announces the features that it supports, and a feature is used only
//! while every member of the view supports it. Nests of the first release announce nothing, and
//! support none of these features.

use serde::{Deserialize, Serialize};

/// A set of protocol features, one bit each. Unknown bits from later releases are preserved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Features(u64);

impl Features {
    /// The features of the first release: none.
    pub const NONE: Self = Self(0);
    /// Support for the extended payload format: MessagePack with escapes for values that the format
    /// of the first release can't represent.
    pub const PAYLOADS_2: Self = Self(1);
    /// The nest's driver answers the queries of the live status page, which are sent as
    /// [`Input::Post`](crate::Input::Post).
    pub const QUERIES: Self = Self(2);

    /// The nest sends a [`Profile`](crate::Profile). It supports placement by species and labels,
    /// `Rule::Balanced`, on-demand birds and reminders.
    pub const PROFILES: Self = Self(4);
    /// The nest stores and delivers reminders that have a value.
    pub const REMINDER_VALUES: Self = Self(16);
    /// The nest tells the next owner of a name which starts and stops it has executed.
    pub const EXECUTED_REQUESTS: Self = Self(32);
    /// The features that every build of this release supports.
    pub const OURS: Self = Self::PAYLOADS_2
        .and(Self::PROFILES)
        .and(Self::REMINDER_VALUES)
        .and(Self::EXECUTED_REQUESTS);

    /// Whether the set contains all of these features.
    pub const fn has(self, features: Self) -> bool {
        self.0 & features.0 == features.0
    }

    /// The features that are in both sets.
    #[must_use]
    pub const fn common(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The features that are in at least one of the two sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
