//! Claims that birds own.

use flock_actix::prelude::*;
use flock_actix::store::Store as _;
use flock_actix::transactions::{ClaimOwner, Taken, Transact as _};
use futures_util::future::join_all;

use crate::bench::*;
use crate::log::Log;
use crate::own_process::is_own_process;
use crate::transactions::claims::{ADA, BOB, MAIL};
use crate::transactions::purse::*;
use crate::transactions::shop::*;

impl Bench {
    async fn own(&self, address: &str, owner: impl ClaimOwner + Clone) -> Result<(), Taken> {
        self.transact(async |tx| tx.claim(MAIL, address, owner.clone()).await).await.unwrap()
    }

    /// Asks both within a transaction and outside.
    async fn owner(&self, address: &str) -> Option<u32> {
        let within = self.transact(async |tx| Ok(tx.owner_of::<u32>(MAIL, address).await)).await;
        let outside = self.nest(0).owner_of(MAIL, address).await.unwrap();
        assert_eq!(within, Ok(Ok(outside)));
        outside
    }

    async fn stored_claims(&self) -> usize {
        self.store.list("test", "flock.claim", None, 1000).await.unwrap().len()
    }

    /// Returns when the deletion is committed.
    async fn end(&self, how: &str, id: u32) {
        let purse = self.purse(id);
        match how {
            "erases" => self.nest(0).erase(purse.name().as_str()).await.unwrap(),
            "deletes" => self.nest(0).delete(purse.name().as_str()).await.unwrap(),
            "closes" => _ = purse.close().await.unwrap(),
            _ => _ = self.transact(async |tx| Ok(tx.call(purse.close()).await)).await.unwrap(),
        }
    }
}

const ENDS: [&str; 4] = ["erases", "deletes", "closes", "closes in a transaction"];

#[simulated::test]
async fn the_values_of_a_bird_are_free_as_soon_as_it_is_gone() {
    let shop = shop(2).await;
    for (id, how) in (1..).zip(ENDS) {
        assert_eq!(shop.own(ADA, &shop.purse(id)).await, Ok(()), "before it {how}");
        shop.own(ADA, &shop.purse(99)).await.unwrap_err();
        assert_eq!(shop.owner(ADA).await, Some(id));
        shop.end(how, id).await;
        // The next bird of its name doesn't inherit them.
        shop.purse(id).add(1).await.unwrap().unwrap();
        assert_eq!(shop.owner(ADA).await, None, "after it {how}");
    }
}

#[simulated::test]
async fn the_rows_of_its_claims_go_too_and_an_erasure_waits_for_that() {
    let mut shop = shop(2).await;
    for (id, how) in (1..).zip(ENDS) {
        shop.own(ADA, &shop.purse(id)).await.unwrap();
        shop.own(BOB, &shop.purse(id)).await.unwrap();
        assert_eq!(shop.stored_claims().await, 2);
        shop.end(how, id).await;
        assert!(how != "erases" || shop.stored_claims().await == 0);
        shop.flock.restart_all().await;
        eventually(async || shop.stored_claims().await == 0).await;
    }
}

#[simulated::test]
async fn the_release_of_a_deleted_bird_spares_the_claim_of_its_successor() {
    let shop = shop(2).await;
    shop.own(ADA, &shop.purse(1)).await.unwrap();
    shop.own(BOB, &shop.purse(1)).await.unwrap();
    shop.end("closes", 1).await;
    shop.own(ADA, &shop.purse(1)).await.unwrap();
    eventually(async || shop.stored_claims().await == 1).await;
    assert_eq!((shop.owner(ADA).await, shop.owner(BOB).await), (Some(1), None));
}

#[simulated::test]
async fn a_bird_keeps_its_claims_through_a_stop_and_an_undone_release() {
    let shop = shop(2).await;
    let purse = shop.purse(1);
    shop.own(ADA, &purse).await.unwrap();
    shop.own(BOB, 2).await.unwrap();
    let undone = shop.transact(async |tx| {
        assert!(tx.release(MAIL, ADA, &purse).await);
        tx.claim(MAIL, BOB, &purse).await
    });
    undone.await.unwrap().unwrap_err();
    shop.nest(0).stop("purse-1").await.unwrap();
    assert_eq!(shop.owner(ADA).await, Some(1));
    purse.add(1).await.unwrap().unwrap();
    assert_eq!(shop.owner(ADA).await, Some(1));
}

#[simulated::test]
async fn birds_of_two_species_with_one_id_are_different_owners() {
    let shop = shop(1).await;
    let nest = shop.nest(0);
    let numbers = nest.by_id::<Numbers>(1u32).unwrap();
    shop.own(ADA, &shop.purse(1)).await.unwrap();
    shop.own(ADA, &numbers).await.unwrap_err();
    let released = shop.transact(async |tx| Ok(tx.release(MAIL, ADA, &numbers).await));
    assert_eq!(released.await, Ok(Ok(false)));
    assert_eq!(nest.owner_of(MAIL, ADA).await, Ok(Some(shop.purse(1))));
    assert_eq!(nest.owner_of::<BirdRef<Numbers>>(MAIL, ADA).await, Ok(None));
    assert_eq!(nest.claims_of(MAIL, &numbers).await.unwrap().len(), 0);
    assert_eq!(nest.claims_of(MAIL, &shop.purse(1)).await.unwrap().len(), 1);
}

