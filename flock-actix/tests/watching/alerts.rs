//! Lets `promtool` run the alert rules on made-up series, which have one sample a minute.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use flock_actix::testing::TestFlock;
use serde_json::{Value, json};

use crate::birds::Room;
use crate::client::{is_installed, poll};
use crate::common::PATIENCE;
use crate::fixtures::{docs, scratch};
use crate::mails::Reader;
use crate::orders::ByCustomer;

/// A gauge that is 1, but 0 from minute 20 to minute 40.
const DROPS: &str = "1x19 0x20 1x100";
/// A gauge that is 0, but 1 from minute 20 to minute 40.
const RISES: &str = "0x19 1x20 0x100";
/// A counter that grows from minute 20 to minute 40.
const COUNTS: &str = "0x19 60+60x20 1260x100";
/// A counter that always grows.
const STEADY: &str = "0+600x140";

/// A series as `(name and labels, values)`. Its instance is `a`, unless the labels name one.
type Series = (&'static str, &'static str);

/// Each alert, with series that have its fault from minute 20 to minute 40.
const FAULTS: &[(&str, &[Series])] = &[
    ("FlockInboxStuck", &[("flock_inbox_rows{state='failing'}", RISES)]),
    ("FlockNestUnreachable", &[("up{}", DROPS), ("flock_alive{instance='b'}", "1x140")]),
    (
        "FlockNestsMissing",
        &[("flock_alive{}", "1x19 stale _x19 1x100"), ("flock_alive{instance='b'}", "1x140")],
    ),
    ("FlockDown", &[("flock_alive{}", "1x34 0x5 1x100")]),
    ("FlockNestNotReady", &[("flock_ready{}", DROPS)]),
    ("FlockNestAlone", &[("flock_alone{}", RISES)]),
    (
        "FlockPartitioned",
        &[
            ("flock_ring_share_ratio{}", "0.5x19 1x20 0.5x100"),
            ("flock_ring_share_ratio{instance='b'}", "0.5x19 1x20 0.5x100"),
        ],
    ),
    ("FlockNoQuorum", &[("flock_quorum{}", DROPS)]),
    (
        "FlockCallsFail",
        &[
            ("flock_calls_total{route='local',outcome='ok'}", STEADY),
            ("flock_calls_total{route='local',outcome='no_such_bird'}", STEADY),
            ("flock_calls_total{route='local',outcome='timed_out'}", COUNTS),
        ],
    ),
    (
        "FlockCallsSlow",
        &[
            ("flock_call_seconds_bucket{route='local',le='1.0'}", "0+60x19 1140x20 1200+60x100"),
            ("flock_call_seconds_bucket{route='local',le='2.5'}", "0+60x140"),
            ("flock_call_seconds_bucket{route='local',le='+Inf'}", "0+60x140"),
        ],
    ),
    ("FlockOverloaded", &[("flock_overloaded_total{}", COUNTS)]),
    ("FlockMessagesLost", &[("flock_lost_messages_total{kind='cast'}", COUNTS)]),
    ("FlockStateLost", &[("flock_lost_states_total{}", COUNTS)]),
    (
        "FlockSheds",
        &[
            ("flock_calls_total{route='local',outcome='ok'}", "0+60000x140"),
            ("flock_calls_total{route='local',outcome='busy'}", COUNTS),
        ],
    ),
    ("FlockBirdsGrounded", &[("flock_birds{species='room',state='grounded'}", RISES)]),
    ("FlockBirdsUnplaced", &[("flock_unplaced_birds{}", RISES)]),
    ("FlockHatchesFail", &[("flock_birds{species='room',state='retrying'}", RISES)]),
    ("FlockBirdsNotHatched", &[("flock_failed_hatches_total{species='room'}", COUNTS)]),
    ("FlockLabelMissing", &[("flock_missing_labels{}", RISES)]),
    ("FlockStoreFails", &[("flock_store_up{}", DROPS)]),
    ("FlockCommitsHeldUp", &[("flock_store_held_up_birds{}", RISES)]),
    ("FlockStoreWentBack", &[("flock_store_rollbacks_total{}", COUNTS)]),
    ("FlockOutboxStuck", &[("flock_outbox_age_seconds{}", "0x19 60+60x20 0x100")]),
    ("FlockWorkFails", &[("flock_failing_birds{species='room'}", RISES)]),
    (
        "FlockJobsFail",
        &[
            ("flock_job_attempts_without_success{type='Mail'}", "0x19 2x20 0x100"),
            ("flock_job_attempts_without_success{type='Mail',instance='b'}", RISES),
            ("flock_job_attempts_total{type='Mail',outcome='succeeded'}", "0+1x19 19x20 20+1x100"),
        ],
    ),
    ("FlockBirdsFlagged", &[("flock_flagged_birds{flag='lost_changes'}", RISES)]),
    ("FlockViewNeedsAttention", &[("flock_view_problems{view='orders'}", RISES)]),
    ("FlockViewIncomplete", &[("flock_view_missing_birds{view='orders'}", RISES)]),
    ("FlockThreadBlocked", &[("flock_blocked_threads{}", RISES)]),
    ("FlockFalseSuspicions", &[("flock_false_suspicions_total{}", COUNTS)]),
    ("FlockClockOffset", &[("flock_clock_offset_seconds{peer='nest-1'}", "0x19 -1x20 0x100")]),
    ("FlockPeersRefused", &[("flock_refused_peers_total{reason='credentials'}", COUNTS)]),
    ("FlockRegistryRepaired", &[("flock_registry_repairs_total{}", COUNTS)]),
];

