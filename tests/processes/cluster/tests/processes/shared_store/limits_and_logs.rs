//! The limits of jobs, logs and the inbox.

use std::time::{Duration, SystemTime};

use flock_tests::protocol::MeterCommand::{Note, Trim, Work};
use harness::TempDir;

use crate::shared_store::meters::Meters;
use crate::shared_store::pair::on_each_store;

/// The nests' names decide which one grants the slots of a type. So that one leaves in one of the two orders.
#[test]
fn limits_hold_across_both_nests_and_a_deploy() {
    check_limits(["east", "west"]);
    check_limits(["west", "east"]);
}

fn check_limits([leaver, heir]: [&str; 2]) {
    let folder = TempDir::in_memory().unwrap();
    let store = format!("sqlite:{}", folder.path().join("meters").display());
    let mut meters = Meters::start(store, [leaver, heir]);
    let begun = SystemTime::now();
    (0..10).for_each(|_| meters.tell_all(heir, &Work));
    let last = meters.read(heir).into_iter().flat_map(|meter| meter.paced).max().unwrap();
    // Sixty jobs need six periods. Nests that each counted alone would need three.
    let took = last.duration_since(begun).unwrap();
    assert!(took > Duration::from_millis(4500), "{took:?}");

    (0..5).for_each(|_| meters.tell_all(leaver, &Work));
    meters.nests.leave(leaver);
    meters.join(leaver);
    meters.tell_all(leaver, &Work);
    let all = meters.read(heir);
    assert!(all.iter().all(|meter| [meter.narrow.len(), meter.paced.len()] == [16; 2]), "{all:?}");
    let runs = || all.iter().flat_map(|meter| &meter.narrow);
    let at_once = runs().map(|run| runs().filter(|other| other.contains(&run.start)).count());
    assert!(at_once.max() <= Some(2), "{all:?}");
    meters.assert_all_frames_were_understood();
    for nest in meters.nests.all() {
        meters.await_json(nest.name(), "jobs", |json| {
            json["types"][0].is_object() && json["silent"][0].is_null()
        });
    }
}

#[test]
fn calls_and_rows_of_the_inbox_reach_the_logs_of_both_nests_once_and_in_order_across_a_kill() {
    on_each_store(|pair, victim, heir| {
        let mut meters = Meters::start(pair.store, [victim, heir]);
        meters.tell_all(victim, &Note(0));
        meters.tell_all(heir, &Note(1));
        meters.insert(2..10);
        meters.await_readings(victim, 0..10);
        meters.tell_all(heir, &Trim(3));

        meters.insert(10..30);
        meters.nests.kill(victim);
        meters.insert(30..35);
        meters.await_readings(heir, 3..35);

        // The other nest reads the inbox by now. A row that fails holds up the rows behind it.
        meters.join(victim);
        meters.insert([35, -1, 36]);
        for nest in [victim, heir] {
            meters.await_json(nest, "failing", |json| {
                json.to_string().matches("it is negative").count() == meters.ids.len()
            });
            meters.await_readings(nest, 3..36);
            meters.await_json(nest, "cluster", |json| {
                json["problems"].to_string().contains("Last error: ")
            });
        }
    });
}
