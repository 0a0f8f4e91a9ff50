//! Transactions and sockets, which both nests use. Needs version 0.1.5 or later.

mod client;

use std::ops::RangeInclusive;

use flock_tests::protocol::MeterCommand::{Read, Serve, Share};
use flock_tests::protocol::{Command, Metered, Shared};
use flock_tests::{Release, eventually};
use harness::TempDir;
use serde_json::json;

use crate::mixed_store::meters::Meters;
use crate::mixed_store::pair::{
    BOTH, SOON, both_ways_on_each_store, on_each_store, on_each_store_with,
};
use client::Client;

#[test]
fn both_builds_coordinate_and_take_part_in_transactions_which_outlast_a_kill() {
    both_ways_on_each_store(|pair, victim, heir| {
        let mut meters = Meters::start(pair.release, pair.store, "released", [victim, heir]);
        let [one, other] = [meters.ids[0], meters.ids[1]];
        let ids_for = |reading: i64| if reading % 2 == 0 { [one, other] } else { [other, one] };
        // Each build coordinates with the key on each build, and the other repeats the transaction.
        for reading in 1..=4 {
            for nest in if reading <= 2 { [victim, heir] } else { [heir, victim] } {
                let ids = ids_for(reading);
                await_outcome(&meters, nest, ids, reading, &Ok(Shared::Committed));
                await_outcome(&meters, nest, ids, -reading, &Err("it is negative".into()));
            }
        }
        assert_eq!([one, other].map(|id| readings(&meters, heir, id)), [[1, 2, 3, 4]; 2]);
        meters.assert_all_frames_were_understood();

        // The two coordinators compete for the same birds, which they name in opposite orders.
        let begin = |reading| {
            let [home, with] = ids_for(reading);
            let nest = meters.nests.nest(if home == one { victim } else { heir });
            nest.begin::<Result<Shared, String>>(Command::Meter(home, Share { with, reading }))
        };
        let _under_way: Vec<_> = (5..=40).map(begin).collect();
        await_outcome(&meters, heir, ids_for(6), 6, &Ok(Shared::Committed));
        meters.nests.kill(victim);
        for reading in 1..=40 {
            await_outcome(&meters, heir, ids_for(reading), reading, &Ok(Shared::Committed));
        }
        let [mut first, second] = [one, other].map(|id| readings(&meters, heir, id));
        assert_eq!(first, second, "the meters disagree on the order");
        first.sort_unstable();
        assert_eq!(first, Vec::from_iter(1..=40));
    });
}

#[test]
#[ignore = "long: needs version 0.1.5"]
fn transactions_share_no_rounds_beside_version_0_1_5() {
    on_each_store_with(Release::V0_1_5, |pair| {
        let mut meters = Meters::start(pair.release, pair.store, "released", BOTH);
        rush(&mut meters, &BOTH, 1..=24, |_| {});
        assert_eq!(shared_rounds(&meters, "current"), 0);
    });
}

#[test]
fn a_hot_bird_keeps_one_order_through_a_deploy_and_a_rollback() {
    on_each_store(|pair| {
        let mut meters = Meters::start(pair.release, pair.store, "released", BOTH);
        rush(&mut meters, &BOTH, 1..=24, |_| {});
        meters.assert_all_frames_were_understood();
        rush(&mut meters, &["current"], 25..=48, |meters| meters.nests.leave("released"));
        // The current nest notices within seconds that the other has gone. These transactions all decline.
        let mut last = 1000;
        eventually(SOON, || {
            last += 8;
            rush(&mut meters, &["current"], -last..=7 - last, |_| {});
            if shared_rounds(&meters, "current") > 0 { Ok(()) } else { Err("no round was shared") }
        });
        let before = shared_rounds(&meters, "current");
        rush(&mut meters, &["current"], 49..=72, |_| {});
        eventually(SOON, || {
            (shared_rounds(&meters, "current") > before).then_some(()).ok_or("no round was shared")
        });
        rush(&mut meters, &["current"], 73..=84, |meters| meters.join("released"));
        rush(&mut meters, &BOTH, 85..=96, |_| {});

        let mut hot = readings(&meters, "released", meters.ids[0]);
        for id in &meters.ids[1..] {
            let own = hot.iter().copied().filter(|number| buyer_of(&meters, *number) == *id);
            assert_eq!(readings(&meters, "current", *id), Vec::from_iter(own));
        }
        hot.sort_unstable();
        assert_eq!(hot, Vec::from_iter(1..=96));
    });
}

