//! Unique values.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flock_actix::prelude::*;
use flock_actix::requests::RequestError;
use flock_actix::store::{Status, Store as _};
use flock_actix::testing::TestFlock;
use flock_actix::transactions::{Taken, Transact as _, Transaction, TransactionRefusal};
use flock_actix::web::HttpError;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use crate::bench::*;
use crate::birds::List;
use crate::log::Log;
use crate::own_process::is_own_process;
use crate::transactions::purse::*;
use crate::transactions::shop::*;

pub(super) const MAIL: &str = "e-mail";
pub(super) const ADA: &str = "ada@example.com";
pub(super) const BOB: &str = "bob@example.com";

/// From the command in the documentation of `release`.
const ADAS_BIRD: &str =
    "flock.claim.1.e-mail.7ecea1a4558aad75b2b28d4243cecece3af224bbac66520eb187cd3316a179d2";

type Ran<T = ()> = Result<Result<T, Taken>, CallError>;

impl Bench {
    /// Begins on a new purse, and takes the nests in turn.
    pub(super) async fn transact<
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, Taken>>,
    >(
        &self,
        body: impl FnOnce(Transaction) -> F + Clone,
    ) -> Ran<T> {
        self.diary.note("transacts");
        let number = self.diary.lines("transacts").len();
        let [home] = purses(self.nest(number % self.flock.nests().count()), [100 + number as u32]);
        home.transaction("test", "key", ADA).run(body).await
    }

    async fn change(&self, old: Option<&str>, new: Option<&str>, owner: u32) -> Result<(), Taken> {
        self.transact(async |tx| tx.change_claim(MAIL, old, new, owner).await).await.unwrap()
    }

    async fn claim(&self, address: &str, owner: u32) -> Result<(), Taken> {
        self.change(None, Some(address), owner).await
    }

    async fn release(&self, address: &str, owner: u32) -> bool {
        self.transact(async |tx| Ok(tx.release(MAIL, address, owner).await)).await.unwrap().unwrap()
    }

    async fn owners(&self) -> [Option<u32>; 2] {
        let of = async |address| self.nest(0).owner_of(MAIL, address).await.unwrap();
        [of(ADA).await, of(BOB).await]
    }
}

#[simulated::test]
async fn one_of_many_gets_a_value_and_only_that_one_can_claim_it_again_or_release_it() {
    let mut shop = shop(3).await;
    let claims = join_all((0..30).map(|owner| shop.claim(ADA, owner))).await;
    let winners = Vec::from_iter((0..30).filter(|id| claims[*id as usize].is_ok()));
    let [winner] = winners[..] else { panic!("the winners are {winners:?}") };
    assert_eq!(shop.claim(ADA, winner).await, Ok(()));
    assert!(!shop.release(ADA, 99).await && !shop.release(BOB, winner).await);
    shop.flock.restart_all().await;
    assert_eq!(shop.owners().await, [Some(winner), None]);
}

#[simulated::test]
async fn a_change_frees_the_old_value_unless_the_new_one_is_the_same_or_taken() {
    let shop = shop(2).await;
    for (owner, old, new, is_ok, owners) in [
        (1, None, Some(ADA), true, [Some(1), None]),
        (1, Some(ADA), Some(ADA), true, [Some(1), None]),
        (1, Some(ADA), Some(BOB), true, [None, Some(1)]),
        (2, Some(ADA), Some(ADA), true, [Some(2), Some(1)]),
        (2, Some(ADA), Some(BOB), false, [Some(2), Some(1)]),
        (2, Some(ADA), None, true, [None, Some(1)]),
        (3, Some(BOB), None, true, [None, Some(1)]),
    ] {
        let changed = shop.change(old, new, owner).await;
        assert_eq!((changed.is_ok(), shop.owners().await), (is_ok, owners), "{old:?} to {new:?}");
    }
}

#[simulated::test]
async fn two_owners_swap_their_values_in_one_transaction_or_not_at_all() {
    let shop = shop(2).await;
    shop.claim(ADA, 1).await.unwrap();
    shop.claim(BOB, 2).await.unwrap();
    for (other, owners) in [(3, [1, 2]), (2, [2, 1])] {
        let swapped = shop.transact(async |tx| {
            tx.release(MAIL, ADA, 1).await;
            tx.release(MAIL, BOB, other).await;
            assert_eq!(tx.owner_of::<u32>(MAIL, ADA).await, None);
            tx.claim(MAIL, BOB, 1).await?;
            tx.claim(MAIL, ADA, other).await
        });
        assert_eq!(swapped.await.unwrap().is_ok(), other == 2);
        assert_eq!(shop.owners().await, owners.map(Some));
    }
}

#[simulated::test(virtual_only)]
async fn a_value_passes_from_member_to_member_of_a_round() {
    let shop = shop(2).await;
    let hot = shop.purse(HOT);
    let step = async |buyer| {
        let step = shop.purse(buyer).transaction("test", "key", &()).with(&hot).run(async |tx| {
            match tx.call(hot.add(1)).await.unwrap() {
                turn if turn % 2 == 1 => tx.claim(MAIL, ADA, turn).await.map(|()| true),
                turn => Ok(tx.release(MAIL, ADA, turn - 1).await),
            }
        });
        assert_eq!(step.await, Ok(Ok(true)));
    };
    shop.together(join_all((FIRST..FIRST + 9).map(step))).await;
    assert_eq!((shop.owners().await, shop.rounds().await), ([Some(9), None], (1, 9)));
}

