//! Implements the test commands for the species `CounterBird`. This code runs in the nest under test.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::calls::CallError;
use serde_bytes::ByteBuf;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::counter_bird::{Block, Count, CounterBird, Late, Learn, One, Recall, begun};
use crate::protocol::{Paced, Raised};

/// Time-out of calls that should be answered.
const PATIENCE: Duration = Duration::from_secs(10);

/// Pause before a call is retried. A call fails immediately if its bird isn't running anywhere, so
/// hundreds of retry loops would otherwise keep the CPU busy.
const PAUSE: Duration = Duration::from_millis(20);

/// Runs the async function `work` for each of these birds, up to 64 at a time.
pub async fn each<T, F>(
    flock: &Flock,
    names: Vec<String>,
    work: impl Fn(Flock, String) -> F + Clone + Send + 'static,
) -> Vec<T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send,
{
    let places = Arc::new(Semaphore::new(64));
    let mut tasks = JoinSet::new();
    for name in names {
        let (flock, places, work) = (flock.clone(), Arc::clone(&places), work.clone());
        tasks.spawn(async move {
            // An error would mean that the semaphore is closed, which never happens.
            let _place = places.acquire_owned().await;
            work(flock, name).await
        });
    }
    tasks.join_all().await
}

/// Calls each bird until it answers or `patience` has passed. Each call adds one to the bird's
/// count.
pub async fn raise(
    flock: &Flock,
    names: Vec<String>,
    deadline: Duration,
    patience: Duration,
) -> Vec<Raised> {
    let end = Instant::now() + patience;
    let raise = move |flock: Flock, name: String| async move {
        let mut open = 0;
        loop {
            let told = raise_once(&flock, &name, deadline).await;
            if told.is_ok() || Instant::now() >= end {
                open += u64::from(told.is_err());
                return Raised { name, told, open };
            }
            open += 1;
            tokio::time::sleep(PAUSE).await;
        }
    };
    each(flock, names, raise).await
}

async fn raise_once(flock: &Flock, name: &str, deadline: Duration) -> Result<Count, String> {
    let counter_bird = flock.bird::<CounterBird>(name).map_err(|e| e.to_string())?;
    counter_bird.send(One).deadline(deadline).await.map_err(|e| e.to_string())
}

/// Sends each bird a cast that adds one to its count.
pub fn cast(flock: &Flock, names: Vec<String>) {
    for name in names {
        if let Ok(counter_bird) = flock.bird::<CounterBird>(&name) {
            counter_bird.do_send(One);
        }
    }
}

/// The number of concurrent callers in [`pace`], and how long each one pauses between calls.
const CALLERS: usize = 4;
const BREATH: Duration = Duration::from_millis(2);

/// Calls these birds one after the other for this long, at a steady pace.
pub async fn pace(flock: &Flock, names: Vec<String>, span: Duration) -> Paced {
    let names = Arc::new(names);
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let (flock, names) = (flock.clone(), Arc::clone(&names));
        callers.spawn(async move { pace_one(&flock, &names, caller, span).await });
    }
    let mut all = Paced::default();
    for paced in callers.join_all().await {
        all.hung += paced.hung;
        all.took_us.extend(paced.took_us);
        all.first_failure = all.first_failure.or(paced.first_failure);
        for (to, more) in [(&mut all.answered, paced.answered), (&mut all.failed, paced.failed)] {
            for (name, count) in more {
                *to.entry(name).or_default() += count;
            }
        }
    }
    all
}

async fn pace_one(flock: &Flock, names: &[String], caller: usize, span: Duration) -> Paced {
    let begun = Instant::now();
    let mut paced = Paced::default();
    for name in names.iter().cycle().skip(caller * names.len() / CALLERS) {
        if begun.elapsed() >= span {
            break;
        }
        let asked = Instant::now();
        let call = raise_once(flock, name, Duration::from_secs(2));
        match tokio::time::timeout(PATIENCE, call).await {
            Ok(Ok(_)) => {
                *paced.answered.entry(name.clone()).or_default() += 1;
                paced.took_us.push(u32::try_from(asked.elapsed().as_micros()).unwrap_or(u32::MAX));
            }
            Ok(Err(why)) => {
                *paced.failed.entry(name.clone()).or_default() += 1;
                paced.first_failure.get_or_insert(why);
            }
            Err(_) => {
                *paced.failed.entry(name.clone()).or_default() += 1;
                paced.hung += 1;
            }
        }
        tokio::time::sleep(BREATH).await;
    }
    paced
}

/// Makes a bird wait this long and then add one to its count.
pub async fn raise_late(flock: &Flock, name: &str, time: Duration) -> Result<Count, String> {
    let counter_bird = flock.bird::<CounterBird>(name).map_err(|e| e.to_string())?;
    counter_bird.send(Late(time)).deadline(time + PATIENCE).await.map_err(|e| e.to_string())
}

/// Makes each bird store bytes derived from its own name. Returns the errors.
pub async fn teach(flock: &Flock, names: Vec<String>, bytes: usize) -> Vec<String> {
    let teach = move |flock: Flock, name: String| async move {
        let counter_bird = flock.bird::<CounterBird>(&name).map_err(|e| e.to_string())?;
        let taught = counter_bird.send(Learn(lesson(&name, bytes))).deadline(PATIENCE).await;
        taught.map_err(|e: CallError| format!("{name}: {e}"))
    };
    failed(each(flock, names, teach).await)
}

/// Checks that each bird still has the bytes that [`teach`] gave it. Returns the errors.
pub async fn examine(flock: &Flock, names: Vec<String>, bytes: usize) -> Vec<String> {
    let examine = move |flock: Flock, name: String| async move {
        let counter_bird = flock.bird::<CounterBird>(&name).map_err(|e| e.to_string())?;
        match counter_bird.send(Recall).deadline(PATIENCE).await {
            Ok(mind) if mind == lesson(&name, bytes) => Ok(()),
            Ok(mind) => Err(format!("{name} has {} bytes of another content", mind.len())),
            Err(e) => Err(format!("{name}: {e}")),
        }
    };
    failed(each(flock, names, examine).await)
}

/// Test data derived from the bird's name. The data isn't part of the bird's arguments, so it
/// disappears if the bird loses its state.
fn lesson(name: &str, bytes: usize) -> ByteBuf {
    name.bytes().chain(*b" ").cycle().take(bytes).collect::<Vec<_>>().into()
}

fn failed(outcomes: Vec<Result<(), String>>) -> Vec<String> {
    outcomes.into_iter().filter_map(Result::err).collect()
}

/// Sends a never-ending call to a local bird. Returns once the bird has started handling it.
pub async fn stick(flock: &Flock, name: &str, block: bool) {
    let Ok(counter_bird) = flock.bird::<CounterBird>(name) else { return };
    let before = begun();
    tokio::spawn(async move {
        // Nothing depends on the result, because the call never ends.
        let _ = if block {
            counter_bird.send(Block).deadline(Duration::MAX).await
        } else {
            counter_bird
                .send(Late(Duration::from_secs(86_400)))
                .deadline(Duration::MAX)
                .await
                .map(drop)
        };
    });
    while begun() == before {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
