//! Tests the values of metrics. Also checks the metric names used in the documentation, the
//! dashboard and the alerts.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::{MemoryStore, TestFlock};
use flock_actix::watching::prometheus_client::{encoding::text::encode, registry::Registry};

use crate::birds::Room;
use crate::client::{fetch, is_available, poll, url};
use crate::common::{Add, Boom, counter, lone, seed};
use crate::fixtures::{Troubled, docs, flock_with, ground, scratch, watched};

/// Sums the samples that match `query`: a metric name, followed by the required label values.
/// Without such samples the result is NaN, so that a missing series doesn't pass for 0.
#[track_caller]
pub(crate) fn value(nest: &Flock, query: &str) -> f64 {
    let (text, mut words) = (fetch(&url(nest, "/metrics"), &[], "").1, query.split(' '));
    let name = words.next();
    let lines = text.lines().filter(|line| {
        line.split([' ', '{']).next() == name
            && words.clone().all(|label| line.contains(&format!("\"{label}\"")))
    });
    let samples = lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap());
    samples.reduce(|a, b| a + b).unwrap_or(f64::NAN)
}

#[tokio::test]
async fn calls_are_counted_by_route_and_outcome() {
    let flock = flock_with(2, 100).await;
    let (nest, here) = (flock.nest(0), flock.nest(0).local_birds().await.len() as f64);
    for n in 0..5000 {
        counter(nest, &format!("user-{:04}", n % 100)).send(Add(1)).await.unwrap();
    }
    counter(nest, "nobody").send(Add(1)).await.unwrap_err();
    drop(counter(nest, "user-0001").send(Add(1)).at_once());
    assert_eq!(value(nest, "flock_calls_total local ok"), 50.0 * here);
    assert_eq!(value(nest, "flock_calls_total remote ok"), 50.0 * (100.0 - here));
    assert_eq!(value(nest, "flock_calls_total no_such_bird"), 1.0);
    assert_eq!(value(nest, "flock_calls_total cancelled"), 1.0);
    assert!((4752.0..=5002.0).contains(&value(nest, "flock_call_seconds_count")));
    // Without this bucket, Prometheus computes no quantile.
    assert_eq!(
        value(nest, "flock_call_seconds_bucket +Inf"),
        value(nest, "flock_call_seconds_count")
    );
    assert_eq!(value(nest, "flock_links control"), 1.0);
    assert!(!nest.metrics().await.contains("user-"), "labels contain no names of birds");
}

#[tokio::test]
async fn birds_are_counted_by_state_and_restarts_by_cause() {
    // More than `BIRDS_PER_STEP` birds, so that counting them takes several batches.
    let flock = flock_with(1, 5000).await;
    let nest = flock.nest(0);
    ground(nest, "user-0007").await;
    nest.start::<Troubled>("troubled", ()).await.unwrap().do_send(Boom);
    poll(|| value(nest, "flock_birds counter grounded"), |n| *n == 1.0);
    poll(|| value(nest, "flock_birds troubled retrying"), |n| *n == 1.0);
    assert_eq!(value(nest, "flock_birds counter running"), 4999.0);
    assert_eq!(value(nest, "flock_owned_names"), 5001.0);
    assert_eq!(value(nest, "flock_restarts_total counter panic"), 1.0);
    assert!(value(nest, "flock_restarts_total troubled hatch_failed") >= 1.0);
    nest.revive("user-0007").await.unwrap();
    assert_eq!(value(nest, "flock_birds grounded"), 0.0);
    assert_eq!(value(nest, "flock_restarts_total revived"), 1.0);
}

#[tokio::test]
async fn a_join_a_partition_and_a_heal_show_in_the_metrics() {
    let mut flock = flock_with(1, 100).await;
    flock.start_nest("nest-1").await;
    flock.agree().await;
    let (nest, moved) = (flock.nest(0), value(flock.nest(1), "flock_owned_names"));
    poll(|| value(nest, "flock_moves_total rebalance"), |n| *n == moved && moved > 0.0);
    assert!(value(nest, "flock_move_seconds_sum") > 0.0);
    assert!(value(nest, "flock_replication_bytes_total sent") > 1000.0);
    flock.partition(&[0], &[1]);
    poll(|| value(nest, "flock_restarts_total nest_lost"), |n| *n == moved);
    assert_eq!(value(nest, "flock_nests down"), 1.0);
    assert_eq!(value(nest, "flock_ring_share_ratio"), 1.0);
    assert_eq!(
        value(nest, "flock_suspicions_total") - value(nest, "flock_false_suspicions_total"),
        1.0
    );
    poll(|| value(flock.nest(1), "flock_birds running"), |n| *n == 100.0);
    flock.heal();
    poll(|| value(nest, "flock_moves_total heal"), |n| *n == moved);
    poll(|| value(nest, "flock_merges_total"), |n| *n == 100.0 - moved);
}

#[tokio::test]
async fn a_short_outage_is_a_false_suspicion() {
    let flock = flock_with(2, 0).await;
    flock.partition(&[0], &[1]);
    poll(|| value(flock.nest(0), "flock_suspicions_total"), |n| *n >= 1.0);
    flock.heal();
    poll(|| value(flock.nest(0), "flock_false_suspicions_total"), |n| *n >= 1.0);
}

