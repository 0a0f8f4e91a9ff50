//! Two nests share PostgreSQL, and lose their connections to it.

use std::time::Duration;

use flock_tests::protocol::Journal;
use flock_tests::protocol::JournalCommand::{Read, Remind};
use flock_tests::{LatencyProxy, Nests, throughout};
use harness::Postgres;

use super::pair::{BOTH, Pair, SOON};
use crate::NEST;

#[test]
fn a_nest_takes_the_birds_only_while_it_has_the_store_and_the_other_does_not() {
    if !Postgres::is_installed() {
        return;
    }
    let mut server = Postgres::start().unwrap();
    let address = format!("127.0.0.1:{}", server.listen().unwrap());
    let mut pair = Pair { nests: Nests::keyed(NEST, 0), store: String::new(), has_views: false };
    let [east, west] = BOTH.map(|nest| {
        let way = LatencyProxy::of(Duration::ZERO);
        way.lead_to(&address);
        pair.store = format!("postgres://postgres@{}/postgres?sslmode=disable", way.address());
        pair.join(nest);
        way
    });
    let birds: Vec<_> = (0..16).map(|id| format!("journal-{id}")).collect();
    birds.iter().for_each(|bird| assert_eq!(pair.write("west", bird, "a"), 1));
    let homes = pair.nests.one_life_each(&birds, SOON);
    assert!(homes.values().any(|home| home == "west"));

    east.cut();
    west.cut();
    throughout(Duration::from_secs(15), || match pair.nests.homes(&birds)? {
        now if now == homes => Ok(()),
        now => Err(format!("the birds have moved: {now:?}")),
    });

    east.heal();
    for bird in &birds {
        pair.until("west", bird, Read, |journal: &Journal| journal.nest == "east");
        assert_eq!(["a", "b"].map(|line| pair.write("west", bird, line)), [1, 2]);
        pair.tell("east", bird, Remind("tea".into()));
    }
    for bird in &birds {
        pair.until("east", bird, Read, |journal: &Journal| {
            journal.reminded.contains("tea on east")
        });
    }

    west.heal();
    for bird in &birds {
        pair.until("east", bird, Read, |journal: &Journal| journal.nest == homes[bird]);
        assert_eq!(pair.read("west", bird).lines, ["a", "b"]);
    }
}
