//! Two builds run side by side. A bird moves only if the other build reads more of its message or its state.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::feeds::Follow;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;
use flock_actix::watching::Problem;
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatching, bird};

use crate::deploys::{assert_not_hatched, has_problem};
use crate::lots::new::{Bid, Lot, LotCalls as _, Note, Place, Shipping};
use crate::lots::old::LotCalls as _;
use crate::lots::trimmed::LotCalls as _;
use crate::lots::{noted, old, trimmed};
use crate::waiting::eventually;

const CANARY: usize = 2;

fn build<B: Bird>(nest: Builder) -> Builder {
    nest.species::<B>()
}

/// Two nests of the old build, and one of the new.
struct Canary {
    flock: TestFlock,
    next_id: u32,
}

impl Canary {
    async fn of<Old: Bird, New: Bird>() -> Self {
        let mut flock = TestFlock::with(3, build::<Old>).await;
        flock.deploy(CANARY, build::<New>).await;
        Self { flock, next_id: 0 }
    }

    async fn start() -> Self {
        Self::of::<old::Lot, Lot>().await
    }

    fn nest(&self) -> &Flock {
        self.flock.nest(CANARY)
    }

    async fn runs<B: Bird>(&self, bird: &BirdRef<B>) -> bool {
        self.nest().local_birds().await.contains(bird.name())
    }

    /// Wakes lots until one runs on an old nest.
    async fn id_on_old_nest(&mut self) -> u32 {
        loop {
            self.next_id += 1;
            let lot = self.old(self.next_id);
            lot.look().await.unwrap();
            if !self.runs(&lot).await {
                return self.next_id;
            }
        }
    }

    async fn lot_on_old_nest(&mut self) -> BirdRef<Lot> {
        let id = self.id_on_old_nest().await;
        self.nest().by_id(id).unwrap()
    }

    fn old(&self, id: u32) -> BirdRef<old::Lot> {
        self.flock.nest(0).by_id(id).unwrap()
    }

    fn assert_healthy(&self) {
        self.flock.nests().for_each(|nest| assert_eq!(nest.health().problems, []));
    }
}

async fn gets_bids(lot: &BirdRef<Lot>, bids: &[Bid]) {
    eventually(async || lot.show().await.unwrap().0.bids.len() == bids.len()).await;
    assert_eq!(lot.show().await.unwrap().0.bids, bids);
}

#[simulated::test]
async fn a_call_with_a_new_method_variant_or_value_runs_on_the_new_build() {
    let mut canary = Canary::start().await;
    assert_eq!(canary.lot_on_old_nest().await.note().await, Ok(None));
    assert_eq!(canary.lot_on_old_nest().await.ship(Shipping::Courier).await, Ok(()));
    assert_eq!(canary.lot_on_old_nest().await.postage(true, true).await, Ok(15));
    assert_eq!(canary.lot_on_old_nest().await.postage(false, false).await, Ok(4));

    let lot = canary.lot_on_old_nest().await;
    for _ in 0..2 {
        lot.place(noted(1)).once("a").await.unwrap();
    }
    gets_bids(&lot, &[noted(1)]).await;

    let mut follower = canary.lot_on_old_nest().await.follow(Note {}).await.unwrap();
    assert!(matches!(follower.next().await, Some(Follow::Start { snapshot: None, .. })));
    canary.assert_healthy();
}

#[simulated::test]
async fn casts_keep_their_order_through_the_move() {
    let mut canary = Canary::start().await;
    let lot = canary.lot_on_old_nest().await;
    let bid = |cents| if cents % 10 == 5 { noted(cents) } else { Bid { cents, note: None } };
    let bids: Vec<_> = (0..30).map(bid).collect();
    bids.iter().for_each(|bid| lot.do_send(Place { bid: bid.clone() }));
    gets_bids(&lot, &bids).await;
}

#[simulated::test]
async fn a_transaction_moves_each_of_its_birds() {
    let mut canary = Canary::start().await;
    let first = canary.lot_on_old_nest().await;
    let second = canary.lot_on_old_nest().await;
    let transaction = first.transaction("pair", "a", &()).with(&second).run(async |tx| {
        let views = tx.call(first.look()).await;
        tx.call(first.place(noted(1))).await;
        tx.call(second.annotate("mint".into())).await;
        Ok::<_, ()>(views)
    });
    assert_eq!(transaction.await, Ok(Ok(2)));
    gets_bids(&first, &[noted(1)]).await;
    assert_eq!(second.note().await, Ok(Some("mint".into())));
    canary.assert_healthy();
}

