//! `undo-upgrade` and `copies` after a release that has upgraded the values of a map.

use std::collections::BTreeMap;

use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::{Bird, Flock};
use harness::TempDir;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::common::PATIENCE;
use crate::flockctl::program::{Ctl, row};
use crate::flockctl::purse::builder;
use crate::flockctl::stores::{both, postgres, sqlite};

#[derive(Default, Serialize, Deserialize)]
struct Cents(u32);

#[derive(Default, Serialize, Deserialize)]
struct Faulty(u32);

#[versioned]
impl Versioned for Faulty {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(old.decode::<Cents>()?.0 * 100))
    }
}

#[derive(Serialize, Deserialize)]
struct Later(u32);

#[versioned]
impl Versioned for Later {
    const VERSION: u32 = 3;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(old.decode::<Cents>()?.0))
    }
}

macro_rules! release {
    ($module:ident, $state:ident, $value:ident) => {
        mod $module {
            use std::collections::BTreeMap;

            use flock_actix::state::StoredMap;
            use flock_actix::{Hatch, Stored, species};

            #[derive(Hatch)]
            pub(super) struct Till {
                turns: Stored<super::$state>,
                #[hatch(map = "pots")]
                pots: StoredMap<u32, super::$value>,
            }

            #[species("till", id = u32)]
            impl Till {
                /// Sets these pots, and removes those with 0. Returns all pots.
                pub(super) fn set(&mut self, pots: Vec<(u32, u32)>) -> BTreeMap<u32, u32> {
                    self.turns.write().0 += 1;
                    for (pot, cents) in pots {
                        match cents {
                            0 => self.pots.remove(&pot),
                            _ => self.pots.insert(pot, super::$value(cents)),
                        };
                    }
                    self.pots.read().iter().map(|(pot, value)| (*pot, value.0)).collect()
                }
            }
        }
    };
}

release!(first, Cents, Cents);
release!(new_map, Cents, Faulty);
release!(later_map, Cents, Later);
release!(new_state_and_map, Faulty, Faulty);

/// Runs a release for as long as it takes to set the pots of these tills.
macro_rules! deploy {
    ($release:ident, $store:expr, $($till:literal: $pots:expr),+) => {
        let nest = nest::<$release::Till>($store).await;
        $(let till = nest.by_id::<$release::Till>($till).unwrap();
        $release::TillCalls::set(&till, Vec::from_iter($pots)).deadline(PATIENCE).await.unwrap();)+
        nest.leave().await.unwrap();
    };
}

async fn nest<B: Bird>(store: &str) -> Flock {
    builder(store, "first").species::<B>().local().await.unwrap()
}

async fn pots(nest: &Flock, till: u32) -> BTreeMap<u32, u32> {
    let till = nest.by_id::<first::Till>(till).unwrap();
    first::TillCalls::set(&till, Vec::new()).deadline(PATIENCE).await.unwrap()
}

/// Returns how many birds were undone, and the cause for each that is left.
fn undo(ctl: &Ctl, arguments: &str) -> Value {
    let run = ctl.run(&format!("undo-upgrade till {arguments} --yes --json"));
    let report: Value = serde_json::from_str(&run.out).unwrap();
    let left: Vec<_> =
        report["left"].as_array().unwrap().iter().map(|bird| &bird["cause"]).collect();
    assert_eq!(run.code, if left.is_empty() { 0 } else { 7 });
    json!([report["undone"], left])
}

#[tokio::test]
async fn entries_come_back_from_several_copies_and_new_ones_go_only_by_force() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let before = [(1, 10), (2, 20), (3, 30), (4, 40)];
        deploy!(first, &store, 0: before, 1: before, 2: before);
        deploy!(new_map, &store, 0: [(1, 11), (3, 0)], 1: [(5, 50)], 2: []);
        deploy!(new_map, &store, 0: [(1, 12), (2, 21)]);
        deploy!(later_map, &store, 0: [(1, 13)]);

        let nest = nest::<first::Till>(&store).await;
        let ctl = Ctl::of(&nest);
        assert_eq!(undo(&ctl, "--map pots=3 --changed --stranded"), json!([1, []]));
        assert!(ctl.run("undo-upgrade till 2 --yes").err.contains("--map pots=2"));
        ctl.fails("undo-upgrade till --map pots=1", 2, "above 1");
        assert_eq!(undo(&ctl, "--map pots=2"), json!([0, ["changed", "changed"]]));
        assert_eq!(undo(&ctl, "--map pots=2 --changed"), json!([1, ["new_entries"]]));
        assert_eq!(undo(&ctl, "--map pots=2 --changed --force"), json!([1, []]));
        assert_eq!(pots(&nest, 0).await, [(1, 10), (2, 20), (4, 40)].into());
        assert_eq!(row(&ctl.ok("copies till-0"), "pots[3]"), ["pots[3]", "30"]);
        for till in 1..3 {
            assert_eq!(pots(&nest, till).await, before.into());
        }
        assert_eq!(row(&ctl.ok("copies till-1"), "pots"), ["pots[5]", "50"]);
    }
}

#[tokio::test]
async fn state_and_map_go_back_together_and_never_to_the_copy_of_an_earlier_canary() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    deploy!(first, &store, 0: [(1, 10), (2, 20)]);
    deploy!(new_state_and_map, &store, 0: [(1, 11), (2, 21)]);
    let old = nest::<first::Till>(&store).await;
    assert_eq!(undo(&Ctl::of(&old), "2 --map pots=2 --changed"), json!([1, []]));
    assert_eq!(pots(&old, 0).await, [(1, 10), (2, 20)].into());
    old.leave().await.unwrap();

    deploy!(first, &store, 0: [(1, 0), (2, 25)]);
    deploy!(new_state_and_map, &store, 0: [(1, 12), (2, 22)]);
    let old = nest::<first::Till>(&store).await;
    assert_eq!(undo(&Ctl::of(&old), "2 --map pots=2 --changed --force"), json!([1, []]));
    assert_eq!(pots(&old, 0).await, [(2, 25)].into());
}

#[tokio::test]
async fn the_birds_with_copies_are_listed_and_a_large_copy_is_shown_whole() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        deploy!(first, &store, 0: [(1, 10)], 1: (1..=2100).map(|key| (key, key)));
        deploy!(new_map, &store, 1: (1..=2100).map(|key| (key, 1)));
        let nest = nest::<first::Till>(&store).await;
        let ctl = Ctl::of(&nest);
        let listing = ctl.ok("copies --species till");
        assert!(listing.ends_with("with copies: 1 of 2 birds\n"), "{listing}");
        assert!(ctl.ok("copies till-1").contains("in part"));

        let copy = ctl.json(&format!("copies till-1 --copy {}", row(&listing, "till-1")[2]));
        let entries = (1..=2100).map(|key| json!({ "map": "pots", "key": key, "value": key }));
        assert!(copy["entries"] == Value::from_iter(entries));
        ctl.fails("copies till-1 --copy 123", 3, "no such copy");
        ctl.fails("copies --species wallet", 3, "no bird of the species");
    }
}
