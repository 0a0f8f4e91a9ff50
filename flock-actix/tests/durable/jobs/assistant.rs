//! A species whose jobs belong to tenants, and have limits.

use std::time::{Duration, SystemTime};

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobFailure, JobPolicy};
use flock_actix::reminders::Due;
use flock_actix::{BirdRef, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::bench::{Bench, Diary, HOUR, PATIENCE};

pub(super) const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Act {
    Take(Duration),
    /// Hangs in this many attempts, and then succeeds.
    Hang(u32),
    /// Is put off for a minute in this many attempts.
    NotNow(u32),
    NotNowForKey,
}

pub(super) const SUCCEED: Act = Act::Hang(0);
pub(super) const HANG: Act = Act::Hang(u32::MAX);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Policy {
    Plain,
    /// Four run at once on each nest.
    Narrow,
    /// Two for each tenant, and five in all.
    Limited,
    /// Ten a minute in all, and four for each tenant.
    Paced,
    /// One attempt, which can be put off for an hour.
    Once,
    /// Three an hour for each tenant.
    Hourly,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Request<const POLICY: usize> {
    tenant: Option<String>,
    act: Act,
}

type Plain = Request<0>;
type Narrow = Request<1>;
pub(super) type Limited = Request<2>;
type Paced = Request<3>;
type Once = Request<4>;
type Hourly = Request<5>;

/// Notes in the diary that an attempt has ended, also if its future is dropped.
struct End<'a>(&'a Diary, &'a str);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.note(format!("request ends {}", self.1));
    }
}

impl<const POLICY: usize> Job for Request<POLICY> {
    type Output = ();

    const POLICY: JobPolicy = {
        let patient = JobPolicy::new().timeout(Duration::MAX);
        [
            patient,
            patient.at_once(4),
            patient.at_once_per_key(2).at_once_in_flock(5),
            patient.rate(10, MINUTE).rate_per_key(4, MINUTE),
            patient.attempts(1).put_off_for(Duration::from_secs(3600)),
            patient.rate_per_key(3, HOUR),
        ][POLICY]
    };

    fn limit_key(&self) -> Option<String> {
        self.tenant.clone()
    }

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let diary = attempt.data::<Diary>()?;
        let tenant = self.tenant.unwrap_or_else(|| attempt.bird().to_string());
        let now = attempt.flock().clock().now().duration_since(SystemTime::UNIX_EPOCH)?;
        diary.note(format!("request begins {tenant} {}", now.as_micros()));
        let _end = End(diary, &tenant);
        match self.act {
            Act::Take(time) => tokio::time::sleep(time).await,
            Act::Hang(attempts) if attempt.number() <= attempts => std::future::pending().await,
            Act::NotNow(attempts) if attempt.number() <= attempts => {
                return Err(AttemptError::not_now(MINUTE, "429"));
            }
            Act::NotNowForKey if attempt.number() == 1 => {
                return Err(AttemptError::not_now_for_key(MINUTE, "429"));
            }
            _ => {}
        }
        Ok(())
    }
}

#[derive(Hatch)]
pub(super) struct Assistant {
    /// The number of attempts and the result of each job with the policy `Once`.
    results: Stored<Vec<(u32, Result<(), JobFailure>)>>,
    #[hatch(data)]
    diary: Diary,
}

#[species("assistant", id = u64, jobs(Plain, Narrow, Limited, Paced, Hourly))]
impl Assistant {
    pub(super) fn request(
        &mut self,
        policy: Policy,
        tenant: Option<String>,
        act: Act,
    ) -> Result<(), MethodError> {
        let state = &mut self.results;
        match policy {
            Policy::Plain => state.run("request", Plain { tenant, act }),
            Policy::Narrow => state.run("request", Narrow { tenant, act }),
            Policy::Limited => state.run("request", Limited { tenant, act }),
            Policy::Paced => state.run("request", Paced { tenant, act }),
            Policy::Once => state.run("request", Once { tenant, act }),
            Policy::Hourly => state.run("request", Hourly { tenant, act }),
        }?;
        Ok(())
    }

    pub(super) fn remind(&mut self, after: Duration) -> Result<(), MethodError> {
        Ok(self.results.remind_with("look", after, &())?)
    }

    pub(super) fn results(&self) -> Vec<(u32, Result<(), JobFailure>)> {
        self.results.read().clone()
    }

    fn reminded(&self, _: Due<()>) {
        self.diary.note("reminded");
    }

    fn ended(&mut self, done: Done<Once>) {
        self.results.write().push((done.attempts, done.result));
    }
}

impl Bench {
    pub(super) async fn with_assistants(nests: usize) -> Self {
        Self::with(nests, |nest| nest.species::<Assistant>()).await
    }

    pub(super) fn assistant(&self, id: u64) -> BirdRef<Assistant> {
        self.flock.nests().next().unwrap().by_id(id).unwrap()
    }

    /// An empty `tenant` is none.
    pub(super) async fn request(&self, id: u64, policy: Policy, tenant: &str, act: Act) {
        let tenant = Some(tenant.to_owned()).filter(|name| !name.is_empty());
        self.assistant(id).request(policy, tenant, act).deadline(PATIENCE).await.unwrap().unwrap();
    }

    /// When each attempt has begun whose tenant begins so.
    pub(super) fn starts(&self, tenant: &str) -> Vec<Duration> {
        let time = |line: &String| {
            Duration::from_micros(line.rsplit(' ').next().unwrap().parse().unwrap())
        };
        self.diary.lines(&format!("request begins {tenant}")).iter().map(time).collect()
    }

    /// The most attempts that have run at once, of the tenants that begin so.
    pub(super) fn peak(&self, tenant: &str) -> i32 {
        let lines = self.diary.lines("request");
        let own = lines.iter().filter(|line| line.split(' ').nth(2).unwrap().starts_with(tenant));
        let steps = own.map(|line| if line.contains("begins") { 1 } else { -1 });
        steps.fold((0, 0), |(now, peak), step| (now + step, peak.max(now + step))).1
    }
}
