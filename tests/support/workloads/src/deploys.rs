//! Transfers that run through a canary, a deploy, a rollback and a second deploy. No call and no query may
//! fail, and each balance must be right at the end.
//!
//! The new build has a new type of state and of a map's values, continues the view, and renames a schedule.
//!
//! - `builds`: the two builds. `books`: the transfers, and their checker.

mod books;
mod builds;

use flock_actix::Builder;
use flock_actix::check::{Report, ViewVerdict};

pub use crate::deploys::books::{Check, Fault, Transfer, audit, times_fired};
pub use crate::deploys::builds::{Build, Mistake};

/// The flock's name. The view's `continues` is bound to it.
pub const FLOCK: &str = "canaries";

/// The view of all balances in SQL.
pub const SQL_VIEW: &str = "canaries_balances";

/// Replaces the nests of some hosts, one after another.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub title: &'static str,
    pub build: Build,
    /// The most hosts that get the build.
    pub hosts: usize,
    /// The transfers use this many accounts. The number grows, so that each build creates birds.
    pub accounts: u64,
}

pub const STEPS: [Step; 5] = [
    Step { title: "the old build", build: Build::Old, hosts: usize::MAX, accounts: 12 },
    Step { title: "a canary", build: Build::New, hosts: 1, accounts: 18 },
    Step { title: "a deploy", build: Build::New, hosts: usize::MAX, accounts: 24 },
    Step { title: "a rollback", build: Build::Old, hosts: usize::MAX, accounts: 30 },
    Step { title: "a second deploy", build: Build::New, hosts: usize::MAX, accounts: 36 },
];

/// Runs the new build's check against the store of `nest`, and fails unless a deploy is safe.
pub async fn check_new_build(nest: Builder) -> anyhow::Result<Report> {
    let report = Build::New.add_to(nest, None).check().await?;
    let is_kept = report.views.iter().map(|view| view.verdict).eq([ViewVerdict::Kept]);
    anyhow::ensure!(is_kept && report.to_string().ends_with("reads all these values."), "{report}");
    Ok(report)
}
