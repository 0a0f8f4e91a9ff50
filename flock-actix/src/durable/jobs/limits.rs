//! Limits for the whole flock. No slot is stored, so none can leak.
//!
//! For each type with limits, one nest is the *granter*. The others report to it how many slots each key
//! holds and wants, and get their slots in its answers. It grants nothing until all members have reported
//! to it about the same set of members. So a successor knows all running attempts, and two nests of one
//! side never grant at once.
//!
//! - `limit`: the limits of a policy, and the rule that keeps some slots for other keys.
//! - `wire`: the messages. `service`: sends and answers them.
//! - `reporter`: the task of one type on each nest.
//! - `journal`: when attempts have begun. `recorder`: stores that. `past`: what a granter has read of it.
//! - `granter`: the tables of the types that this nest grants. `table`: one of them. `tally`: one limit in it.
//!
//! Among the members that can run jobs, the granter is the one whose name has the lowest hash
//! together with the type's name. It keeps a slot that becomes free for the next nest in turn, and
//! *nudges* that nest to report.
//!
//! A new granter reads the journal of a rate after all reports, and before it grants. An attempt
//! can count twice if it is both in a report and in the journal.

pub(super) mod granter;
pub(super) mod journal;
pub(super) mod limit;
mod past;
pub(crate) mod recorder;
pub(crate) mod reporter;
pub(crate) mod service;
mod table;
mod tally;
pub(super) mod wire;
