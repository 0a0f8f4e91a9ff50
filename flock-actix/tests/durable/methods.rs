//! Methods are messages: what `#[species]` and `#[derive(Hatch)]` write.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{BirdName, Ending, Gone, NameError};
use flock_actix::calls::CallError;
use flock_actix::feeds::{Feed, Follow, Publishes};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::reminders::{Due, Reminder, Reminders, Retry};
use flock_actix::requests::RequestError;
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::store::Capabilities;
use flock_actix::turmoil;
use flock_actix::watching::Event;
use flock_actix::{
    Bird, BirdRef, Call, Cast, Flock, Hatch, Hatching, MethodError, Stored, from_flock_errors,
    species,
};
use serde::{Deserialize, Serialize};

use crate::bench::*;

#[derive(Hatch)]
struct Jar {
    #[hatch(id)]
    id: u64,
    coins: Stored<u64>,
    notes: StoredMap<u8, String>,
    #[hatch(map = "marks")]
    marks: StoredMap<u8, bool>,
    feed: Feed<Self>,
    name: BirdName,
    #[hatch(data)]
    diary: Diary,
    #[hatch(default)]
    rings: u8,
}

impl Publishes for Jar {
    type Event = u64;
    type Presence = ();
}

/// Private, and without `MessageResponse`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct JarLabel(u64, String, Vec<String>, Vec<bool>);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum JarError {
    Empty,
    Flock(MethodError),
}
from_flock_errors!(JarError::Flock);

type Outcome = Result<(), JarError>;

/// Has neither `Display` nor `Debug`.
struct Mute;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct ThroughMailbox;

#[species("jar", id = u64, prefix = "jar/", handlers(ThroughMailbox as "mailbox"))]
#[allow(unreachable_pub, reason = "users write `pub fn` for private types")]
impl Jar {
    const SHOWS_STATE: bool = false;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < 100, Gone);
        Self::fill(id, bird)
    }

    fn started(&mut self, _: &mut Context<Self>) {
        self.diary.note("hook: started");
    }

    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {
        self.diary.note("hook: will end");
    }

    pub fn add(&mut self, coins: u64) {
        *self.coins.write() += coins;
        self.feed.publish(&coins);
    }

    pub fn get(&self) -> u64 {
        *self.coins.read()
    }

    #[cfg(not(test))]
    pub fn get(&self) -> Missing {}

    pub fn label(&mut self, at: u8, _: &mut Context<Self>, r#type: String) -> JarLabel {
        self.notes.insert(at, r#type);
        self.marks.insert(at, at > 1);
        let notes = self.notes.read().values().cloned().collect();
        JarLabel(
            self.id,
            self.name.to_string(),
            notes,
            self.marks.read().values().copied().collect(),
        )
    }

    pub fn give(&mut self, to: BirdRef<Self>, coins: u64) -> Outcome {
        self.coins.send(&to, JarAddMessage { coins })?;
        *self.coins.write() = self.get().checked_sub(coins).ok_or(JarError::Empty)?;
        Ok(())
    }

    fn returned(&mut self, back: Undelivered<JarAddMessage>) {
        self.add(back.message.coins);
    }

    pub fn ring_now(&mut self, name: String) -> Outcome {
        *self.coins.write() += 1;
        Ok(self.coins.remind(&name, Duration::ZERO)?)
    }

    fn ring(&mut self, _: Reminder) -> Outcome {
        self.add(10);
        self.rings += 1;
        if self.rings == 1 { Err(JarError::Empty) } else { Ok(()) }
    }
}

impl Handler<ThroughMailbox> for Jar {
    type Result = ResponseFuture<u64>;

    fn handle(&mut self, _: ThroughMailbox, ctx: &mut Context<Self>) -> Self::Result {
        let answer = ctx.address().send(JarGetMessage {});
        Box::pin(async { answer.await.unwrap() })
    }
}

async fn jars(nests: usize) -> Bench {
    Bench::with(nests, |nest| nest.species::<Jar>()).await
}

fn jar(bench: &Bench, nest: usize, id: u64) -> BirdRef<Jar> {
    bench.nest(nest).by_id::<Jar>(id).unwrap()
}

#[simulated::test]
async fn the_message_of_a_method_takes_every_way_to_a_bird() {
    let bench = jars(2).await;
    for nest in 0..2 {
        let (jar, router) = (jar(&bench, nest, 1), bench.nest(nest).router());
        let before = jar.get().fresh().deadline(PATIENCE).await.unwrap();
        let mut feed = jar.follow(JarGetMessage {}).await.unwrap();
        assert!(
            matches!(feed.next().await, Some(Follow::Start { snapshot, .. }) if snapshot == before)
        );
        router.do_send(Cast::new(&jar, JarAddMessage { coins: 1 }));
        assert_eq!(router.send(Call::new(&jar, JarGetMessage {})).await, Ok(Ok(before + 1)));
        assert_eq!(feed.next().await, Some(Follow::Event(1.into())));
        jar.add(10).once("key").await.unwrap();
    }
    assert_eq!(jar(&bench, 0, 1).send(ThroughMailbox).deadline(PATIENCE).await, Ok(12));
}

#[simulated::test]
async fn fields_are_filled_again_after_a_restart() {
    let mut bench = jars(1).await;
    jar(&bench, 0, 7).label(1, "one".into()).deadline(PATIENCE).await.unwrap();
    bench.flock.restart_all().await;
    let label = JarLabel(7, "jar/7".into(), vec!["one".into(), "two".into()], vec![false, true]);
    assert_eq!(jar(&bench, 0, 7).label(2, "two".into()).deadline(PATIENCE).await, Ok(label));
}

