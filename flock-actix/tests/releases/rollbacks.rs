//! Types with a `downgrade`: two builds run the same birds.

use std::collections::HashSet;
use std::process::ExitCode;

use flock_actix::calls::CallError;
use flock_actix::check::{Report, Verdict};
use flock_actix::state::{OldState, StoredMap, Versioned, versioned};
use flock_actix::watching::{Flag, Problem};
use flock_actix::{Bird, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::deploys::{Deploys, assert_not_hatched, has_problem, new_key};
use crate::fields::assert_says;
use crate::kept;
use crate::site::Site;
use crate::waiting::eventually;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Euros {
    units: u64,
    tags: HashSet<u64>,
}

/// Defines version 2 of [`Euros`], from the size of its unit in cents.
macro_rules! money {
    ($name:ident, $unit:literal $(, $downgrade:ident)?) => {
        #[derive(Clone, Default, Serialize, Deserialize)]
        struct $name {
            units: u64,
            tags: HashSet<u64>,
        }

        #[versioned]
        impl Versioned for $name {
            const VERSION: u32 = 2;

            fn upgrade(old: OldState) -> anyhow::Result<Self> {
                let Euros { units, tags } = old.decode()?;
                Ok(Self { units: units * 100 / $unit, tags })
            }

            $(fn $downgrade(&self) -> Option<Euros> {
                Some(Euros { units: self.units * $unit / 100, tags: self.tags.clone() })
            })?
        }
    };
}

money!(Cents, 1, downgrade);
money!(Tens, 1000, downgrade);

/// Defines a build from its type of money, and the size of that type's unit in cents.
macro_rules! build {
    ($bird:ident, $money:ident, $unit:literal) => {
        #[derive(Hatch)]
        struct $bird(Stored<$money>, #[hatch(map = "pots")] StoredMap<u8, $money>);

        #[species("wallet", id = u32)]
        impl $bird {
            fn add(&mut self, cents: u64, is_declined: bool) -> Result<(), String> {
                self.0.write().units += cents / $unit;
                // Two equal sets of this size differ in their order.
                self.0.write().tags = (0..40).collect();
                if is_declined { Err("declined".into()) } else { Ok(()) }
            }

            fn fill(&mut self, pot: u8, cents: u64) {
                self.1.insert(pot, $money { units: cents / $unit, tags: HashSet::new() });
            }

            /// The cents of the state, and then those of each pot.
            fn cents(&self) -> Vec<u64> {
                let pots = self.1.read().values().map(|pot| pot.units * $unit).collect();
                [vec![self.0.read().units * $unit], pots].concat()
            }
        }
    };
}

build!(Old, Euros, 100);
build!(New, Cents, 1);
build!(Lossy, Tens, 1000);

/// The release after `New`. Flags name a type without its module.
mod final_release {
    use super::*;

    money!(Cents, 1);
    build!(Final, Cents, 1);

    pub(super) async fn deploy(flock: &mut Deploys) {
        flock.deploy::<Final>().await;
    }

    pub(super) async fn check(site: &Site) -> Report {
        super::check::<Final>(site).await
    }
}

async fn add(nest: &Flock, id: u32, cents: u64) {
    nest.by_id::<Old>(id).unwrap().add(cents, false).once(new_key()).await.unwrap().unwrap();
}

async fn fill(nest: &Flock, id: u32, pot: u8, cents: u64) {
    nest.by_id::<Old>(id).unwrap().fill(pot, cents).once(new_key()).await.unwrap();
}

async fn cents(nest: &Flock, id: u32) -> Result<Vec<u64>, CallError> {
    nest.by_id::<Old>(id).unwrap().cents().once(new_key()).await
}

async fn check<B: Bird>(site: &Site) -> Report {
    site.builder().species::<B>().check().await.unwrap()
}

/// Waits until exactly these birds have the flag.
pub(crate) async fn flagged(nest: &Flock, wanted: Flag, names: &[&str]) {
    let birds = |problem| match problem {
        Problem::BirdsFlagged { flag, examples, .. } if flag == wanted => examples,
        _ => Vec::new(),
    };
    let all = || nest.health().problems.into_iter().flat_map(birds).map(|bird| bird.to_string());
    eventually(async || all().eq(names.iter().copied())).await;
}

#[simulated::test]
async fn the_old_build_has_all_changes_that_fit_also_those_of_a_new_bird() {
    let mut flock = Deploys::of::<Old>().await;
    add(flock.nest(), 1, 500).await;
    fill(flock.nest(), 1, 1, 100).await;
    flock.deploy::<New>().await;
    for id in [1, 2] {
        add(flock.nest(), id, 200).await;
        fill(flock.nest(), id, 2, 300).await;
    }
    assert_eq!(flock.nest().health().problems, []);
    flock.deploy::<Old>().await;
    add(flock.nest(), 2, 100).await;
    assert_eq!(cents(flock.nest(), 1).await.unwrap(), [700, 100, 300]);
    flock.deploy::<New>().await;
    assert_eq!(cents(flock.nest(), 2).await.unwrap(), [300, 300]);
}

#[simulated::test]
async fn a_turn_is_undone_in_the_new_type_and_a_wake_writes_nothing() {
    let mut flock = Deploys::of::<Old>().await;
    add(flock.nest(), 1, 500).await;
    let before = flock.row("wallet-1").await;
    flock.deploy::<New>().await;
    let wallet = flock.nest().by_id::<New>(1).unwrap();
    assert!(wallet.add(7, true).await.unwrap().is_err());
    assert_eq!(wallet.cents().await.unwrap(), [500]);
    assert_eq!(flock.row("wallet-1").await, before);
    wallet.add(100, false).await.unwrap().unwrap();
    assert!(wallet.add(7, true).await.unwrap().is_err());
    assert_eq!(wallet.cents().await.unwrap(), [600]);
}

#[simulated::test]
async fn a_bird_that_a_rollback_would_strand_is_named_until_it_fits_or_the_way_back_is_removed() {
    let mut flock = Deploys::of::<New>().await;
    add(flock.nest(), 1, 150).await;
    fill(flock.nest(), 2, 1, 150).await;
    add(flock.nest(), 3, 100).await;
    has_problem(
        flock.nest(),
        &["are stranded without", "version 2 of Cents", "wallet-1, wallet-2"],
    )
    .await;
    flock.nest().leave().await.unwrap();

    flock.deploy::<Old>().await;
    flagged(flock.nest(), Flag::Stranded, &["wallet-1", "wallet-2"]).await;
    assert_not_hatched(cents(flock.nest(), 1).await, "version 2");
    assert_not_hatched(cents(flock.nest(), 2).await, "version 2");
    assert_eq!(cents(flock.nest(), 3).await.unwrap(), [100]);

    flock.deploy::<New>().await;
    flagged(flock.nest(), Flag::Stranded, &["wallet-1", "wallet-2"]).await;
    assert!(flock.nest().metrics().await.contains("flock_flagged_birds{flag=\"stranded\"} 2"));
    add(flock.nest(), 1, 50).await;
    flagged(flock.nest(), Flag::Stranded, &["wallet-2"]).await;
    fill(flock.nest(), 2, 1, 200).await;
    add(flock.nest(), 3, 1).await;
    flagged(flock.nest(), Flag::Stranded, &["wallet-3"]).await;
    flock.nest().leave().await.unwrap();

    final_release::deploy(&mut flock).await;
    flagged(flock.nest(), Flag::Stranded, &["wallet-3"]).await;
    assert_eq!(cents(flock.nest(), 3).await.unwrap(), [101]);
    flagged(flock.nest(), Flag::Stranded, &[]).await;
    flock.nest().leave().await.unwrap();
    flock.deploy::<Old>().await;
    assert_eq!(cents(flock.nest(), 1).await.unwrap(), [200]);
    assert_eq!(cents(flock.nest(), 2).await.unwrap(), [0, 200]);
}

#[simulated::test]
async fn a_deleted_bird_loses_its_flag() {
    let flock = Deploys::of::<New>().await;
    add(flock.nest(), 1, 150).await;
    flagged(flock.nest(), Flag::Stranded, &["wallet-1"]).await;
    flock.nest().delete("wallet-1").await.unwrap();
    flagged(flock.nest(), Flag::Stranded, &[]).await;
}

on!(sqlite, postgres: the_last_values_that_fit_are_kept);
async fn the_last_values_that_fit_are_kept(site: &Site) {
    let nest = kept::nest::<New>(site).await;
    add(&nest, 1, 500).await;
    fill(&nest, 1, 1, 300).await;
    assert_eq!(kept::copies(&nest).len(), 0);
    add(&nest, 1, 1).await;
    add(&nest, 1, 1).await;
    fill(&nest, 1, 1, 301).await;
    nest.leave().await.unwrap();

    let nest = kept::nest::<Old>(site).await;
    let undo = json!({ "species": "wallet", "version": 2, "maps": { "pots": 2 }, "changed": true, "apply": true });
    assert_eq!(kept::api(&nest, "undo-upgrade", &undo.to_string())["losing"], json!(["wallet-1"]));
    assert_eq!(cents(&nest, 1).await.unwrap(), [500, 300]);
    flagged(&nest, Flag::Stranded, &[]).await;
    flagged(&nest, Flag::LostChanges, &["wallet-1"]).await;
}

on!(sqlite: an_upgrade_that_loses_something_is_flagged_and_keeps_a_copy);
async fn an_upgrade_that_loses_something_is_flagged_and_keeps_a_copy(site: &Site) {
    let nest = site.nest::<Old>().await;
    add(&nest, 1, 5500).await;
    add(&nest, 2, 5000).await;
    nest.leave().await.unwrap();
    let nest = kept::nest::<Lossy>(site).await;
    add(&nest, 2, 1000).await;
    add(&nest, 1, 1000).await;
    flagged(&nest, Flag::LossyUpgrade, &["wallet-1"]).await;
    assert_eq!(kept::copies(&nest)[0]["state"]["units"], 55);
}

on!(sqlite, postgres: a_check_tries_each_upgrade_there_and_back_and_names_the_stranded);
async fn a_check_tries_each_upgrade_there_and_back_and_names_the_stranded(site: &Site) {
    let nest = site.nest::<Old>().await;
    add(&nest, 1, 5500).await;
    fill(&nest, 2, 1, 5500).await;
    add(&nest, 3, 5000).await;
    nest.leave().await.unwrap();
    assert_says(check::<New>(site).await, &["PASSED: this build reads all these values."]);
    let report = check::<Lossy>(site).await;
    assert_eq!(
        (report.birds_with(Verdict::Irreversible), report.exit_code()),
        (2, ExitCode::from(2))
    );
    assert_says(report, &["the state, which comes back changed (1, first in wallet-1)"]);
    assert_says(
        final_release::check(site).await,
        &["has no `downgrade`", "a rollback would strand birds"],
    );

    let nest = site.nest::<New>().await;
    add(&nest, 1, 1).await;
    add(&nest, 3, 1).await;
    nest.leave().await.unwrap();
    let report = check::<New>(site).await;
    assert_eq!((report.birds_with(Verdict::Stranded), report.exit_code()), (2, ExitCode::SUCCESS));
    assert_says(report, &["doesn't fit the previous version", "wallet-1, wallet-3"]);
}

/// Defines a build from the type of its arguments.
macro_rules! with_args {
    ($bird:ident, $args:ident) => {
        struct $bird(u64);

        #[species("deposit", args = $args)]
        impl $bird {
            async fn hatch(args: $args, _: &flock_actix::Hatching) -> anyhow::Result<Self> {
                Ok(Self(args.units))
            }

            fn units(&self) -> u64 {
                self.0
            }
        }
    };
}

with_args!(OldDeposit, Euros);
with_args!(NewDeposit, Cents);

#[simulated::test]
async fn the_old_build_reads_arguments_that_fit() {
    let mut flock = Deploys::of::<NewDeposit>().await;
    let args = Cents { units: 500, ..Cents::default() };
    assert_eq!(
        flock.nest().start_or_get::<NewDeposit>("a", args).await.unwrap().0.units().await,
        Ok(500)
    );
    flock.deploy::<OldDeposit>().await;
    let deposit = flock.nest().bird::<OldDeposit>("a").unwrap();
    eventually(async || deposit.units().await == Ok(5)).await;
}

on!(sqlite: an_undo_lists_a_bird_whose_arguments_do_not_fit);
async fn an_undo_lists_a_bird_whose_arguments_do_not_fit(site: &Site) {
    let nest = site.nest::<NewDeposit>().await;
    let args = Cents { units: 550, ..Cents::default() };
    nest.start_or_get::<NewDeposit>("a", args).await.unwrap().0.units().await.unwrap();
    nest.leave().await.unwrap();
    let nest = kept::nest::<OldDeposit>(site).await;
    let page = kept::api(&nest, "undo-upgrade", r#"{ "species": "deposit", "version": 2 }"#);
    assert_says(&page["left"], &["its arguments", "version 2"]);
}
