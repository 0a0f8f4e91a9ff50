//! Lets an ending instance finish its calls in progress. Each call gets the drain timeout, within the bound of the whole wait.
//!
//! Usually the instance takes no further message, and waits. But one long poll would then hold up all other callers
//! of a bird that moves. So if the calls don't finish within a short pause, a moving bird goes on answering. The
//! calls that it begins meanwhile need their time, too. So the bird waits in up to three rounds, and each round waits
//! for the calls that began before it. The rounds differ in what the bird takes meanwhile:
//!
//! 1. The bird takes all messages.
//! 2. If a call from an earlier round is still open, it leaves further messages of that type to the next instance.
//!    Otherwise new long polls would keep it here for ever.
//! 3. It takes no message.
//!
//! Then the bird waits for its [own work](super::own_work::wait). The calls that it begins meanwhile get a last round.
//!
//! No call outlives its instance, although a `ResponseFuture` needs no actor. It might write to a
//! database, and report success, after the next instance has loaded from there.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::{Event, Input, Suspension};
use tokio::time::Instant;

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::commands::Commands;
use crate::cluster::delivery::ending::Ending;
use crate::engine::in_flight::{Admits, InFlight};
use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::own_messages::{self, Progress};
use crate::engine::supervision::own_work::wait::WorkWait;

/// How long a moving bird takes no message before it goes on answering. Most calls finish by then, and
/// the callers behind them notice little.
pub(super) const PAUSE: Duration = Duration::from_millis(250);

/// How long a moving bird waits for the reports of its reminders after it has interrupted them.
const REPORTS_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Drain<'a> {
    instance: &'a mut Instance,
    commands: &'a Commands,
    in_flight: Rc<InFlight>,
    /// The rounds whose calls are still waited for. The end is the current round.
    awaited: Range<u8>,
    /// Whether the bird continues on another nest. That nest would fire again any reminder whose end wasn't reported.
    moves: bool,
    may_answer: bool,
    /// When the current round ends at the latest.
    deadline: Instant,
    /// When the rounds end, even if calls haven't had their time.
    limit: Instant,
}

pub(super) struct Drained {
    /// The deadline of the last round.
    pub(super) deadline: Instant,
    /// Whether the instance had work of its own, and so may have changed its state.
    pub(super) has_worked: bool,
}

/// Why a wait is over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Waited {
    Finished,
    OutOfTime,
    /// Another command has arrived, so the bird may answer no further call.
    NewCommand,
}

impl<'a> Drain<'a> {
    /// `suspension` is set if the bird departs. The entry's phase must be `Ending`.
    pub(super) fn new(
        instance: &'a mut Instance,
        commands: &'a Commands,
        suspension: Option<Suspension>,
    ) -> Self {
        let settings = &commands.entry.home.settings;
        let now = Instant::now();
        Self {
            in_flight: instance.shared.in_flight().clone(),
            instance,
            commands,
            awaited: 0..0,
            // This includes the flock's last nest, because another may still join and take its birds.
            moves: matches!(
                suspension,
                Some(Suspension::Move | Suspension::Heal | Suspension::LastNest)
            ),
            may_answer: suspension == Some(Suspension::Move),
            deadline: now,
            limit: now + settings.move_timeout(),
        }
    }

    /// Shortens the wait, if `time_limit` is less than the drain timeout.
    pub(super) fn within(mut self, time_limit: Duration) -> Self {
        if time_limit < self.entry().home.settings.drain_timeout {
            self.limit = Instant::now() + time_limit;
        }
        self
    }

    /// Waits for the calls in progress, and interrupts those that take too long. The error says how the
    /// instance has ended meanwhile.
    pub(super) async fn run(mut self, why: Ending) -> Result<Drained, Ended> {
        let drained = self.finish_work(why).await;
        self.in_flight.admits.set(Admits::Nothing);
        if drained.is_ok() && self.in_flight.calls() > 0 && !self.entry().home.is_closed() {
            let bird = self.entry().name.clone();
            let calls = self.describe_calls();
            self.entry().home.nest.event(Event::CallsInterrupted { bird, calls });
        }
        self.in_flight.interrupt_calls();
        if !matches!(why, Ending::Stop | Ending::Idle) {
            self.instance.scope().give_up_work(matches!(drained, Ok(true)));
        }
        if self.moves {
            let entry = self.entry();
            let until = Instant::now() + REPORTS_WITHIN;
            tokio::select! {
                biased;
                () = poll_fn(|cx| entry.poll_firings(cx)) => {}
                () = entry.home.shutdown.out_of_time(until) => {}
            }
        }
        drained.map(|has_worked| Drained { deadline: self.deadline, has_worked })
    }