#[simulated::test]
async fn a_value_that_many_nests_claim_and_release_in_a_hurry_fails_no_transaction() {
    let shop = shop(3).await;
    let churn = async |owner| {
        for _ in 0..10 {
            assert_eq!(shop.claim(ADA, owner).await.is_ok(), shop.release(ADA, owner).await);
        }
    };
    join_all((0..8).map(churn)).await;
    assert_eq!(shop.owners().await, [None; 2]);
}

#[simulated::test]
async fn neither_a_miss_nor_a_release_leaves_a_row() {
    let shop = shop(1).await;
    assert_eq!(shop.owners().await, [None; 2]);
    assert_eq!((shop.store.row(ADAS_BIRD).await, shop.nest(0).count().await), (None, 0));
    // The second claim finds a bird whose deletion marker has expired.
    for owner in [1, 2] {
        shop.claim(ADA, owner).await.unwrap();
        assert_eq!(shop.store.row(ADAS_BIRD).await.unwrap().status, Status::Live);
        assert!(shop.release(ADA, owner).await && !shop.release(ADA, owner).await);
        sleep(SOON).await;
        shop.store.expire("test", Duration::ZERO).await.unwrap();
        assert_eq!(shop.store.row(ADAS_BIRD).await, None);
    }
}

#[simulated::test]
async fn values_and_owners_are_equal_if_their_texts_are() {
    let shop = shop(1).await;
    let long = "\0ü\n".repeat(50_000);
    let claimed = shop.transact(async |tx| {
        tx.claim(MAIL, (7_u32, "ab", "c"), 1_u32).await?;
        tx.claim(MAIL, ("7", "ab", "c"), 1_i64).await?;
        tx.claim(MAIL, (7, "a", "bc"), 2).await?;
        tx.claim("name", (7, "ab", "c"), 3).await?;
        for owner in [4, 5] {
            tx.claim(MAIL, (7, None::<u8>), owner).await?;
            tx.claim(MAIL, format!("{long}{owner}"), owner).await?;
        }
        Ok(tx.owner_of::<String>(MAIL, (7_i64, String::from("ab"), Some('c'))).await)
    });
    assert_eq!(claimed.await, Ok(Ok(Some("1".into()))));
    assert_eq!(shop.nest(0).owner_of(MAIL, long + "5").await, Ok(Some(5)));
}

#[simulated::test]
async fn a_mistake_with_a_claim_undoes_the_transaction() {
    use TransactionRefusal::*;
    let shop = shop(1).await;
    shop.claim(ADA, 1000).await.unwrap();
    let misfit = "the owner of this e-mail is no `u8`; ask for the type that `claim` was given";
    for (mistake, error) in [
        ("ignored", IgnoredError(ADAS_BIRD.into()).into()),
        ("no kind", BadClaimKind.into()),
        ("long kind", BadClaimKind.into()),
        ("float", BadClaimValue.into()),
        ("list", BadClaimValue.into()),
        ("unit", BadClaimValue.into()),
        ("look-up", PlainLookUp.into()),
        ("map", BadClaimValue.into()),
        ("owner", BadClaimOwner.into()),
        ("type", CallError::NotDecodable(misfit.into())),
    ] {
        let refused = shop.transact(async |tx| {
            tx.claim(MAIL, BOB, 2).await?;
            match mistake {
                "ignored" => drop(tx.claim(MAIL, ADA, 2).await),
                "no kind" => tx.claim("", ADA, 2).await?,
                "long kind" => tx.claim(&ADAS_BIRD[..65], ADA, 2).await?,
                "float" => tx.claim(MAIL, 1.0, 2).await?,
                "list" => tx.claim(MAIL, vec![ADA], 2).await?,
                "unit" => tx.change_claim(MAIL, (), BOB, 2).await?,
                "look-up" => drop(shop.nest(0).owner_of::<u32>(MAIL, ADA).await),
                "map" => tx.claim(MAIL, BTreeMap::from([(1, 2)]), 2).await?,
                "owner" => tx.claim(MAIL, 1, "x".repeat(256)).await?,
                _ => _ = tx.owner_of::<u8>(MAIL, ADA).await,
            }
            Ok(())
        });
        assert_eq!((refused.await, shop.owners().await), (Err(error), [Some(1000), None]));
    }
    let owner = shop.nest(0).owner_of::<u8>(MAIL, ADA).await;
    assert_eq!(owner, Err(RequestError::UnreadableState(misfit.into())));
}

