//! Runs the jobs of a durable bird that is awake.
//!
//! The bird's record says what must happen, and [`JobRunner`] takes one step after another until nothing
//! is left. Each step is a turn. They share the commit of the turn before them, so a job that gets a slot
//! and succeeds costs one commit: that of its result, which also begins the next job.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use flock_proto::Event;

use crate::bird::any_actor::{AnyActor, Fired};
use crate::bird::handlers::{Accepted, Handlers};
use crate::codec::{self, Format};
use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::durable::alarm::Alarm;
use crate::durable::calls::methods::end_notice;
use crate::durable::jobs::attempt::Attempt;
use crate::durable::jobs::attempts::Attempts;
use crate::durable::jobs::done::EncodedDone;
use crate::durable::jobs::job::{JobType, Work};
use crate::durable::jobs::slots::{Slot, Slots, Waiter};
use crate::durable::jobs::steps::{self, Moment, Step};
use crate::durable::jobs::stored::{FailureKind, JobResult, Stage, StoredJob};
use crate::durable::jobs::supervised::Supervised;
use crate::durable::life::loaded::Loaded;
use crate::durable::retry::unreadable;
use crate::durable::storage::Storage;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::flock::Flock;
use crate::in_flight::InFlight;
use crate::spans;

/// How many steps the bird takes before it yields. A method can start and cancel jobs without end.
const STEPS_PER_POLL: usize = 128;

/// How long a bird sleeps at most while jobs of several types wait for slots, in microseconds.
const LOOK_AGAIN_AFTER: i64 = 300_000_000;

/// The jobs of one instance.
pub(crate) struct JobRunner {
    turns: Rc<Turns>,
    attempts: Rc<Attempts>,
    entry: Arc<BirdEntry>,
    handlers: &'static Handlers,
    flock: Arc<Flock>,
    /// One for each type of which a job waits for a slot.
    waiters: Vec<Waiter>,
    alarm: Alarm,
}

impl JobRunner {
    /// `None` if the bird has no job, and can't start any.
    pub(crate) fn new(
        loaded: &Loaded,
        entry: &Arc<BirdEntry>,
        handlers: &'static Handlers,
        flock: &Arc<Flock>,
    ) -> Option<Box<Self>> {
        let attempts = loaded.attempts.clone()?;
        attempts.on_hatch(loaded.turns.parts().jobs.all());
        Some(Box::new(Self {
            turns: loaded.turns.clone(),
            attempts,
            entry: entry.clone(),
            handlers,
            flock: flock.clone(),
            waiters: Vec::new(),
            alarm: Alarm::default(),
        }))
    }

    /// Takes the steps that are due. The bird's task is woken when there may be another.
    pub(crate) fn poll(
        &mut self,
        actor: &mut dyn AnyActor,
        in_flight: &InFlight,
        task: &mut Context<'_>,
    ) {
        self.attempts.forget_committed(self.turns.gate().last_committed());
        if self.turns.parts().jobs.all().list.is_empty() || self.entry.phase() != BirdPhase::Running
        {
            return self.waiters.clear();
        }
        self.attempts.poll(task);
        self.take_steps(actor, in_flight, task);
        // The attempts that have just begun must wake the task, too.
        self.attempts.poll(task);
        // A slot that came to this bird would be of no use to anybody until the wait is over.
        if actor.is_waiting() {
            self.waiters.clear();
        }
    }

    fn take_steps(
        &mut self,
        actor: &mut dyn AnyActor,
        in_flight: &InFlight,
        task: &mut Context<'_>,
    ) {
        let mut cursor = 0;
        for _ in 0..STEPS_PER_POLL {
            // The pump is polled again when any of this is over.
            if actor.is_waiting() || self.turns.is_halted() || self.turns.machine().must_yield() {
                return;
            }
            let Some((job, step, slot)) = self.next_step(&mut cursor, task) else { return };
            match step {
                Step::Offer(result) => self.offer(actor, in_flight, job, result),
                Step::Update(changed) => self.update(*changed),
                Step::Begin => self.begin(job, slot),
                Step::Interrupt => self.interrupt(&job.key),
            }
        }
        task.waker().wake_by_ref();
    }

