//! [`TestFlock::advance`], which moves the time from one due reminder or message to the next.
//!
//! At each step it surveys the flock: it checks all nests and the store for work that is due or unfinished. It
//! repeats that until it finds nothing to wait for, and nothing has changed during the survey.
//!
//! - `survey`: the outcome of one survey.
//! - `nests`: the work in progress, and the reminders in memory.
//! - `hanging`: the attempts that aren't waited for.
//! - `presence`: the followers of birds that expect users.
//! - `always_awake`: wakes the durable birds that have no idle time, but don't run yet.
//! - `rows`: the reminders and messages in the store.

mod always_awake;
mod hanging;
mod nests;
mod presence;
mod rows;
mod survey;

use std::any::TypeId;
use std::time::Duration;

use flock_proto::Time;
use tokio::time::{Instant, timeout};

use crate::base::runtime::clock::SystemClock;
use crate::durable::jobs::job::Job;
use crate::testing::TestFlock;
use crate::testing::advance::always_awake::AlwaysAwakeBirds;
use crate::testing::advance::nests::Nests;
use crate::testing::advance::presence::Presence;
use crate::testing::advance::rows::Rows;
use crate::testing::advance::survey::Survey;

/// The default for [`TestFlock::settle_within`].
pub(super) const SETTLE_WITHIN: Duration = Duration::from_secs(30);

/// All steps together may take this many times as long as one.
const ALL_STEPS: u32 = 10;

/// The numbers of outbox messages are nanoseconds, which overflow in the year 2262.
const MAX_AHEAD: Duration = Duration::from_secs(36_525 * 24 * 3600);

/// Mailboxes and views don't announce their changes, so a survey is repeated after this time at most.
const SURVEY_EVERY: Duration = Duration::from_millis(5);

/// The outcome of [`TestFlock::advance`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advanced {
    /// What is due but hasn't happened, each with the reason: the reminders of birds that can't run,
    /// and the outbox messages that still wait. They are also printed to standard error.
    pub overdue: Vec<String>,
}

impl TestFlock {
    /// Moves the [clock](crate::birds::Clock) of all nests forward by `span`. Stops at each time at which a
    /// reminder, a job or an outbox message is due, and waits for all that this causes. The clock stands still
    /// meanwhile, and runs on afterwards. With `Duration::ZERO`, it only waits.
    ///
    /// It waits for each attempt at a job. To pass time during one, use
    /// [`advance_while_hanging`](Self::advance_while_hanging).
    ///
    /// If birds can [expect users](crate::feeds::Feed::expect), it first waits until they know who is there. After a
    /// follower has ended, that takes a second of real time.
    ///
    /// Deadlines of calls, idle times and the timers of actix and tokio stay in real time. Keys expire by
    /// this clock only in [the flock's own store](Self::store).
    ///
    /// Presence and the pauses after crashes stay in real time, too.
    ///
    /// Before the first step, it wakes each durable bird that has no idle time and doesn't run, as after
    /// `restart_all`. So a reminder that `hatch` sets misses no firing.
    ///
    /// A step waits for commits, hatches, the attempts of jobs, the handlers of reminders, outbox messages with
    /// their handlers and returns, and for casts to reach their handlers. It doesn't wait for other futures,
    /// such as an open long poll or a task that a bird has spawned.
    ///
    /// An outbox message that its receiver refuses is tried at each step, and whenever its age has doubled. If
    /// the receiver can't hatch or panics, an attempt takes real time, and is made only when the age has grown
    /// 64-fold or reaches a limit.
    ///
    /// # Panics
    /// - If the flock doesn't [settle in time](Self::settle_within), for example because the store is unavailable
    ///   or a handler hangs. The message says what is unfinished.
    /// - If the clock would be more than 100 years ahead, or another `advance` is in progress.
    pub async fn advance(&self, span: Duration) -> Advanced {
        self.advance_with(span, None).await
    }

    /// Like [`advance`](Self::advance), but doesn't wait for attempts at jobs of type `J`. Use it to test
    /// what a bird does while its provider doesn't answer.
    ///
    /// Each such attempt runs until it first awaits something. The time then moves on, reminders fire, and
    /// the attempt [times out](crate::jobs::JobPolicy::timeout) by that time. So let these attempts
    /// hang: one that would end by itself may time out first.
    ///
    /// # Panics
    /// As `advance` does.
    pub async fn advance_while_hanging<J: Job>(&self, span: Duration) -> Advanced {
        self.advance_with(span, Some(TypeId::of::<J>())).await
    }

