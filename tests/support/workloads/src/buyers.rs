//! A durable species with jobs, which call the provider.

use std::sync::Arc;
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobFailure, JobPolicy};
use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::marks::Marks;
use crate::provider::{DECLINED, Provider};
use crate::purchases::{Ledger, Purchase, Step};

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
    let answer = attempt.data::<Arc<dyn Provider>>()?.request(attempt.key()).await?;
    if answer == DECLINED { Err(AttemptError::permanent(answer)) } else { Ok(answer.parse()?) }
}

#[derive(Hatch)]
pub struct Buyer {
    ledger: Stored<Ledger>,
    /// The jobs that this nest has started, and whose first result it will refuse. If every nest refused
    /// once, a job that passes through many faults would back off for minutes.
    #[hatch(data)]
    to_refuse: Marks<String>,
}

#[species("buyer", id = usize)]
impl Buyer {
    pub fn buy(&mut self, purchase: Purchase) -> Result<(), MethodError> {
        let key = self.ledger.run("charge", Charge(purchase))?;
        self.note_start(purchase, key, Step::Charge);
        if purchase.is_undone { Err("the call asked for an error".into()) } else { Ok(()) }
    }

    fn charged(&mut self, done: Done<Charge>) -> Result<(), MethodError> {
        let Charge(purchase) = done.job;
        let key = self.ledger.run("mail", Mail(purchase))?;
        self.note_start(purchase, key, Step::Mail);
        self.note_end(done.key, done.result)
    }

    fn mailed(&mut self, done: Done<Mail>) -> Result<(), MethodError> {
        self.note_end(done.key, done.result)
    }
}

impl Buyer {
    fn note_start(&mut self, purchase: Purchase, key: String, step: Step) {
        self.to_refuse.lock().extend(purchase.fails_at_first.then(|| key.clone()));
        self.ledger.write().started.push((key, purchase.id, step));
    }

    fn note_end(
        &mut self,
        key: String,
        result: Result<u64, JobFailure>,
    ) -> Result<(), MethodError> {
        self.ledger.write().ended.push((key.clone(), result.map_err(|error| error.may_have_run)));
        let fails = self.to_refuse.lock().remove(&key);
        if fails { Err("this is the first offer".into()) } else { Ok(()) }
    }
}

pub fn add_to(nest: Builder, provider: impl Provider) -> Builder {
    let provider: Arc<dyn Provider> = Arc::new(provider);
    nest.species::<Buyer>().data(provider).data(Marks::<String>::default())
}

/// Calls the purchase's buyer. Returns whether it was acknowledged.
pub async fn buy(flock: &Flock, purchase: Purchase, deadline: Duration) -> bool {
    let buyer = flock.by_id::<Buyer>(purchase.buyer).expect("the name is valid");
    matches!(buyer.buy(purchase).deadline(deadline).await, Ok(Ok(())))
}
