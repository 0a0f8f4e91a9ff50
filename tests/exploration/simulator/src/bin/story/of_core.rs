//! Runs a scenario of the core simulator.

use std::process::ExitCode;
use std::time::Duration;

use flock_proto::sim::{Broken, Kind, Story, perform, plan, shrink};

/// The scenario of this kind and seed. `None` if there is no such kind.
pub(crate) fn story(kind: &str, seed: u64) -> Option<Story> {
    let kind = match kind {
        "small" => Kind::Small,
        "mixed" if seed.is_multiple_of(2) => Kind::Rough,
        "mixed" => Kind::Smooth,
        "restless" => Kind::Restless,
        "thawing" => Kind::Thawing,
        "demand" => Kind::Demand,
        "builds" => Kind::Builds,
        _ => return None,
    };
    Some(Story::of(kind, seed))
}

/// Runs the scenario, and prints its script as far as it was executed. With `shrinks`, a script that
/// fails is reduced to the lines that the failure needs.
pub(crate) fn tell(story: Story, shrinks: bool) -> ExitCode {
    let mut script = plan(story);
    let result = perform(&script, Some(Duration::from_secs(story.seconds.into())));
    script.lines.truncate(result.lines);
    if let Some(Broken { invariant, what, at }) = &result.broken {
        eprintln!("{invariant} after {:.3} s: {what}", at.as_secs_f64());
    }
    if shrinks {
        script = shrink(&script, |_| true);
    }
    crate::print(&script.to_string());
    ExitCode::from(u8::from(result.broken.is_some()))
}
