//! Rolling deploys from `bird!` to `#[species]`, and from one build's methods to another's.

use std::collections::BTreeMap;

use actix::prelude::*;
use flock_actix::birds::{ById, Gone, Hears};
use flock_actix::calls::CallError;
use flock_actix::reminders::{Due, Reminder, Retry};
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::testing::TestClock;
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatch, Hatching, Stored, bird, species};
use serde::{Deserialize, Serialize};

use crate::bench::*;

/// The old build can't hatch these two, so their messages wait. The new build refuses the second.
const LATE: u64 = 98;
const GONE: u64 = 99;

/// Sets two reminders, and sends to [`LATE`] and [`GONE`].
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Prepare;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Note(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct AddUp {
    amount: u64,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Times(u64);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "BTreeMap<String, u64>")]
struct Notes;

/// A number, and how often each note was taken.
struct Before(Stored<u64>, StoredMap<String, u64>, Flock);

bird!(Before as "pad", durable {
    Prepare, Note, AddUp, Times, Notes, Reminder, Undelivered<Note>,
    flock_actix::reminders::Due<(std::string::String, Vec<Option<[u8; 2]>>)>,
});

impl Actor for Before {
    type Context = Context<Self>;
}

impl ById for Before {
    const PREFIX: &str = "pad-";
}

impl Bird for Before {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < LATE, "not in this build");
        Ok(Self(bird.state()?, bird.map()?, bird.flock()))
    }
}

macro_rules! handlers {
    ($(|$pad:pat_param, $argument:pat_param| $message:ty => $body:expr;)*) => {
        $(impl Handler<$message> for Before {
            type Result = MessageResult<$message>;

            fn handle(&mut self, $argument: $message, _: &mut Context<Self>) -> Self::Result {
                let handle = |$pad: &mut Self| $body;
                MessageResult(handle(self))
            }
        })*
    };
}

type Value = (String, Vec<Option<[u8; 2]>>);

handlers! {
    |pad, _| Prepare => {
        pad.0.remind("plain", HOUR / 60).unwrap();
        pad.0.remind_with::<Value>("with value", HOUR / 60, &("due".into(), vec![None])).unwrap();
        for to in [LATE, GONE] {
            pad.0.send(&pad.2.by_id::<Self>(to).unwrap(), Note("letter".into())).unwrap();
        }
    };
    |pad, Note(text)| Note => count(&mut pad.1, text);
    |pad, AddUp { amount }| AddUp => change(&mut pad.0, |total| total + amount);
    |pad, Times(factor)| Times => change(&mut pad.0, |total| total * factor);
    |pad, _| Notes => pad.1.read().clone();
    |_, _| Reminder => ();
    |_, _| Undelivered<Note> => ();
    |_, _| Due<Value> => Ok::<_, Retry>(());
}

fn count(notes: &mut StoredMap<String, u64>, text: String) {
    let times = notes.read().get(&text).map_or(1, |times| times + 1);
    notes.insert(text, times);
}

fn change(number: &mut Stored<u64>, by: impl Fn(u64) -> u64) -> u64 {
    let mut number = number.write();
    *number = by(*number);
    *number
}

#[derive(Hatch)]
struct After(Stored<u64>, StoredMap<String, u64>);

#[species("pad", id = u64)]
impl After {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id != GONE, Gone);
        Self::fill(id, bird)
    }

    fn take_note(&mut self, #[message] Note(text): Note) {
        count(&mut self.1, text);
    }

    fn add_up(&mut self, amount: u64) -> u64 {
        change(&mut self.0, |total| total + amount)
    }

    #[message(name = "Times", transparent)]
    fn multiply(&mut self, factor: u64) -> u64 {
        change(&mut self.0, |total| total * factor)
    }

    fn notes(&self) -> BTreeMap<String, u64> {
        self.1.read().clone()
    }

    fn ring(&mut self, reminder: Reminder) {
        count(&mut self.1, reminder.name);
    }

    fn due(
        &mut self,
        due: flock_actix::reminders::Due<(std::string::String, Vec<Option<[u8; 2]>>)>,
    ) {
        count(&mut self.1, due.value.0);
    }

    fn returned(&mut self, back: Undelivered<Note>) {
        count(&mut self.1, format!("returned {}", back.message.0));
    }
}

fn nest<B: Bird>(name: &str, store: &Valve) -> Builder {
    Flock::builder("test").name(name).store(store.clone()).species::<B>()
}

fn pad<B: ById<Args = u64>>(nest: &Flock, id: u64) -> BirdRef<B> {
    nest.by_id::<B>(id).unwrap()
}