#[test]
fn a_species_declares_its_named_maps_even_with_its_own_hatch() {
    fn needs<B: Bird>() -> Capabilities {
        B::NEEDS
    }
    assert_eq!([needs::<Jar>(), needs::<Tally>()], [Capabilities::NAMED_MAPS, Capabilities::NONE]);
}

#[simulated::test]
async fn hooks_and_hatch_stand_among_the_methods() {
    let bench = jars(1).await;
    assert_eq!(jar(&bench, 0, 100).get().deadline(PATIENCE).await, Err(CallError::NoSuchBird));
    assert!(CallError::NoSuchBird.to_string().contains("its `hatch` says that it is gone"));
    jar(&bench, 0, 1).add(1).deadline(PATIENCE).await.unwrap();
    bench.nest(0).stop("jar/1").await.unwrap();
    assert_eq!(bench.diary.lines("hook"), ["hook: started", "hook: will end"]);
    const { assert!(!<Jar as Bird>::SHOWS_STATE) };
}

#[simulated::test]
async fn a_message_goes_through_the_outbox_or_returns_to_a_method() {
    let bench = jars(1).await;
    let [payer, payee, nobody] = [1, 2, 100].map(|id| jar(&bench, 0, id));
    payer.add(10).deadline(PATIENCE).await.unwrap();
    assert_eq!(payer.give(payee.clone(), 3).deadline(PATIENCE).await, Ok(Ok(())));
    assert_eq!(payer.give(nobody, 5).deadline(PATIENCE).await, Ok(Ok(())));
    eventually(async || (payer.get().await, payee.get().await) == (Ok(7), Ok(3))).await;
}

#[simulated::test]
async fn an_error_of_flock_reaches_the_caller_with_its_source_and_undoes_the_turn() {
    let bench = jars(2).await;
    let text = format!("{}: {}", RequestError::BadName(NameError::Empty), NameError::Empty);
    for jar in [jar(&bench, 0, 1), jar(&bench, 1, 1)] {
        assert_eq!(
            jar.ring_now(String::new()).deadline(PATIENCE).await,
            Ok(Err(JarError::Flock(text.clone().into())))
        );
        assert_eq!(jar.get().deadline(PATIENCE).await, Ok(0));
    }
}

#[simulated::test]
async fn the_method_of_a_reminder_is_tried_again_after_an_error() {
    let bench = jars(1).await;
    let (jar, mut events) = (jar(&bench, 0, 1), bench.nest(0).events());
    assert_eq!(jar.ring_now("bell".into()).deadline(PATIENCE).await, Ok(Ok(())));
    until_told(&mut events, "Empty").await;
    eventually(async || jar.get().await == Ok(11)).await;
}

#[derive(Hatch)]
struct Tally(#[hatch(args)] u64, Reminders);

#[species("tally", args = u64, in_memory, migrates)]
impl Tally {
    fn get(&self) -> u64 {
        self.0
    }

    fn add_and_fail(&mut self) -> Result<(), MethodError> {
        self.0 += 1;
        Err("no".into())
    }

    fn arm(&self, kind: u8) {
        let reminder = self.1.remind(kind.to_string(), turmoil::now());
        let reminder = match kind {
            0 => reminder.with(&0_u8),
            1 => reminder.with(&0_u16),
            2 => reminder.with(&0_u32),
            _ => reminder.with(&0_u64),
        };
        actix::spawn(reminder.into_future());
    }

    fn with_display(&mut self, due: Due<u8>) -> anyhow::Result<()> {
        if due.attempt == 1 {
            return Err(anyhow::anyhow!("cause").context("failure"));
        }
        self.0 += 1;
        Ok(())
    }

    fn with_debug(&self, _: Due<u16>) -> Outcome {
        Err(JarError::Empty)
    }

    fn with_neither(&self, _: Due<u32>) -> Result<(), Mute> {
        Err(Mute)
    }

    fn with_retry(&self, _: Due<u64>) -> Result<(), Retry> {
        Err("later".into())
    }
}

impl Migrate for Tally {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.0
    }

    fn restore(_: u64, sum: Result<u64, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        Self::fill(sum?, bird)
    }
}

#[simulated::test]
async fn a_bird_without_a_store_has_methods_and_migrates() {
    let nest = |name: &str| Flock::builder("test").name(name).species::<Tally>();
    let first = nest("first").join().await.unwrap();
    let tally = first.start::<Tally>("tally", 40).await.unwrap();
    assert_eq!(tally.add_and_fail().deadline(PATIENCE).await, Ok(Err("no".into())));
    let seed = first.address().map(|address| address.to_string());
    let second = nest("second").seeds(seed).form_after(PATIENCE).join().await.unwrap();
    first.leave().await.unwrap();
    assert_eq!(second.bird::<Tally>("tally").unwrap().get().deadline(PATIENCE).await, Ok(41));
}

#[simulated::test]
async fn a_reminder_can_fail_with_any_error_and_reports_its_text() {
    let nest = Flock::builder("test").species::<Tally>().local().await.unwrap();
    let (tally, mut events) = (nest.start::<Tally>("tally", 0).await.unwrap(), nest.events());
    for (kind, text) in (0..).zip(["failure: cause", "Empty", "durable::methods::Mute", "later"]) {
        tally.arm(kind).deadline(PATIENCE).await.unwrap();
        until(
            &mut events,
            |event| matches!(event, Event::ReminderFailed { why, .. } if why == text),
        )
        .await;
    }
    eventually(async || tally.get().await == Ok(1)).await;
}
