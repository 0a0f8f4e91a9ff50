//! The changes that operators make in the store, from outside a bird. `inspector` has what they read.
//!
//! - `end_request`: stops or deletes one bird. `erasure`: deletes a bird, and removes all that is left of its data.
//! - `resume`: drops or releases the messages that wait in an outbox.
//! - `retry_or_drop`: retries or drops failing work.
//! - `job_control`: pauses jobs, and restarts attempts and birds.
//! - `restore`: restores a bird from a copy or an export, and undoes an upgrade.
//! - `unflag`: lists and clears the flags of birds.
//! - `view_removal`: removes a view.

pub(crate) mod end_request;
pub(crate) mod erasure;
#[cfg(feature = "http")]
mod job_control;
#[cfg(feature = "http")]
pub(crate) mod restore;
mod resume;
#[cfg(feature = "http")]
pub(crate) mod retry_or_drop;
#[cfg(feature = "http")]
pub(crate) mod unflag;
#[cfg(feature = "http")]
pub(crate) mod view_removal;
