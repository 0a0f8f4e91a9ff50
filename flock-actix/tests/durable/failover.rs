//! A store that loses commits: the nests stop using them, say so, and lose nothing else.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::feeds::Follow;
use flock_actix::store::{Receipt, Row, Store, Write};
use futures_util::future::join_all;
use harness::Postgres;

use crate::bench::*;
use crate::birds::Do;
use crate::clerk::{Op, Run, desk, settled, tell};
use crate::till::*;

const WENT_BACK: &str = "the store has lost commits";

fn knows_of_loss(bench: &Bench) -> bool {
    let mut problems = bench.flock.nests().flat_map(|nest| nest.health().problems);
    problems.any(|problem| problem.to_string().contains(WENT_BACK))
}

/// Makes the write that brings a row back with its old stamp.
async fn back_to(bench: &Bench, row: Row) -> Write {
    Write::new(bench.store.row(row.name.as_str()).await.map(|stored| stored.stamp), row)
}

async fn apply(bench: &Bench, write: Write) {
    assert_eq!(bench.store.memory.commit("test", &[write]).await, Ok(vec![true]));
}

async fn transfer(bench: &Bench, number: u64) {
    let (clerk, run) = (bench.clerk(0, 1), Run(vec![Op::Send(2, vec![Op::Push(number)])]));
    assert_eq!(clerk.send(run).once(number.to_string()).deadline(PATIENCE).await, Ok(Ok(())));
}

async fn received(bench: &Bench) -> Vec<u64> {
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, []);
    desk(&bench.clerk(0, 2)).await.book.numbers
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn after_a_lagging_standby_is_promoted_lost_commits_are_gone_and_new_messages_arrive() {
    if !Postgres::is_installed() {
        return;
    }
    let mut primary = Postgres::start().unwrap();
    let mut standby = primary.start_standby().unwrap();
    let first = primary.url();
    let first = format!("{},", first.strip_suffix("/postgres").unwrap());
    let url = standby.url().replace("postgres://postgres@", &first);
    let bench = Bench::with(2, move |nest| nest.store(url.as_str())).await;
    let (list, till) = (bench.list(0, 1), bench.till(1, 1));
    push(&list, 1).await.unwrap();
    ring(&till, Ring::Add(1)).await.unwrap();
    tell(&bench.clerk(0, 1), [Op::Send(3, Vec::new())]).await;
    let sent = primary.query("SELECT pg_current_wal_flush_lsn()").unwrap();
    let has_all = format!("SELECT pg_last_wal_replay_lsn() >= '{sent}'");
    eventually(async || standby.query(&has_all).unwrap() == "t").await;

    standby.kill().unwrap();
    bench.diary.note("2 is ill");
    push(&list, 2).await.unwrap();
    ring(&till, Ring::Add(2)).await.unwrap();
    for number in 0..20 {
        transfer(&bench, number).await;
    }
    let mut follower = till.follow(Ring::Count).await.unwrap();
    assert!(matches!(follower.next().await, Some(Follow::Start { snapshot: 2, .. })));
    primary.kill().unwrap();
    standby.restart().unwrap();
    standby.query("SELECT pg_promote()").unwrap();
    // An attempt that has left before the failover fails, too.
    let hatch = async || bench.clerk(0, 2).send(Run(Vec::new())).await;
    eventually(async || matches!(hatch().await, Err(CallError::NotHatched { .. }))).await;
    bench.diary.note("2 is ill no more");

    eventually(async || knows_of_loss(&bench) || bench.diary.lines("2 got").len() == 20).await;
    for number in 100..130 {
        transfer(&bench, number).await;
    }
    assert_eq!(received(&bench).await, Vec::from_iter(100..130));
    eventually(async || run(&list, []).await == Ok(vec![1])).await;
    let anew = async {
        while !matches!(follower.next().await.unwrap(), Follow::Start { snapshot: 1, .. }) {}
    };
    tokio::time::timeout(PATIENCE, anew).await.expect("the follower gets the stored state");
    assert!(bench.metric("flock_store_rollbacks_total").await >= 1.0);
}

#[simulated::test]
async fn a_store_that_goes_back_without_an_error_is_noticed_by_a_quiet_nest() {
    let bench = Bench::new(1).await;
    let (list, mut events) = (bench.list(0, 1), bench.nest(0).events());
    push(&list, 1).await.unwrap();
    let older = bench.store.row("list-1").await.unwrap();
    push(&list, 2).await.unwrap();
    apply(&bench, back_to(&bench, older).await).await;
    until_told(&mut events, WENT_BACK).await;
    assert_eq!(push(&list, 3).await, Ok(vec![1, 3]));
    assert!(knows_of_loss(&bench) && bench.nest(0).health().ready);
    assert_eq!(bench.metric("flock_store_rollbacks_total").await, 1.0);
}

