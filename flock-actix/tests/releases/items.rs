//! A rollback meets the items that the new build has added to a log.

use std::time::Duration;

use flock_actix::logs::StoredLog;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::watching::Flag;
use flock_actix::{Bird, BirdRef, Flock, Hatch, Hatching, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::deploys::{Deploys, new_key};
use crate::fields::assert_says;
use crate::kept;
use crate::rollbacks::flagged;
use crate::site::Site;

#[derive(Default, Serialize, Deserialize)]
struct Whole(u64);

/// Defines version 2 of [`Whole`], which counts cents.
macro_rules! exact {
    ($name:ident $(, $downgrade:ident)?) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name(u64);

        #[versioned]
        impl Versioned for $name {
            const VERSION: u32 = 2;

            fn upgrade(old: OldState) -> anyhow::Result<Self> {
                Ok(Self(old.decode::<Whole>()?.0 * 100))
            }

            $(fn $downgrade(&self) -> Option<Whole> {
                Some(Whole(self.0 / 100))
            })?
        }
    };
}

exact!(Total, downgrade);
exact!(Line, downgrade);
exact!(FinalLine);

/// Defines a build from the types of its state and its items.
macro_rules! build {
    ($bird:ident, $state:ident, $item:ident) => {
        #[derive(Hatch)]
        struct $bird(Stored<$state>, #[hatch(log = "ledger")] StoredLog<$item>);

        #[species("wallet", id = u32)]
        impl $bird {
            fn set_total(&mut self, units: u64) {
                self.0.write().0 = units;
            }

            fn total(&self) -> u64 {
                self.0.read().0
            }

            fn book(&mut self, lines: Vec<u64>) {
                lines.into_iter().for_each(|line| _ = self.1.push($item(line)));
            }

            fn trim(&mut self, before: u64) {
                self.1.trim_before(before);
            }
        }
    };
}

build!(Old, Whole, Whole);
build!(New, Total, Line);
build!(Between, Whole, Line);
build!(Final, Total, FinalLine);

/// An old build whose types Flock doesn't know.
struct ByHand;

#[species("wallet", id = u32)]
impl ByHand {
    async fn hatch(_: u32, hatching: &Hatching) -> anyhow::Result<Self> {
        hatching.log::<Whole>("ledger").map(|_| Self)
    }
}

fn wallet(nest: &Flock) -> BirdRef<Old> {
    nest.by_id::<Old>(1).unwrap()
}

async fn book(nest: &Flock, lines: &[u64]) {
    wallet(nest).book(lines.to_vec()).once(new_key()).await.unwrap();
}

/// Wakes the bird, and gives the nest time to lower its flag.
async fn assert_stranded(flock: &Deploys, names: &[&str]) {
    book(flock.nest(), &[100]).await;
    tokio::time::sleep(Duration::from_secs(6)).await;
    flagged(flock.nest(), Flag::Stranded, names).await;
}

#[simulated::test]
async fn a_stranded_item_keeps_its_flag_under_both_builds_until_it_is_trimmed() {
    let mut flock = Deploys::of::<New>().await;
    book(flock.nest(), &[150, 100, 150]).await;
    book(flock.nest(), &[100; 70]).await;
    assert_stranded(&flock, &["wallet-1"]).await;
    flock.deploy::<Old>().await;
    assert_stranded(&flock, &["wallet-1"]).await;
    flock.deploy::<New>().await;
    wallet(flock.nest()).trim(2).once(new_key()).await.unwrap();
    assert_stranded(&flock, &["wallet-1"]).await;
    wallet(flock.nest()).trim(3).once(new_key()).await.unwrap();
    assert_stranded(&flock, &[]).await;
}

#[simulated::test]
async fn an_item_early_in_a_large_turn_is_flagged_until_the_way_back_is_removed() {
    let mut flock = Deploys::of::<New>().await;
    book(flock.nest(), &[&[150][..], &[100; 70]].concat()).await;
    assert_stranded(&flock, &["wallet-1"]).await;
    flock.deploy::<Final>().await;
    assert_stranded(&flock, &[]).await;
}

#[simulated::test]
async fn a_stranded_item_that_the_record_does_not_name_is_found_among_the_newest() {
    let mut flock = Deploys::of::<Final>().await;
    book(flock.nest(), &[150]).await;
    flock.deploy::<New>().await;
    book(flock.nest(), &[100; 70]).await;
    flock.deploy::<New>().await;
    assert_stranded(&flock, &["wallet-1"]).await;
}

/// The new build changes the total from 5 euros to `cents`, and books these lines.
async fn release(site: &Site, cents: u64, lines: &[u64]) {
    let nest = site.nest::<New>().await;
    for total in [500, cents] {
        wallet(&nest).set_total(total).once(new_key()).await.unwrap();
    }
    book(&nest, lines).await;
    flagged(&nest, Flag::Stranded, &["wallet-1"].repeat(1 + usize::from(cents != 500))).await;
    nest.leave().await.unwrap();
}

fn undo(nest: &Flock, options: &[&str]) -> Value {
    let mut request = json!({ "species": "wallet", "version": 2, "apply": true });
    options.iter().for_each(|option| request[*option] = true.into());
    kept::api(nest, "undo-upgrade", &request.to_string())
}

async fn assert_left_by<B: Bird>(site: &Site, why: &str) {
    let nest = kept::nest::<B>(site).await;
    let page = undo(&nest, &["changed", "force"]);
    assert_eq!((&page["undone"], &page["left"][0]["name"]), (&json!(0), &json!("wallet-1")));
    assert_says(&page["left"][0]["why"], &["the item 0 in the log", "version 2", why]);
    nest.leave().await.unwrap();
}

on!(sqlite, postgres: a_bird_that_would_still_not_hatch_keeps_its_changes);
async fn a_bird_that_would_still_not_hatch_keeps_its_changes(site: &Site) {
    release(site, 650, &[150]).await;
    assert_left_by::<Old>(site, "wouldn't hatch").await;
    assert_left_by::<ByHand>(site, "can't tell").await;
    assert_left_by::<New>(site, "can't tell").await;
    let nest = kept::nest::<New>(site).await;
    assert_eq!(wallet(&nest).total().once(new_key()).await, Ok(650));
    assert_eq!(undo(&nest, &["changed", "stranded"])["undone"], 1);
    assert_eq!(wallet(&nest).total().once(new_key()).await, Ok(500));
}

on!(sqlite: a_bird_that_only_an_item_strands_is_listed);
async fn a_bird_that_only_an_item_strands_is_listed(site: &Site) {
    release(site, 500, &[150]).await;
    assert_left_by::<Old>(site, "wouldn't hatch").await;
}

on!(sqlite: items_of_an_earlier_release_do_not_hinder_an_undo);
async fn items_of_an_earlier_release_do_not_hinder_an_undo(site: &Site) {
    release(site, 650, &[150]).await;
    let nest = kept::nest::<Between>(site).await;
    assert_eq!(undo(&nest, &["changed"])["undone"], 1);
    assert_eq!(wallet(&nest).total().once(new_key()).await, Ok(5));
}

on!(sqlite: a_restore_leaves_the_flag_of_an_item);
async fn a_restore_leaves_the_flag_of_an_item(site: &Site) {
    release(site, 650, &[150]).await;
    let nest = kept::nest::<Old>(site).await;
    let flags = || kept::api(&nest, "flagged", "").to_string();
    assert_says(flags(), &["version 2 of Line", "version 2 of Total"]);
    kept::restore(&nest, &kept::copies(&nest)[0]);
    assert_says(flags(), &["version 2 of Line"]);
    assert!(!flags().contains("Total"));
}
