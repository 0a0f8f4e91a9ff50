//! For operators: checks before a deploy that a new build can read the store.
//!
//! Begin with [`Builder::check`](crate::Builder::check).

pub use crate::ops::check::report::{Finding, Report, SpeciesReport, Verdict};
pub use crate::ops::check::views::{ViewReport, ViewVerdict};
pub use crate::ops::check::{Check, Progress};