#[tokio::test]
async fn peers_with_wrong_clocks_and_refused_peers_show_in_the_metrics() {
    let flock = flock_with(1, 0).await;
    let joiner = |name| watched(Flock::builder(name)).seeds([seed(flock.nest(0))]);
    let ahead = joiner("test").clock_ahead(Duration::from_secs(3)).join().await.unwrap();
    poll(|| value(flock.nest(0), "flock_clock_offset_seconds"), |by| (by - 3.0).abs() < 0.1);
    poll(|| value(&ahead, "flock_clock_offset_seconds nest-0"), |by| (by + 3.0).abs() < 0.1);
    assert!(value(&ahead, "flock_ping_seconds_count") >= 1.0);
    joiner("another").join().await.unwrap_err();
    assert!(value(flock.nest(0), "flock_refused_peers_total other_flock") >= 1.0);
}

#[tokio::test]
async fn the_documentation_the_board_and_the_alerts_name_the_exported_metrics() {
    let nest = lone("documented")
        .name("a \"quoted\" name")
        .store(MemoryStore::new())
        .local()
        .await
        .unwrap();
    let (mut registry, mut text) = (Registry::default(), String::new());
    registry.register_collector(nest.collector());
    encode(&mut text, &registry).unwrap();
    assert!(text.contains(r#"nest="a \"quoted\" name""#), "{text}");
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let exported: BTreeSet<_> =
        types.map(|line| line.replace(" counter", "_total counter")).collect();
    let table = fs::read_to_string(docs("reference/metrics.md")).unwrap();
    let documented = table.lines().filter(|line| line.starts_with("| `flock_")).map(|row| {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        assert!(!cells[3].is_empty() && !cells[4].is_empty(), "no unit or meaning: {row}");
        format!("{} {}", cells[1], cells[2])
    });
    assert_eq!(documented.collect::<BTreeSet<_>>(), exported);
    for file in ["ops/alerts.yml", "ops/grafana.json"] {
        let content = fs::read_to_string(docs(file)).unwrap();
        // The names of recorded series have colons, and don't begin with `flock_`.
        let words = content.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | ':'));
        let used: Vec<_> = words.filter(|word| word.starts_with("flock_")).collect();
        assert!(used.len() > 10, "{file}");
        for name in used {
            let kinds = [
                format!("{name} gauge"),
                format!("{name} counter"),
                name.replace("_bucket", " histogram"),
            ];
            assert!(kinds.iter().any(|kind| exported.contains(kind)), "{file} uses {name}");
        }
    }
}

#[tokio::test]
async fn each_outcome_of_calls_is_counted_from_0() {
    let nest = watched(Flock::builder("test")).local().await.unwrap();
    let errors = include_str!("../../src/base/error.rs");
    let (_, body) = errors.split_once("pub enum CallError {\n").unwrap();
    let (body, _) = body.split_once("\n}").unwrap();
    // rustfmt puts each variant on a line of its own, indented by four spaces.
    let lines = body.lines().filter_map(|line| line.strip_prefix("    "));
    let lines = lines.filter(|line| line.starts_with(char::is_uppercase));
    let variants = lines.filter_map(|line| line.split([' ', '(', ',']).next());
    // A refused call is never made, and counts in `flock_transactions_total`.
    let variants = variants.filter(|variant| *variant != "Transaction");
    let variants: Vec<_> = variants.chain(["Ok", "Cancelled"]).collect();
    assert!(variants.len() > 20, "{variants:?}");
    for variant in variants {
        let words = variant.chars().flat_map(|c| [c.is_uppercase().then_some('_'), Some(c)]);
        let outcome = words.flatten().skip(1).collect::<String>().to_lowercase();
        for route in ["local", "remote"] {
            let query = format!("flock_calls_total {route} {outcome}");
            assert_eq!(value(&nest, &query), 0.0, "{query}");
        }
    }
}

#[tokio::test]
async fn a_strict_openmetrics_parser_reads_the_metrics() {
    // The parser is in Debian's package python3-prometheus-client, which other Pythons don't see.
    let python = |code: &str| {
        let import = "from prometheus_client.openmetrics.parser import text_fd_to_metric_families";
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-X", "utf8", "-c", &format!("{import}; import sys; {code}")]);
        command
    };
    if !is_available("python3-prometheus-client", &mut python("")) {
        return;
    }
    let flock = TestFlock::with(1, |nest| watched(nest).species::<Room>()).await;
    let nest = flock.nest(0);
    let peer = Flock::builder("test").name(r#"a "né\st"}"#).weight(0).seeds([seed(nest)]);
    let _peer = peer.join().await.unwrap();
    nest.by_id::<Room>(1).unwrap().send(Add(1)).await.unwrap();
    let running = poll(|| fetch(&url(nest, "/metrics"), &[], "").1, |text| text.contains("peer="));
    nest.leave().await.unwrap();
    for text in [running, nest.metrics().await] {
        let file = scratch("openmetrics").join("metrics.txt");
        fs::write(&file, &text).unwrap();
        let count = "print(sum(len(it.samples) for it in text_fd_to_metric_families(sys.stdin)))";
        let output = python(count).stdin(fs::File::open(file).unwrap()).output().unwrap();
        let samples = text.lines().filter(|line| !line.starts_with('#')).count();
        let [printed, error] =
            [&output.stdout, &output.stderr].map(|bytes| str::from_utf8(bytes).unwrap());
        assert_eq!(printed.trim(), samples.to_string(), "{error}");
    }
}
