//! Load shedding: refuses new calls to durable birds while admitted work waits too long.
//!
//! The nest that runs the birds measures the waits, and the nest that makes a call decides whether to refuse it. So
//! a refused call sends no frame and wakes no bird.
//!
//! - `gauge`: how long work waits for one thing. `threads`: the same for the workers.
//! - `load`: what a nest reports of its gauges.
//! - `window`: how many calls may be in flight to one nest, given its reports.
//! - `shedder`: the windows of a calling nest. `delivery::load_reports` fetches the reports for them.
//! - `origin`: tells new calls from those of work that was admitted before.

pub(crate) mod gauge;
pub(crate) mod load;
pub(crate) mod origin;
pub(crate) mod shedder;
pub(crate) mod threads;
mod window;
