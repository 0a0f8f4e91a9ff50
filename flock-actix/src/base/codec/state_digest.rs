//! Tells whether two encoded states are the same.
//!
//! A `HashSet` is encoded as a list, and equal sets differ in their order. The bytes don't say whether a list is a
//! set, so a change of order alone is reported separately, as [`Difference::Order`].

use serde::{Deserialize, Serialize};

use crate::base::codec::digest::{digest, digest_without_order};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Difference {
    None,
    /// Only the order within lists differs.
    Order,
    Content,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StateDigest {
    with_order: u64,
    without_order: u64,
}

impl StateDigest {
    pub(crate) fn of(state: &[u8]) -> Self {
        Self { with_order: digest(state), without_order: digest_without_order(state) }
    }
}

impl Difference {
    /// An unknown state differs from every other.
    pub(crate) const fn between(one: Option<StateDigest>, other: Option<StateDigest>) -> Self {
        match (one, other) {
            (Some(one), Some(other)) if one.with_order == other.with_order => Self::None,
            (Some(one), Some(other)) if one.without_order == other.without_order => Self::Order,
            _ => Self::Content,
        }
    }
}
