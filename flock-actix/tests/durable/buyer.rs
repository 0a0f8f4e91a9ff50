//! A species with jobs, whose attempts follow a script.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Awake, KeepAwake};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobFailure, JobPolicy};
use flock_actix::nests::NestName;
use flock_actix::reminders::Due;
use flock_actix::{BirdRef, Builder, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::bench::{Bench, Diary, HOUR, PATIENCE, eventually};

/// What one attempt does.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Act {
    Succeed,
    Fail,
    Refuse,
    RetryAfter(Duration),
    Panic,
    /// Succeeds once the diary has `go` and the job's label.
    Wait,
    /// The same, but blocks its thread.
    Block,
    Bloat,
    /// These wait until the nest leaves. The first then succeeds, and the second fails.
    FinishForLeave,
    GiveWayToLeave,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Work<const POLICY: usize> {
    label: String,
    /// One for each attempt. The last repeats.
    acts: Vec<Act>,
    /// What the method that takes the result does.
    then: Vec<Op>,
}

type Usual = Work<0>;
type Once = Work<1>;
type Hasty = Work<2>;
type Narrow = Work<3>;
type Single = Work<4>;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// Five attempts, with pauses of 30 to 60 minutes at first.
    Usual,
    Once,
    /// Two attempts of 50 ms.
    Hasty,
    /// Two run at once.
    Narrow,
    /// One runs at once.
    Single,
}

/// Notes in the diary that an attempt has ended, also if its future is dropped.
struct End(Diary, String);

impl Drop for End {
    fn drop(&mut self) {
        self.0.note(format!("end {}", self.1));
    }
}

impl<const POLICY: usize> Job for Work<POLICY> {
    type Output = String;

