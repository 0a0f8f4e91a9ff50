//! The metrics that dashboards and alerts rely on. Later versions may add metrics and labels.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use flock_actix::testing::{MemoryStore, TestFlock};

use crate::PATIENCE;
use crate::routes::{activity, causes, durable_birds, jobs_and_inbox, patches, repairs};
use crate::species::room::{Add, Room};

/// Each line is a `TYPE` line without its prefix, or a series as `name label=value …`. A label
/// without a value stands for any value.
const RELEASED: &str = include_str!("metrics.txt");

#[tokio::test(flavor = "multi_thread")]
async fn all_released_metrics_are_exported_with_their_types_and_labels() {
    let flock = TestFlock::with(2, |nest| nest.species::<Room>().label("hotel")).await;
    for n in 0..40 {
        let room = flock.nest(0).bird::<Room>(&format!("room-{n}")).expect("a name");
        // The call to `room-0` fails, and thus adds a series with an error.
        assert_eq!(room.send(Add(1)).deadline(PATIENCE).await.is_ok(), n > 0);
    }
    let durable = TestFlock::with(1, durable_birds::watched).await;
    let _following = durable_birds::use_birds(durable.nest(0)).await;
    let nests = [
        flock.nest(0).clone(),
        durable.nest(0).clone(),
        repairs::use_birds(&MemoryStore::new()).await,
        jobs_and_inbox::use_birds().await,
        causes::use_birds().await,
        activity::use_birds().await,
        patches::use_birds().await,
    ];
    // Some series appear only after the first ping.
    let begun = Instant::now();
    loop {
        let mut text = String::new();
        for nest in &nests {
            text += &nest.metrics().await;
        }
        let exported: Vec<_> = text.lines().map(words).collect();
        let is_exported = |line: &&str| {
            let wanted: BTreeSet<_> = line.split(' ').map(str::to_owned).collect();
            exported.iter().any(|words| words.is_superset(&wanted))
        };
        let missing: Vec<_> = RELEASED.lines().filter(|line| !is_exported(line)).collect();
        if missing.is_empty() {
            return;
        }
        assert!(begun.elapsed() < PATIENCE, "these released metrics are missing: {missing:#?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The words of a line of OpenMetrics text, in the notation of [`RELEASED`].
fn words(line: &str) -> BTreeSet<String> {
    if line.starts_with('#') {
        let name_and_type = line.strip_prefix("# TYPE ").unwrap_or_default();
        return name_and_type.split(' ').map(str::to_owned).collect();
    }
    let words = line.split(['{', ',', '}', ' ']);
    let labels = words.clone().filter_map(|word| Some(word.split_once('=')?.0));
    words.chain(labels).map(|word| word.replace('"', "")).collect()
}
