//! Three clients write to one log, while nests die, leave and are cut off, and the store fails. Each behaves like
//! the client for browsers. `SOCKET_SEEDS=1..500` runs other seeds.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use flock_actix::BirdRef;
use flock_actix::turmoil::simulate;
use futures_util::SinkExt as _;
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use crate::bench::{Bench, open};
use crate::client::Client;
use crate::desk::{Desk, DeskCalls as _, socket_with_log};

const USERS: [&str; 3] = ["ada", "bob", "cy"];
const FAULTS: usize = 8;

/// The text of the last item.
const END: &str = "end";

struct World {
    random: Cell<u64>,
    /// The desk, by way of each nest that runs.
    doors: RefCell<Vec<(usize, BirdRef<Desk>)>>,
    is_calm: Cell<bool>,
    /// How many users still have lines without an acknowledgement.
    writers: Cell<usize>,
}

impl World {
    fn below(&self, limit: usize) -> usize {
        self.random.update(|state| state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        (self.random.get() >> 33) as usize % limit
    }

    fn up_to(&self, millis: usize) -> Duration {
        Duration::from_millis(self.below(millis) as u64)
    }

    fn door(&self) -> (usize, BirdRef<Desk>) {
        let doors = self.doors.borrow();
        doors[self.below(doors.len())].clone()
    }

    async fn cause_faults(&self, bench: &mut Bench) {
        for fault in 0..FAULTS {
            sleep(self.up_to(1500)).await;
            let (nest, desk) = self.door();
            let store = bench.flock.store().clone();
            match self.below(7) {
                kind @ 0..=1 => {
                    self.doors.borrow_mut().retain(|(host, _)| *host != nest);
                    if kind == 0 {
                        bench.flock.nest(nest).end_streams();
                        bench.flock.nest(nest).leave().await.unwrap();
                    }
                    bench.flock.kill(nest).await;
                    let new = bench.flock.start_nest(&format!("new-{fault}")).await;
                    self.doors.borrow_mut().push((new, bench.desk(new)));
                }
                2 => {
                    let others: Vec<_> = self
                        .doors
                        .borrow()
                        .iter()
                        .map(|entry| entry.0)
                        .filter(|host| *host != nest)
                        .collect();
                    bench.flock.partition(&[nest], &others);
                    sleep(self.up_to(10_000)).await;
                    bench.flock.heal();
                    bench.flock.agree().await;
                }
                3 => {
                    store.set_away(true);
                    sleep(self.up_to(4000)).await;
                    store.set_away(false);
                }
                4 => store.set_delay(self.up_to(60)),
                5 => store.lose_answers(2),
                _ => _ = desk.ban("somebody else".into()).await,
            }
        }
        self.is_calm.set(true);
        while self.writers.get() > 0 {
            sleep(Duration::from_millis(100)).await;
        }
        let last = crate::desk::Note { text: END.into(), to: None };
        self.door().1.write(vec![last]).once(END).await.unwrap();
    }
}

/// Writes `ada 0`, `ada 1` and so on. Every third line is for its writer only.
struct User<'a> {
    name: &'static str,
    world: &'a World,
    written: usize,
    pending: VecDeque<usize>,
    is_done: bool,
    bookmark: Value,
    history: Vec<String>,
}

