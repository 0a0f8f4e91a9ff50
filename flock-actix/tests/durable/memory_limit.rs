//! States whose size in memory is far from that of their encoding, and a process with a limit.

use std::fs;
use std::io::Write as _;
use std::process::Command;

use flock_actix::Builder;
use flock_actix::prelude::*;
use flock_actix::watching::Problem;
use futures_util::{StreamExt as _, stream};
use harness::TempDir;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::bench::*;
use crate::own_process::is_own_process;

const MIB: u64 = 1 << 20;

/// What each bird takes in memory, at least.
const BIRD: u64 = 512 << 10;

#[derive(Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "the estimates must know such an enum")]
enum Event {
    Viewed(u8),
    Moved(Box<str>, [[u64; 32]; 4]),
}

#[derive(Default, Serialize, Deserialize)]
struct Hoard {
    events: Vec<Event>,
    objects: Vec<Value>,
    cleared: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Shape {
    Enums,
    Json,
    Cleared,
}

#[derive(Hatch)]
struct Hoarder(Stored<Hoard>);

#[species("hoarder", id = u64)]
impl Hoarder {
    fn fill(&mut self, shape: Shape) {
        let mut hoard = self.0.write();
        match shape {
            Shape::Enums => {
                // The kernel counts only the pages that were written.
                hoard.events = (0..512).map(|_| Event::Moved("".into(), [[1; 32]; 4])).collect();
                hoard.events.fill_with(|| Event::Viewed(1));
            }
            Shape::Json => hoard.objects = vec![json!({ "a": 1 }); 760],
            Shape::Cleared => {
                hoard.cleared = vec![1; BIRD as usize];
                hoard.cleared.clear();
            }
        }
    }
}

fn hoarders(nest: Builder) -> Builder {
    nest.species::<Hoarder>().stay_awake()
}

#[simulated::test]
async fn the_estimate_knows_the_size_of_enums_and_of_json() {
    for shape in [Shape::Enums, Shape::Json] {
        let bench = Bench::with(1, hoarders).await;
        bench.nest(0).by_id::<Hoarder>(1u64).unwrap().fill(shape).await.unwrap();
        let estimate = bench.metric("flock_durable_bird_bytes").await / BIRD as f64;
        assert!((0.7..1.5).contains(&estimate), "{shape:?}: {estimate}");
    }
}

fn size_in_status(label: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let size = status.lines().find_map(|line| line.strip_prefix(label)).unwrap();
    size.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
}

/// Shows this process a limit, as its control group would. The kernel doesn't enforce it.
fn set_limit(bytes: u64) {
    fs::create_dir_all("/sys/fs/cgroup/memory").unwrap();
    for file in ["memory.high", "memory/memory.limit_in_bytes"] {
        fs::write(format!("/sys/fs/cgroup/{file}"), bytes.to_string()).unwrap();
    }
}

/// Lowers the limit while the nest runs, and then wakes ten times the birds that fit.
async fn stays_within_its_limit(shape: Shape) {
    let unshare = ["unshare", "--map-root-user", "--mount"];
    if !Command::new("env").args(unshare).arg("true").output().unwrap().status.success() {
        // The test harness would hide the output of `eprintln!`.
        return std::io::stderr().write_all(b"SKIPPED a test: it needs unshare\n").unwrap();
    }
    let _core = harness::Core::take();
    if !is_own_process(&unshare) {
        return;
    }
    let mounted = Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/sys/fs/cgroup"]).status();
    assert!(mounted.unwrap().success());
    set_limit(4096 * MIB);
    let folder = TempDir::in_memory().unwrap();
    let store = format!("sqlite:{}", folder.path().join("birds.db").display());
    let nest = hoarders(Flock::builder("test")).store(store).local().await.unwrap();
    let fill = async |id| nest.by_id::<Hoarder>(id).unwrap().fill(shape).deadline(PATIENCE).await;
    fill(0u64).await.unwrap();

    let limit = (size_in_status("RssAnon:") / MIB / 2 + 64) * 2 * MIB;
    set_limit(limit);
    let budget = async || {
        let metrics = nest.metrics().await;
        let budget =
            metrics.lines().find_map(|line| line.strip_prefix("flock_memory_budget_bytes "));
        budget.unwrap().parse::<u64>().unwrap()
    };
    eventually(async || budget().await <= limit / 2).await;

    let is_short = |problem: &Problem| matches!(problem, Problem::ShortOfMemory { .. });
    let mut was_short = false;
    let mut filled = stream::iter(0..10 * 128 * MIB / BIRD).map(fill).buffer_unordered(8);
    while let Some(outcome) = filled.next().await {
        outcome.unwrap();
        was_short |= nest.health().problems.iter().any(is_short);
    }
    let peak = size_in_status("VmHWM:") - size_in_status("RssFile:");
    assert!(peak < limit, "{} of {} MiB", peak / MIB, limit / MIB);
    assert!(nest.count().await >= 32, "{} birds are awake", nest.count().await);
    assert!(was_short || !matches!(shape, Shape::Cleared));
}

#[actix::test]
#[ignore = "long: the estimates already know this shape"]
async fn a_process_with_enums_stays_within_its_limit() {
    stays_within_its_limit(Shape::Enums).await;
}

#[actix::test]
#[ignore = "long: the estimates already know this shape"]
async fn a_process_with_json_stays_within_its_limit() {
    stays_within_its_limit(Shape::Json).await;
}

#[actix::test]
#[ignore = "starts a process"]
async fn a_process_with_spare_capacity_stays_within_its_limit() {
    stays_within_its_limit(Shape::Cleared).await;
}