#[simulated::test]
async fn a_taken_value_is_a_conflict_and_appears_in_no_error_or_row() {
    #[derive(Debug, thiserror::Error)]
    #[error(transparent)]
    enum Declined {
        Taken(#[from] Taken),
        Flock(MethodError),
    }
    flock_actix::from_flock_errors!(Declined::Flock);

    let shop = shop(2).await;
    shop.claim(ADA, 1).await.unwrap();
    let taken = shop.claim(ADA, 2).await.unwrap_err();
    let traces = format!("{taken:?} {:?}", shop.store.last.lock().unwrap());
    assert!(traces.contains(ADAS_BIRD) && !traces.contains(ADA), "{traces}");
    let conflict = HttpError::new(409, "this e-mail is taken");
    assert_eq!(HttpError::from(taken.clone()), conflict);
    assert_eq!(HttpError::from(anyhow::Error::from(taken.clone())), conflict);
    assert_eq!(taken.to_string(), Declined::from(taken).to_string());
}

#[simulated::test]
#[ignore = "starts a process"]
async fn the_log_warns_once_of_an_unclaimed_old_value_and_quotes_no_value() {
    if !is_own_process(&[]) {
        return;
    }
    let log = Log::of(|_| true).installed();
    let shop = shop(1).await;
    shop.claim(ADA, 1).await.unwrap();
    shop.claim(ADA, 2).await.unwrap_err();
    for warnings in [0, 1, 1] {
        shop.change(Some(ADA), Some(BOB), 1).await.unwrap();
        let text = log.lines().concat();
        assert_eq!(text.matches("has released nothing").count(), warnings);
        assert!(!text.contains("example.com"), "{text}");
    }
}

#[simulated::test]
async fn the_claims_of_an_owner_are_found_without_their_values() {
    let shop = shop(1).await;
    shop.claim(ADA, 1).await.unwrap();
    shop.claim(BOB, 2).await.unwrap();
    for value in 0..300 {
        shop.transact(async |tx| tx.claim("e-mail.0", value, 1).await).await.unwrap().unwrap();
    }
    let found = shop.nest(0).claims_of(MAIL, 1).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|name| name.as_str())), [ADAS_BIRD]);
}

#[simulated::test]
async fn an_operator_frees_a_value_by_deleting_its_bird_but_not_by_stopping_it() {
    let shop = shop(2).await;
    shop.claim(ADA, 1).await.unwrap();
    shop.nest(0).stop(ADAS_BIRD).await.unwrap();
    shop.claim(ADA, 2).await.unwrap_err();
    shop.nest(1).delete(ADAS_BIRD).await.unwrap();
    assert_eq!(shop.claim(ADA, 2).await, Ok(()));
}

#[simulated::test(virtual_only)]
async fn claims_are_shown_only_once_they_are_used_and_never_stay_awake() {
    let shop = Bench::with(1, |nest| nest.species::<Purse>().stay_awake()).await;
    let are_shown = async || {
        let check = Flock::builder("test").store(shop.store.memory.clone()).check();
        let texts = [shop.nest(0).metrics().await, check.await.unwrap().to_string()];
        texts.map(|text| text.contains("flock.claim"))
    };
    assert_eq!(are_shown().await, [false; 2]);
    shop.claim(ADA, 1).await.unwrap();
    assert_eq!(are_shown().await, [true; 2]);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(shop.nest(0).alive(ADAS_BIRD).await, Ok(false));
}

#[simulated::test(virtual_only)]
async fn a_nest_that_loses_the_store_leaves_its_claims_to_the_others() {
    let (bench, second) = Bench::with_second_valve(Duration::ZERO).await;
    bench.id_on("nest-1").await;
    second.refuses_nests.store(true, Ordering::SeqCst);
    second.set(Commits::Fail);
    eventually(async || bench.problems().contains("vault")).await;
    assert!(!bench.problems().contains("flock.claim"));
    assert_eq!(claim_many(bench.nest(0)).await, Ok(Ok(())));
    assert!(bench.nest(1).local_birds().await.is_empty());
}

/// A nest with this species runs no claims.
#[derive(Hatch)]
struct Namesake {}

#[species("flock.claim" in crate, in_memory)]
impl Namesake {}

#[simulated::test]
async fn claims_need_one_nest_that_knows_them_and_has_durable_birds() {
    let store = Valve::default();
    let started = AtomicUsize::new(0);
    let describe = move |nest: flock_actix::Builder| {
        let nest = nest.store(store.clone()).data(Diary::default());
        match started.fetch_add(1, Ordering::SeqCst) {
            0 => nest.species::<List>().species::<Namesake>(),
            1 => nest,
            _ => nest.species::<List>(),
        }
    };
    let mut flock = TestFlock::with(2, describe).await;
    assert_eq!(claim_many(flock.nest(1)).await, Err(TransactionRefusal::NoNestForClaims.into()));
    flock.start_nest("keeper").await;
    flock.kill(0).await;
    flock.agree().await;
    assert_eq!(claim_many(flock.nest(1)).await, Ok(Ok(())));
}

/// Claims enough values to reach every nest.
async fn claim_many(nest: &Flock) -> Ran {
    let home = nest.by_id::<List>(1_u64).unwrap();
    let claimed = home.transaction("test", "key", &()).run(async |tx| {
        for value in 0..40 {
            tx.claim("number", value, 1).await?;
        }
        Ok(())
    });
    claimed.await
}