impl User<'_> {
    async fn run(mut self) -> Self {
        while self.history.last().is_none_or(|line| line != END) {
            let mut client = open(socket_with_log(&self.world.door().1, self.name)).await;
            // Losing the connection is one of the faults.
            let lasts =
                self.world.up_to(4000) + Duration::from_secs(self.world.is_calm.get().into());
            let _ = timeout(lasts, self.use_connection(&mut client)).await;
            drop(client);
            sleep(self.world.up_to(300)).await;
        }
        self
    }

    async fn use_connection(&mut self, client: &mut Client) -> Option<()> {
        send(client, json!({ "hello": { "version": 1, "from": self.bookmark } })).await?;
        for number in &self.pending {
            send(client, self.command(*number)).await?;
        }
        loop {
            match timeout(self.world.up_to(200), client.next()).await {
                Ok(message) => self.on_message(&message)?,
                Err(_) if !self.world.is_calm.get() && self.pending.len() < 32 => {
                    self.pending.push_back(self.written);
                    self.written += 1;
                    send(client, self.command(self.written - 1)).await?;
                }
                Err(_) => {}
            }
            if self.world.is_calm.get() && self.pending.is_empty() && !self.is_done {
                self.is_done = true;
                self.world.writers.update(|count| count - 1);
            }
        }
    }

    fn line(&self, number: usize) -> String {
        format!("{} {number}", self.name)
    }

    fn command(&self, number: usize) -> Value {
        let text = self.line(number);
        let body = match number % 3 {
            0 => json!({ "write_to": { "to": self.name, "text": text } }),
            _ => json!({ "write": text }),
        };
        json!({ "command": { "id": number.to_string(), "age": 0, "body": body } })
    }

    /// `None` if the socket is closed.
    fn on_message(&mut self, message: &Value) -> Option<()> {
        let (kind, content) = message.as_object()?.iter().next()?;
        match kind.as_str() {
            "log" => {
                assert_eq!(content["trimmed"], false, "nothing is trimmed");
                self.bookmark = json!({ "log": content["id"], "position": content["position"] });
            }
            "item" => {
                self.bookmark["position"] = json!(content["position"].as_u64()? + 1);
                self.history.push(content["value"]["text"].as_str()?.into());
            }
            "ack" => {
                let number = self.pending.pop_front().expect("a command is pending");
                assert_eq!(*content, json!({ "id": number.to_string(), "ok": null }));
                let line = self.line(number);
                assert!(self.history.contains(&line), "the acknowledgement has overtaken {line}");
            }
            "closed" => {
                assert!([1006, 1012, 1013].contains(&content.as_u64()?), "{message}");
                return None;
            }
            _ => {}
        }
        Some(())
    }
}

async fn send(client: &mut Client, message: Value) -> Option<()> {
    client.0.send(Message::text(message.to_string())).await.ok()
}

fn is_private(line: &str) -> bool {
    line.split_once(' ').is_some_and(|(_, number)| number.parse::<usize>().unwrap() % 3 == 0)
}

async fn scenario(seed: u64) {
    let mut bench = Bench::new(3).await;
    let world = World {
        random: seed.into(),
        doors: RefCell::new((0..3).map(|nest| (nest, bench.desk(nest))).collect()),
        is_calm: false.into(),
        writers: USERS.len().into(),
    };
    let user = |name| User {
        name,
        world: &world,
        written: 0,
        pending: VecDeque::new(),
        is_done: false,
        bookmark: Value::Null,
        history: Vec::new(),
    };
    let (users, ()) =
        tokio::join!(join_all(USERS.map(|name| user(name).run())), world.cause_faults(&mut bench));

    let public =
        |user: &User| Vec::from_iter(user.history.iter().filter(|line| !is_private(line)).cloned());
    for user in &users {
        let (own, foreign): (Vec<_>, Vec<_>) =
            user.history.iter().cloned().partition(|line| line.starts_with(user.name));
        assert!(user.written > 0);
        assert_eq!(own, Vec::from_iter((0..user.written).map(|number| user.line(number))));
        assert!(!foreign.iter().any(|line| is_private(line)), "{} has {foreign:?}", user.name);
        assert_eq!(public(user), public(&users[0]));
    }
}

#[test]
fn under_random_faults_each_line_is_stored_once_in_order_and_all_clients_get_one_history() {
    let seeds = std::env::var("SOCKET_SEEDS").unwrap_or_else(|_| "118..122".into());
    let (first, end) = seeds.split_once("..").expect("SOCKET_SEEDS is a range, such as 1..500");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        println!("SOCKET_SEEDS={seed}..{}", seed + 1);
        simulate(seed, Box::pin(scenario(seed)));
    }
}
