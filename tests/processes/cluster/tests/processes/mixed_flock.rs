//! Tests what version 0.1.1 has added, in a flock of a released and the current build: birds on
//! demand, idle ends, reminders, labels and the live page.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Duration;

use flock_tests::protocol::{Bulk, Command, Orders, RoomCommand, RoomLog, RoomOrders, Visited};
use flock_tests::{Build, Nests, Release, eventually};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::NEST;

const SOON: Duration = Duration::from_secs(40);
const BOTH: [&str; 2] = ["released", "current"];
const BOTH_WAYS: [(&str, &str); 2] = [("released", "current"), ("current", "released")];

#[test]
fn first_calls_from_nests_of_both_builds_start_each_bird_once() {
    let nests = flock(None);
    let rooms = rooms("both", 60);
    let visit = || Command::Room(RoomCommand::Visit(rooms.clone()));
    let pending = BOTH.map(|nest| nests.nest(nest).begin(visit()));
    let [one, other] = pending.map(|request| all_ok::<Visited>(request.wait()));
    let homes = nests.one_life_each(&rooms, SOON);
    assert_both_run_some(homes.values());
    for room in &rooms {
        assert_eq!([&one[room].nest, &other[room].nest], [&homes[room]; 2]);
        assert_eq!(one[room].visits + other[room].visits, 1 + 2, "{room} started twice");
    }

    for (stopper, caller) in BOTH_WAYS {
        let stopped: Bulk = nests.nest(stopper).ask(Command::StopMany(rooms.clone()));
        assert_eq!(stopped.failed, []);
        nests.one_life_each(&[], SOON);
        let visited = ask::<Visited>(&nests, caller, RoomCommand::Visit(rooms.clone()));
        assert!(visited.values().all(|bird| bird.visits == 1), "not started anew: {visited:?}");
        nests.one_life_each(&rooms, SOON);
    }
}

