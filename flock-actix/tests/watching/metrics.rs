//! Tests the values of metrics. Also checks the metric names used in the documentation, the
//! dashboard and the alerts.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::prometheus_client::{encoding::text::encode, registry::Registry};
use flock_actix::testing::MemoryStore;
use serde_json::{Value, json};

use crate::client::{Server, fetch, is_installed, poll, url};
use crate::common::{Add, Boom, PATIENCE, counter, lone, seed};
use crate::fixtures::{Troubled, docs, flock_with, ground, scratch, watched};

/// Sums the samples that match `query`: a metric name, followed by the required label values.
#[track_caller]
pub(crate) fn value(nest: &Flock, query: &str) -> f64 {
    let (text, mut words) = (fetch(&url(nest, "/metrics"), &[], "").1, query.split(' '));
    let name = words.next();
    let lines = text.lines().filter(|line| {
        line.split([' ', '{']).next() == name
            && words.clone().all(|label| line.contains(&format!("\"{label}\"")))
    });
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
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
    let exported: BTreeSet<_> = types.map(|it| it.replace(" counter", "_total counter")).collect();
    let table = fs::read_to_string(docs("metrics.md")).unwrap();
    let documented = table.lines().filter(|line| line.starts_with("| `flock_")).map(|row| {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        assert!(!cells[3].is_empty() && !cells[4].is_empty(), "no unit or meaning: {row}");
        format!("{} {}", cells[1], cells[2])
    });
    assert_eq!(documented.collect::<BTreeSet<_>>(), exported);
    for file in ["ops/alerts.yml", "ops/grafana.json"] {
        let content = fs::read_to_string(docs(file)).unwrap();
        let words = content.split(|c: char| !c.is_alphanumeric() && c != '_');
        let used: Vec<_> = words.filter(|word| word.starts_with("flock_")).collect();
        assert!(used.len() > 10, "{file}");
        for name in used {
            let kinds = [
                format!("{name} gauge"),
                format!("{name} counter"),
                name.replace("_bucket", " histogram"),
            ];
            assert!(kinds.iter().any(|it| exported.contains(it)), "{file} uses {name}");
        }
    }
}

#[tokio::test]
async fn prometheus_scrapes_three_nests_and_evaluates_the_alerts_and_the_board() {
    if !is_installed("prometheus") {
        return;
    }
    let (flock, folder) = (flock_with(3, 300).await, scratch("prometheus"));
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
    let server = Server::start(command, "\"Listening on\" address=127.0.0.1:");
    let get = |path: &str| -> Value {
        serde_json::from_str(&fetch(&format!("{}/api/v1/{path}", server.url), &[], "").1)
            .unwrap_or_default()
    };
    let query = |text: &str| {
        let escaped: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();
        get(&format!("query?query={escaped}"))["data"]["result"].clone()
    };
    poll(|| query("sum(flock_birds{state='running'})"), |it| it[0]["value"][1] == "300");
    poll(|| query("count(up == 1)"), |it| it[0]["value"][1] == "3");
    counter(flock.nest(0), "user-0001").send(Add(1)).deadline(PATIENCE).await.unwrap();
    ground(flock.nest(0), "user-0001").await;
    poll(|| query("ALERTS{alertname='FlockBirdsGrounded'}"), |it| it[0].is_object());
    for rule in get("rules")["data"]["groups"][0]["rules"].as_array().unwrap() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
    let board: Value =
        serde_json::from_slice(&fs::read(docs("ops/grafana.json")).unwrap()).unwrap();
    for target in
        board["panels"].as_array().unwrap().iter().flat_map(|it| it["targets"].as_array().unwrap())
    {
        let text = target["expr"]
            .as_str()
            .unwrap()
            .replace("$job", "flock")
            .replace("$__rate_interval", "1m");
        poll(|| (&text, query(&text)), |(_, result)| result[0].is_object());
    }
}
