//! Reads a store with this build before it is deployed. Start with [`Builder::check`](crate::Builder::check).

pub use crate::ops::check::report::{Finding, Report, SpeciesReport, Verdict};
pub use crate::ops::check::views::{ViewReport, ViewVerdict};
pub use crate::ops::check::{Check, Progress};
