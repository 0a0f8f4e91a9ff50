//! What arrives through a recipient, and in which order.

use std::time::Duration;

use actix::MailboxError;
use flock_actix::testing::TestFlock;
use tokio::time::sleep;

use crate::common::waiting::eventually;
use crate::common::*;
use crate::recipients::actors::*;

#[simulated::test]
async fn a_recipient_is_passed_on_and_comes_home_as_the_original() {
    let scene = Scene::new().await;
    let proxy = scene.proxy(2).await;
    assert_ne!(proxy, scene.session.recipient());
    assert_eq!(scene.hub(2).send(Subscribe(proxy)).await, Ok(false), "it equals the first");
    assert_eq!(scene.subscribers(0).await, [scene.session.recipient()]);
}

#[simulated::test]
async fn a_bird_keeps_its_recipients_and_their_order_through_a_move() {
    let scene = Scene::new().await;
    // These take many batches, so most are still queued when the bird is told to move.
    scene.hub(1).send(Publish(0..20_000)).await.unwrap();
    scene.flock.nest(1).set_weight(0).await.unwrap();
    eventually(async || scene.flock.nest(1).local_birds().await.is_empty()).await;
    scene.hub(2).send(Publish(20_000..20_010)).await.unwrap();
    scene.session.hears(0..20_010).await;
}

#[simulated::test]
async fn messages_wait_through_a_partition_and_arrive_once() {
    let scene = Scene::new().await;
    let proxy = scene.proxy(1).await;
    scene.flock.partition(&[0], &[1, 2]);
    (1..50).for_each(|number| proxy.do_send(line(number)));
    eventually(async || scene.flock.nest(1).nests().await.len() == 2).await;
    let late = proxy.send(line(999)).timeout(Duration::from_secs(3)).await;
    assert_eq!(late, Err(MailboxError::Timeout));
    let answer = proxy.send(line(50));
    scene.flock.heal();
    assert_eq!(in_time(answer).await, Ok(51));
    scene.session.hears(0..51).await;
}

#[simulated::test]
async fn a_call_to_a_recipient_may_take_longer_than_one_to_a_bird() {
    let scene = Scene::new().await;
    let proxy = scene.proxy(1).await;
    let paused = scene.session.pause();
    let answer = proxy.send(line(1));
    sleep(Duration::from_secs(7)).await;
    drop(paused);
    assert_eq!(in_time(answer).await, Ok(2));
}

fn mebibyte(number: u64) -> Line {
    Line(number, "x".repeat(1 << 20))
}

#[simulated::test]
async fn a_stuck_actor_loses_what_exceeds_its_limit_and_delays_no_other() {
    let warnings = Warnings::install();
    let scene = Scene::with_inbox_bytes(32 << 20).await;
    let proxy = scene.proxy(1).await;
    let neighbour = Session::start();
    scene.hub(0).send(SetAdder(neighbour.address.clone().recipient())).await.unwrap();
    let adder = scene.hub(1).send(Show).await.unwrap().adder.unwrap();
    let paused = scene.session.pause();
    (1..=20).for_each(|number| proxy.do_send(mebibyte(number)));
    assert_eq!(in_time(adder.send(Add(1))).await, Ok(2));
    assert_eq!(scene.flock.nest(0).counters().await.lost_casts, 4);
    warnings.wait_for("its actor is too far behind").await;
    drop(paused);
    scene.session.hears(0..17).await;
    assert_eq!(in_time(proxy.send(mebibyte(17))).await, Ok(18));
}

#[simulated::test]
async fn the_queue_for_an_unreachable_nest_is_bounded() {
    let scene = Scene::with_inbox_bytes(1 << 20).await;
    let proxy = scene.proxy(1).await;
    scene.flock.partition(&[0], &[1, 2]);
    eventually(async || scene.flock.nest(1).nests().await.len() == 2).await;
    (0..46).for_each(|number| proxy.do_send(mebibyte(number)));
    assert_eq!(scene.flock.nest(1).counters().await.lost_casts, 6);
    assert_eq!(in_time(proxy.send(line(0))).await, Err(MailboxError::Closed));
}

#[actix::test]
async fn each_thread_keeps_its_order_across_two_recipients_of_one_actor() {
    const EACH: u64 = 10_000;
    let scene = Scene::new().await;
    scene.hub(0).send(SetAdder(scene.session.address.clone().recipient())).await.unwrap();
    let adder = &scene.hub(1).send(Show).await.unwrap().adder.unwrap();
    let lines = &scene.subscribers(1).await.remove(0);
    std::thread::scope(|threads| {
        for thread in 0..4 {
            threads.spawn(move || {
                for number in (thread * EACH..(thread + 1) * EACH).step_by(2) {
                    lines.do_send(line(number));
                    adder.do_send(Add(number + 1));
                }
            });
        }
    });
    in_time(lines.send(line(4 * EACH))).await.unwrap();
    let mut heard = scene.session.heard();
    heard.sort_by_key(|number| number / EACH);
    assert!(heard.into_iter().eq(0..=4 * EACH));
}

#[actix::test]
async fn an_actor_that_outlives_its_nest_handles_all_that_is_in_its_mailbox() {
    let mut flock = TestFlock::new(1).await;
    let session = Session::start();
    let paused = session.pause();
    let group = flock.nest(0).group("sessions").unwrap();
    group.join(session.recipient()).unwrap();
    [line(0), mebibyte(1), line(2)].into_iter().for_each(|message| group.broadcast(message));
    flock.kill(0).await;
    drop(paused);
    session.hears(0..3).await;
}

#[simulated::test]
async fn a_heal_keeps_the_recipients_of_the_only_side_that_has_changed() {
    let scene = Scene::new().await;
    let (name, _) = start_on::<Hub>(&scene.flock, 2, || ()).await;
    let hub = scene.flock.nest(0).bird::<Hub>(&name).unwrap();
    scene.flock.partition(&[0, 1], &[2]);
    eventually(async || scene.flock.nest(0).nests().await.len() == 2).await;
    eventually(async || hub.send(Subscribe(scene.session.recipient())).await.is_ok()).await;
    scene.flock.heal();
    scene.flock.agree().await;
    scene.flock.one_life_each(2, PATIENCE).await;
    hub.send(Publish(0..3)).deadline(PATIENCE).await.unwrap();
    scene.session.hears(0..3).await;
}