/// Begins a transaction with the first meter for each reading, all at once, and awaits their outcomes.
pub(super) fn rush(
    meters: &mut Meters,
    nests: &[&str],
    readings: RangeInclusive<i64>,
    meanwhile: fn(&mut Meters),
) {
    let with = meters.ids[0];
    let mut under_way = Vec::new();
    for (reading, nest) in readings.zip(nests.iter().cycle()) {
        let share = Command::Meter(buyer_of(meters, reading), Share { with, reading });
        under_way.push((reading, meters.nests.nest(nest).begin::<Result<Shared, String>>(share)));
    }
    meanwhile(meters);
    for (reading, outcome) in under_way {
        let wanted = if reading < 0 { Err("it is negative".into()) } else { Ok(Shared::Committed) };
        assert_eq!(outcome.wait(), wanted, "transaction {reading}");
    }
}

fn buyer_of(meters: &Meters, reading: i64) -> u32 {
    meters.ids[1 + reading.unsigned_abs() as usize % (meters.ids.len() - 1)]
}

pub(super) fn shared_rounds(meters: &Meters, nest: &str) -> u64 {
    let address: String = meters.nests.nest(nest).ask(Command::HttpAddress);
    let metrics = crate::costs::get(&address, "/metrics");
    let value =
        metrics.lines().find_map(|line| line.strip_prefix("flock_transaction_rounds_total "));
    value.expect("the metric exists").parse().unwrap()
}

#[test]
fn sockets_of_the_current_build_reach_a_released_bird_and_follow_its_move() {
    check_sockets("released", "current");
}

#[test]
fn sockets_of_the_release_reach_a_current_bird_and_follow_its_move() {
    check_sockets("current", "released");
}

#[test]
fn the_current_client_for_browsers_goes_back_and_forth_between_both_builds() {
    let Some(mut node) = flock_browser::node() else { return };
    let folder = TempDir::in_memory().unwrap();
    let store = format!("sqlite:{}", folder.path().join("meters").display());
    let nests = ["released", "current"];
    let meters = Meters::start(Release::tested(), store, "released", nests);
    let id = meters.ids[0];
    let addresses = nests.map(|nest| meters.ask::<String>(nest, id, Serve).unwrap());
    node.current_dir(env!("CARGO_MANIFEST_DIR"));
    node.arg("tests/processes/mixed_store/since_0_1_5/back_and_forth.mjs");
    flock_browser::succeeds(
        node.args(addresses.map(|address| format!("http://{address}/{id}/ada"))),
    );
}

/// Each nest serves one socket of a meter that runs on `home`. The users have the names of their nests.
fn check_sockets(home: &str, guest: &str) {
    let folder = TempDir::in_memory().unwrap();
    let store = format!("sqlite:{}", folder.path().join("meters").display());
    let mut meters = Meters::start(Release::tested(), store, "released", [home, guest]);
    let id = meters.ids[0];
    let [near, far] = [home, guest].map(|nest| meters.ask::<String>(nest, id, Serve).unwrap());
    let mut clients = [Client::open(&near, id, home), Client::open(&far, id, guest)];

    // A busy machine may replace an event with a snapshot, or drop a signal. So this repeats both.
    let mut written = 0;
    eventually(SOON, || {
        for client in &mut clients {
            client.signal();
            assert_eq!(client.note(written), json!({ "id": written.to_string(), "ok": null }));
            assert_eq!(client.items.last(), Some(&written), "the answer has overtaken its item");
            written += 1;
        }
        for (client, (other, parity)) in clients.iter().zip([(guest, 1), (home, 0)]) {
            let has_event = client.events.iter().any(|event| event % 2 == parity);
            if !(has_event && client.signals.contains(other) && client.present.contains(other)) {
                return Err(format!("{client:?}"));
            }
        }
        Ok(())
    });

    // Both builds make the same key of a command, so a repeat through the other has no effect.
    let mut again = Client::open(&far, id, home);
    assert_eq!(again.note(0), json!({ "id": "0", "ok": null }));
    let refusal = json!({ "status": 422, "text": "it is negative" });
    assert_eq!(again.note(-1)["error"], refusal);
    assert_eq!(again.items, Vec::from_iter(0..written));
    meters.assert_all_frames_were_understood();

    let [_, client] = &mut clients;
    meters.nests.leave(home);
    client.note(written);
    assert_eq!(client.items, Vec::from_iter(0..=written));
}

/// Repeats a transaction, which its key makes safe, until it has this outcome.
#[track_caller]
fn await_outcome(
    meters: &Meters,
    nest: &str,
    [home, with]: [u32; 2],
    reading: i64,
    wanted: &Result<Shared, String>,
) {
    eventually(SOON, || match meters.ask(nest, home, Share { with, reading }) {
        outcome if outcome == *wanted => Ok(()),
        outcome => Err(format!("{nest} ends transaction {reading} with {outcome:?}")),
    });
}

pub(super) fn readings(meters: &Meters, nest: &str, id: u32) -> Vec<i64> {
    meters.ask::<Metered>(nest, id, Read).unwrap().readings
}