#[test]
fn idle_birds_end_on_nests_of_both_builds_and_lose_no_call() {
    let nests = flock(Some(Duration::from_millis(40)));
    let (rooms, mut round, mut visits) = (rooms("idle", 40), 0, 0);
    let ends_on_each = || {
        // The birds are called at different intervals, so that calls arrive before, during and
        // after idle ends.
        for _ in 0..8 {
            round += 1;
            let due = rooms.iter().zip((1..=8).cycle()).filter(|(_, every)| round % every == 0);
            let due: Vec<String> = due.map(|(room, _)| room.clone()).collect();
            for nest in BOTH {
                let visited = ask::<Visited>(&nests, nest, RoomCommand::Visit(due.clone()));
                visits += visited.len() as u64;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let [one, other] = BOTH.map(|nest| log(&nests, nest).idle_ends);
        Ok(one.min(other).try_into()?)
    };
    harness::reach(100, ends_on_each).unwrap();
    // The names of idle birds are removed from the registries of both builds.
    nests.one_life_each(&[], SOON);
    assert_eq!(BOTH.map(|nest| log(&nests, nest).saved_visits).iter().sum::<u64>(), visits);
}

#[test]
fn reminders_of_each_build_wake_birds_on_the_other_after_a_kill() {
    let (period, idle_after) = (Duration::from_millis(400), Some(Duration::from_millis(40)));
    let rooms = rooms("reminded", 30);
    let expected = rooms.iter().map(|room| (room.clone(), ("air".to_owned(), Some(period))));
    let expected: BTreeMap<_, _> = expected.collect();
    let await_reminders = |nests: &Nests, nest| {
        eventually(SOON, || match log(nests, nest).reminded {
            reminded if reminded == expected => Ok(()),
            reminded => Err(format!("{nest} has handled only {reminded:?}")),
        });
    };
    for (victim, heir) in BOTH_WAYS {
        let mut nests = flock(idle_after);
        ask::<()>(&nests, heir, RoomCommand::Remind(rooms.clone(), period));
        eventually(SOON, || match BOTH.map(|nest| log(&nests, nest).reminded.len()) {
            [one, other] if one > 0 && other > 0 && one + other == rooms.len() => Ok(()),
            reminded => Err(format!("{reminded:?} birds were reminded")),
        });
        nests.kill(victim);
        await_reminders(&nests, heir);
        // A nest that joins later gets the reminders, too.
        join(&mut nests, victim, victim, idle_after);
        nests.leave(heir);
        await_reminders(&nests, victim);
    }
}

#[test]
fn nests_of_both_builds_place_birds_by_each_others_labels() {
    for (first, other) in BOTH_WAYS {
        let mut nests = flock(None);
        let rooms = rooms("labelled", 30);
        let start_on = |label: &str| RoomCommand::StartOn(rooms.clone(), label.to_owned());
        let refused: Outcomes<()> = nests.nest(other).ask(Command::Room(start_on("nowhere")));
        assert!(
            refused.values().all(|result| *result == Err("NoEligibleNest".into())),
            "{refused:?}"
        );

        ask::<()>(&nests, other, start_on(first));
        let homes = nests.one_life_each(&rooms, SOON);
        assert!(homes.values().all(|home| home == first), "{homes:?}");

        // The birds move to the only other nest with their label, which runs the other build.
        join(&mut nests, &format!("{other}-heir"), first, None);
        nests.leave(first);
        let homes = nests.one_life_each(&rooms, SOON);
        assert!(homes.values().all(|home| home.ends_with("-heir")), "{homes:?}");
        assert_eq!(ask::<Visited>(&nests, other, RoomCommand::Visit(rooms)).len(), homes.len());
    }
}

#[test]
fn the_live_page_of_each_build_shows_the_nests_and_birds_of_the_other() {
    let nests = flock(None);
    let rooms = rooms("watched", 40);
    ask::<()>(&nests, "current", RoomCommand::Remind(rooms.clone(), 1000 * SOON));
    let homes = nests.one_life_each(&rooms, SOON);
    let versions = [env!("CARGO_PKG_VERSION"), Release::tested().version()];
    for ((nest, other), version) in BOTH_WAYS.into_iter().zip(versions) {
        let address: String = nests.nest(nest).ask(Command::HttpAddress);
        await_json(&address, "nests", |all| {
            let seen = all.as_array().into_iter().flatten().find(|entry| entry["name"] == other);
            seen.is_some_and(|entry| {
                entry["figures"]["version"] == version && entry["labels"][0] == other
            })
        });
        await_json(&address, "birds?state=running", |found| found["total"] == rooms.len());
        let (room, _) = homes.iter().find(|(_, home)| *home == other).expect("it runs no bird");
        await_json(&address, &format!("bird?name={room}"), |bird| {
            bird["instances"][0]["nest"] == other && bird["reminders"][0]["name"] == "air"
        });
    }
}

/// Starts the nests [`BOTH`]. Each has its own name as its label.
fn flock(idle_after: Option<Duration>) -> Nests {
    let mut nests = Nests::keyed(NEST, 0);
    BOTH.into_iter().for_each(|nest| join(&mut nests, nest, nest, idle_after));
    nests
}

/// Starts a nest. It runs the released build if its name begins with "released".
fn join(nests: &mut Nests, name: &str, label: &str, idle_after: Option<Duration>) {
    let is_released = name.starts_with("released");
    let build = if is_released { Build::Released } else { Build::Current };
    let rooms = Some(RoomOrders { labels: vec![label.to_owned()], idle_after });
    nests.join_of(build, name, |orders| Orders { rooms, serves_http: true, ..orders });
    nests.agree();
}

fn rooms(kind: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("room-{kind}-{n:02}")).collect()
}

type Outcomes<T> = BTreeMap<String, Result<T, String>>;

/// Makes a nest execute a command that must succeed for every bird.
#[track_caller]
fn ask<T: DeserializeOwned>(
    nests: &Nests,
    nest: &str,
    command: RoomCommand,
) -> BTreeMap<String, T> {
    all_ok(nests.nest(nest).ask(Command::Room(command)))
}

fn all_ok<T>(outcomes: Outcomes<T>) -> BTreeMap<String, T> {
    let unwrap = |(room, outcome)| match outcome {
        Ok(value) => (room, value),
        Err(error) => panic!("{room}: {error}"),
    };
    outcomes.into_iter().map(unwrap).collect()
}

fn log(nests: &Nests, nest: &str) -> RoomLog {
    nests.nest(nest).ask(Command::Room(RoomCommand::Log))
}

#[track_caller]
fn assert_both_run_some(homes: impl Iterator<Item = impl Ord + Debug>) {
    let homes: BTreeSet<_> = homes.collect();
    assert_eq!(homes.len(), 2, "birds run only on {homes:?}");
}

/// Polls a route of a nest's JSON API until its response is `wanted`.
#[track_caller]
pub(crate) fn await_json(address: &str, route: &str, wanted: impl Fn(&Value) -> bool) {
    let client = ureq::Agent::config_builder().proxy(None).build().new_agent();
    eventually(SOON, || {
        let response = client.get(format!("http://{address}/api/{route}")).call();
        let text = response.and_then(|response| response.into_body().read_to_string());
        let text = text.map_err(|error| format!("{route}: {error}"))?;
        let is_wanted = serde_json::from_str(&text).is_ok_and(|json| wanted(&json));
        if is_wanted { Ok(()) } else { Err(format!("{route}: {text}")) }
    });
}
