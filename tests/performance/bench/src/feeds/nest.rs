//! A nest in a child process, which answers each order with a line of JSON. Its followers run on a
//! thread that isn't the nest's, as the handlers of a web server do.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use flock_actix::feeds::Follow;
use flock_actix::nests::NestState;
use flock_actix::{BirdRef, Flock};
use flock_tests::heap;
use futures_util::{StreamExt as _, TryStreamExt as _, future, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::broadcast;

use super::birds::{Echo, Event, Look, Publish, Speaker, now, payload};
use super::fan_out::FanOut;
use super::followers::{Follower, OfBird, Tally};
use crate::calls::meter::median;

pub(super) const ROLE: &str = "feeds-under-test";

/// How many followers of a process ask for their snapshots at a time.
const ARRIVING: usize = 256;

#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) seeds: Vec<String>,
    /// Where the nest listens if it advertises a proxy.
    pub(super) bind: String,
    pub(super) advertise: Option<String>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Side {
    /// The feed of the bird with this id.
    Flock(u64),
    Baseline,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Order {
    AwaitMembers(usize),
    /// Starts birds until this nest runs that many, and returns their ids.
    Host(u64),
    /// Returns the address at which the baseline receives events.
    Listen,
    Connect(String),
    /// Adds followers, spread over these birds. They read nothing yet.
    Follow {
        birds: Vec<u64>,
        followers: u64,
        are_present: bool,
    },
    FollowBaseline(u64),
    /// Makes each follower without a task read this many events.
    Read(u64),
    /// Gives each follower a task.
    Spawn,
    Publish(Side, u64),
    AwaitDeliveries(u64),
    AwaitRecovered(u64),
    /// Follows the bird until it has seen this many names.
    AwaitPresent {
        bird: u64,
        names: usize,
    },
    /// Calls each bird until it answers.
    Reach(Vec<u64>),
    /// Returns [`Latency`].
    Time {
        bird: u64,
        span: Duration,
    },
    CountHeap,
    /// Returns the growth of the heap since `CountHeap`.
    HeapGrowth,
}

/// Medians, in microseconds.
#[derive(Serialize, Deserialize)]
pub(super) struct Latency {
    pub(super) call: f64,
    /// From `publish` in the bird to the follower.
    pub(super) publish: f64,
    /// From a cast that makes the bird publish to the follower.
    pub(super) cast_and_publish: f64,
}

struct Nest {
    flock: Flock,
    fan_out: FanOut,
    /// The number of events that the baseline has published.
    published: u64,
    tally: Rc<Tally>,
    /// The followers that have no task.
    of_birds: Vec<Follower<OfBird>>,
    of_baseline: Vec<Follower<broadcast::Receiver<Arc<Event>>>>,
    /// The thread that counts the heap's growth until the sender is dropped.
    counting: Option<(mpsc::Sender<()>, JoinHandle<i64>)>,
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    (word == ROLE).then(|| actix::System::new().block_on(serve()))
}

async fn serve() -> Result<()> {
    let (sender, mut lines) = tokio::sync::mpsc::unbounded_channel();
    thread::spawn(move || std::io::stdin().lines().try_for_each(|line| sender.send(line)));
    let Settings { seeds, bind, advertise } =
        serde_json::from_str(&lines.recv().await.context("no settings")??)?;
    let mut builder = flock_tests::builder("bench")?.name(format!("nest-{}", seeds.len()));
    if let Some(address) = advertise {
        builder = builder.bind(bind).advertise(address);
    }
    let flock = builder.seeds(seeds).species::<Speaker>().join().await?;
    println!("{}", json!(flock.address().context("the nest has no address")?.to_string()));
    let mut nest = Nest {
        flock,
        fan_out: FanOut::new(),
        published: 0,
        tally: Rc::default(),
        of_birds: Vec::new(),
        of_baseline: Vec::new(),
        counting: None,
    };
    while let Some(line) = lines.recv().await {
        println!("{}", nest.execute(serde_json::from_str(&line?)?).await?);
    }
    Ok(())
}

impl Nest {
    async fn execute(&mut self, order: Order) -> Result<Value> {
        let tally = self.tally.clone();
        match order {
            Order::AwaitMembers(count) => self.await_members(count).await,
            Order::Host(count) => return Ok(json!(self.host(count).await?)),
            Order::Listen => return Ok(json!(self.fan_out.listen().await?)),
            Order::Connect(address) => self.fan_out.connect(&address).await?,
            Order::Follow { birds, followers, are_present } => {
                self.follow(&birds, followers, are_present).await?;
            }
            Order::FollowBaseline(count) => {
                self.of_baseline.extend((0..count).map(|_| Follower::new(self.fan_out.follow())));
            }
            Order::Read(events) => {
                for follower in &mut self.of_birds {
                    follower.read(events, &tally).await?;
                }
                for follower in &mut self.of_baseline {
                    follower.read(events, &tally).await?;
                }
            }
            Order::Spawn => {
                std::mem::take(&mut self.of_birds)
                    .into_iter()
                    .for_each(|follower| follower.spawn(tally.clone()));
                std::mem::take(&mut self.of_baseline)
                    .into_iter()
                    .for_each(|follower| follower.spawn(tally.clone()));
            }
            Order::Publish(Side::Flock(bird), events) => self.bird(bird)?.do_send(Publish(events)),
            Order::Publish(Side::Baseline, events) => {
                for _ in 0..events {
                    self.published += 1;
                    self.fan_out.publish(Event::new(self.published))?;
                }
            }
            Order::AwaitDeliveries(more) => tally.wait(&tally.deliveries, more).await?,
            Order::AwaitRecovered(more) => tally.wait(&tally.recovered, more).await?,
            Order::AwaitPresent { bird, names } => await_present(&self.bird(bird)?, names).await?,
            Order::Reach(birds) => {
                future::try_join_all(birds.into_iter().map(|id| self.reach(id))).await?;
            }
            Order::Time { bird, span } => return Ok(json!(time(&self.bird(bird)?, span).await?)),
            Order::CountHeap => {
                let ((begin, begun), (end, ended)) = (mpsc::channel::<()>(), mpsc::channel());
                let wait = move || (drop(begin), ended.recv());
                self.counting = Some((end, thread::spawn(move || heap::growth(wait).1)));
                let _ = begun.recv();
            }
            Order::HeapGrowth => {
                let (end, thread) = self.counting.take().context("the heap isn't counted")?;
                drop(end);
                return Ok(json!(thread.join().ok().context("can't count the heap")?));
            }
        }
        Ok(Value::Null)
    }

    fn bird(&self, id: u64) -> Result<BirdRef<Speaker>> {
        Ok(self.flock.by_id(id)?)
    }

    async fn await_members(&self, count: usize) {
        loop {
            let nests = self.flock.nests().await;
            if nests.iter().filter(|nest| nest.state == NestState::Up && nest.weight > 0).count()
                == count
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn host(&self, count: u64) -> Result<Vec<u64>> {
        let mut own = Vec::new();
        for id in 0.. {
            if own.len() as u64 == count {
                break;
            }
            if self.bird(id)?.send(Look).await?.pid == std::process::id() {
                own.push(id);
            }
        }
        Ok(own)
    }

    async fn follow(&mut self, birds: &[u64], followers: u64, are_present: bool) -> Result<()> {
        self.of_birds.reserve_exact(followers as usize);
        let (flock, pid) = (&self.flock, std::process::id());
        let follow = |(number, &id): (u64, &u64)| async move {
            let mut request = flock.by_id::<Speaker>(id)?.follow(Look);
            if are_present {
                request = request.present_as(&format!("{pid:08}-{number:07}"), pid);
            }
            OfBird::follower(request.await?).await
        };
        let all = stream::iter((0..followers).zip(birds.iter().cycle())).map(follow);
        let mut all = all.buffer_unordered(ARRIVING);
        while let Some(follower) = all.try_next().await? {
            self.of_birds.push(follower);
        }
        Ok(())
    }

    async fn reach(&self, id: u64) -> Result<()> {
        while self.bird(id)?.send(Look).await.is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }
}

async fn await_present(bird: &BirdRef<Speaker>, count: usize) -> Result<()> {
    let (mut following, mut names) = (bird.follow(Look).await?, BTreeSet::new());
    while names.len() < count {
        match following.next().await {
            Some(Follow::Start { present, .. }) => names = present.keys().cloned().collect(),
            Some(Follow::Presence(change)) if change.left.is_empty() => {
                names.extend(change.joined.keys().cloned());
            }
            _ => bail!("somebody has left, or the feed has ended"),
        }
    }
    Ok(())
}

/// Times calls for `span`, and then events, one at a time.
async fn time(bird: &BirdRef<Speaker>, span: Duration) -> Result<Latency> {
    let mut following = bird.follow(Look).await?;
    following.next().await;
    let (mut calls, mut events, begun) = (Vec::new(), Vec::new(), Instant::now());
    while calls.is_empty() || begun.elapsed() < span {
        let (echo, sent) = (Echo(payload()), now());
        bird.send(echo).await?;
        calls.push(now().saturating_sub(sent));
    }
    while events.is_empty() || begun.elapsed() < 2 * span {
        let sent = now();
        bird.do_send(Publish(1));
        let Some(Follow::Event(event)) = following.next().await else { bail!("no event came") };
        let came = now();
        events.push((came.saturating_sub(event.published), came.saturating_sub(sent)));
    }
    let micros = |time: Duration| time.as_secs_f64() * 1e6;
    Ok(Latency {
        call: median(calls.into_iter().map(micros)),
        publish: median(events.iter().map(|times| micros(times.0))),
        cast_and_publish: median(events.iter().map(|times| micros(times.1))),
    })
}
