//! A durable species with jobs, which call the provider.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobFailure, JobPolicy};
use flock_actix::{Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::nest::lock;
use crate::purchases::{Ledger, Purchase, Step};

/// The jobs that this process has started, and whose first result it will refuse. If every process refused
/// once, a job that passes through many faults would back off for minutes.
static TO_REFUSE: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Serialize, Deserialize)]
struct Charge(Purchase);

#[derive(Serialize, Deserialize)]
struct Mail(Purchase);

impl Job for Charge {
    type Output = u64;

    // So few at once that jobs wait for slots while their birds sleep.
    const POLICY: JobPolicy = JobPolicy::new()
        .attempts(4)
        .backoff(Duration::from_millis(100), Duration::from_secs(1))
        .at_once(2);

    async fn run(self, attempt: Attempt) -> Result<u64, AttemptError> {
        request(&attempt).await
    }
}

impl Job for Mail {
    type Output = u64;

    const POLICY: JobPolicy = JobPolicy::new().attempts(1);

    async fn run(self, attempt: Attempt) -> Result<u64, AttemptError> {
        request(&attempt).await
    }
}

async fn request(attempt: &Attempt) -> Result<u64, AttemptError> {
    let mut stream = TcpStream::connect(attempt.data::<SocketAddr>()?).await?;
    stream.write_all(format!("{}\n", attempt.key()).as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    if answer == "declined" { Err(AttemptError::permanent(answer)) } else { Ok(answer.parse()?) }
}

#[derive(Hatch)]
pub(crate) struct Buyer(Stored<Ledger>);

#[species("buyer", id = usize)]
impl Buyer {
    pub(crate) fn buy(&mut self, purchase: Purchase) -> Result<(), MethodError> {
        let key = self.0.run("charge", Charge(purchase))?;
        self.note_start(purchase, key, Step::Charge);
        if purchase.is_undone { Err("the call asked for an error".into()) } else { Ok(()) }
    }

    fn charged(&mut self, done: Done<Charge>) -> Result<(), MethodError> {
        let Charge(purchase) = done.job;
        let key = self.0.run("mail", Mail(purchase))?;
        self.note_start(purchase, key, Step::Mail);
        self.note_end(done.key, done.result)
    }

    fn mailed(&mut self, done: Done<Mail>) -> Result<(), MethodError> {
        self.note_end(done.key, done.result)
    }
}

impl Buyer {
    fn note_start(&mut self, purchase: Purchase, key: String, step: Step) {
        lock(&TO_REFUSE).extend(purchase.fails_at_first.then(|| key.clone()));
        self.0.write().started.push((key, purchase.id, step));
    }

    fn note_end(
        &mut self,
        key: String,
        result: Result<u64, JobFailure>,
    ) -> Result<(), MethodError> {
        self.0.write().ended.push((key.clone(), result.map_err(|it| it.may_have_run)));
        let fails = lock(&TO_REFUSE).remove(&key);
        if fails { Err("this is the first offer".into()) } else { Ok(()) }
    }
}