    /// Goes round the list from `cursor`, and leaves that at the first job with something to do. If there
    /// is none, sets the timer, and queues for the slots that are needed.
    fn next_step(
        &mut self,
        cursor: &mut usize,
        task: &mut Context<'_>,
    ) -> Option<(StoredJob, Step, Option<Slot>)> {
        let turns = self.turns.clone();
        let storage = turns.gate().storage();
        let parts = turns.parts();
        let jobs = parts.jobs.all();
        let now = storage.clocks.system_time();
        let may_begin = !self.attempts.delays_move() && !storage.jobs.is_leaving();
        let mut lacking = Vec::<(&str, _)>::new();
        let mut next = i64::MAX;
        let first = jobs.list.len().min(*cursor);
        for at in (first..jobs.list.len()).chain(0..first) {
            *cursor = at;
            let job = &jobs.list[at];
            let own = self.attempts.of(job);
            let job_type = self.job_type(job);
            let policy = job_type.map(|(_, it)| it.policy);
            match (Moment { now, policy, storage }).step(job, own) {
                Err(until) => next = next.min(until),
                Ok(Step::Begin) if !may_begin => {}
                Ok(Step::Begin) if let Some((name, job_type)) = job_type => {
                    if !lacking.iter().any(|(lacks, _)| *lacks == name) {
                        let slots = storage.jobs.slots(job_type.kind(name));
                        if let Some(slot) = self.take_slot(&slots, task) {
                            return Some((job.clone(), Step::Begin, Some(slot)));
                        }
                        lacking.push((name, slots));
                    }
                    if !matches!(job.stage, Stage::Ready { .. }) {
                        let ready = StoredJob { stage: Stage::Ready { since: now }, ..job.clone() };
                        return Some((job.clone(), Step::Update(ready.into()), None));
                    }
                }
                Ok(step) => return Some((job.clone(), step, None)),
            }
        }
        self.waiters.retain(|waiter| lacking.iter().any(|(_, it)| Arc::ptr_eq(it, &waiter.of)));
        let must_look_again = jobs.waits_in_several_queues() && jobs.look_again <= now;
        drop(parts);
        if must_look_again {
            turns.change(|parts, _| parts.jobs.look_again_at(now + LOOK_AGAIN_AFTER));
            turns.end(End::Keep);
        }
        if next < i64::MAX && self.alarm.poll(next, &turns, task) {
            task.waker().wake_by_ref();
        }
        None
    }

    fn take_slot(&mut self, slots: &Arc<Slots>, task: &mut Context<'_>) -> Option<Slot> {
        let at = match self.waiters.iter().position(|it| Arc::ptr_eq(&it.of, slots)) {
            Some(at) => at,
            None if let Some(slot) = slots.try_take() => return Some(slot),
            None => {
                self.waiters.push(slots.wait());
                self.waiters.len() - 1
            }
        };
        let Poll::Ready(slot) = self.waiters[at].poll(task) else { return None };
        self.waiters.swap_remove(at);
        Some(slot)
    }

    /// Stores a job's next stage, and with it the outcome of its attempt.
    fn update(&self, job: StoredJob) {
        let key = job.key.clone();
        if let (Stage::Pausing { .. } | Stage::Ended { .. }, Some(why)) = (&job.stage, &job.error) {
            let bird = self.entry.name.clone();
            let job = job.name.clone();
            let why = why.clone();
            self.storage().report(Event::JobFailed { bird, job, why });
        }
        self.turns.change(|parts, _| parts.jobs.replace(job));
        self.turns.end(End::Keep);
        self.attempts.on_recorded(&key, self.turns.version());
    }

    /// Notes the job's next attempt in the record. It begins when that is committed. A job that this
    /// build can't run waits for another, and loses no attempt.
    fn begin(&self, job: StoredJob, slot: Option<Slot>) {
        let storage = self.storage();
        let now = self.storage().clocks.system_time();
        let (job_type, work, slot) = match self.prepare(&job, slot) {
            Ok(prepared) => prepared,
            Err(why) => return self.update(steps::not_runnable(&job, why, now)),
        };
        let ticket = storage.random();
        let nest = self.entry.home.name.as_str().into();
        let stage = Stage::Running { ticket, nest, since: now };
        let job = StoredJob { attempts: job.attempts.saturating_add(1), stage, ..job };
        let span = spans::attempt(job.trace.as_ref(), &self.entry.name, slot.of.name, job.attempts);
        let attempt = Supervised {
            work,
            slot,
            span,
            policy: job_type.policy,
            #[cfg(feature = "testing")]
            test: super::test_attempt::TestAttempt::begin(
                self.turns.gate(),
                job_type.type_id,
                &job.key,
            ),
        };
        let key = job.key.clone();
        self.turns.change(|parts, _| parts.jobs.replace(job));
        self.attempts.begin(key, ticket, attempt, &self.turns);
        self.turns.end(End::Keep);
    }