    /// Returns whether the instance had work of its own.
    async fn finish_work(&mut self, why: Ending) -> Result<bool, Ended> {
        let (begun, may_answer) = (Instant::now(), self.may_answer);
        self.run_rounds().await?;
        if self.entry().home.is_closed() {
            return Ok(false);
        }
        let calls_before = self.in_flight.calls();
        let wait = WorkWait::new(self.instance, self.commands, why, begun..self.limit);
        let has_worked = wait.run(may_answer).await?;
        if has_worked && calls_before == 0 && self.in_flight.calls() > 0 {
            self.may_answer = false;
            self.run_rounds().await?;
        }
        let progress = self.instance.progress();
        if self.in_flight.calls() == 0 && matches!(progress, Progress::Stuck | Progress::Busy) {
            own_messages::report_busy(self.entry());
        }
        if has_worked && progress != Progress::Stuck {
            // The last turn must wait for the message that the actor may just have begun.
            self.begin_round(Waited::OutOfTime);
        }
        Ok(has_worked)
    }

    async fn run_rounds(&mut self) -> Result<(), Ended> {
        let mut waited = Waited::Finished;
        for admits in [Admits::Everything, Admits::QuickMessages] {
            if !self.may_answer || waited == Waited::NewCommand {
                break;
            }
            self.begin_round(waited);
            let pause_ends = Instant::now() + PAUSE;
            waited = self.wait(self.deadline.min(pause_ends)).await?;
            match waited {
                Waited::OutOfTime if (pause_ends..self.deadline).contains(&Instant::now()) => {
                    waited = self.answer_meanwhile(admits).await?;
                }
                // No call has begun in this round, so none needs another.
                Waited::Finished | Waited::OutOfTime => return Ok(()),
                Waited::NewCommand => {}
            }
        }
        self.may_answer = false;
        self.begin_round(waited);
        self.wait(self.deadline).await.map(drop)
    }

    /// `last` says how the round before has ended.
    fn begin_round(&mut self, last: Waited) {
        let round = self.in_flight.open.next_round();
        let now = Instant::now();
        let oldest = if last == Waited::NewCommand { self.awaited.start } else { round - 1 };
        let time_limit = self.entry().home.settings.drain_timeout;
        self.deadline = (now + time_limit).min(self.limit.max(now + PAUSE));
        self.awaited = oldest..round;
        let admits = if self.awaits_reminders() { Admits::Reminders } else { Admits::Nothing };
        self.in_flight.admits.set(admits);
    }

    /// No reminder fires at an ending instance, so all belong to the calls from before the first round.
    fn awaits_reminders(&self) -> bool {
        self.moves && self.awaited.start == 0
    }

    async fn answer_meanwhile(&mut self, admits: Admits) -> Result<Waited, Ended> {
        let entry = self.entry();
        if admits == Admits::Everything && self.in_flight.calls() > 0 {
            let calls = self.describe_calls();
            entry.home.nest.event(Event::MoveWaits { bird: entry.name.clone(), calls });
            entry.home.nest.submit(Input::SlowToDepart { name: entry.name.clone() });
        }
        self.in_flight.admits.set(admits);
        self.wait(self.deadline).await
    }

    /// Runs the instance until the awaited calls have finished.
    async fn wait(&mut self, until: Instant) -> Result<Waited, Ended> {
        let commands = self.commands;
        let entry = self.entry();
        let awaits_reminders = self.awaits_reminders();
        let in_flight = &self.in_flight;
        let awaited = &self.awaited;
        let finished = |cx: &mut Context<'_>| {
            if in_flight.open.any_from(awaited) {
                in_flight.on_answer.set(Some(cx.waker().clone()));
                return Poll::Pending;
            }
            if awaits_reminders { entry.poll_firings(cx) } else { Poll::Ready(()) }
        };
        let mut run = pin!(self.instance.run());
        let run = poll_fn(|cx| {
            // Close the mailbox first, or the messages that were held back would begin after all.
            if finished(cx).is_ready() {
                in_flight.admits.set(Admits::Nothing);
            }
            run.as_mut().poll(cx)
        });
        tokio::select! {
            biased;
            _ = poll_fn(|cx| commands.poll_next_ending(cx)), if self.may_answer => Ok(Waited::NewCommand),
            ended = run => Err(ended),
            () = poll_fn(finished) => Ok(Waited::Finished),
            () = entry.home.shutdown.out_of_time(until) => Ok(Waited::OutOfTime),
        }
    }

    fn describe_calls(&self) -> String {
        let species = self.entry().species();
        self.in_flight.open.describe(|message| (species?.message)(message))
    }

    fn entry(&self) -> &'a BirdEntry {
        &self.commands.entry
    }
}
