//! This nest's part in groups, without the types of their messages.
//!
//! - `wire`: what nests send to each other about groups.
//! - `message_types`: the names by which a message finds the members of its type.
//! - `memberships`: this nest's members. `pools`: the members of all nests, cached for `call_one`.
//! - `broadcasts`: numbers and delivers broadcasts.
//! - `by_name`: reaches a bird that is between two instances.
//! - `questions`: asks other nests about a group, and answers them.
//! - `handover`: passes a membership on when its bird moves. `held`: the broadcasts that wait meanwhile.
//! - `member_calls`: the calls to members that a leave waits for.

pub(crate) mod broadcasts;
mod by_name;
pub(crate) mod handover;
mod held;
pub(super) mod member_calls;
pub(crate) mod memberships;
pub(crate) mod message_types;
pub(crate) mod pools;
pub(crate) mod questions;
pub(crate) mod wire;
