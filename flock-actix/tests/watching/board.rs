//! The Grafana board: Prometheus scrapes a flock under a known load, and evaluates each panel.

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::process::Command;
use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::testing::TestFlock;
use serde_json::{Value, json};

use crate::birds::{Clerk, Nap, Room};
use crate::client::{Server, api, fetch, is_installed, poll};
use crate::common::{Add, Counter, PATIENCE, Ponder, counter, names, seed};
use crate::fixtures::{docs, ground, scratch, watched};
use crate::metrics::value;

/// The interval of rates, in seconds. It covers the whole test, so a rate stands for a count.
const WINDOW: f64 = 600.0;

/// The range of a duration that the test doesn't control, in seconds.
const SOME_TIME: RangeInclusive<f64> = 1e-6..=30.0;

#[tokio::test]
async fn each_panel_shows_the_known_load() {
    if !is_installed("prometheus") {
        return;
    }
    let describe = |nest| watched(nest).inbox_bytes(64 << 10).species::<Clerk>().species::<Room>();
    let flock = TestFlock::with(3, describe).await;
    let (mut board, nest) = (Board::start(&flock), flock.nest(0));
    let birds = names("user", 300).into_iter().map(|name| (name, 0));
    nest.start_many::<Counter>(birds).await.into_result().unwrap();
    board.shows("Nests", "up", 3.0..=3.0);
    board.shows("Birds", "counter running", 300.0..=300.0);
    board.shows("Ring share", &nest.http_address().unwrap().to_string(), 0.3..=0.37);
    board.shows("Replication", "sent", 300.0 / WINDOW..=1e6 / WINDOW);
    board.shows("Send buffers", "", 0.0..=1e4);
    board.shows("Ping time, p99", &nest.http_address().unwrap().to_string(), SOME_TIME);
    board.shows("Thread lag, p99", "worker", SOME_TIME);
    shows_calls(&mut board, nest).await;
    shows_the_store(&mut board, nest).await;
    shows_a_crash(&mut board, nest).await;
    shows_moves_and_a_partition(&mut board, &flock).await;
    shows_a_full_inbox(&mut board, nest).await;
    shows_bad_peers(&mut board, nest).await;
    assert_eq!(board.unchecked, BTreeSet::new(), "each panel needs a check");
}

async fn shows_calls(board: &mut Board, nest: &Flock) {
    let (nap, mut longest) = (Duration::from_millis(500), 0.0_f64);
    for _ in 0..3 {
        let begun = Instant::now();
        nest.by_id::<Clerk>(1).unwrap().send(Nap(nap)).deadline(PATIENCE).await.unwrap();
        longest = longest.max(begun.elapsed().as_secs_f64());
    }
    board.shows("Call time, p99", "", nap.as_secs_f64()..=longest * 4.0 / 3.0);
    board.shows("Longest run of each method", "clerk Nap", SOME_TIME);
    board.shows("Thread time of each method", "clerk Nap", 0.0..=1.0);
    // All errors of this kind occur between two scrapes.
    for _ in 0..20 {
        counter(nest, "nobody").send(Add(1)).await.unwrap_err();
    }
    board.shows("Calls", "no_such_bird", count(20.0));
    board.shows("Calls", "ok", count(3.0));
}

async fn shows_the_store(board: &mut Board, nest: &Flock) {
    for _ in 0..10 {
        nest.by_id::<Room>(1).unwrap().send(Add(1)).deadline(PATIENCE).await.unwrap();
    }
    board.shows("Stored rows", "written", count(10.0));
    board.shows("Commit time, p99", "", SOME_TIME);
    board.shows("Store errors", "commit", 0.0..=0.0);
    for name in ["room-1", "clerk-1"] {
        nest.stop(name).await.unwrap();
    }
}

async fn shows_a_crash(board: &mut Board, nest: &Flock) {
    ground(nest, "user-1").await;
    board.shows("Restarts", "panic", count(1.0));
    poll(|| board.query("ALERTS{alertname='FlockBirdsGrounded'}"), |alerts| alerts.len() == 1);
    let groups = board.get("rules")["data"]["groups"].take();
    for rule in
        groups.as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap())
    {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
    nest.stop("user-1").await.unwrap();
}

async fn shows_moves_and_a_partition(board: &mut Board, flock: &TestFlock) {
    let birds = value(flock.nest(2), "flock_owned_names");
    flock.nest(2).set_weight(0).await.unwrap();
    board.shows("Moves", "rebalance", count(birds));
    board.shows("Move time, p99", "rebalance", SOME_TIME);
    flock.partition(&[0], &[1, 2]);
    for side in [flock.nest(0), flock.nest(1)] {
        poll(|| value(side, "flock_birds counter running"), |birds| *birds == 299.0);
        side.start::<Counter>("twin", 0).await.unwrap();
    }
    flock.heal();
    board.shows("Conflicts and merges", "conflicts", count(1.0));
    board.shows("Conflicts and merges", "merges", 1.0 / WINDOW..=360.0 / WINDOW);
    board.shows("Suspicions", "all", 2.0 / WINDOW..=20.0 / WINDOW);
    flock.agree().await;
}

async fn shows_a_full_inbox(board: &mut Board, nest: &Flock) {
    let is_local = |id: &u8| {
        nest.nest_for::<Clerk>(&format!("clerk-{id}"), &[]).unwrap().as_str() == nest.name()
    };
    let clerk = nest.by_id::<Clerk>((20..).find(is_local).unwrap()).unwrap();
    clerk.send(Ponder).deadline(PATIENCE).await.unwrap();
    (0..1500).for_each(|_| clerk.do_send(Ponder));
    let lost = value(nest, "flock_lost_messages_total cast");
    assert!((500.0..1500.0).contains(&lost), "{lost}");
    board.shows("Queued messages", "", 1500.0 - lost..=1500.0 - lost);
    board.shows("Rejected and lost messages", "overloaded", count(lost));
    board.shows("Rejected and lost messages", "cast", count(lost));
}