#[simulated::test]
async fn messages_from_an_outbox_and_the_inbox_arrive_whole() {
    let mut canary = Canary::start().await;
    let sender = canary.lot_on_old_nest().await;
    let receiver = canary.id_on_old_nest().await;
    sender.forward(noted(1), receiver).await.unwrap();
    gets_bids(&canary.nest().by_id(receiver).unwrap(), &[noted(1)]).await;

    let placed = canary.lot_on_old_nest().await;
    let annotated = canary.lot_on_old_nest().await;
    for (lot, method, args) in [
        (&placed, "place", r#"{"bid": {"cents": 2, "note": "note 2"}}"#),
        (&annotated, "annotate", r#"{"note": "mint"}"#),
    ] {
        canary.flock.store().insert_into_inbox("test", lot.name().as_str(), method, args).commit();
    }
    gets_bids(&placed, &[noted(2)]).await;
    eventually(async || annotated.show().await.unwrap().0.note.is_some()).await;
}

#[simulated::test]
async fn defaults_and_calls_from_the_old_build_move_no_bird() {
    let mut canary = Canary::start().await;
    let id = canary.id_on_old_nest().await;
    let lot = canary.nest().by_id::<Lot>(id).unwrap();
    assert_eq!(lot.postage(false, true).await, Ok(5));
    lot.place(Bid { cents: 1, note: None }).await.unwrap();
    lot.ship(Shipping::Post).await.unwrap();
    assert!(!canary.runs(&lot).await);

    lot.annotate("mint".into()).await.unwrap();
    let bystander = canary.lot_on_old_nest().await;
    for views in 2..5 {
        assert_eq!(canary.old(id).look().await, Ok(views));
        assert!(canary.runs(&lot).await);
    }
    assert!(!canary.runs(&bystander).await);
    canary.assert_healthy();
}

#[simulated::test]
async fn a_bird_wakes_on_the_build_that_reads_all_that_it_has_stored() {
    let mut canary = Canary::start().await;
    let mut ids = Vec::new();
    for _ in 0..5 {
        ids.push(canary.id_on_old_nest().await);
    }
    let lot = |index: usize| canary.nest().by_id::<Lot>(ids[index]).unwrap();
    lot(0).annotate("mint".into()).await.unwrap();
    lot(1).ship(Shipping::Courier).await.unwrap();
    lot(2).offer(7, noted(70)).await.unwrap();
    lot(3).plan(Duration::from_secs(3600), noted(1)).await.unwrap();
    lot(4).note().await.unwrap();

    canary.flock.restart_all().await;
    let mut on_canary = Vec::new();
    for id in ids {
        assert_eq!(canary.old(id).look().await, Ok(2));
        on_canary.push(canary.runs(&canary.old(id)).await);
    }
    assert_eq!(on_canary, [true, true, true, true, false]);
}

#[simulated::test]
async fn after_a_rollback_or_a_crash_no_bird_waits_for_the_canary() {
    for crashes in [false, true] {
        let mut canary = Canary::start().await;
        let id = canary.id_on_old_nest().await;
        let stranded = canary.id_on_old_nest().await;
        canary.nest().by_id::<Lot>(id).unwrap().annotate("mint".into()).await.unwrap();
        canary.nest().by_id::<Lot>(stranded).unwrap().ship(Shipping::Courier).await.unwrap();
        if crashes {
            canary.flock.kill(CANARY).await;
        } else {
            canary.flock.deploy(CANARY, build::<old::Lot>).await;
        }
        assert_eq!(canary.old(id).look().once("a").await, Ok(2));
        assert_not_hatched(canary.old(stranded).look().await, "Courier");

        canary.flock.deploy(1, build::<Lot>).await;
        let again = canary.flock.nest(1);
        assert_eq!(again.by_id::<Lot>(id).unwrap().note().await, Ok(Some("mint".into())));
        assert_eq!(canary.old(stranded).look().await, Ok(2));
    }
}

#[simulated::test]
async fn a_call_from_a_canary_that_has_died_meanwhile_is_not_handled_in_part() {
    let mut canary = Canary::start().await;
    let id = canary.id_on_old_nest().await;
    canary.flock.restart_all().await;
    canary.flock.store().set_delay(Duration::from_secs(1));
    let lot = canary.nest().by_id::<Lot>(id).unwrap();
    for bid in [noted(1), Bid { cents: 2, note: None }] {
        actix::spawn(lot.place(bid).deadline(harness::PATIENCE).into_future());
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    canary.flock.kill(CANARY).await;
    let (state, _) = canary.old(id).show().deadline(harness::PATIENCE).await.unwrap();
    assert_eq!(state.bids, [old::Bid { cents: 2 }]);
}

#[simulated::test]
async fn a_release_that_adds_and_removes_moves_a_bird_once() {
    let mut canary = Canary::of::<old::Lot, trimmed::Lot>().await;
    let id = canary.id_on_old_nest().await;
    let lot = canary.nest().by_id::<trimmed::Lot>(id).unwrap();
    canary.old(id).rename("a vase".into()).await.unwrap();
    for _ in 0..5 {
        assert_eq!(lot.note().await, Ok(None));
        assert_eq!(canary.old(id).postage().await, Err(CallError::NotHeard));
        assert!(canary.runs(&lot).await);
    }
    has_problem(canary.nest(), &["species lot", "`Postage`"]).await;
}

#[simulated::test]
async fn health_names_what_no_build_can_read() {
    let mut flock = TestFlock::with(2, build::<old::Lot>).await;
    flock.deploy(1, |nest| nest.weight(0)).await;
    let lot = flock.nest(1).by_id::<Lot>(1).unwrap();
    assert_eq!(lot.note().await, Err(CallError::NotHeard));
    assert!(matches!(lot.ship(Shipping::Courier).await, Err(CallError::NotDecodable(_))));
    assert_eq!(lot.place(noted(1)).await, Ok(()));

    let host = flock.nest(0);
    has_problem(host, &["species lot", "`Note`", "no method"]).await;
    has_problem(host, &["species lot", "`Ship`", "Courier"]).await;
    has_problem(host, &["species lot", "`Place`", "field `note`"]).await;
    assert!(host.health().ready);
}

#[simulated::test]
async fn a_canary_that_leaves_birds_to_the_old_build_says_so() {
    let mut flock = TestFlock::with(2, build::<Lot>).await;
    for id in 0..12 {
        flock.nest(0).by_id::<Lot>(id).unwrap().ship(Shipping::Courier).await.unwrap();
    }
    flock.deploy(1, build::<old::Lot>).await;
    for id in 0..12 {
        assert_eq!(flock.nest(1).by_id::<old::Lot>(id).unwrap().look().await, Ok(1));
    }
    let problems = flock.nest(1).health().problems;
    let is_expected = matches!(&problems[..], [Problem::LeftToOtherBuild { error, .. }] if error.contains("Courier"));
    assert!(is_expected, "{problems:?}");
}

/// A counter without a store, whose count survives a move.
macro_rules! counter {
    ($build:ident, [$($field:ident)?]) => {
        mod $build {
            use super::*;

            #[derive(Message, serde::Serialize, serde::Deserialize)]
            #[rtype(result = "u64")]
            pub(super) struct Add { $(#[serde(default)] pub(super) $field: u64)? }

            pub(super) struct Counter(u64);

            impl Actor for Counter {
                type Context = Context<Self>;
            }

            impl Handler<Add> for Counter {
                type Result = u64;

                fn handle(&mut self, _add: Add, _: &mut Context<Self>) -> u64 {
                    self.0 += 1 $(+ _add.$field)?;
                    self.0
                }
            }

            bird!(Counter as "counter", migrates { Add });

            impl Bird for Counter {
                type Args = Add;

                async fn hatch(_first: Add, _: &Hatching) -> anyhow::Result<Self> {
                    Ok(Self([0 $(, _first.$field)?].iter().sum()))
                }
            }

            impl Migrate for Counter {
                type Snapshot = u64;

                fn snapshot(&mut self) -> u64 {
                    self.0
                }

                fn restore(_: Add, count: Result<u64, SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
                    Ok(Self(count?))
                }
            }
        }
    };
}
counter!(by_one, []);
counter!(by_more, [extra]);

#[simulated::test]
async fn a_bird_without_a_store_moves_for_a_message_or_for_its_arguments() {
    use by_more::{Add, Counter};

    let canary = Canary::of::<by_one::Counter, Counter>().await;
    let mut stayed = 0;
    for number in 0..12 {
        let plain =
            canary.nest().start::<Counter>(&format!("a{number}"), Add { extra: 0 }).await.unwrap();
        assert_eq!(plain.send(Add { extra: 0 }).await, Ok(1));
        stayed += u32::from(!canary.runs(&plain).await);
        assert_eq!(plain.send(Add { extra: 10 }).await, Ok(12));

        let rich = canary
            .nest()
            .start::<Counter>(&format!("b{number}"), Add { extra: 100 })
            .await
            .unwrap();
        assert_eq!(rich.send(Add { extra: 0 }).await, Ok(101));
    }
    assert!(stayed > 0);
}
