//! Birds in memory whose snapshots another build has written: with new fields, with renamed ones, and with a `hatch`
//! that can't supply the new ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Gone;
use flock_actix::calls::CallError;
use flock_actix::in_memory::{Migrate, Standby};
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Problem};
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::waiting::wait_until;

/// Adds items. The answer has their total, and the sum of the cart's other fields.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "(u64, u64)")]
struct Put(u64);

/// What `hatch` does, and how often it has.
#[derive(Clone)]
struct Hatches(fn() -> anyhow::Result<()>, Arc<AtomicU32>);

impl Hatches {
    fn new(outcome: fn() -> anyhow::Result<()>) -> Self {
        Self(outcome, Arc::default())
    }
}

macro_rules! build {
    ($build:ident { $(#[$option:meta])? $items:ident $(, $(#[$field_option:meta])? $field:ident)? } $($constant:item)?) => {
        mod $build {
            use super::*;

            #[derive(Clone, Serialize, Deserialize, Migrate)]
            #[migrate(standby = Standby::every(Duration::from_secs(1)))]
            pub(super) struct Cart {
                $(#[$option])? $items: u64,
                $($(#[$field_option])? $field: u64,)?
            }

            bird!(Cart as "cart" { Put });

            impl Actor for Cart {
                type Context = Context<Self>;
            }

            impl Handler<Put> for Cart {
                type Result = MessageResult<Put>;

                fn handle(&mut self, Put(items): Put, _: &mut Context<Self>) -> Self::Result {
                    self.$items += items;
                    MessageResult((self.$items, [0 $(, self.$field)?].iter().sum()))
                }
            }

            impl Bird for Cart {
                type Args = ();
                $($constant)?

                async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
                    if let Ok(Hatches(outcome, count)) = bird.data() {
                        count.fetch_add(1, Ordering::Relaxed);
                        outcome()?;
                    }
                    Ok(Self { $items: 0, $($field: 7,)? })
                }
            }

            pub(super) fn nest(nest: Builder) -> Builder {
                nest.species::<Cart>()
            }
        }
    };
}

build!(old { items });
build!(with_views { items, views });
build!(with_likes { items, likes });
build!(with_default_likes {
    items,
    #[serde(default)]
    likes
});
build!(renamed { goods });
build!(renamed_with_default {
    #[serde(default)]
    goods
});
build!(with_alias {
    #[serde(alias = "items")]
    goods,
    views
});
build!(dropping { goods } const DROPPED_FIELDS: &[&str] = &["items"];);
build!(discarding { goods } const DISCARDS_UNREADABLE_SNAPSHOTS: bool = true;);

const CARTS: usize = 9;

/// The nest that makes all calls. It runs no birds, so its types suit every build.
const CALLER: usize = 3;

fn cart(nest: &Flock, number: usize) -> BirdRef<old::Cart> {
    nest.bird(&format!("cart-{number}")).unwrap()
}

/// Three nests of the old build, whose carts have three items each.
async fn carts() -> TestFlock {
    let mut flock = TestFlock::with(4, old::nest).await;
    flock.deploy(CALLER, |nest| nest.weight(0)).await;
    for number in 0..CARTS {
        let cart = flock.nest(0).start::<old::Cart>(&format!("cart-{number}"), ()).await.unwrap();
        cart.send(Put(3)).await.unwrap();
    }
    flock
}

async fn deploy(
    flock: &mut TestFlock,
    build: impl Fn(Builder) -> Builder + Clone + Send + Sync + 'static,
) {
    for nest in 0..3 {
        flock.deploy(nest, build.clone()).await;
    }
}

async fn answers(flock: &TestFlock) -> Vec<Result<(u64, u64), CallError>> {
    let calls =
        (0..CARTS).map(|number| cart(flock.nest(CALLER), number).send(Put(0)).into_future());
    futures_util::future::join_all(calls).await
}

async fn assert_all(flock: &TestFlock, expected: (u64, u64)) {
    wait_until("all carts run", async || answers(flock).await.iter().all(Result::is_ok)).await;
    assert_eq!(answers(flock).await, vec![Ok(expected); CARTS]);
}

async fn assert_all_wait(flock: &TestFlock, cause: &str) {
    for answer in answers(flock).await {
        let has_cause = matches!(&answer, Err(CallError::NotHatched { reason, .. })
            if reason.contains("its snapshot is kept") && reason.contains(cause));
        assert!(has_cause, "{answer:?}");
    }
    let problems: Vec<_> = flock.nests().flat_map(|nest| nest.health().problems).collect();
    assert!(problems.iter().any(|it| matches!(it, Problem::HatchesFail { .. })), "{problems:?}");
    assert!(!problems.iter().any(|it| matches!(it, Problem::StateLost { .. })), "{problems:?}");
}

#[simulated::test]
async fn a_new_field_comes_from_one_hatch_and_the_others_from_the_snapshot() {
    let (mut flock, hatches) = (carts().await, Hatches::new(|| Ok(())));
    let data = hatches.clone();
    deploy(&mut flock, move |nest| with_views::nest(nest).data(data.clone())).await;
    assert_all(&flock, (3, 7)).await;
    assert_eq!(hatches.1.load(Ordering::Relaxed), CARTS as u32);
    assert!(flock.nests().all(|nest| nest.health().problems.is_empty()));
    deploy(&mut flock, old::nest).await;
    assert_all(&flock, (3, 0)).await;
}

#[simulated::test(virtual_only)]
async fn a_new_field_outlasts_a_rollback_and_keeps_no_bird_on_its_build() {
    let mut flock = carts().await;
    deploy(&mut flock, with_views::nest).await;
    assert_all(&flock, (3, 7)).await;
    flock.deploy(0, old::nest).await;
    wait_until("the old build has birds", async || !flock.nest(0).local_birds().await.is_empty())
        .await;
    deploy(&mut flock, old::nest).await;
    assert_all(&flock, (3, 0)).await;
    assert_eq!(flock.nests().flat_map(|nest| nest.health().problems).collect::<Vec<_>>(), []);
    // Without a `hatch`, the field can only come from the snapshots.
    let hatches = Hatches::new(|| anyhow::bail!("no hatch"));
    deploy(&mut flock, move |nest| with_views::nest(nest.data(hatches.clone()))).await;
    assert_all(&flock, (3, 7)).await;
}

#[simulated::test(virtual_only)]
async fn the_field_of_a_withdrawn_build_does_not_make_another_new_field_look_renamed() {
    for next in [with_likes::nest, with_default_likes::nest] {
        let mut flock = carts().await;
        deploy(&mut flock, with_views::nest).await;
        deploy(&mut flock, old::nest).await;
        deploy(&mut flock, next).await;
        wait_until("all carts run", async || answers(&flock).await.iter().all(Result::is_ok)).await;
        assert!(answers(&flock).await.iter().all(|answer| matches!(answer, Ok((3, _)))));
    }
}

#[simulated::test(virtual_only)]
async fn a_renamed_field_keeps_the_snapshot_and_its_casts_until_a_fix_or_a_rollback() {
    type Build = fn(Builder) -> Builder;
    let builds: [(Build, Build, u64); 2] =
        [(renamed::nest, with_alias::nest, 7), (renamed_with_default::nest, old::nest, 0)];
    for (faulty, next, views) in builds {
        let mut flock = carts().await;
        deploy(&mut flock, faulty).await;
        assert_all_wait(&flock, "`items`").await;
        for number in 0..CARTS {
            cart(flock.nest(CALLER), number).do_send(Put(1));
        }
        // Each cart moves again before a build can read it.
        deploy(&mut flock, faulty).await;
        deploy(&mut flock, next).await;
        assert_all(&flock, (4, views)).await;
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_goes_back_from_a_canary_that_cannot_read_its_snapshot() {
    let mut flock = carts().await;
    flock.deploy(1, renamed::nest).await;
    flock.deploy(2, renamed::nest).await;
    assert_all(&flock, (3, 0)).await;
}

#[simulated::test(virtual_only)]
async fn the_snapshot_is_kept_if_the_hatch_for_a_new_field_fails_panics_or_finds_nothing() {
    for (hatches, cause) in [
        (Hatches::new(|| anyhow::bail!("no database")), "no database"),
        (Hatches::new(|| panic!("a faulty hatch")), "a faulty hatch"),
        (Hatches::new(|| Err(Gone.into())), "no longer exists"),
    ] {
        let mut flock = carts().await;
        deploy(&mut flock, move |nest| with_views::nest(nest).data(hatches.clone())).await;
        // More attempts than the restart limit allows for crashes.
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_all_wait(&flock, cause).await;
        deploy(&mut flock, with_views::nest).await;
        assert_all(&flock, (3, 7)).await;
    }
}

#[simulated::test(virtual_only)]
async fn a_kept_snapshot_of_a_bird_with_a_standby_outlasts_its_nest() {
    let mut flock = carts().await;
    deploy(&mut flock, renamed::nest).await;
    // By now, the nests from which the carts have come keep no backups.
    tokio::time::sleep(Duration::from_secs(70)).await;
    assert!(!flock.nest(2).health().problems.is_empty());
    flock.kill(2).await;
    flock.agree().await;
    for nest in 0..2 {
        flock.deploy(nest, old::nest).await;
    }
    assert_all(&flock, (3, 0)).await;
}

#[simulated::test(virtual_only)]
async fn the_only_changed_state_survives_a_heal_although_it_lacks_a_field() {
    let mut flock = carts().await;
    flock.deploy(0, with_views::nest).await;
    flock.nest(2).leave().await.unwrap();
    flock.kill(2).await;
    flock.partition(&[0], &[1, CALLER]);
    let runs_all = async |nest| flock.nest(nest).local_birds().await.len() == CARTS;
    wait_until("each cart runs twice", async || runs_all(0).await && runs_all(1).await).await;
    for number in 0..CARTS {
        assert_eq!(cart(flock.nest(1), number).send(Put(1)).await, Ok((4, 0)));
    }
    flock.heal();
    flock.one_life_each(CARTS, Duration::from_secs(60)).await;
    flock.deploy(1, with_views::nest).await;
    assert_all(&flock, (4, 7)).await;
}

#[simulated::test(virtual_only)]
async fn a_program_can_drop_the_old_field_or_the_whole_snapshot() {
    type Build = fn(Builder) -> Builder;
    let allowing: Build = |nest| renamed::nest(nest).allow_renames("cart");
    for (build, is_loss) in
        [(dropping::nest as Build, false), (discarding::nest, true), (allowing, false)]
    {
        let mut flock = carts().await;
        flock.deploy(0, build).await;
        let mut events = flock.nest(0).events();
        for nest in 1..3 {
            flock.nest(nest).leave().await.unwrap();
        }
        assert_all(&flock, (0, 0)).await;
        let lost = async { while !matches!(events.recv().await, Some(Event::StateLost { .. })) {} };
        assert_eq!(tokio::time::timeout(Duration::from_secs(1), lost).await.is_ok(), is_loss);
    }
}