async fn shows_bad_peers(board: &mut Board, nest: &Flock) {
    let joiner = |flock| Flock::builder(flock).name("late").weight(0).seeds([seed(nest)]);
    joiner("another").join().await.unwrap_err();
    let refused = value(nest, "flock_refused_peers_total other_flock");
    board.shows("Refused peers and frames", "other_flock", count(refused.max(1.0)));
    let _ahead = joiner("test").clock_ahead(Duration::from_secs(3)).join().await.unwrap();
    board.shows("Clock offset", "late", 2.5..=3.5);
}

#[tokio::test]
async fn the_page_shows_a_p99_near_the_time_that_calls_take() {
    let nest = watched(Flock::builder("test")).species::<Clerk>().local().await.unwrap();
    let p99 = || api(&nest, "nests")[0]["figures"]["p99_seconds"].as_f64();
    assert_eq!(p99(), None);
    let (nap, begun) = (Duration::from_millis(500), Instant::now());
    nest.by_id::<Clerk>(1).unwrap().send(Nap(nap)).deadline(PATIENCE).await.unwrap();
    let plausible = nap.as_secs_f64()..=begun.elapsed().as_secs_f64() * 4.0 / 3.0;
    let p99 = poll(p99, Option::is_some).unwrap();
    assert!(plausible.contains(&p99), "{p99} isn't in {plausible:?}");
}

/// The rate that stands for so many events. Prometheus extrapolates beyond the scrapes.
fn count(events: f64) -> RangeInclusive<f64> {
    events * 0.99 / WINDOW..=events * 1.25 / WINDOW
}

struct Board {
    prometheus: Server,
    panels: Vec<Value>,
    /// The titles of the panels that [`Board::shows`] hasn't looked at.
    unchecked: BTreeSet<String>,
}

impl Board {
    /// Returns when Prometheus has scraped each nest.
    fn start(flock: &TestFlock) -> Self {
        let folder = scratch("prometheus");
        let targets: Vec<_> = flock.nests().map(Flock::http_address).collect();
        let config = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": [docs("ops/alerts.yml")],
            "scrape_configs": [{ "job_name": "flock", "static_configs": [{ "targets": targets }] }],
        });
        fs::write(folder.join("config.yml"), config.to_string()).unwrap();
        let mut command = Command::new("prometheus");
        command.current_dir(folder).args([
            "--config.file=config.yml",
            "--storage.tsdb.path=data",
            "--web.listen-address=127.0.0.1:0",
        ]);
        let prometheus = Server::start(command, "\"Listening on\" address=127.0.0.1:");
        let file: Value =
            serde_json::from_slice(&fs::read(docs("ops/grafana.json")).unwrap()).unwrap();
        let panels = file["panels"].as_array().unwrap().clone();
        let unchecked =
            panels.iter().map(|panel| panel["title"].as_str().unwrap().into()).collect();
        let board = Self { prometheus, panels, unchecked };
        poll(|| board.query("flock_owned_names"), |nests| nests.len() == targets.len());
        board
    }

    /// Waits until the panel's lines whose legends end with `legend` add up to a value in `range`.
    /// Like Grafana, this leaves out lines whose value is NaN.
    #[track_caller]
    fn shows(&mut self, title: &str, legend: &str, range: RangeInclusive<f64>) {
        let panel = self.panels.iter().find(|panel| panel["title"] == title).expect("a panel");
        let targets = panel["targets"].as_array().unwrap();
        let read = || {
            let lines: Vec<_> = targets.iter().flat_map(|target| self.lines(target)).collect();
            let wanted = lines.iter().filter(|line| line.0.ends_with(legend) && !line.1.is_nan());
            (title, wanted.map(|line| line.1).reduce(|a, b| a + b), &range, lines)
        };
        let (_, sum, ..) =
            poll(read, |(_, sum, ..)| sum.is_some_and(|value| range.contains(&value)));
        println!("{title}, {legend}: {sum:?}");
        self.unchecked.remove(title);
    }

    /// The legend and the value of each line that a panel's query draws.
    fn lines(&self, target: &Value) -> Vec<(String, f64)> {
        let query = target["expr"].as_str().unwrap().replace("$job", "flock");
        let series = self.query(&query.replace("$__rate_interval", &format!("{WINDOW}s")));
        let line = |series: &Value| {
            let mut legend = target["legendFormat"].as_str().unwrap().to_owned();
            for (label, value) in series["metric"].as_object().unwrap() {
                legend = legend.replace(&format!("{{{{{label}}}}}"), value.as_str().unwrap());
            }
            assert!(!legend.contains("{{"), "{query} lacks a label of the legend {legend}");
            (legend, series["value"][1].as_str().unwrap().parse().unwrap())
        };
        series.iter().map(line).collect()
    }

    fn query(&self, text: &str) -> Vec<Value> {
        let escaped: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let answer = self.get(&format!("query?query={escaped}"));
        assert_ne!(answer["status"], "error", "{text}: {answer}");
        answer["data"]["result"].as_array().cloned().unwrap_or_default()
    }

    /// Returns `null` while Prometheus is starting.
    fn get(&self, path: &str) -> Value {
        let (_, body) = fetch(&format!("{}/api/v1/{path}", self.prometheus.url), &[], "");
        serde_json::from_str(&body).unwrap_or_default()
    }
}