#[simulated::test]
async fn a_bird_takes_over_the_claim_of_its_id_and_a_build_with_ids_still_works() {
    let shop = shop(1).await;
    let purse = shop.purse(1);
    shop.own(ADA, 1).await.unwrap();
    shop.own(BOB, purse.name()).await.unwrap();
    for address in [ADA, BOB] {
        shop.own(address, &shop.purse(2)).await.unwrap_err();
        shop.own(address, &purse).await.unwrap();
        shop.own(address, 1).await.unwrap();
        shop.own(address, 2).await.unwrap_err();
    }
    assert_eq!(shop.transact(async |tx| Ok(tx.release(MAIL, BOB, 1).await)).await, Ok(Ok(true)));
    shop.end("closes", 1).await;
    shop.own(ADA, 2).await.unwrap();
}

#[simulated::test]
async fn a_closure_sees_its_own_claims_and_can_release_those_of_a_bird_that_it_has_deleted() {
    let shop = shop(2).await;
    let purse = shop.purse(1);
    let passed_on = shop.transact(async |tx| {
        tx.claim(MAIL, ADA, &purse).await?;
        assert_eq!(tx.owner_of(MAIL, ADA).await, Some(1));
        tx.call(purse.close()).await;
        assert!(tx.release(MAIL, ADA, &purse).await);
        tx.claim(MAIL, ADA, &shop.purse(2)).await
    });
    assert_eq!((passed_on.await, shop.owner(ADA).await), (Ok(Ok(())), Some(2)));
}

#[simulated::test]
async fn one_bird_of_a_round_gets_a_value() {
    let shop = shop(2).await;
    let sign_up = async |id| {
        let own = shop.purse(id);
        let begun = own.transaction("sign up", "key", &()).with(&shop.purse(HOT));
        begun.run(async |tx| tx.claim(MAIL, ADA, &own).await).await.unwrap()
    };
    let claims = shop.together(join_all((FIRST..FIRST + 6).map(sign_up))).await;
    assert_eq!(claims.iter().flatten().count(), 1);
}

#[simulated::test]
async fn a_bird_owns_at_most_256_claims_and_has_the_new_format_only_meanwhile() {
    let shop = shop(1).await;
    let purse = shop.purse(1);
    let change = async |values: std::ops::Range<u32>, is_claim: bool| {
        let changed = shop.transact(async |tx| {
            for value in values.clone() {
                let (old, new) = if is_claim { (None, Some(value)) } else { (Some(value), None) };
                tx.change_claim("number", old, new, &purse).await?;
            }
            Ok(())
        });
        changed.await
    };
    for (is_claim, format) in [(true, 9), (false, 1)] {
        for first in (0..256).step_by(64) {
            assert_eq!(change(first..first + 64, is_claim).await, Ok(Ok(())));
        }
        assert_eq!(shop.store.row("purse-1").await.unwrap().record[0], format);
        if is_claim {
            let refusal = change(256..257, true).await.unwrap_err().to_string();
            assert!(refusal.contains("at most 256 claims"), "{refusal}");
        }
    }
}

#[simulated::test]
async fn a_damaged_claim_of_another_owner_fails_no_erasure() {
    let shop = shop(1).await;
    shop.own(ADA, 2).await.unwrap();
    let claim = shop.nest(0).claims_of(MAIL, 2).await.unwrap().remove(0);
    let mut row = shop.store.row(claim.as_str()).await.unwrap();
    row.record = vec![1, 2, 3].into();
    shop.store.overwrite(row).await;
    shop.own(BOB, &shop.purse(1)).await.unwrap();
    assert_eq!(shop.nest(0).erase("purse-1").await, Ok(()));
}

#[simulated::test]
#[ignore = "starts a process"]
async fn an_erasure_warns_of_the_claims_that_its_id_owns() {
    if !is_own_process(&[]) {
        return;
    }
    let log = Log::of(|_| true).installed();
    let shop = shop(1).await;
    shop.own(ADA, &shop.purse(11)).await.unwrap();
    shop.own(BOB, 1).await.unwrap();
    shop.purse(1).add(1).await.unwrap().unwrap();
    for (id, warnings) in [(11, 0), (1, 1)] {
        shop.end("erases", id).await;
        assert_eq!(log.lines().concat().matches("can't free the claims").count(), warnings);
    }
    assert_eq!((shop.owner(ADA).await, shop.owner(BOB).await), (None, Some(1)));
}
