//! Requests as a deployed service gets them: several nests, new orders, sleeping accounts, and arrivals that don't
//! wait for earlier answers. The nests share this process, and plain SQL has a pool with a time-out.
//!
//! - `ordinary`: costs, latency, rates and connections. `rush`: more requests than can be answered.
//! - `soak`: a long run.

mod ordinary;
mod rush;
mod soak;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_actix::Flock;
use flock_actix::calls::CallError;
use futures_util::future::{join_all, try_join_all};
use tokio::sync::Semaphore;
use tokio::time::{sleep, sleep_until, timeout};
use tokio_postgres::Client;

use super::sides::Side;
use super::tables::{self, Connection};
use super::{CALLERS, Request, Scene, birds};
use crate::Progress;
use crate::figures::Figures;

const SECOND: Duration = Duration::from_secs(1);
const ACCOUNTS: u64 = 100_000;
const POOL: usize = 16;
const POOL_TIMEOUT: Duration = Duration::from_millis(500);
const IDLE_AFTER: Duration = Duration::from_secs(2);
const SHED_AFTER: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Service,
    Rush,
    Soak,
}

#[derive(Clone)]
pub(super) struct Plan {
    pub(super) part: Part,
    pub(super) url: String,
    pub(super) nests: usize,
    pub(super) rounds: usize,
    /// The length of the long run.
    pub(super) minutes: usize,
}

enum Outcome {
    Answered(Instant),
    Refused,
    Failed,
}

/// What has become of the requests that were due in one second.
#[derive(Clone, Default)]
struct Second {
    latencies: Vec<Duration>,
    refused: u32,
    failed: u32,
}

struct Service {
    plan: Plan,
    nests: RefCell<Vec<Flock>>,
    pool: RefCell<Vec<Connection>>,
    free: Semaphore,
    admin: Client,
    requests: Cell<u64>,
    /// What [`birds::finished`] will be when the jobs and messages of all answered requests are done.
    to_finish: Cell<u64>,
}

/// Needs a `LocalSet`.
pub(super) async fn measure(plan: Plan, progress: &Progress, figures: &mut Figures) -> Result<()> {
    let service = Rc::new(Service {
        pool: tables::create_pool(&plan.url, ACCOUNTS, POOL).await?.into(),
        free: Semaphore::new(POOL),
        admin: tables::connect(&plan.url).await?,
        nests: plan.start_nests().await?.into(),
        requests: Cell::new(0),
        to_finish: Cell::new(birds::finished()),
        plan,
    });
    let accounts = if service.plan.part == Part::Service { ACCOUNTS } else { 5_000 };
    birds::create_accounts(&service.nest(0), accounts).await?;
    sleep(2 * IDLE_AFTER).await;
    match service.plan.part {
        Part::Service => ordinary::measure(&service, figures).await?,
        Part::Rush => rush::measure(&service, figures).await?,
        Part::Soak => soak::measure(&service, progress, figures).await?,
    }
    service.end_nests().await
}

impl Plan {
    async fn start_nests(&self) -> Result<Vec<Flock>> {
        let mut nests = Vec::new();
        for _ in 0..self.nests {
            let nest =
                Flock::builder("service").kill_on_drop().store(&self.url).bind("127.0.0.1:0");
            let mut nest = birds::add_to(nest, IDLE_AFTER).shed_after(SHED_AFTER);
            if self.part == Part::Soak {
                nest = nest.keep_keys_for(birds::BRIEF_LIFE);
            }
            nests.push(nest.join().await?);
        }
        Ok(nests)
    }
}

impl Service {
    fn nest(&self, number: u64) -> Flock {
        self.nests.borrow()[number as usize % self.plan.nests].clone()
    }

    async fn end_nests(&self) -> Result<()> {
        let nests = self.nests.borrow().clone();
        try_join_all(nests.iter().map(Flock::leave)).await?;
        Ok(())
    }

    async fn request(&self, side: Side, scene: Scene) -> Outcome {
        let number = self.requests.replace(self.requests.get() + 1);
        let mut request = scene.draw_among(ACCOUNTS);
        if scene != Scene::Transfer {
            request.from = number;
        }
        if side == Side::Sql {
            return self.request_in_sql(scene, request).await.unwrap_or(Outcome::Failed);
        }
        match birds::make(&self.nest(number), scene, request).await {
            Ok(Ok(())) => {
                self.to_finish.update(|count| count + 1);
                Outcome::Answered(Instant::now())
            }
            Ok(Err(CallError::Busy)) => Outcome::Refused,
            Ok(Err(_)) | Err(_) => Outcome::Failed,
        }
    }

    async fn request_in_sql(&self, scene: Scene, request: Request) -> Result<Outcome> {
        let Ok(_turn) = timeout(POOL_TIMEOUT, self.free.acquire()).await else {
            return Ok(Outcome::Refused);
        };
        let connection = self.pool.borrow_mut().pop().context("a connection has failed")?;
        let answered = connection.make(scene, request).await?;
        self.pool.borrow_mut().push(connection);
        Ok(Outcome::Answered(answered))
    }

    fn unfinished(&self) -> u64 {
        self.to_finish.get().saturating_sub(birds::finished())
    }

    async fn finish(&self) {
        while self.unfinished() > 0 {
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// Whole requests a second, with [`CALLERS`] callers.
    async fn capacity(&self, side: Side, scene: Scene) -> f64 {
        let begun = Instant::now();
        let caller = async |_| {
            let mut count = 0.0;
            while begun.elapsed() < 4 * SECOND {
                match self.request(side, scene).await {
                    Outcome::Answered(_) => count += 1.0,
                    Outcome::Refused | Outcome::Failed => sleep(Duration::from_millis(1)).await,
                }
            }
            count
        };
        let count: f64 = join_all((0..CALLERS).map(caller)).await.iter().sum();
        self.finish().await;
        let rate = count / begun.elapsed().as_secs_f64();
        sleep(2 * IDLE_AFTER).await;
        rate
    }

    /// Makes `rates[n]` requests in second `n`. A latency counts from the time at which its request was due.
    async fn arrivals(self: &Rc<Self>, side: Side, scene: Scene, rates: &[u32]) -> Vec<Second> {
        let begun = Instant::now();
        let seconds = Rc::new(RefCell::new(vec![Second::default(); rates.len()]));
        for (second, &rate) in rates.iter().enumerate() {
            for n in 0..rate {
                let mut due = begun + SECOND * second as u32 + SECOND * n / rate;
                if due > Instant::now() {
                    sleep_until(due.into()).await;
                    due = Instant::now();
                } else if n % 32 == 0 {
                    tokio::task::yield_now().await;
                }
                let service = self.clone();
                let seconds = seconds.clone();
                tokio::task::spawn_local(async move {
                    let outcome = service.request(side, scene).await;
                    let own = &mut seconds.borrow_mut()[second];
                    match outcome {
                        Outcome::Answered(at) => own.latencies.push(at - due),
                        Outcome::Refused => own.refused += 1,
                        Outcome::Failed => own.failed += 1,
                    }
                });
            }
        }
        while Rc::strong_count(&seconds) > 1 {
            sleep(Duration::from_millis(10)).await;
        }
        seconds.take()
    }
}

impl Second {
    /// How many requests were answered within a second.
    fn good(&self) -> f64 {
        self.latencies.iter().filter(|latency| **latency < SECOND).count() as f64
    }
}
