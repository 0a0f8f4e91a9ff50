//! `RelayBird`: a bird that keeps the recipients of plain actors, and is a member of a group.
//! This code runs in the nest under test.

use std::sync::{Mutex, OnceLock, PoisonError, mpsc};
use std::time::Duration;

use actix::{Actor, Context, Handler, Message, MessageResult, Recipient, System};
use anyhow::Context as _;
use flock_actix::groups::{BirdGroups, Group};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::{Bird, BirdRef, Flock, Hatching};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::protocol::{RelayCommand, Route};

const PATIENCE: Duration = Duration::from_secs(40);

const BIRD: &str = "relay";
const GROUP: &str = "listeners";

/// What this process's listener has got.
static HEARD: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// The answer is the nest that has handled it. A listener only notes a `Some`.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct Number(Option<u32>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Subscribe(#[serde(with = "flock_actix::recipient")] Recipient<Number>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Subscribers")]
struct GetSubscribers;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Crash;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Subscribers(#[serde(with = "flock_actix::recipient")] Vec<Recipient<Number>>);

struct Listener {
    nest: String,
}

impl Actor for Listener {
    type Context = Context<Self>;
}

impl Handler<Number> for Listener {
    type Result = String;

    fn handle(&mut self, Number(number): Number, _: &mut Context<Self>) -> String {
        HEARD.lock().unwrap_or_else(PoisonError::into_inner).extend(number);
        self.nest.clone()
    }
}

/// Starts this process's listener, unless it runs. It needs a thread, because the program has no `System`.
fn listener(flock: &Flock) -> Recipient<Number> {
    static LISTENER: OnceLock<Recipient<Number>> = OnceLock::new();
    let start = || {
        let listener = Listener { nest: flock.name().into() };
        let (sender, started) = mpsc::channel();
        std::thread::spawn(move || {
            let system = System::new();
            _ = sender.send(system.block_on(async { listener.start().recipient() }));
            system.run()
        });
        started.recv().expect("the listener starts")
    };
    LISTENER.get_or_init(start).clone()
}

pub(crate) struct RelayBird {
    subscribers: Subscribers,
    groups: BirdGroups,
    nest: String,
}

flock_actix::bird!(RelayBird as "relay", migrates { Number, Subscribe, GetSubscribers, Crash });

impl Actor for RelayBird {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.groups.join::<Number>(GROUP, ctx).expect("the group has room");
    }
}

impl Bird for RelayBird {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Self::restore((), Ok(Subscribers::default()), bird)
    }
}

impl Migrate for RelayBird {
    type Snapshot = Subscribers;

    fn snapshot(&mut self) -> Subscribers {
        self.subscribers.clone()
    }

    fn restore(
        (): (),
        subscribers: Result<Subscribers, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self { subscribers: subscribers?, groups: bird.groups(), nest: bird.nest().to_string() })
    }
}

impl Handler<Number> for RelayBird {
    type Result = String;

    fn handle(&mut self, number: Number, _: &mut Context<Self>) -> String {
        self.subscribers.0.iter().for_each(|subscriber| subscriber.do_send(number));
        self.nest.clone()
    }
}

impl Handler<Subscribe> for RelayBird {
    type Result = ();

    fn handle(&mut self, Subscribe(subscriber): Subscribe, _: &mut Context<Self>) {
        if !self.subscribers.0.contains(&subscriber) {
            self.subscribers.0.push(subscriber);
        }
    }
}

impl Handler<GetSubscribers> for RelayBird {
    type Result = MessageResult<GetSubscribers>;

    fn handle(&mut self, _: GetSubscribers, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.subscribers.clone())
    }
}

impl Handler<Crash> for RelayBird {
    type Result = ();

    fn handle(&mut self, _: Crash, _: &mut Context<Self>) {
        panic!("a crash on request");
    }
}

pub(crate) async fn answer(flock: &Flock, command: RelayCommand) -> Value {
    json!(execute(flock, command).await.map_err(|error| error.to_string()))
}

async fn execute(flock: &Flock, command: RelayCommand) -> anyhow::Result<Value> {
    let bird = flock.bird::<RelayBird>(BIRD)?;
    let group = flock.group::<Number>(GROUP)?;
    Ok(match command {
        RelayCommand::StartOn(label) => {
            flock.start::<RelayBird>(BIRD, ()).on(label).deadline(PATIENCE).await?;
            Value::Null
        }
        RelayCommand::Subscribe => {
            json!(bird.send(Subscribe(listener(flock))).deadline(PATIENCE).await?)
        }
        RelayCommand::CallSubscribers => {
            let mut nests = Vec::new();
            for subscriber in subscribers(&bird).await?.into_iter().filter(Recipient::connected) {
                nests.push(subscriber.send(Number(None)).timeout(PATIENCE).await?);
            }
            json!(nests)
        }
        RelayCommand::Join => json!(group.join(listener(flock))?),
        RelayCommand::Members => {
            let members = group.members().deadline(PATIENCE).await?;
            json!(Vec::from_iter(members.iter().map(|member| (member.nest(), member.bird()))))
        }
        RelayCommand::Cast(route, numbers) => {
            json!(cast(&bird, &group, route, numbers.map(|number| Number(Some(number)))).await?)
        }
        RelayCommand::CallAll(number) => {
            let all = group.call_all(Number(Some(number))).deadline(PATIENCE).await?;
            anyhow::ensure!(all.silent_nests.is_empty(), "{all:?}");
            json!(all.members.into_iter().map(|(_, nest)| nest).collect::<Result<Vec<_>, _>>()?)
        }
        RelayCommand::CallOne(number) => {
            json!(group.call_one(Number(Some(number))).deadline(PATIENCE).await?)
        }
        RelayCommand::TakeHeard => {
            json!(std::mem::take(&mut *HEARD.lock().unwrap_or_else(PoisonError::into_inner)))
        }
        RelayCommand::Crash => {
            let mut losses = flock.losses(BIRD)?;
            subscribers(&bird).await?;
            bird.do_send(Crash);
            let loss = tokio::time::timeout(PATIENCE, losses.next()).await?;
            json!(format!("{:?}", loss.context("the nest is shut down")?))
        }
    })
}

async fn subscribers(bird: &BirdRef<RelayBird>) -> anyhow::Result<Vec<Recipient<Number>>> {
    Ok(bird.send(GetSubscribers).deadline(PATIENCE).await?.0)
}

async fn cast(
    bird: &BirdRef<RelayBird>,
    group: &Group<Number>,
    route: Route,
    numbers: impl Iterator<Item = Number> + Clone,
) -> anyhow::Result<()> {
    match route {
        Route::Bird => numbers.for_each(|number| bird.do_send(number)),
        Route::Subscribers => {
            for subscriber in subscribers(bird).await? {
                numbers.clone().for_each(|number| subscriber.do_send(number));
            }
        }
        Route::Group => numbers.for_each(|number| group.broadcast(number)),
        Route::Members => {
            for member in group.members().deadline(PATIENCE).await? {
                numbers.clone().for_each(|number| member.do_send(number));
            }
        }
    }
    Ok(())
}
