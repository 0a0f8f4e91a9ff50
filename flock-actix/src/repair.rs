//! What operators change in the store, from outside a bird. `inspector` has what they read.
//!
//! - `end_request`: the steps of one stop or deletion. `erasure`: what an erasure does after its deletion.
//! - `resume`: drops or releases the messages that wait in an outbox.
//! - `remedy`: retries or drops failing work. `job_control`: pauses jobs, and restarts attempts and birds.
//! - `restore`: restores a bird from a copy, and takes back an upgrade.
//! - `unflag`: lists and lowers the flags of birds.
//! - `view_removal`: removes a view.

pub(crate) mod end_request;
pub(crate) mod erasure;
#[cfg(feature = "http")]
mod job_control;
#[cfg(feature = "http")]
pub(crate) mod remedy;
#[cfg(feature = "http")]
pub(crate) mod restore;
mod resume;
#[cfg(feature = "http")]
pub(crate) mod unflag;
#[cfg(feature = "http")]
pub(crate) mod view_removal;