#[test]
fn each_alert_fires_during_its_fault_and_resolves_afterwards() {
    let rules = fs::read_to_string(docs("ops/alerts.yml")).unwrap();
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    assert_eq!(alerts.collect::<BTreeSet<_>>(), FAULTS.iter().map(|fault| fault.0).collect());
    let test = |&(alert, series): &(&str, &[Series])| {
        scenario(series, &[("19m", &[]), ("39m", &[alert]), ("120m", &[])])
    };
    run("faults", FAULTS.iter().map(test));
}

#[test]
fn a_nest_that_stays_dead_keeps_alerting() {
    let series = [("up{}", "1x19 0x3000"), ("flock_alive{}", "1x19 stale")];
    run("dead", [scenario(&series, &[("50h", &["FlockDown", "FlockNestUnreachable"])])]);
}

#[test]
fn a_replacement_that_never_starts_alerts_with_or_without_an_address() {
    let [old, other] = [("flock_alive{}", "1x59 stale"), ("flock_alive{instance='b'}", "1x300")];
    let crashing = [old, other, ("up{instance='new'}", "_x60 0x240")];
    run(
        "replaced",
        [
            scenario(&crashing, &[("5h", &["FlockNestUnreachable", "FlockNestsMissing"])]),
            scenario(&[old, other], &[("5h", &["FlockNestsMissing"])]),
            scenario(&[old], &[("5h", &["FlockDown", "FlockNestsMissing"])]),
        ],
    );
}

#[test]
fn a_rolling_deploy_and_other_jobs_raise_no_alert() {
    let series = [
        ("flock_alive{}", "1x65 stale"),
        ("flock_alive{instance='new'}", "_x60 1x120"),
        ("up{instance='new'}", "_x59 0 1x120"),
        ("up{job='database'}", "0x180"),
    ];
    run("deploy", [scenario(&series, &[("61m", &[]), ("90m", &[]), ("3h", &[])])]);
}

#[test]
fn jobs_raise_no_alert_after_two_failures_or_while_some_of_their_type_succeed() {
    let few = ("flock_job_attempts_without_success{type='Mail'}", "2x60");
    let many = ("flock_job_attempts_without_success{type='Mail'}", "9x60");
    let own = ("flock_job_attempts_total{type='Mail',outcome='succeeded',instance='b'}", STEADY);
    let other = ("flock_job_attempts_total{type='Charge',outcome='succeeded'}", STEADY);
    run(
        "jobs",
        [
            scenario(&[few], &[("30m", &[])]),
            scenario(&[many, own], &[("30m", &[])]),
            scenario(&[many, other], &[("30m", &["FlockJobsFail"])]),
        ],
    );
}

#[tokio::test]
async fn nests_export_the_made_up_series_from_their_start() {
    let flock =
        TestFlock::with(2, |nest| nest.species::<Room>().species::<Reader>().view::<ByCustomer>())
            .await;
    let nest = flock.nest(0);
    // A clock offset needs a ping.
    flock.eventually(PATIENCE, async || nest.metrics().await.contains("peer=")).await;
    // Missing birds are counted after the first scrape.
    flock.eventually(PATIENCE, async || nest.metrics().await.contains("missing_birds{")).await;
    poll(|| nest.health(), |health| health.ready);
    let text = nest.metrics().await;
    for (series, _) in
        FAULTS.iter().flat_map(|fault| fault.1).filter(|input| input.0.starts_with("flock_"))
    {
        let series = series.replace("instance='b'", "").replace('\'', "\"");
        let words: Vec<_> = series.split(['{', ',', '}']).filter(|word| !word.is_empty()).collect();
        let has_all = |line: &str| {
            words.iter().all(|word| line.split(['{', ',', '}', ' ']).any(|part| part == *word))
        };
        assert!(text.lines().any(has_all), "no nest exports {series}");
    }
}

/// A test for `promtool`. `checks` lists points in time, each with all alerts that fire then.
fn scenario(series: &[Series], checks: &[(&str, &[&str])]) -> Value {
    let series = series.iter().map(|(name, values)| {
        let defaults = [("job=", "job='shop',"), ("instance=", "instance='a',")];
        let defaults = defaults.map(|(label, pair)| if name.contains(label) { "" } else { pair });
        json!({ "series": name.replace('{', &format!("{{{}", defaults.concat())), "values": values })
    });
    let checks = checks.iter().map(|(time, alerts)| {
        let sample = |alert| json!({ "labels": format!("{{alertname='{alert}'}}"), "value": 1 });
        json!({
            "expr": "group by (alertname) (ALERTS{alertstate='firing'})",
            "eval_time": time,
            "exp_samples": alerts.iter().map(sample).collect::<Value>(),
        })
    });
    json!({
        "interval": "1m",
        "input_series": series.collect::<Value>(),
        "promql_expr_test": checks.collect::<Value>(),
    })
}

#[track_caller]
fn run(name: &str, tests: impl IntoIterator<Item = Value>) {
    if !is_installed("promtool") {
        return;
    }
    let (file, tests) = (scratch(&format!("alerts-{name}")).join("test.yml"), tests.into_iter());
    let rules = [docs("ops/alerts.yml")];
    fs::write(&file, json!({ "rule_files": rules, "tests": tests.collect::<Value>() }).to_string())
        .unwrap();
    let output = Command::new("promtool").args(["test", "rules"]).arg(file).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}
