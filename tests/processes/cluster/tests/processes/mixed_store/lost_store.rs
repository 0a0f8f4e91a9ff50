//! A current and a released nest share PostgreSQL, and the current one loses its connection. Version 0.1.2
//! has no handling for a nest without its store.

use std::time::Duration;

use flock_tests::protocol::Journal;
use flock_tests::protocol::JournalCommand::{Read, Remind};
use flock_tests::{LatencyProxy, Nests, Release, throughout};
use harness::Postgres;

use super::pair::{BOTH, Pair, SOON};
use crate::NEST;

#[test]
fn the_released_nest_takes_the_birds_only_while_it_has_the_store_and_the_current_one_does_not() {
    let release = Release::tested();
    release.nest();
    if !Postgres::is_installed() {
        return;
    }
    let mut server = Postgres::start().unwrap();
    let address = format!("127.0.0.1:{}", server.listen().unwrap());
    let mut pair =
        Pair { nests: Nests::keyed(NEST, 0), store: String::new(), release, has_views: false };
    let [released, current] = BOTH.map(|nest| {
        let way = LatencyProxy::of(Duration::ZERO);
        way.lead_to(&address);
        pair.store = format!("postgres://postgres@{}/postgres?sslmode=disable", way.address());
        pair.join(nest);
        way
    });
    let birds: Vec<_> = (0..16).map(|id| format!("journal-{id}")).collect();
    birds.iter().for_each(|bird| assert_eq!(pair.write("current", bird, "a"), 1));
    let homes = pair.nests.one_life_each(&birds, SOON);
    assert!(homes.values().any(|home| home == "current"));

    released.cut();
    current.cut();
    throughout(Duration::from_secs(15), || match pair.nests.homes(&birds)? {
        now if now == homes => Ok(()),
        now => Err(format!("the birds have moved: {now:?}")),
    });

    released.heal();
    for bird in &birds {
        pair.until("current", bird, Read, |journal: &Journal| journal.nest == "released");
        assert_eq!(["a", "b"].map(|line| pair.write("current", bird, line)), [1, 2]);
        pair.tell("released", bird, Remind("tea".into()));
    }
    for bird in &birds {
        pair.until("released", bird, Read, |journal: &Journal| {
            journal.reminded.contains("tea on released")
        });
    }

    current.heal();
    for bird in &birds {
        pair.until("released", bird, Read, |journal: &Journal| journal.nest == homes[bird]);
        assert_eq!(pair.read("current", bird).lines, ["a", "b"]);
    }
}
