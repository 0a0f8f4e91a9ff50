//! [`Absent`] and [`Returned`], which a bird gets for the users whom it expects.

use std::any::TypeId;

use serde::{Deserialize, Serialize};

use crate::cluster::delivery::reminders::due::Due;
use crate::cluster::delivery::species::Species;

/// A user whom the bird [expects](crate::feeds::Feed::expect) has been away for the given time. Write a method that
/// takes `Due<Absent>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Absent {
    /// The name that the bird has passed to `expect`.
    pub user: String,
}

/// A user who was [`Absent`] is present again. To hear of that, write a method that takes `Due<Returned>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Returned {
    /// The name that the bird has passed to `expect`.
    pub user: String,
}

pub(crate) fn hears<Notice: 'static>(species: &Species) -> bool {
    (species.message_of_type)(TypeId::of::<Due<Notice>>()).is_some()
}
