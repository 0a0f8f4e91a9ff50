//! One of the soak test's three nests. It hosts some of the birds, and calls every bird in the
//! flock.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{BufRead as _, Write as _};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use flock_actix::{BirdRef, Event, Flock, NestState};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::LocalSet;

use super::super::calls::echo::{Echo, FLOCK, Ping};
use super::histogram::Histogram;

/// Size of each message's payload.
const BYTES: usize = 64;

/// After bird `n`, a caller calls bird `n + STRIDE`. `STRIDE` is a prime, so each caller reaches
/// all birds.
const STRIDE: usize = 97;

/// How often the rate limiter adds permits for calls.
const TICK: Duration = Duration::from_millis(1);

/// Time-out for all nests to see each other, and for all birds to start.
const PATIENCE: Duration = Duration::from_secs(60);

/// A command that the bench sends to this nest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Wait until this many nests are up. Answer: `true`.
    Await(usize),
    /// Start this many birds. Answer: `true`.
    Start(usize),
    /// Make calls. Answer: [`Called`].
    Call(Calls),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Calls {
    /// Number of birds to call in turn.
    pub(super) birds: usize,
    /// Maximum number of concurrent calls.
    pub(super) in_flight: usize,
    pub(super) seconds: f64,
    /// Rate limit; `None` for the maximum rate.
    pub(super) per_second: Option<f64>,
}

/// The results of the calls.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Called {
    pub(super) answered: u64,
    pub(super) seconds: f64,
    pub(super) errors: BTreeMap<String, u64>,
    pub(super) times: Histogram,
    /// How often this nest declared another nest dead during the calls.
    pub(super) downs: u64,
}

/// Joins the flock, prints this nest's address, and then executes commands. The nest's name and
/// seeds come from the command line.
pub(super) fn serve() -> anyhow::Result<()> {
    let mut words = std::env::args().skip(2);
    let name = words.next().context("the argument with the nest's name is missing")?;
    let seeds: Vec<String> = words.collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let nest = Flock::builder(FLOCK).name(&name).seeds(seeds).species::<Echo>();
        let flock = nest.join().await?;
        say(&flock.address().context("the nest has no address")?.to_string())?;
        let mut orders = orders();
        while let Some(order) = orders.recv().await {
            match serde_json::from_str(&order)? {
                Order::Await(nests) => {
                    all_up(&flock, nests).await?;
                    say(&true)?;
                }
                Order::Start(birds) => {
                    let all = (0..birds).map(|n| (bird(n), ()));
                    let start = flock.start_many::<Echo>(all).deadline(PATIENCE);
                    start.await.into_result()?;
                    say(&true)?;
                }
                Order::Call(calls) => say(&call(&flock, calls).await?)?,
            }
        }
        Ok(())
    })
}

fn bird(number: usize) -> String {
    format!("bird/account/{number:08}")
}

fn orders() -> mpsc::UnboundedReceiver<String> {
    let (order, orders) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if order.send(line).is_err() {
                return;
            }
        }
        // The bench has ended, so this process must end, too.
        std::process::exit(0);
    });
    orders
}

fn say(what: &impl Serialize) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{}", serde_json::to_string(what)?)?;
    Ok(out.flush()?)
}

async fn all_up(flock: &Flock, nests: usize) -> anyhow::Result<()> {
    let agreed = async {
        loop {
            let seen = flock.nests().await;
            if seen.iter().filter(|nest| nest.state == NestState::Up).count() >= nests {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, agreed).await.context("the nests don't find each other")
}

/// State that all callers share.
struct CallCounts {
    over: Cell<bool>,
    answered: Cell<u64>,
    errors: RefCell<BTreeMap<String, u64>>,
    times: RefCell<Histogram>,
}

impl CallCounts {
    fn fail(&self, why: String) {
        *self.errors.borrow_mut().entry(why).or_default() += 1;
    }
}

async fn call(flock: &Flock, calls: Calls) -> anyhow::Result<Called> {
    let birds: Result<Vec<_>, _> = (0..calls.birds).map(|n| flock.bird::<Echo>(&bird(n))).collect();
    let birds: Rc<[BirdRef<Echo>]> = birds?.into();
    let counts = Rc::new(CallCounts {
        over: Cell::new(false),
        answered: Cell::new(0),
        errors: RefCell::default(),
        times: RefCell::new(Histogram::new()),
    });
    let mut events = flock.events();
    let due = calls.per_second.map(|_| Rc::new(Semaphore::new(0)));
    let begun = Instant::now();
    let caller = |first| {
        tokio::task::spawn_local(call_on(birds.clone(), first, counts.clone(), due.clone()))
    };
    let callers: Vec<_> = (0..calls.in_flight).map(caller).collect();
    let span = Duration::try_from_secs_f64(calls.seconds)?;
    let (mut tick, mut given) = (tokio::time::interval(TICK), 0);
    while begun.elapsed() < span {
        tick.tick().await;
        if let Some((due, per_second)) = due.as_ref().zip(calls.per_second) {
            let until_now = (begun.elapsed().as_secs_f64() * per_second) as usize;
            due.add_permits(until_now - given);
            given = until_now;
        }
    }
    let (answered, took) = (counts.answered.get(), begun.elapsed());
    counts.over.set(true);
    if let Some(due) = due {
        due.close();
    }
    for caller in callers {
        caller.await?;
    }
    let mut downs = 0;
    while let Ok(Some(event)) = tokio::time::timeout(Duration::ZERO, events.recv()).await {
        downs += u64::from(matches!(event, Event::NestDown(_)));
    }
    Ok(Called {
        answered,
        seconds: took.as_secs_f64(),
        errors: counts.errors.take(),
        times: counts.times.replace(Histogram::new()),
        downs,
    })
}

async fn call_on(
    birds: Rc<[BirdRef<Echo>]>,
    first: usize,
    counts: Rc<CallCounts>,
    due: Option<Rc<Semaphore>>,
) {
    let data = vec![7; BYTES];
    let (mut at, mut n) = (first * STRIDE % birds.len(), 0);
    while let Some(bird) = birds.get(at).filter(|_| !counts.over.get()) {
        if let Some(due) = &due {
            // The semaphore is closed when the measurement ends.
            let Ok(one) = due.acquire().await else { return };
            one.forget();
        }
        n += 1;
        let begun = Instant::now();
        match bird.send(Ping { n, data: data.clone() }).await {
            Ok(pong) if pong.n == n && pong.data.len() == BYTES => {
                counts.answered.set(counts.answered.get() + 1);
                counts.times.borrow_mut().add(begun.elapsed());
            }
            Ok(_) => counts.fail("the answer belongs to another call".to_owned()),
            Err(e) => {
                counts.fail(e.to_string());
                // A call that fails immediately doesn't yield to other tasks, so yield here.
                tokio::task::yield_now().await;
            }
        }
        at = (at + STRIDE) % birds.len();
    }
}
