//! The birds of the program `tenant-nest` that need limits, reports or `until_some`.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use actix::{AsyncContext as _, Context};
use anyhow::Result;
use flock_actix::feeds::{Feed, Follow, Publishes};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy, JobProgress};
use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use crate::{COUNT, GOES_ON};

const SECOND: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(120);

/// The tenant whose requests hang.
const LARGE: u64 = u64::MAX;

/// Like the plain job, with limits that aren't reached.
#[derive(Serialize, Deserialize)]
struct Keyed(u64);

impl Job for Keyed {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new()
        .at_once(256)
        .at_once_per_key(100)
        .at_once_in_flock(10_000)
        .rate(1_000_000, SECOND);

    fn limit_key(&self) -> Option<String> {
        Some(format!("tenant-{}", self.0))
    }

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

/// The rate makes the slot allocator keep each key for an hour.
#[derive(Serialize, Deserialize)]
struct Request(u64);

impl Job for Request {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new()
        .timeout(Duration::MAX)
        .at_once_per_key(3)
        .rate_per_key(100_000, Duration::from_secs(3600));

    fn limit_key(&self) -> Option<String> {
        Some(format!("tenant-{}", self.0))
    }

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        if self.0 == LARGE {
            attempt.leaving().await;
            return Err(AttemptError::passing("the nest leaves"));
        }
        Ok(())
    }
}

#[derive(Hatch)]
struct User {
    done: Stored<u64>,
    #[hatch(id)]
    id: u64,
}

#[species("user", id = u64)]
impl User {
    fn work(&mut self) -> Result<(), MethodError> {
        *self.done.write() += 1;
        Ok(self.done.run("work", Keyed(self.id % 50)).map(drop)?)
    }

    fn worked(&mut self, _: Done<Keyed>) -> Result<(), MethodError> {
        COUNT.fetch_add(1, Relaxed);
        if GOES_ON.load(Relaxed) { self.work() } else { Ok(()) }
    }

    fn request(&mut self, tenant: u64) -> Result<(), MethodError> {
        Ok(self.done.run("request", Request(tenant)).map(drop)?)
    }

    fn answered(&mut self, _: Done<Request>) {
        *self.done.write() += 1;
    }

    fn outcome(&self) -> Option<()> {
        (*self.done.read() > 0).then_some(())
    }
}

#[derive(Serialize, Deserialize)]
struct Stream;

impl Job for Stream {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().at_once(1024);

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        while GOES_ON.load(Relaxed) {
            attempt.report(TOKEN.to_owned()).await?;
        }
        Ok(())
    }
}

const TOKEN: &str = "a token";

#[derive(Hatch)]
struct Chat {
    state: Stored<()>,
    feed: Feed<Self>,
}

impl Publishes for Chat {
    type Event = String;
    type Presence = ();
}

#[species("chat", id = u64, jobs(Stream))]
impl Chat {
    fn snapshot(&self) {}

    fn report(&mut self) -> Result<(), MethodError> {
        Ok(self.state.run("stream", Stream).map(drop)?)
    }

    fn token(&mut self, progress: JobProgress<Stream>) {
        self.feed.publish(&progress.value);
    }

    /// Publishes as many events in one poll as a bird takes reports.
    fn publish(&mut self, ctx: &mut Context<Self>) {
        if GOES_ON.load(Relaxed) {
            (0..64).for_each(|_| self.feed.publish(&TOKEN.to_owned()));
            ctx.run_later(Duration::from_millis(1), Self::publish);
        }
    }
}

pub(crate) fn add_to(nest: Builder) -> Builder {
    nest.species::<User>().species::<Chat>()
}

/// `None` if the order is unknown.
pub(crate) async fn execute(flock: &Flock, order: &str, number: u64) -> Result<Option<u64>> {
    let is_remote = |id: &u64| {
        flock
            .nest_for::<Chat>(&format!("chat-{id}"), &[])
            .is_ok_and(|nest| nest.as_str() != flock.name())
    };
    let chats = (0..).filter(is_remote).take(number as usize).map(|id| flock.by_id::<Chat>(id));
    match order {
        "keyed" => each(0..number, async |id| Ok(flock.by_id::<User>(id)?.work().await??)).await?,
        "large tenant" => {
            each(0..number, async |id| Ok(flock.by_id::<User>(id)?.request(LARGE).await??)).await?
        }
        "small tenants" => {
            each(1 << 40..(1 << 40) + number, async |id| request(flock, id).await).await?
        }
        "time one tenant" => {
            let begun = Instant::now();
            request(flock, (1 << 41) + number).await?;
            return Ok(Some(begun.elapsed().as_micros() as u64));
        }
        "follow" => {
            for chat in chats {
                let mut follower = chat?.follow(ChatSnapshotMessage {}).await?;
                // On a thread of its own, because this one waits for the next order.
                FOLLOWERS.spawn(async move {
                    while let Some(item) = follower.next().await {
                        COUNT.fetch_add(matches!(item, Follow::Event(_)).into(), Relaxed);
                    }
                });
            }
        }
        "report" => each(chats, async |chat| Ok(chat?.report().deadline(PATIENCE).await??)).await?,
        "publish" => {
            each(chats, async |chat| Ok(chat?.publish().deadline(PATIENCE).await?)).await?
        }
        _ => return Ok(None),
    }
    Ok(Some(0))
}

static FOLLOWERS: std::sync::LazyLock<tokio::runtime::Runtime> = std::sync::LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a thread starts")
});

/// Makes one request for a new tenant, and waits for its outcome.
async fn request(flock: &Flock, tenant: u64) -> Result<()> {
    let user = flock.by_id::<User>(tenant)?;
    user.request(tenant).deadline(PATIENCE).await??;
    Ok(user.outcome().until_some().deadline(PATIENCE).await?)
}

async fn each<T>(all: impl Iterator<Item = T>, act: impl AsyncFn(T) -> Result<()>) -> Result<()> {
    stream::iter(all).map(|item| act(item)).buffer_unordered(1000).try_collect().await
}
