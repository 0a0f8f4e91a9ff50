//! Jobs: work in the outside world that a durable bird starts.

pub(crate) mod ask;
pub(crate) mod attempt;
pub(crate) mod attempts;
pub(crate) mod done;
pub(crate) mod job;
pub(crate) mod participant;
pub(crate) mod policy;
pub(crate) mod runner;
pub(crate) mod search;
pub(crate) mod slots;
mod steps;
pub(crate) mod stored;
mod supervised;
#[cfg(feature = "testing")]
mod test_attempt;