    async fn advance_with(&self, span: Duration, hanging: Option<TypeId>) -> Advanced {
        let mut advance = Advance::begin(self, span, hanging);
        let begun = Instant::now();
        loop {
            let Survey { next, overdue, .. } = advance.settle().await;
            let left = advance.end.since(advance.now);
            if left.is_zero() {
                overdue.iter().for_each(|what| eprintln!("overdue after `advance`: {what}"));
                return Advanced { overdue };
            }
            let next = next.filter(|(after, _)| *after <= left);
            let most = self.settle_within.saturating_mul(ALL_STEPS);
            if let Some((_, bird)) = next.as_ref().filter(|_| begun.elapsed() > most) {
                panic!(
                    "`advance` has {left:?} left after {} steps in {most:?}, and {bird} is due next. \
                     Does a reminder keep failing, or have a short period? Advance by less, or raise \
                     `TestFlock::settle_within`.",
                    advance.steps
                );
            }
            advance.jump(next.map_or(left, |(after, _)| after));
        }
    }

    /// Sets how much real time one step of [`advance`](Self::advance) may take. All its steps together
    /// may take ten times as long. Default: 30 s.
    pub const fn settle_within(&mut self, time: Duration) {
        self.settle_within = time;
    }
}

/// The time stands still until this is dropped.
struct Advance<'a> {
    flock: &'a TestFlock,
    /// The type of job whose attempts are expected to hang.
    hanging: Option<TypeId>,
    presence: Presence,
    always_awake: AlwaysAwakeBirds,
    rows: Rows,
    now: Time,
    end: Time,
    steps: u64,
}

impl<'a> Advance<'a> {
    fn begin(flock: &'a TestFlock, span: Duration, hanging: Option<TypeId>) -> Self {
        let (calendar, machine) = (flock.time.calendar(), SystemClock::default().read());
        assert!(calendar.frozen_at.is_none(), "another `advance` is in progress; await it first");
        let now = machine.shifted(calendar.ahead);
        let ahead = now.since(machine).saturating_add(span);
        assert!(ahead <= MAX_AHEAD, "`advance` can move the clock by 100 years in all");
        flock.time.freeze_at(now, now + span, hanging);
        Nests::of(flock).tick();
        Self {
            flock,
            hanging,
            presence: Presence::default(),
            always_awake: AlwaysAwakeBirds::default(),
            rows: Rows::default(),
            now,
            end: now + span,
            steps: 0,
        }
    }

    fn jump(&mut self, span: Duration) {
        let nests = Nests::of(self.flock);
        (self.now, self.steps) = (self.now + span, self.steps + 1);
        // This comes first, so that no nest mistakes a receipt that expires in the jump for one that the store has
        // lost.
        nests.note_jump();
        self.flock.store.age(span);
        self.flock.time.freeze_at(self.now, self.end, self.hanging);
        nests.tick();
    }

    /// Returns the first survey that finds nothing to wait for.
    async fn settle(&mut self) -> Survey {
        let (flock, mut survey, mut unfinished) = (self.flock, Survey::default(), None);
        let mut changes = flock.time.changes.subscribe();
        let settled = async {
            loop {
                let nests = Nests::of(flock);
                let before = (*changes.borrow_and_update(), nests.handled());
                survey = Survey::default();
                match self.survey(&nests, &mut survey).await {
                    Ok(()) if before == (*changes.borrow(), nests.handled()) => return,
                    Ok(()) => tokio::task::yield_now().await,
                    Err(what) => {
                        unfinished = Some(what);
                        let _ = timeout(SURVEY_EVERY, changes.changed()).await;
                    }
                }
            }
        };
        if timeout(flock.settle_within, settled).await.is_err() {
            let what = survey.waking.or(unfinished);
            panic!(
                "the flock hasn't settled within {:?}, with {:?} left to advance. It waits for {}. Is \
                 the store away, does a handler hang, or does a bird keep setting a reminder that is \
                 due at once? Compute times from `Clock::now`, not from `SystemTime::now`. To pass time \
                 while a job hangs, use `advance_while_hanging`.",
                flock.settle_within,
                self.end.since(self.now),
                what.as_deref().unwrap_or("a busy thread or the store"),
            );
        }
        survey
    }

    /// The error says what to wait for.
    async fn survey(&mut self, nests: &Nests<'_>, survey: &mut Survey) -> Result<(), String> {
        if self.steps == 0 {
            nests.check_agreement().await?;
            self.always_awake.wake(nests).await?;
        }
        self.presence.check(nests)?;
        nests.check_work()?;
        self.rows.survey(nests, &self.flock.time, survey).await?;
        nests.flush().await;
        nests.survey_reminders(survey).await?;
        self.presence.check(nests)?;
        nests.check_work()
    }
}

impl Drop for Advance<'_> {
    fn drop(&mut self) {
        self.flock.time.resume(SystemClock::default().read());
        Nests::of(self.flock).tick();
    }
}
