//! The errors of groups.

use flock_proto::NameError;

use crate::base::error::CallError;

/// Why an actor couldn't join a [group](crate::groups), or a group couldn't be reached.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The group's name is invalid.
    #[error("the name of the group is invalid")]
    BadName(#[from] NameError),
    /// The actor hasn't joined, because a limit of its nest is reached.
    #[error(
        "the nest has reached its limit of 50,000 members in one group, or of a million in all groups; use more \
         groups or more nests"
    )]
    Full,
    /// The actor hasn't joined, because the group has another type of message with this name on this nest.
    #[error(
        "the group would have two types of message with the name `{0}`, and each member would get both; \
         rename one, or use two groups"
    )]
    SameName(&'static str),
    /// The group had no member until the deadline, or the called member has left. The message wasn't handled.
    #[error("the group has no member, or the called member has left; the message wasn't handled")]
    NoMember,
    /// A call has failed. The error says whether the member may have handled it.
    #[error(transparent)]
    Call(#[from] CallError),
}