    fn prepare(
        &self,
        job: &StoredJob,
        slot: Option<Slot>,
    ) -> Result<(JobType, Work, Slot), String> {
        let ((_, job_type), slot) = self.job_type(job).zip(slot).ok_or_else(|| no_method(job))?;
        let attempt = Attempt::new(job, self.entry.name.clone(), Flock::clone(&self.flock));
        let work = (job_type.prepare)(&self.handlers.fields, &job.input, attempt)
            .map_err(|error| unreadable("the job", &job.message, error.text()))?;
        Ok((job_type, work, slot))
    }

    /// Drops the attempt at a cancelled job, once the cancellation is committed.
    fn interrupt(&self, key: &str) {
        if let Some(stop) = self.attempts.take_stop(key) {
            // Otherwise the next instance, which may find the job uncancelled, decides.
            self.turns
                .hold(0, Box::new(move |committed| _ = committed.map(|()| stop.notify_one())));
        }
    }

    /// Passes a result to the bird's method, in a turn that also removes the job. If that turn is
    /// undone, stores the result instead.
    fn offer(
        &self,
        actor: &mut dyn AnyActor,
        in_flight: &InFlight,
        job: StoredJob,
        result: JobResult,
    ) {
        let error = if self.attempts.begin_offer(&job.key) {
            // A panic here must not ground the bird, because Flock itself repeats the message.
            let _excuse = in_flight.excuses.begin();
            self.turns.change(|parts, _| parts.jobs.remove(&job.key));
            let place = (&self.entry.home.name, &self.entry.name);
            let span =
                spans::result(job.trace.as_ref(), place, self.handlers.shown_as, &job.message);
            let error = span.in_scope(|| self.call_method(actor, &job, &result));
            if error.is_some() && self.turns.is_halted() {
                return;
            }
            error
        } else {
            Some("the bird has crashed in it".into())
        };
        self.attempts.end_offer();
        if !matches!(job.stage, Stage::Ended { .. }) {
            self.report_result(&job, &result);
        }
        match error {
            None => self.attempts.on_recorded(&job.key, self.turns.version()),
            Some(why) => {
                let now = self.storage().clocks.system_time();
                self.update(steps::not_taken(&job, result, &why, now));
            }
        }
    }

    /// Ends the open turn. Returns why it was undone, if it was.
    fn call_method(
        &self,
        actor: &mut dyn AnyActor,
        job: &StoredJob,
        result: &JobResult,
    ) -> Option<String> {
        let fired = message_of(self.handlers, job, result.clone()).and_then(|(handler, body)| {
            self.handlers.count(&self.entry.home, || handler.id);
            actor
                .fire(handler.id, &self.entry.home, &body)
                .map_err(|error| unreadable("the job or its output", &job.message, error.text()))
        });
        let error = match fired {
            Ok(Fired::Method(error)) => error,
            Ok(Fired::Handler(_)) => Some(no_method(job)),
            Err(why) => Some(why),
        };
        end_notice(&self.turns, error, actor.is_stopping())
    }

    fn report_result(&self, job: &StoredJob, result: &JobResult) {
        let Some(failure) = result.as_ref().err().filter(|it| it.kind != FailureKind::Cancelled)
        else {
            return;
        };
        if let Some((name, job_type)) = self.job_type(job) {
            self.storage().jobs.slots(job_type.kind(name)).given_up.fetch_add(1, Ordering::Relaxed);
        }
        let bird = self.entry.name.clone();
        let why = failure.to_string();
        self.storage().report(Event::JobGaveUp { bird, job: job.name.clone(), why });
    }

    /// The type of a job, with the wire name of its `Done`.
    fn job_type(&self, job: &StoredJob) -> Option<(&'static str, JobType)> {
        handler(self.handlers, job).and_then(|it| Some((it.name, it.job?)))
    }

    fn storage(&self) -> &Arc<Storage> {
        self.turns.gate().storage()
    }
}

/// The handler of a job's result, and the encoded message for it.
pub(crate) fn message_of(
    handlers: &Handlers,
    job: &StoredJob,
    result: JobResult,
) -> Result<(&'static Accepted, bytes::Bytes), String> {
    let handler = handler(handlers, job).ok_or_else(|| no_method(job))?;
    let done = EncodedDone {
        name: job.name.as_str().into(),
        key: job.key.clone(),
        attempts: job.attempts,
        job: job.input.clone(),
        result,
    };
    Ok((handler, codec::encode_args(handlers.species, Format::Extended, &done)?))
}

fn handler(handlers: &Handlers, job: &StoredJob) -> Option<&'static Accepted> {
    handlers.all().find(|it| it.job.is_some() && it.name == job.message)
}

fn no_method(job: &StoredJob) -> String {
    format!(
        "this build has no method for {0:?}; deploy one that has, or put \
         `#[message(alias = {0:?})]` above the method of a job that was renamed",
        job.message
    )
}
