//! A command that comes again takes effect at most once, although its function doesn't use the key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::{Actor, Context, Handler, Message, MessageResult, Recipient, ResponseFuture};
use flock_actix::birds::ById;
use flock_actix::calls::BirdRecipient;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::testing::TestFlock;
use flock_actix::web::{Command, HttpResult, Socket};
use flock_actix::{Bird, BirdRef, Call, Cast, Hatch, Hatching, Stored, bird, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::bench::open;
use crate::client::Client;
use crate::desk::{Desk, DeskAddMessage, DeskCalls as _, socket};

/// Isn't durable.
struct Tally {
    total: u64,
    _feed: Feed<Self>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Add(u64);

/// The answer has been decoded, so it doesn't know its bird's type.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "BirdRecipient<Add>")]
struct Echo(BirdRecipient<Add>);

bird!(Tally as "tally" { Add, Echo });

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

impl Handler<Echo> for Tally {
    type Result = MessageResult<Echo>;

    fn handle(&mut self, Echo(recipient): Echo, _: &mut Context<Self>) -> Self::Result {
        MessageResult(recipient)
    }
}

#[derive(Hatch)]
struct Gate {
    openings: Stored<u32>,
    #[hatch(default)]
    waiting: Vec<oneshot::Sender<()>>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Wait;

#[species("gate", id = u64, handlers(Wait))]
impl Gate {
    fn open(&mut self) {
        *self.openings.write() += 1;
        self.waiting.clear();
    }
}

impl Handler<Wait> for Gate {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: Wait, _: &mut Context<Self>) -> Self::Result {
        let (waiter, opened) = oneshot::channel();
        self.waiting.push(waiter);
        Box::pin(async { _ = opened.await })
    }
}

async fn flock() -> TestFlock {
    TestFlock::with(2, |nest| nest.species::<Desk>().species::<Tally>().species::<Gate>()).await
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
async fn a_fresh_call_of_a_command_takes_effect_once() {
    let flock = flock().await;
    let add =
        async |Command { bird, .. }: Command<Desk, ()>| Ok(bird.add("tea".into()).fresh().await?);
    let outcomes = twice(|nest| socket(&desk(&flock, nest), "ada").commands(add), json!(())).await;
    assert_eq!(outcomes, [Ok(json!(1)), Ok(json!(1))]);
}

#[simulated::test]
async fn a_cast_of_a_command_stays_behind_its_calls() {
    let flock = flock().await;
    let add = async |Command { bird, .. }: Command<Desk, ()>| {
        let [tea, cake] = ["tea", "cake"].map(|text| bird.add(text.into()).at_once());
        bird.do_send(DeskAddMessage { text: "bill".into() });
        Ok([tea.await?, cake.await?])
    };
    let mut ada = send(socket(&desk(&flock, 0), "ada").commands(add), 0, &json!(())).await;
    assert_eq!(outcome(&mut ada).await, Ok(json!([1, 2])));
    assert_eq!(added(&flock).await, ["tea", "cake", "bill"]);
}

#[simulated::test(virtual_only)]
async fn a_call_of_a_command_does_not_wait_for_the_answers_to_earlier_ones() {
    let pass = async |Command { flock, body: gives_up, .. }: Command<Desk, bool>| {
        let gate = flock.by_id::<Gate>(1)?;
        if gives_up {
            timeout(Duration::from_millis(100), gate.send(Wait)).await.unwrap_err();
            return Ok(gate.open().await?);
        }
        let (waited, opened) = tokio::join!(biased; gate.send(Wait), gate.open());
        Ok(waited.and(opened)?)
    };
    for gives_up in [true, false] {
        let flock = flock().await;
        let began = Instant::now();
        let mut ada =
            send(socket(&desk(&flock, 0), "ada").commands(pass), 0, &json!(gives_up)).await;
        assert_eq!(outcome(&mut ada).await, Ok(json!(())));
        assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    }
}

#[simulated::test]
async fn a_command_that_repeats_a_failed_call_itself_takes_effect_once() {
    let flock = flock().await;
    flock.store().set_delay(Duration::from_millis(200));
    let add = async |Command { bird, .. }: Command<Desk, ()>| match bird
        .add("tea".into())
        .deadline(Duration::from_millis(50))
        .await
    {
        Ok(count) => Ok(count),
        Err(_) => Ok(bird.add("tea".into()).await?),
    };
    let outcomes = twice(|nest| socket(&desk(&flock, nest), "ada").commands(add), json!(())).await;
    assert_eq!(outcomes, [Ok(json!(1)), Ok(json!(1))]);
}

#[simulated::test]
async fn the_servers_retry_sends_a_cast_unless_an_earlier_attempt_has_sent_one() {
    let add = async |Command { bird, flock, body: casts_first, key, .. }: Command<Desk, bool>| {
        let tally = flock.by_id::<Tally>(1)?;
        if casts_first {
            tally.do_send(Add(1));
        }
        bird.add("tea".into()).once(key).await?;
        tally.do_send(Add(1));
        Ok(())
    };
    for (casts_first, expected) in [(false, Ok(json!(()))), (true, Err(504))] {
        let flock = flock().await;
        let mut ada = open(socket(&desk(&flock, 0), "ada").commands(add)).await;
        ada.hello().await;
        ada.next().await;
        flock.store().set_away(true);
        ada.command(1, json!(casts_first)).await;
        ada.gets_nothing_for(Duration::from_secs(40)).await;
        flock.store().set_away(false);
        assert_eq!(outcome(&mut ada).await, expected);
        assert_eq!(total(&flock, 0).await, 1);
    }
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

async fn count(command: Command<Desk, String>, decoded: BirdRecipient<Add>) -> HttpResult<()> {
    let Command { flock, body, key, .. } = command;
    let (tally, group) = (flock.by_id::<Tally>(1)?, flock.group::<Add>("tallies")?);
    match &*body {
        "cast" => tally.do_send(Add(1)),
        "try" => _ = tally.try_send(Add(1)),
        "call" => _ = tally.send(Add(1)).await?,
        "decoded cast" => decoded.do_send(Add(1)),
        "decoded call" => _ = decoded.send(Add(1)).await?,
        "router's cast" => flock.router().do_send(Cast::new(&tally, Add(1))),
        "router's call" => _ = flock.router().send(Call::new(&tally, Add(1))).await,
        "recipient's cast" => Recipient::from(tally).do_send(Add(1)),
        "recipient's call" => _ = Recipient::from(tally).send(Add(1)).await,
        "broadcast" => group.broadcast(Add(1)),
        "call to one" => _ = group.call_one(Add(1)).await,
        "call to all" => _ = group.call_all(Add(1)).await,
        "member's cast" => group.members().await.unwrap()[0].do_send(Add(1)),
        "member's call" => _ = group.members().await.unwrap()[0].send(Add(1)).await,
        _ => {
            key.not_needed();
            tally.send(Add(1)).await?;
        }
    }
    Ok(())
}

#[simulated::test]
async fn a_message_that_can_have_no_key_is_sent_again_only_if_the_command_allows_it() {
    let ways = "cast, try, call, decoded cast, decoded call, router's cast, router's call, recipient's cast, \
                recipient's call, broadcast, call to one, call to all, member's cast, member's call, allowed";
    let mut repeated = Vec::new();
    for way in ways.split(", ") {
        let flock = flock().await;
        let tally = flock.nest(0).by_id::<Tally>(1).unwrap();
        flock
            .nest(0)
            .group("tallies")
            .unwrap()
            .join(Recipient::<Add>::from(tally.clone()))
            .unwrap();
        let decoded = tally.send(Echo(tally.recipient())).await.unwrap();
        let socket_on = |nest| {
            let decoded = decoded.clone();
            socket(&desk(&flock, nest), "ada")
                .commands(move |command| count(command, decoded.clone()))
        };
        let outcomes = twice(socket_on, json!(way)).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        match (outcomes, total(&flock, 0).await) {
            ([Ok(_), Ok(_)], 2) => repeated.push(way),
            other => assert_eq!(other, ([Ok(json!(())), Err(504)], 1), "{way}"),
        }
        assert_eq!(flock.nest(1).counters().await.lost_casts, 0, "{way}");
    }
    assert_eq!(repeated, ["allowed"]);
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
