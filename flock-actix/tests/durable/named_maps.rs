//! Several maps in one bird, and stores that don't support them.

use flock_actix::birds::BirdName;
use flock_actix::calls::Chirp;
use flock_actix::state::StoredMap;
use flock_actix::store::Store;
use flock_actix::{Flock, Hatching, species};

use crate::bench::{Bench, Valve};
use crate::order::Op::*;
use crate::order::{Contents, Order, contents, order, turn, with_orders};

/// Asks for the maps whose names are in its id.
struct Atlas(Vec<StoredMap<u8, u8>>);

#[species("atlas", id = String)]
impl Atlas {
    async fn hatch(names: String, bird: &Hatching) -> anyhow::Result<Self> {
        names.split(',').map(|name| bird.named_map(name)).collect::<Result<_, _>>().map(Self)
    }

    fn maps(&self) -> usize {
        self.0.len()
    }
}

#[simulated::test]
async fn each_map_is_cleared_alone_and_a_deletion_erases_all() {
    let mut bench = Bench::with(1, with_orders).await;
    for (id, clear) in [(1, ClearPlain), (2, ClearNames)] {
        turn(&order(&bench, id), [Put(1)]).await.unwrap();
        turn(&order(&bench, id), [clear, Put(2)]).await.unwrap();
    }
    bench.flock.restart_all().await;

    let (both, Contents { plain, names, .. }) = (|| Contents::of(&[1, 2]), Contents::of(&[2]));
    assert_eq!(contents(&order(&bench, 1)).await, Contents { plain, ..both() });
    assert_eq!(contents(&order(&bench, 2)).await, Contents { names, ..both() });
    bench.nest(0).delete("order-1").await.unwrap();
    let name = BirdName::new("order-1").unwrap();
    assert_eq!(bench.store.entries("test", &name, &[], 9).await, Ok(vec![]));
}

#[simulated::test]
async fn only_a_bird_that_has_changed_a_named_map_gets_the_new_format() {
    let bench = Bench::with(1, with_orders).await;
    for (op, format) in [(Log(1), 1), (ClearPlain, 2), (Put(1), 3)] {
        turn(&order(&bench, 1), [op]).await.unwrap();
        assert_eq!(bench.store.row("order-1").await.unwrap().record[0], format);
    }
}

#[simulated::test]
async fn bad_names_of_maps_fail_the_hatch_with_the_cause() {
    let bench = Bench::with(1, |nest| nest.species::<Atlas>()).await;
    let maps = async |names: String| bench.nest(0).by_id::<Atlas>(names).unwrap().maps().await;
    let many =
        |count| (0..count).map(|number: u8| number.to_string()).collect::<Vec<_>>().join(",");
    assert_eq!(maps(many(32)).await, Ok(32));
    for (names, why) in [
        ("a,a".into(), "already"),
        ("a,".into(), "1 to 64"),
        ("x".repeat(65), "1 to 64"),
        (many(33), "at most 32"),
    ] {
        let error = maps(names).await.unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[simulated::test]
async fn a_store_without_the_capability_refuses_named_maps_at_the_start_or_at_the_hatch() {
    let nest = || Flock::builder("test").store(Valve::without_capabilities());
    let at_start = nest().species::<Order>().local().await.unwrap_err().to_string();
    let flock = nest().species::<Atlas>().local().await.unwrap();
    let at_hatch = flock.by_id::<Atlas>("a").unwrap().send(Chirp).await.unwrap_err().to_string();
    for error in [at_start, at_hatch] {
        assert!(error.contains("the store lacks `Capabilities::NAMED_MAPS`"), "{error}");
    }
}
