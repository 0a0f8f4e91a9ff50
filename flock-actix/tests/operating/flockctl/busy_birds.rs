//! Patches and restores of birds whose handlers await.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::calls::CallError;
use flock_actix::reminders::Reminder;
use flock_actix::testing::MemoryStore;
use flock_actix::{BirdRef, Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::common::{HOUR, PATIENCE, in_time, wait_until};
use crate::flockctl::program::Ctl;
use crate::flockctl::users::without_species;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Steps {
    begun: u32,
    finished: u32,
    note: String,
}

/// What the handlers wait for, and how often an instance was told of its end.
#[derive(Clone)]
struct Bank {
    answers: Arc<Semaphore>,
    ends: Arc<Semaphore>,
}

impl Bank {
    fn new() -> Self {
        Self { answers: Arc::new(Semaphore::new(0)), ends: Arc::new(Semaphore::new(0)) }
    }
}

#[derive(Hatch)]
struct Checkout {
    steps: Stored<Steps>,
    #[hatch(data)]
    bank: Bank,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Pay;

#[species("checkout", id = u32, handlers(Pay, Reminder))]
impl Checkout {
    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {
        self.bank.ends.add_permits(1);
    }

    fn steps(&self) -> Steps {
        self.steps.read().clone()
    }

    fn wind(&mut self) {
        self.steps.remind("again", Duration::ZERO).unwrap();
    }
}

impl Handler<Pay> for Checkout {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Pay, _: &mut Context<Self>) -> Self::Result {
        self.steps.write().begun += 1;
        let answer = self.bank.answers.clone().acquire_owned().into_actor(self);
        Box::pin(answer.map(|answer, checkout, _| {
            answer.unwrap().forget();
            checkout.steps.write().finished += 1;
        }))
    }
}

/// Takes a while, and is due again at once.
impl Handler<Reminder> for Checkout {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) -> Self::Result {
        self.steps.write().begun += 1;
        let pause = tokio::time::sleep(Duration::from_millis(100)).into_actor(self);
        Box::pin(pause.map(|(), checkout, _| {
            checkout.steps.write().finished += 1;
            checkout.wind();
        }))
    }
}

fn checkouts(store: MemoryStore, bank: &Bank) -> Builder {
    without_species(store).data(bank.clone()).species::<Checkout>()
}

struct Scene {
    nest: Flock,
    bank: Bank,
    bird: BirdRef<Checkout>,
}

impl Scene {
    async fn new(configure: fn(Builder) -> Builder) -> Self {
        let bank = Bank::new();
        let nest = configure(checkouts(MemoryStore::new(), &bank)).local().await.unwrap();
        Self { bird: nest.by_id(1).unwrap(), nest, bank }
    }

    async fn steps(&self) -> (u32, u32, String) {
        let Steps { begun, finished, note } = self.bird.steps().deadline(PATIENCE).await.unwrap();
        (begun, finished, note)
    }

    /// Returns once the handler has begun.
    async fn pay(&self) -> tokio::task::JoinHandle<Result<(), CallError>> {
        let before = self.steps().await.0;
        let payment = tokio::spawn(self.bird.send(Pay).deadline(HOUR).into_future());
        wait_until("the payment has begun", async || self.steps().await.0 > before).await;
        payment
    }

    /// Runs flockctl during a payment, which ends once the bird has answered another call. Returns what that has seen.
    async fn during_a_payment(&self, command: String) -> (String, serde_json::Value) {
        let mut payment = self.pay().await;
        self.bank.ends.forget_permits(usize::MAX);
        let ctl = Ctl::of(&self.nest);
        let done = tokio::task::spawn_blocking(move || ctl.json(&command));
        tokio::select! {
            outcome = &mut payment => panic!("the payment was cut off: {outcome:?}"),
            end = in_time(self.bank.ends.acquire()) => end.unwrap().forget(),
        }
        let seen = self.steps().await.2;
        self.bank.answers.add_permits(1);
        assert_eq!(payment.await.unwrap(), Ok(()));
        (seen, done.await.unwrap())
    }
}

const PATCH: &str = r#"patch checkout-1 {"note":"new"} --reason T --yes"#;