#[simulated::test]
async fn after_an_outage_a_bird_compares_a_row_that_it_has_only_read() {
    let mut bench = Bench::new(1).await;
    push(&bench.list(0, 1), 1).await.unwrap();
    let older = bench.store.row("list-1").await.unwrap();
    push(&bench.list(0, 1), 2).await.unwrap();
    bench.flock.restart_all().await;
    let mut events = bench.nest(0).events();
    let rows_read = async || bench.metric("flock_store_rows_total{operation=\"read\"}").await;
    // Until the new nest is no longer in doubt.
    eventually(async || {
        let before = rows_read().await;
        read(&bench.list(0, 1)).await == [1, 2] && rows_read().await == before
    })
    .await;
    apply(&bench, back_to(&bench, older).await).await;
    for (is_away, words) in [(true, "the store fails"), (false, "the store works")] {
        bench.store.memory.set_away(is_away);
        until_told(&mut events, words).await;
    }
    assert_eq!(read(&bench.list(0, 1)).await, [1]);
}

#[simulated::test]
async fn birds_that_wait_after_an_outage_share_few_reads_of_the_witnesses() {
    let bench = Bench::new(1).await;
    let lists: Vec<_> = (1..=200).map(|id| bench.list(0, id)).collect();
    join_all(lists.iter().map(read)).await;
    let (witness, mut events) = (bench.list(0, 0), bench.nest(0).events());
    push(&witness, 1).await.unwrap();
    bench.store.memory.set_away(true);
    until_told(&mut events, "the store fails").await;

    // The store comes back slow, so that the birds arrive during the first read.
    bench.store.memory.set_delay(Duration::from_millis(300));
    bench.store.loaded.lock().unwrap().clear();
    bench.store.memory.set_away(false);
    let answers =
        lists.iter().map(async |list| list.send(Do(Vec::new())).fresh().deadline(PATIENCE).await);
    assert_eq!(join_all(answers).await, vec![Ok(Vec::new()); 200]);
    let loaded = bench.store.loaded.lock().unwrap().clone();
    let reads = loaded.iter().filter(|name| *name == witness.name()).count();
    // The nest also looks by itself, every two seconds.
    assert!(reads <= 20, "the witness was read {reads} times");
}

#[simulated::test]
async fn a_sender_that_has_gone_back_unnoticed_uses_no_number_again() {
    let mut bench = Bench::new(1).await;
    transfer(&bench, 1).await;
    let older = bench.store.row("clerk-1").await.unwrap();
    transfer(&bench, 2).await;
    eventually(async || bench.store.row("clerk-1").await.unwrap().wake_at.is_none()).await;
    apply(&bench, back_to(&bench, older).await).await;
    bench.flock.restart_all().await;
    transfer(&bench, 3).await;
    assert_eq!(received(&bench).await, [1, 2, 3]);
}

#[simulated::test]
async fn a_message_is_sent_again_if_only_the_commit_of_its_receiver_is_lost() {
    let (bench, second) = Bench::with_second_valve(Duration::ZERO).await;
    bench.id_on("nest-1").await;
    let [from, to] = ["nest-0", "nest-1"].map(|nest| {
        let home = |id| bench.nest(0).nest_for::<Till>(&format!("clerk-{id}"), &[]).unwrap();
        (0..100).find(|id| home(*id).as_str() == nest).unwrap()
    });
    let (sender, receiver) = (bench.clerk(0, from), bench.clerk(0, to));
    tell(&receiver, [Op::Push(0)]).await;
    let older = bench.store.row(receiver.name().as_str()).await.unwrap();
    second.set(Commits::Wait);
    tell(&sender, [Op::Send(to, vec![Op::Push(1)])]).await;
    bench.store.set(Commits::Fail);
    second.set(Commits::Pass);
    // The sender tries to commit the removal of the delivered message.
    eventually(async || bench.metric("flock_store_up").await < 2.0).await;

    let mut undo = back_to(&bench, older).await;
    undo.changes = second.last.lock().unwrap()[0].changes.clone();
    undo.changes.receipts.values_mut().for_each(|receipt| receipt.life = Duration::ZERO);
    apply(&bench, undo).await;
    bench.another_commit_fails().await;
    bench.store.set(Commits::Pass);
    eventually(async || desk(&receiver).await.book.numbers == [0, 1]).await;
}

#[simulated::test]
async fn a_later_message_does_not_hide_that_the_delivery_of_an_earlier_one_is_lost() {
    let bench = Bench::new(1).await;
    transfer(&bench, 1).await;
    assert_eq!(received(&bench).await, [1]);
    let key = bench.store.last_receipt.lock().unwrap().clone();
    let mut undo = back_to(&bench, bench.store.row("clerk-2").await.unwrap()).await;
    undo.changes.receipts.insert(key, Receipt { value: vec![0; 9].into(), life: Duration::ZERO });
    apply(&bench, undo).await;
    transfer(&bench, 2).await;
    eventually(async || knows_of_loss(&bench)).await;
    assert_eq!(received(&bench).await, [1, 2]);
}
