//! The actix `Recipient` that follows a bird, and `try_send`.

use std::collections::HashSet;

use actix::prelude::*;
use flock_actix::BirdRef;
use flock_actix::calls::CallError;
use flock_actix::in_memory::Migrate;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use serde::{Deserialize, Serialize};

use super::trial::{name_on_first, start_on_first};
use crate::common::*;
use crate::gated::{Atomic, Gated, Now, open, reached};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Adders(#[serde(with = "flock_actix::recipient")] HashSet<Recipient<Add>>);

#[derive(Clone, Hatch, Serialize, Deserialize, Migrate)]
struct Hub(#[hatch(default)] Adders);

#[species("hub", id = u64, in_memory, migrates)]
impl Hub {
    /// Returns all recipients so far.
    pub(crate) fn subscribe(&mut self, adders: Adders) -> Adders {
        self.0.0.extend(adders.0);
        self.0.clone()
    }

    pub(crate) fn add(&self, amount: u64) {
        self.0.0.iter().for_each(|adder| adder.do_send(Add(amount)));
    }
}

#[simulated::test]
async fn a_birds_recipient_is_equal_on_a_nest_and_outlasts_the_nest_that_has_sent_it() {
    let flock = TestFlock::with(3, |nest| nest.species::<Hub>().species::<Counter>()).await;
    let (robin, _) = start_on::<Counter>(&flock, 2, || 0).await;
    let recipient =
        |nest: usize, name: &str| Recipient::<Add>::from(counter(flock.nest(nest), name));
    let hub = name_on_first::<Hub>(&flock, "hub");
    for nest in 0..3 {
        let sent = HashSet::from([recipient(nest, &robin)]);
        let hub = flock.nest(nest).bird::<Hub>(&hub).unwrap();
        assert_eq!(hub.subscribe(Adders(sent.clone())).await.unwrap().0, sent);
    }
    let kept = recipient(0, &robin);
    // Enough for the nest to remove the proxies that nobody holds.
    assert!(names("other", 200).iter().all(|other| recipient(0, other) != kept));
    assert_eq!((recipient(0, &robin), kept.send(Add(1)).await), (kept.clone(), Ok(1)));

    flock.nest(0).leave().await.unwrap();
    flock.nest(1).bird::<Hub>(&hub).unwrap().add(10).await.unwrap();
    wait_until("it arrives", async || recipient(1, &robin).send(Add(0)).await == Ok(11)).await;
    let log = Warnings::install();
    [kept, recipient(0, "wren")].iter().for_each(|of_left_nest| of_left_nest.do_send(Add(1)));
    for bird in [robin.as_str(), "wren"] {
        log.wait_for(&format!("dropped a cast to {bird}: {}", CallError::Leaving)).await;
    }
}

#[simulated::test(virtual_only)]
async fn a_call_through_a_birds_recipient_outwaits_the_usual_deadline_and_a_failure_is_logged() {
    let log = Warnings::install();
    let flock = TestFlock::with(2, |nest| nest.species::<Gated>()).await;
    let bird = start_on_first::<Gated>(&flock, "gated", ()).await;
    bird.do_send(Atomic("recipient".into()));
    let answer = Recipient::<Now>::from(bird).send(Now);
    tokio::time::sleep(PATIENCE).await;
    open("recipient");
    assert!(answer.await.is_ok());

    let nobody = Recipient::<Add>::from(counter(flock.nest(1), "no-such-adder"));
    assert_eq!(nobody.send(Add(1)).await, Err(MailboxError::Closed));
    log.wait_for("a call to no-such-adder has ended as `Closed`: no bird of this name").await;
}

#[actix::test]
async fn threads_that_share_a_birds_recipient_lose_nothing() {
    let flock = counters(2).await;
    let robin = start_on_first::<Counter>(&flock, "robin", 0).await;
    let recipient = Recipient::<Add>::from(robin.clone());
    std::thread::scope(|threads| {
        for _ in 0..4 {
            threads.spawn(|| (0..200).for_each(|_| recipient.do_send(Add(1))));
        }
    });
    wait_until("all arrive", async || robin.send(Add(0)).await == Ok(800)).await;
}

#[simulated::test]
async fn try_send_returns_the_message_if_the_mailbox_is_full_or_the_nest_has_ended() {
    let flock = TestFlock::with(1, |nest| nest.species::<Gated>().inbox_bytes(50_000)).await;
    let bird: BirdRef<Gated> = flock.nest(0).start("gated", ()).await.unwrap();
    bird.send(Now).await.unwrap();
    bird.try_send(Atomic("try_send".into())).unwrap();
    reached("try_send").await;
    assert!((100..5000).contains(&(0..5000).filter(|_| bird.try_send(Now).is_ok()).count()));
    let refused = bird.try_send(Atomic("one too many".into()));
    assert!(matches!(refused, Err(SendError::Full(Atomic(text))) if text == "one too many"));
    open("try_send");
    wait_until("there is room", async || bird.try_send(Now).is_ok()).await;
    assert_eq!(flock.nest(0).counters().await.lost_casts, 0);

    flock.nest(0).leave().await.unwrap();
    assert!(matches!(bird.try_send(Now), Err(SendError::Closed(Now))));
}
