//! Sheds a rush: refuses new calls to durable birds while admitted work waits too long.
//!
//! The nest that runs the birds measures, and the nest that calls them refuses. So a refusal costs neither a
//! frame nor a wake.
//!
//! - `gauge`: how long work waits for one thing. `threads`: the same for the workers.
//! - `load`: what a nest reports of its gauges.
//! - `window`: how many calls may be on their way to one nest, given its reports.
//! - `shedder`: the windows of a calling nest. `watch`: fetches the reports for them.
//! - `origin`: tells new calls from those of work that was admitted before.

pub(crate) mod gauge;
pub(crate) mod load;
pub(crate) mod origin;
pub(crate) mod shedder;
pub(crate) mod threads;
pub(crate) mod watch;
mod window;
