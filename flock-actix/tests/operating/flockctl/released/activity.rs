//! Wakes, sockets and events.

use std::time::Instant;

use flock_actix::testing::TestFlock;

use crate::common::PATIENCE;
use crate::flockctl::diary::{note, operated};
use crate::flockctl::program::Ctl;
use crate::flockctl::released::{Script, Shapes};

#[tokio::test]
async fn a_script_for_the_release_gets_wakes_sockets_and_events() {
    let flock = TestFlock::with(1, operated).await;
    let shapes = Shapes::of(include_str!("activity.json"));
    let mut script = Script { ctl: Ctl::of(flock.nest(0)), shapes };
    let begun = Instant::now();
    while script.shapes.unseen().next().is_some() {
        assert!(begun.elapsed() < PATIENCE, "no output has {:?}", script.shapes.unseen().next());
        // This keeps the bird among the busiest.
        note(flock.nest(0), "1", "a").await;
        script.wait_for("status", 0, "diary", "status");
        script.expect("nests", 0, "nests");
    }
}
