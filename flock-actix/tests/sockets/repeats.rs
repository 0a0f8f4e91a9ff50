//! A command that comes again takes effect at most once, although its function doesn't use the key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::{Actor, Context, Handler, Message};
use flock_actix::birds::ById;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::testing::TestFlock;
use flock_actix::web::{Command, HttpResult, Socket};
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::bench::open;
use crate::client::Client;
use crate::desk::{Desk, DeskCalls as _, socket};

/// Isn't durable.
struct Tally {
    total: u64,
    _feed: Feed<Self>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Add(u64);

bird!(Tally as "tally" { Add });

impl Actor for Tally {
    type Context = Context<Self>;
}

impl Bird for Tally {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { total: 0, _feed: bird.feed()? })
    }
}

impl ById for Tally {
    const PREFIX: &str = "tally-";
}

impl Publishes for Tally {
    type Event = ();
    type Presence = ();
}

impl Handler<Add> for Tally {
    type Result = u64;

    fn handle(&mut self, Add(amount): Add, _: &mut Context<Self>) -> u64 {
        self.total += amount;
        self.total
    }
}

async fn flock() -> TestFlock {
    TestFlock::with(2, |nest| nest.species::<Desk>().species::<Tally>()).await
}

fn desk(flock: &TestFlock, nest: usize) -> BirdRef<Desk> {
    flock.nest(nest).by_id(1).unwrap()
}

async fn added(flock: &TestFlock) -> Vec<String> {
    desk(flock, 0).enter(String::new()).await.unwrap().unwrap()
}

async fn total(flock: &TestFlock, nest: usize) -> u64 {
    flock.nest(nest).by_id::<Tally>(1).unwrap().send(Add(0)).await.unwrap()
}

async fn send<B: 'static>(socket: Socket<B>, age: u64, body: &Value) -> Client {
    let mut client = open(socket).await;
    client.hello().await;
    client.send(json!({ "command": { "id": "a", "age": age, "body": body } })).await;
    client
}

/// Returns the answer to the next command, or the status of its error.
async fn outcome(client: &mut Client) -> Result<Value, u64> {
    loop {
        if let Some(ack) = client.next().await.get("ack") {
            return ack.get("ok").cloned().ok_or_else(|| ack["error"]["status"].as_u64().unwrap());
        }
    }
}

/// Sends one command to nest 0, and again to nest 1, as a client does that has missed the answer.
async fn twice<B: 'static>(
    socket_on: impl Fn(usize) -> Socket<B>,
    body: Value,
) -> [Result<Value, u64>; 2] {
    let first = outcome(&mut send(socket_on(0), 0, &body).await).await;
    [first, outcome(&mut send(socket_on(1), 300, &body).await).await]
}

#[simulated::test]
async fn each_call_of_a_command_to_a_durable_bird_takes_effect_once_and_in_order() {
    let flock = flock().await;
    let add = async |Command { bird, key, .. }: Command<Desk, ()>| {
        let before = bird.enter(String::new()).await?.unwrap().len();
        bird.add("tea".into()).await?;
        bird.add("by hand".into()).once(key).await?;
        let calls = ["tea", "cake"].map(|text| bird.add(text.into()).at_once());
        let [tea, cake] = calls;
        Ok([before, cake.await?, tea.await?])
    };
    let outcomes = twice(|nest| socket(&desk(&flock, nest), "ada").commands(add), json!(())).await;
    assert_eq!(outcomes, [Ok(json!([0, 4, 3])), Ok(json!([0, 4, 3]))]);
    assert_eq!(added(&flock).await, ["tea", "by hand", "tea", "cake"]);
}

#[simulated::test]
async fn a_plain_call_of_a_command_waits_for_the_store_and_takes_effect_once() {
    let flock = flock().await;
    let add = async |Command { bird, .. }: Command<Desk, ()>| Ok(bird.add("tea".into()).await?);
    let mut ada = open(socket(&desk(&flock, 0), "ada").commands(add)).await;
    ada.hello().await;
    ada.next().await;
    flock.store().set_away(true);
    ada.command(1, json!(())).await;
    ada.gets_nothing_for(Duration::from_secs(40)).await;
    flock.store().set_away(false);
    assert_eq!(outcome(&mut ada).await, Ok(json!(1)));
    assert_eq!(added(&flock).await, ["tea"]);
}

#[simulated::test]
async fn a_repeat_that_makes_another_call_stops_there_and_is_reported_as_unknown() {
    let flock = flock().await;
    let socket_on = |nest| {
        let add = move |Command { bird, .. }: Command<Desk, ()>| async move {
            let _ = bird.add(format!("by nest {nest}")).await;
            if nest == 1 {
                let _ = bird.add("further".into()).await;
            }
            Ok(())
        };
        socket(&desk(&flock, nest), "ada").commands(add)
    };
    assert_eq!(twice(socket_on, json!(())).await, [Ok(json!(())), Err(504)]);
    assert_eq!(added(&flock).await, ["by nest 0"]);
}

async fn count(Command { flock, body, key, .. }: Command<Desk, String>) -> HttpResult<()> {
    let tally = flock.by_id::<Tally>(1)?;
    match &*body {
        "cast" => tally.do_send(Add(1)),
        "try" => _ = tally.try_send(Add(1)),
        "call" => _ = tally.send(Add(1)).await?,
        _ => {
            key.not_needed();
            tally.send(Add(1)).await?;
        }
    }
    Ok(())
}

#[simulated::test]
async fn a_message_that_can_have_no_key_is_sent_again_only_if_the_command_allows_it() {
    for (way, is_repeated) in [("cast", false), ("try", false), ("call", false), ("allowed", true)]
    {
        let flock = flock().await;
        let socket_on = |nest| socket(&desk(&flock, nest), "ada").commands(count);
        let second = if is_repeated { Ok(json!(())) } else { Err(504) };
        assert_eq!(twice(socket_on, json!(way)).await, [Ok(json!(())), second], "{way}");
        total(&flock, 0).await;
        assert_eq!(total(&flock, 1).await, 1 + u64::from(is_repeated), "{way}");
    }
}

#[simulated::test]
async fn a_command_for_a_bird_that_is_not_durable_never_runs_again() {
    let flock = flock().await;
    let runs = Arc::new(AtomicU64::new(0));
    let socket_on = |nest| {
        let runs = runs.clone();
        let run = move |_: Command<Tally, ()>| {
            std::future::ready(Ok(runs.fetch_add(1, Ordering::Relaxed)))
        };
        flock.nest(nest).by_id::<Tally>(1).unwrap().follow(Add(0)).socket("ada").commands(run)
    };
    assert_eq!(twice(socket_on, json!(())).await, [Ok(json!(0)), Err(504)]);
    assert_eq!(runs.load(Ordering::Relaxed), 1);
}