    const POLICY: JobPolicy = {
        let (hour, moment) = (Duration::from_secs(3600), Duration::from_millis(50));
        let patient = JobPolicy::new().timeout(Duration::MAX);
        [
            patient.attempts(5).backoff(hour, hour.saturating_mul(4)),
            patient.attempts(1),
            JobPolicy::new().timeout(moment).attempts(2).backoff(moment, moment),
            patient.at_once(2),
            patient.at_once(1),
        ][POLICY]
    };

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        let (Self { label, acts, .. }, diary) = (self, attempt.data::<Diary>()?);
        let _end = End(diary.clone(), label.clone());
        diary.note(format!("run {label} {} {}", attempt.number(), attempt.key()));
        let may_go = || !diary.lines(&format!("go {label}")).is_empty();
        match acts[(attempt.number() as usize).min(acts.len()) - 1] {
            Act::Succeed => {}
            Act::Fail => Err(anyhow::anyhow!("refused").context("the provider is down"))?,
            Act::Refuse => return Err(AttemptError::permanent("declined")),
            Act::RetryAfter(time) => return Err(AttemptError::retry_after(time, "slow down")),
            Act::Panic => panic!("a bug in the job"),
            Act::Wait => {
                while !may_go() {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
            Act::Block => {
                let until = std::time::Instant::now() + PATIENCE;
                while !may_go() && std::time::Instant::now() < until {
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
            Act::FinishForLeave => {
                let left = attempt.leaving().await;
                diary.note(format!("leaving in {:.0} s", left.as_secs_f64()));
            }
            Act::GiveWayToLeave => {
                attempt.leaving().await;
                Err(anyhow::anyhow!("the nest leaves"))?;
            }
            Act::Bloat => return Ok("x".repeat(1_100_000)),
        }
        Ok(label)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Op {
    Run(Kind, String, Vec<Act>, Vec<Op>),
    Cancel(String),
    Remind(Duration),
    StayAwake,
    /// The actor handles nothing for an hour.
    Doze,
    Fail,
    /// These fail until the diary has `mended`.
    FailForNow,
    PanicForNow,
    Stop,
    StopLater,
    Delete,
}

/// The step that starts a job with this label as its name.
pub(crate) fn job<const N: usize>(kind: Kind, label: &str, acts: [Act; N]) -> Op {
    Op::Run(kind, label.into(), acts.into(), Vec::new())
}

impl Op {
    pub(crate) fn then(mut self, next: Self) -> Self {
        if let Self::Run(.., then) = &mut self {
            then.push(next);
        }
        self
    }
}

/// A result that the bird has taken.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Taken {
    pub(crate) key: String,
    pub(crate) attempts: u32,
    pub(crate) result: Result<String, JobFailure>,
}

#[derive(Hatch)]
pub(crate) struct Buyer {
    taken: Stored<Vec<Taken>>,
    nest: NestName,
    awake: Awake,
    #[hatch(default)]
    guards: Vec<KeepAwake>,
    #[hatch(data)]
    diary: Diary,
}

#[species("buyer", id = u64)]
impl Buyer {
    pub(crate) fn apply(
        &mut self,
        ops: Vec<Op>,
        ctx: &mut Context<Self>,
    ) -> Result<(), MethodError> {
        let is_mended = !self.diary.lines("mended").is_empty();
        for op in ops {
            match op {
                Op::Run(kind, label, acts, then) => {
                    let (name, state) = (&label.clone(), &mut self.taken);
                    match kind {
                        Kind::Usual => state.run(name, Usual { label, acts, then }),
                        Kind::Once => state.run(name, Once { label, acts, then }),
                        Kind::Hasty => state.run(name, Hasty { label, acts, then }),
                        Kind::Narrow => state.run(name, Narrow { label, acts, then }),
                        Kind::Single => state.run(name, Single { label, acts, then }),
                    }?;
                }
                Op::Cancel(name) => _ = self.taken.cancel_job(&name),
                Op::Remind(after) => self.taken.remind_with("look", after, &())?,
                Op::FailForNow | Op::PanicForNow if is_mended => {}
                Op::Fail | Op::FailForNow => return Err("no".into()),
                Op::PanicForNow => panic!("a bug in the bird"),
                Op::StayAwake => self.guards.push(self.awake.keep()),
                Op::Doze => ctx.wait(tokio::time::sleep(HOUR).into_actor(self)),
                Op::Stop => ctx.stop(),
                Op::StopLater => _ = ctx.run_later(Duration::from_millis(1), |_, ctx| ctx.stop()),
                Op::Delete => self.taken.delete(),
            }
        }
        Ok(())
    }

    pub(crate) fn results(&self) -> Vec<Taken> {
        self.taken.read().clone()
    }

    /// The last error of each job that hasn't ended.
    pub(crate) fn errors(&self) -> Vec<Option<String>> {
        self.taken.jobs().into_iter().map(|job| job.error).collect()
    }

    pub(crate) fn home(&self) -> String {
        self.nest.to_string()
    }

    fn reminded(&self, _: Due<()>) {
        self.diary.note("reminded");
    }

    fn usual(&mut self, done: Done<Usual>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        self.take(done, ctx)
    }

    fn once(&mut self, done: Done<Once>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        self.take(done, ctx)
    }

    fn hasty(&mut self, done: Done<Hasty>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        self.take(done, ctx)
    }

    fn narrow(&mut self, done: Done<Narrow>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        self.take(done, ctx)
    }

    fn single(&mut self, done: Done<Single>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        self.take(done, ctx)
    }
}

impl Buyer {
    fn take<const POLICY: usize>(
        &mut self,
        Done { key, attempts, job, result, .. }: Done<Work<POLICY>>,
        ctx: &mut Context<Self>,
    ) -> Result<(), MethodError> {
        self.diary.note(format!("offer {}", job.label));
        self.taken.write().push(Taken { key, attempts, result });
        self.apply(job.then, ctx)
    }
}

impl Bench {
    pub(crate) async fn with_buyers(
        nests: usize,
        more: impl Fn(Builder) -> Builder + Send + Sync + 'static,
    ) -> Self {
        Self::with(nests, move |nest| more(nest.species::<Buyer>())).await
    }

    /// A reference from the first nest that runs.
    pub(crate) fn buyer(&self, id: u64) -> BirdRef<Buyer> {
        self.flock.nests().next().unwrap().by_id(id).unwrap()
    }

    pub(crate) async fn tell<const N: usize>(&self, id: u64, ops: [Op; N]) {
        self.buyer(id).apply(ops.into()).deadline(PATIENCE).await.unwrap().unwrap();
    }

    /// Waits until a buyer has taken this many results, and returns them.
    pub(crate) async fn taken<const N: usize>(&self, id: u64) -> [Taken; N] {
        let mut taken = Vec::new();
        eventually(async || {
            taken = self.buyer(id).results().await.unwrap_or_default();
            taken.len() >= N
        })
        .await;
        taken.try_into().unwrap()
    }

    pub(crate) fn runs(&self, label: &str) -> usize {
        self.diary.lines(&format!("run {label}")).len()
    }
}
