//! Lets an ending instance finish its calls in progress. Each call gets at least the drain timeout.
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
//! The actor's own messages get what is left of the first drain timeout. A moving bird goes on answering
//! then, too, and the rounds repeat for those calls.
//!
//! Last, a `scoped` bird waits for its [work](super::own_work). At first it goes on answering. But its handlers may
//! begin new work, so it then takes no message, and loses the timers and streams of its `started`. That part is a
//! little shorter than the default deadline of the calls that wait meanwhile.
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
use crate::engine::supervision::own_work::warnings::{self, Warning};
use crate::engine::supervision::own_work::{self, futures};

/// How long a moving bird takes no message before it goes on answering. Most calls finish by then, and
/// the callers behind them notice little.
const PAUSE: Duration = Duration::from_millis(250);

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

/// Polls an instance. The error says how it has ended meanwhile.
type PollDone = fn(&mut Instance, &mut Context<'_>) -> Poll<Result<(), Ended>>;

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
        let time_limit = settings.drain_timeout;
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
            // A leaving nest needs the rest of its time to save and send the bird's state.
            limit: now + (settings.leave_timeout / 3 * 2).clamp(time_limit, time_limit * 3),
        }
    }

    /// Shortens the wait, if `time_limit` is less than the drain timeout.
    pub(super) fn within(mut self, time_limit: Duration) -> Self {
        if time_limit < self.entry().home.settings.drain_timeout {
            self.limit = Instant::now() + time_limit;
        }
        self
    }

    /// Waits for the calls in progress, and interrupts those that take too long. Returns the deadline
    /// of the last round, or how the instance has ended meanwhile.
    pub(super) async fn run(mut self, why: Ending) -> Result<Instant, Ended> {
        let drained = self.finish_work(why).await;
        self.in_flight.admits.set(Admits::Nothing);
        if drained.is_ok() && self.in_flight.calls() > 0 && !self.entry().home.is_closed() {
            let bird = self.entry().name.clone();
            let calls = self.describe_calls();
            self.entry().home.nest.event(Event::CallsInterrupted { bird, calls });
        }
        self.in_flight.interrupt_calls();
        if !matches!(why, Ending::Stop | Ending::Idle) {
            self.instance.scope().into_iter().for_each(|scope| scope.give_up_work());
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
        drained.map(|()| self.deadline)
    }

    async fn finish_work(&mut self, why: Ending) -> Result<(), Ended> {
        let until = self.limit.min(Instant::now() + self.entry().home.settings.drain_timeout);
        let may_answer = self.may_answer;
        self.run_rounds().await?;
        if self.entry().home.is_closed() || self.in_flight.calls() > 0 {
            return Ok(());
        }
        self.may_answer = may_answer;
        let is_done = match why {
            Ending::Move | Ending::Stop | Ending::Shutdown => {
                self.finish_own_messages(until).await? == Waited::Finished
            }
            // Its state is saved already, or another instance may run.
            Ending::Idle | Ending::NoQuorum | Ending::Superseded => {
                !matches!(self.instance.progress(), Progress::Stuck | Progress::Busy)
            }
        };
        if !is_done {
            own_messages::report_busy(self.entry());
            return Ok(());
        }
        self.may_answer = may_answer;
        let warning = match (why, self.instance.scope().is_some()) {
            (Ending::Move | Ending::Shutdown, true) => (self.finish_own_work(until).await?
                != Waited::Finished)
                .then_some(Warning::WorkOverdue),
            (Ending::Move, false) => self.has_futures().await?.then_some(Warning::FuturesInMove),
            (Ending::Idle, _) => self.has_futures().await?.then_some(Warning::FuturesInSleep),
            // actix also drops the futures of an actor that stops, or whose process ends. The other ends have
            // warnings of their own.
            _ => None,
        };
        warning.into_iter().for_each(|warning| warnings::warn(self.entry(), warning));
        Ok(())
    }

    async fn has_futures(&mut self) -> Result<bool, Ended> {
        poll_fn(|cx| Poll::Ready(futures::has_work(self.instance, cx))).await
    }

    async fn finish_own_work(&mut self, until: Instant) -> Result<Waited, Ended> {
        let entry = self.entry();
        if self.wait_for_work(Admits::Nothing, Instant::now()).await? == Waited::Finished {
            return Ok(Waited::Finished);
        }
        entry.home.nest.submit(Input::SlowToDepart { name: entry.name.clone() });
        let settings = &entry.home.settings;
        let closed_for = settings.drain_timeout.min(settings.call_deadline) / 4 * 3;
        let admits = if self.may_answer { Admits::Everything } else { Admits::Nothing };
        let mut waited = self.wait_for_work(admits, until - closed_for).await?;
        if self.in_flight.calls() > 0 {
            self.run_rounds().await?;
            waited = Waited::OutOfTime;
        }
        if waited == Waited::OutOfTime {
            futures::cancel_set_up(self.instance);
            let until = until.max(Instant::now() + closed_for).min(self.limit);
            waited = self.wait_for_work(Admits::Nothing, until).await?;
        }
        if waited == Waited::OutOfTime && self.instance.progress() == Progress::Busy {
            // The last turn must wait for the message that the actor has just begun.
            self.begin_round(waited);
        }
        Ok(waited)
    }

    async fn wait_for_work(&mut self, admits: Admits, until: Instant) -> Result<Waited, Ended> {
        let shutdown = &self.entry().home.shutdown;
        tokio::select! {
            biased;
            waited = self.wait_for_own(own_work::poll_finished, admits, until) => waited,
            () = shutdown.no_time_for_work() => Ok(Waited::OutOfTime),
        }
    }

    async fn finish_own_messages(&mut self, until: Instant) -> Result<Waited, Ended> {
        let pause_ends = if self.may_answer { until.min(Instant::now() + PAUSE) } else { until };
        let mut waited =
            self.wait_for_own(own_messages::poll_handled, Admits::Nothing, pause_ends).await?;
        if waited == Waited::OutOfTime && (pause_ends..until).contains(&Instant::now()) {
            let entry = self.entry();
            entry.home.nest.submit(Input::SlowToDepart { name: entry.name.clone() });
            self.wait_for_own(own_messages::poll_handled, Admits::Everything, until).await?;
            if self.in_flight.calls() > 0 {
                self.run_rounds().await?;
            }
            waited = self.wait_for_own(own_messages::poll_handled, Admits::Nothing, until).await?;
        }
        if waited == Waited::OutOfTime && self.instance.progress() == Progress::Busy {
            // The last turn must wait for the message that the actor has just begun.
            self.begin_round(waited);
        }
        Ok(waited)
    }

    /// Runs the instance with `poll_done` until that is ready.
    async fn wait_for_own(
        &mut self,
        poll_done: PollDone,
        admits: Admits,
        until: Instant,
    ) -> Result<Waited, Ended> {
        let commands = self.commands;
        self.in_flight.admits.set(admits);
        let handled = poll_fn(|cx| {
            // A new reason to end comes first, because it may forbid further answers.
            if commands.poll_next_ending(cx).is_ready() {
                self.in_flight.admits.set(Admits::Nothing);
            }
            poll_done(self.instance, cx)
        });
        let has_rival = poll_fn(|cx| match commands.poll_next_ending(cx) {
            Poll::Ready(Ending::NoQuorum | Ending::Superseded) => Poll::Ready(()),
            _ => Poll::Pending,
        });
        tokio::select! {
            biased;
            handled = handled => handled.map(|()| Waited::Finished),
            () = has_rival => Ok(Waited::NewCommand),
            () = commands.entry.home.shutdown.out_of_time(until) => Ok(Waited::OutOfTime),
        }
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
