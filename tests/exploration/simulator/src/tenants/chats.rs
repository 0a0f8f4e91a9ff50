//! Birds whose jobs stream numbered tokens. They check that no report is stale or out of order (invariant I34).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy, JobProgress};
use flock_actix::{Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::ledger;
use crate::tenants::model::{IN_FLOCK, Model, PER_KEY, PERIOD, RATE};

const TOKEN_TAKES: Duration = Duration::from_millis(20);
const CHECKPOINT_EVERY: u64 = 10;

pub(super) struct Host(pub(super) String);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) id: u64,
    pub(super) tenant: u64,
    pub(super) tokens: u64,
}

impl Job for Answer {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new()
        .at_once_per_key(PER_KEY)
        .at_once_in_flock(IN_FLOCK)
        .rate(RATE as u32, Duration::from_millis(PERIOD))
        .backoff(Duration::from_millis(100), Duration::from_secs(1))
        .never_give_up();

    fn limit_key(&self) -> Option<String> {
        Some(self.tenant.to_string())
    }

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let model = attempt.data::<Model>()?;
        let _running = model.begin(&attempt.data::<Host>()?.0, self.tenant);
        let first: u64 = attempt.last_checkpoint()?.unwrap_or(0);
        model.state().did.resumed_attempts += u64::from(first > 0);
        for token in first..self.tokens {
            if token > first && token.is_multiple_of(CHECKPOINT_EVERY) {
                attempt.checkpoint(&token).await?;
            }
            // Tokens come in pairs, so that some wait together.
            if token.is_multiple_of(2) {
                tokio::time::sleep(2 * TOKEN_TAKES).await;
            }
            attempt.report(token).await?;
        }
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    ended: BTreeSet<u64>,
    /// The names of the jobs.
    cancelled: BTreeSet<String>,
}

#[derive(Hatch)]
pub(super) struct Chat {
    state: Stored<State>,
    /// By each job's name: the attempt and the token of its last report to this instance.
    #[hatch(default)]
    last: BTreeMap<String, (u32, u64)>,
    #[hatch(data)]
    model: Model,
}

#[species("chat", id = u64)]
impl Chat {
    pub(super) fn ask(&mut self, answer: Answer) -> Result<(), MethodError> {
        self.state.run(&answer.id.to_string(), answer)?;
        Ok(())
    }

    pub(super) fn cancel(&mut self) {
        if let Some(job) = self.state.jobs().into_iter().find(|job| job.is_running) {
            self.state.cancel_job(&job.name);
            self.state.write().cancelled.insert(job.name);
        }
    }

    pub(super) fn outcome(&self, id: u64) -> Option<()> {
        self.state.read().ended.contains(&id).then_some(())
    }

    fn token(&mut self, progress: JobProgress<Answer, u64>) {
        let JobProgress { name, attempt, is_first, value, .. } = &progress;
        let is_current = self
            .state
            .jobs()
            .iter()
            .any(|job| job.name == *name && job.is_running && job.attempts == *attempt)
            && !self.state.read().cancelled.contains(name);
        let last = self.last.insert(name.clone(), (*attempt, *value));
        let is_next = if *is_first {
            value.is_multiple_of(CHECKPOINT_EVERY)
        } else {
            last.is_some_and(|(its, token)| its == *attempt && token + 1 == *value)
        };
        if !is_current || !is_next {
            ledger::broken(
                "I34",
                format!("{progress:?} follows {last:?}, and is current: {is_current}"),
            );
        }
        self.model.state().did.reports += 1;
    }

    fn answered(&mut self, done: Done<Answer>) {
        self.state.write().ended.insert(done.job.id);
    }
}