fn each_once<const N: usize>(notes: [&str; N]) -> Result<BTreeMap<String, u64>, CallError> {
    Ok(notes.map(|note| (note.to_owned(), 1)).into())
}

#[simulated::test]
async fn nests_with_handlers_and_with_methods_call_each_other_and_share_their_keys() {
    let store = Valve::default();
    let old = nest::<Before>("old", &store).join().await.unwrap();
    let new = nest::<After>("new", &store).join().await.unwrap();
    let home = |id| old.nest_for::<Before>(&format!("pad-{id}"), &[]);
    let find = |nest| (0..LATE).find(|id| home(*id).is_ok_and(|name| name.as_str() == nest));
    eventually(async || find("new").is_some()).await;
    let ids = ["old", "new"].map(|nest| find(nest).unwrap());
    // A key's digest covers the wire name and the value, so a difference would be `KeyReused`.
    let repeat = async |pad: BirdRef<After>| {
        assert_eq!(pad.notes().once("unit").await, each_once([]));
        assert_eq!(pad.add_up(2).once("fields").await, Ok(2));
        assert_eq!(pad.multiply(3).once("newtype").await, Ok(6));
        assert_eq!(pad.take_note(Note("kept".into())).once("existing").await, Ok(()));
        assert_eq!(pad.notes().deadline(PATIENCE).await, each_once(["kept"]));
        assert_eq!(
            (pad.add_up(0).deadline(PATIENCE).await, pad.multiply(1).deadline(PATIENCE).await),
            (Ok(6), Ok(6))
        );
    };
    for id in ids {
        let before = pad::<Before>(&old, id);
        before.send(Notes).once("unit").await.unwrap();
        before.send(AddUp { amount: 2 }).once("fields").await.unwrap();
        before.send(Times(3)).once("newtype").await.unwrap();
        before.send(Note("kept".into())).once("existing").await.unwrap();
        repeat(pad(&new, id)).await;
    }
    old.leave().await.unwrap();
    repeat(pad(&new, ids[0])).await;
}

#[simulated::test]
async fn methods_get_the_reminders_and_messages_that_handlers_have_left_waiting() {
    assert_eq!(<After as Hears<Due<Value>>>::NAME, <Before as Hears<Due<Value>>>::NAME);
    let (store, clock) = (Valve::default(), TestClock::default());
    let old = nest::<Before>("old", &store).join().await.unwrap();
    pad::<Before>(&old, 1).send(Prepare).deadline(PATIENCE).await.unwrap();
    let new = nest::<After>("new", &store).clock(&clock).join().await.unwrap();
    old.leave().await.unwrap();
    let (sender, receiver) = (pad::<After>(&new, 1), pad::<After>(&new, LATE));
    eventually(async || receiver.notes().await == each_once(["letter"])).await;
    clock.set_ahead(HOUR / 30);
    eventually(async || sender.notes().await == each_once(["due", "plain", "returned letter"]))
        .await;
}

#[derive(Hatch)]
struct Later;

#[species("pad", id = u64)]
impl Later {
    #[message(alias = "AddUp")]
    fn increase(&self, #[serde(alias = "amount")] by: u64, #[serde(default)] more: u64) -> u64 {
        by + more
    }

    fn notes(&self, only: Option<String>) -> BTreeMap<String, u64> {
        [(only.unwrap_or_else(|| "all".into()), 1)].into()
    }
}

#[derive(Hatch)]
struct Ignoring;

#[species("pad", id = u64)]
impl Ignoring {
    fn add_up(&self, _amount: u64) -> u64 {
        0
    }
}

#[simulated::test]
async fn a_method_can_change_its_names_and_gain_arguments() {
    // A call with a key is encoded, so a reference of another build's type works on the same nest.
    let later = nest::<Later>("later", &Valve::default()).local().await.unwrap();
    assert_eq!(pad::<After>(&later, 1).add_up(2).once("a").await, Ok(2));
    assert_eq!(pad::<After>(&later, 1).notes().once("b").await, each_once(["all"]));
    assert_eq!(pad::<Later>(&later, 1).increase(2, 3).once("c").await, Ok(5));

    let earlier = nest::<After>("earlier", &Valve::default()).local().await.unwrap();
    assert_eq!(pad::<Later>(&earlier, 1).notes(Some("x".into())).once("a").await, each_once([]));
    assert_eq!(pad::<Ignoring>(&earlier, 1).add_up(4).once("b").await, Ok(4));
}
