//! A bird hears when a user whom it expects stays away, and when that user returns.
//!
//! - `table`: the birds and helpers. `disruptions`: kills, deploys, outages and rollbacks.

mod disruptions;
mod table;

use flock_actix::feeds::Absent;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;

use crate::absence::table::*;
use crate::bench::eventually;

const YEAR: u64 = 365 * 24 * 3600;

#[simulated::test]
async fn a_user_who_never_connects_is_absent_once_although_the_bird_sleeps() {
    let game = Game::on(1).await;
    game.seat("ada", 60).await;
    assert_eq!(game.after(50).await, "");
    eventually(async || game.flock.nest(0).local_birds().await.is_empty()).await;
    assert_eq!(game.after(10).await, "-ada");
    assert_eq!(game.after(YEAR).await, "");
    let _tab = game.tab(0, "ada").await;
    assert_eq!(game.after(0).await, "+ada");
}

#[simulated::test]
async fn the_time_begins_whenever_the_last_tab_closes() {
    let game = Game::on(2).await;
    let near = game.tab(0, "ada").await;
    game.seat("ada", 30).await;
    let far = game.tab(1, "ada").await;
    drop(near);
    assert_eq!(game.after(60).await, "");
    drop(far);
    assert_eq!(game.after(25).await, "");
    for greeting in ["", "+ada"] {
        let tab = game.tab(1, "ada").await;
        assert_eq!(game.after(0).await, greeting);
        drop(tab);
        assert_eq!(game.after(28).await, "");
        assert_eq!(game.after(2).await, "-ada");
    }
}

#[simulated::test]
async fn a_day_with_a_present_user_passes_in_a_few_steps() {
    let game = Game::on(1).await;
    let _tab = game.tab(0, "ada").await;
    game.seat("ada", 5).await;
    let before = game.flock.store().commits();
    assert_eq!(game.after(24 * 3600).await, "");
    assert!(game.flock.store().commits() - before < 10);
}

#[simulated::test]
async fn undone_turns_and_transactions_change_no_expectation() {
    let game = Game::on(2).await;
    let table = game.table();
    game.seat("ada", 20).await;
    game.seat("bob", 20).await;
    table.swap("ada".into(), "cy".into(), true).await.unwrap().unwrap_err();
    for (old, new, outcome) in [("ada", "dan", Err("undone".into())), ("bob", "eve", Ok(()))] {
        let swap = table.transaction("swap", new, &()).run(async |tx| {
            tx.call(table.swap(old.into(), new.into(), false)).await?;
            Result::<(), MethodError>::clone(&outcome)
        });
        assert_eq!(swap.await.unwrap(), outcome);
    }
    assert_eq!(game.after(60).await, "-ada -eve");
}

#[simulated::test]
async fn a_user_who_leaves_during_an_undone_transaction_is_missed() {
    let game = Game::on(1).await;
    let table = game.table();
    let tab = game.tab(0, "ada").await;
    game.seat("ada", 10).await;
    assert_eq!(game.after(0).await, "");
    drop(tab);
    let slow = table.transaction("swap", "slow", &()).run(async |tx| {
        for _ in 0..6 {
            tx.call(table.swap("ada".into(), "bob".into(), false)).await?;
            tokio::time::sleep(secs(1) / 4).await;
        }
        Err::<(), MethodError>("undone".into())
    });
    slow.await.unwrap().unwrap_err();
    assert_eq!(game.after(10).await, "-ada");
}

#[simulated::test]
async fn the_method_can_fail_expect_the_user_again_or_give_up() {
    let game = Game::on(1).await;
    game.seat("flaky", 10).await;
    game.seat("dropped", 20).await;
    game.seat("nagged", 30).await;
    assert_eq!(game.after(70).await, "-flaky -dropped -nagged -nagged");
    let _tabs = [game.tab(0, "dropped").await, game.tab(0, "nagged").await];
    assert_eq!(game.after(70).await, "+nagged");
}

