//! The timed workload of one nest, such as starting or calling many birds.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};

use flock_actix::Flock;
use serde::{Deserialize, Serialize};

use super::birds::{RemindAt, Sleeper};
use crate::calls::echo::{Echo, Ping};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Operation {
    StartPlain,
    CallPlain,
    CallOnDemand,
    /// Sets reminder `n`, which is due at `first + n × step`.
    Remind {
        first: SystemTime,
        step: Duration,
    },
}

/// A workload of `count` operations, spread round-robin over `names` birds.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Load {
    pub(super) operation: Operation,
    pub(super) prefix: String,
    pub(super) names: u32,
    pub(super) count: u32,
    pub(super) in_flight: u32,
    /// The workload waits until this time, so that several nests can begin simultaneously.
    pub(super) not_before: SystemTime,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) seconds: f64,
    pub(super) failed: u32,
    pub(super) last_error: Option<String>,
}

impl Load {
    /// One operation for each bird.
    pub(super) fn new(operation: Operation, prefix: &str, names: u32, in_flight: u32) -> Self {
        let not_before = SystemTime::UNIX_EPOCH;
        Self { operation, prefix: prefix.into(), names, count: names, in_flight, not_before }
    }

    pub(super) async fn run(self, flock: Flock) -> anyhow::Result<Outcome> {
        let names: Rc<[_]> = (0..self.names).map(|n| format!("{}-{n}", self.prefix)).collect();
        let outcome = Rc::<RefCell<Outcome>>::default();
        tokio::time::sleep(self.not_before.duration_since(SystemTime::now()).unwrap_or_default())
            .await;
        let (begun, numbers) = (Instant::now(), Rc::new(RefCell::new(0..self.count)));
        let caller = |_| {
            let (flock, names, outcome) = (flock.clone(), names.clone(), outcome.clone());
            let numbers = numbers.clone();
            tokio::task::spawn_local(async move {
                for n in std::iter::from_fn(|| numbers.borrow_mut().next()) {
                    let name = &names[n as usize % names.len()];
                    if let Err(error) = self.operation.run(&flock, name, n).await {
                        let mut outcome = outcome.borrow_mut();
                        outcome.failed += 1;
                        outcome.last_error = Some(format!("{name}: {error:#}"));
                    }
                }
            })
        };
        let callers: Vec<_> = (0..self.in_flight).map(caller).collect();
        for caller in callers {
            caller.await?;
        }
        Ok(Outcome { seconds: begun.elapsed().as_secs_f64(), ..outcome.take() })
    }
}

impl Operation {
    async fn run(self, flock: &Flock, name: &str, n: u32) -> anyhow::Result<()> {
        let ping = || Ping { n: n.into(), data: vec![7; 64] };
        match self {
            Self::StartPlain => drop(flock.start::<Echo>(name, ()).await?),
            Self::CallPlain => drop(flock.bird::<Echo>(name)?.send(ping()).await?),
            Self::CallOnDemand => drop(flock.bird::<Sleeper>(name)?.send(ping()).await?),
            Self::Remind { first, step } => {
                let call = flock.bird::<Sleeper>(name)?.send(RemindAt(n, first + step * n));
                call.await?.map_err(anyhow::Error::msg)?;
            }
        }
        Ok(())
    }
}