#[tokio::test]
async fn a_patch_waits_for_a_handler_that_awaits_and_the_bird_answers_meanwhile() {
    let scene = Scene::new(|nest| nest.drain_timeout(PATIENCE)).await;
    assert_eq!(scene.during_a_payment(PATCH.into()).await.0, "");
    assert_eq!(scene.steps().await, (1, 1, "new".into()));
}

#[tokio::test]
async fn a_restore_waits_for_a_handler_that_awaits_and_keeps_its_changes_in_the_copy() {
    let scene = Scene::new(|nest| nest.drain_timeout(PATIENCE)).await;
    let ctl = Ctl::of(&scene.nest);
    let undo = |done: serde_json::Value| {
        format!("restore checkout-1 --yes --copy {}", done["undo"].as_str().unwrap())
    };
    scene.bank.answers.add_permits(1);
    scene.bird.send(Pay).await.unwrap();
    let (seen, restored) = scene.during_a_payment(undo(ctl.json(PATCH))).await;
    assert_eq!((seen, scene.steps().await), ("new".into(), (1, 1, String::new())));
    ctl.ok(&undo(restored));
    assert_eq!(scene.steps().await, (2, 2, "new".into()));
}

#[tokio::test]
async fn a_patch_that_waits_follows_its_bird_to_another_nest() {
    let (store, bank) = (MemoryStore::new(), Bank::new());
    let join = async || {
        let nest = checkouts(store.clone(), &bank).drain_timeout(PATIENCE);
        nest.bind("127.0.0.1:0").join().await.unwrap()
    };
    let [mut home, mut nest] = [join().await, join().await];
    nest.by_id::<Checkout>(1).unwrap().steps().deadline(PATIENCE).await.unwrap();
    if home.local_birds().await.is_empty() {
        std::mem::swap(&mut home, &mut nest);
    }
    let scene = Scene { bird: nest.by_id(1).unwrap(), nest, bank };
    let payment = scene.pay().await;
    let leave = async {
        scene.bank.ends.acquire().await.unwrap().forget();
        let answer = async { scene.bank.answers.add_permits(1) };
        tokio::join!(home.leave(), answer).0.unwrap();
    };
    let patch = scene.nest.patch(&scene.bird, r#"{"note": "new"}"#, "T", "key");
    assert_eq!(in_time(async { tokio::join!(patch, leave).0 }).await, Ok(true));
    assert_eq!((payment.await.unwrap(), scene.steps().await), (Ok(()), (1, 1, "new".into())));
}

#[tokio::test]
async fn a_patch_that_changes_nothing_leaves_the_instance_alone() {
    let scene = Scene::new(|nest| nest).await;
    let payment = scene.pay().await;
    let patch = async |json: &str| scene.nest.patch(&scene.bird, json, "T", json).await;
    assert_eq!(patch(r#"{"note": ""}"#).await, Ok(false));
    assert!(matches!(patch(r#"{"note": 1}"#).await, Err(CallError::NotDecodable(_))));
    assert_eq!(scene.bank.ends.available_permits(), 0);
    scene.bank.answers.add_permits(1);
    assert_eq!(payment.await.unwrap(), Ok(()));
}

#[tokio::test]
async fn a_patch_outlasts_the_drain_timeout_of_a_handler_that_never_ends() {
    // The drain takes as long as the deadline of a call.
    let scene = Scene::new(|nest| nest).await;
    let payment = scene.pay().await;
    Ctl::of(&scene.nest).ok(PATCH);
    assert_eq!(payment.await.unwrap(), Err(CallError::Interrupted));
    assert_eq!(scene.steps().await, (1, 0, "new".into()));
}

#[tokio::test]
async fn a_reminder_that_is_always_due_neither_starves_a_patch_nor_is_cut_off() {
    let scene = Scene::new(|nest| nest).await;
    scene.bird.wind().await.unwrap();
    for note in 0..5 {
        let json = format!(r#"{{"note": "{note}"}}"#);
        assert_eq!(scene.nest.patch(&scene.bird, &json, "T", &json).await, Ok(true));
    }
    let (begun, finished, _) = scene.steps().await;
    assert!(begun - finished <= 1, "{begun} have begun, and {finished} have finished");
    wait_until("the reminder goes on", async || scene.steps().await.1 > finished + 1).await;
}