#[simulated::test]
async fn a_return_that_fails_is_forgotten_when_the_user_leaves() {
    let game = Game::on(1).await;
    game.seat("shy", 5).await;
    assert_eq!(game.after(5).await, "-shy");
    let tab = game.tab(0, "shy").await;
    assert_eq!(game.after(2).await, "");
    drop(tab);
    assert_eq!(game.after(60).await, "");
    let _tab = game.tab(0, "shy").await;
    assert_eq!(game.after(60).await, "+shy");
}

#[simulated::test]
async fn a_bird_does_not_find_its_expectations_among_its_reminders() {
    let game = Game::on(1).await;
    game.seat("ada", 30).await;
    assert_eq!(game.table().reminders().await, Ok(0));
}

#[simulated::test]
async fn expecting_a_user_again_restarts_only_another_time_or_one_that_has_ended() {
    let game = Game::on(1).await;
    game.seat("ada", 30).await;
    game.seat("bob", 30).await;
    assert_eq!(game.after(20).await, "");
    game.seat("ada", 30).await;
    game.seat("bob", 20).await;
    assert_eq!(game.after(10).await, "-ada");
    game.seat("ada", 30).await;
    assert_eq!(game.after(30).await, "-bob -ada");
}

#[simulated::test]
async fn a_hatch_that_expects_a_user_does_not_repeat_the_absence() {
    let mut game = Game { id: HOSTED, ..Game::on(1).await };
    game.heard().await;
    for heard in ["", "-host", "", ""] {
        game.flock.restart_all().await;
        assert_eq!(game.heard().await, "");
        assert_eq!(game.after(40).await, heard);
    }
}

#[derive(Hatch)]
struct Bench {
    absences: Stored<u32>,
    feed: Feed<Self>,
}

impl Publishes for Bench {
    type Event = ();
    type Presence = ();
}

#[species("bench", id = u64)]
impl Bench {
    pub(crate) fn sit(&mut self) -> u32 {
        self.feed.expect("ada", secs(30)).unwrap();
        *self.absences.read()
    }

    fn absent(&mut self, _: Due<Absent>) {
        *self.absences.write() += 1;
    }
}

#[simulated::test]
async fn a_species_needs_no_method_for_returns() {
    let flock = TestFlock::with(1, |nest| nest.species::<Bench>()).await;
    let bench = flock.nest(0).by_id::<Bench>(1).unwrap();
    for _ in 0..2 {
        let tab = bench.follow(BenchSitMessage {}).present_as("ada", ()).await.unwrap();
        flock.advance(secs(60)).await;
        drop(tab);
        flock.advance(secs(30)).await;
    }
    assert_eq!(bench.sit().await, Ok(2));
}

#[derive(Hatch)]
struct Stool {
    feed: Feed<Self>,
}

impl Publishes for Stool {
    type Event = ();
    type Presence = ();
}

#[species("stool", id = u64, in_memory)]
impl Stool {
    pub(crate) fn perch(&mut self) -> Result<(), MethodError> {
        Ok(self.feed.expect("ada", secs(30))?)
    }
}

#[simulated::test]
async fn each_mistake_is_refused_with_its_remedy() {
    let says = |answer: Result<Result<(), MethodError>, CallError>, remedy| {
        let error = answer.unwrap().unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
    };
    let game = Game::on(1).await;
    says(game.table().seat("ada".into(), 4).await, "at least 5 s");
    for user in ["", "a\nb", &"a".repeat(201)] {
        says(game.table().seat(user.into(), 5).await, "1 to 200 bytes");
    }
    for user in 0..64 {
        game.seat(&format!("{user:200}"), u64::MAX).await;
    }
    says(game.table().seat("ada".into(), 5).await, "at most 64");
    assert_eq!(game.after(YEAR).await, "");

    let flock = TestFlock::with(1, |nest| nest.species::<OldTable>().species::<Stool>()).await;
    says(flock.nest(0).by_id::<OldTable>(1).unwrap().try_to_seat().await, "`Due<Absent>`");
    says(flock.nest(0).by_id::<Stool>(1).unwrap().perch().await, "remove `in_memory`");
}
