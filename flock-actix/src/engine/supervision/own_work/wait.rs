//! Lets an ending instance finish its own work, after its calls.
//!
//! A move waits in three steps, and goes on as soon as nothing is pending:
//!
//! 1. The bird takes no message for a moment. Most work ends by then.
//! 2. It goes on answering.
//! 3. Its handlers and the ticks of its intervals may begin new work for ever. So in a last pause it takes no message,
//!    and loses the futures of its `started`. No message waits longer than the default deadline of calls.
//!
//! A stop waits only for the messages that the actor has sent to itself, as under actix. An idle bird has usually done
//! its work before it saved, and otherwise waits as in a move.

use std::future::poll_fn;
use std::ops::Range;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::Input;
use tokio::time::Instant;

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::commands::Commands;
use crate::cluster::delivery::ending::Ending;
use crate::engine::feeds::Feeds;
use crate::engine::in_flight::Admits;
use crate::engine::supervision::drain::PAUSE;
use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::own_messages::{self, Progress};
use crate::engine::supervision::own_work::{self, LONGEST_IDLE_WORK, Pending, futures};

/// Nothing tells the bird when the last holder of its address drops it, so it checks this often.
const CHECK_ADDRESS_EVERY: Duration = Duration::from_millis(100);

pub(in crate::engine::supervision) struct WorkWait<'a> {
    instance: &'a mut Instance,
    commands: &'a Commands,
    why: Ending,
    /// From the beginning of the instance's end until the bound of the wait.
    time: Range<Instant>,
    /// When the last pause has begun. Before that, the beginning of `time`.
    paused_at: Instant,
    /// What the last look has found.
    pending: Pending,
    /// The reason to end that has arrived since the instance began to end.
    next_ending: Option<Ending>,
    has_set_up_futures: bool,
    is_out_of_time: bool,
}

impl<'a> WorkWait<'a> {
    pub(in crate::engine::supervision) const fn new(
        instance: &'a mut Instance,
        commands: &'a Commands,
        why: Ending,
        time: Range<Instant>,
    ) -> Self {
        Self {
            instance,
            commands,
            why,
            paused_at: time.start,
            time,
            pending: Pending::Nothing,
            next_ending: None,
            has_set_up_futures: true,
            is_out_of_time: false,
        }
    }

    /// Returns whether it has waited. The error says how it has ended meanwhile.
    pub(in crate::engine::supervision) async fn run(
        mut self,
        may_answer: bool,
    ) -> Result<bool, Ended> {
        let in_flight = self.instance.shared.in_flight().clone();
        let feed = Feeds::of(&self.entry().home).publishers.find(&self.entry().name);
        feed.inspect(|feed| feed.release_listener_address());
        // A call that has had its time looks like work, so wait again only if there may be other work.
        if in_flight.calls() > 0
            && (self.why == Ending::Stop
                || !(futures::has_spawned(self.instance) || self.instance.is_address_held()))
        {
            return Ok(false);
        }
        self.wait(Admits::Nothing, Instant::now(), |_, _| true).await?;
        let gives_up = self.why == Ending::Idle && in_flight.gives_up_work.get();
        let waits = !self.is_over() && !gives_up;
        if waits {
            self.finish(may_answer).await?;
        }
        in_flight.admits.set(Admits::Nothing);
        self.report();
        Ok(waits)
    }

    async fn finish(&mut self, may_answer: bool) -> Result<(), Ended> {
        let entry = self.entry();
        entry.home.nest.submit(Input::SlowToDepart { name: entry.name.clone() });
        if self.why == Ending::Idle && !self.has_set_up_futures && !may_answer {
            self.wait_until_needed().await?;
        }
        let answers = may_answer || self.why == Ending::Idle;
        if answers {
            // An actor that still waits for a message from before can't answer. Its mailbox should move, not run here.
            let is_unstuck =
                |this: &mut Self, _: &Context<'_>| this.instance.progress() != Progress::Stuck;
            self.wait(Admits::Nothing, self.time.end, is_unstuck).await?;
            let is_address = |this: &mut Self, _: &Context<'_>| this.pending == Pending::Address;
            self.wait(Admits::Nothing, Instant::now() + PAUSE, is_address).await?;
            self.answer_meanwhile().await?;
        }
        // After a heal, the other instance waits for this one's state.
        let is_urgent = self.ending() == Ending::Move && (!answers || self.next_ending.is_some());
        self.pause(is_urgent).await
    }

    /// For an idle bird whose work was hidden when it saved. It has lost the futures of its set-up, so it can't stay.
    async fn wait_until_needed(&mut self) -> Result<(), Ended> {
        let length = self.time.end - self.time.start;
        self.time.end = Instant::now() + LONGEST_IDLE_WORK;
        let is_needed = |this: &mut Self, task: &Context<'_>| {
            this.next_ending.is_some() || this.entry().poll_message(task).is_ready()
        };
        self.wait(Admits::Nothing, self.time.end, is_needed).await?;
        self.time = Instant::now()..Instant::now() + length;
        self.paused_at = self.time.start;
        Ok(())
    }

    async fn answer_meanwhile(&mut self) -> Result<(), Ended> {
        let longest_pause = self.entry().home.settings.longest_pause();
        while !self.is_over() && self.may_answer() && Instant::now() + longest_pause < self.end() {
            let before = self.pending;
            let has_changed =
                |this: &mut Self, _: &Context<'_>| this.pending != before || !this.may_answer();
            self.wait(Admits::Everything, self.end() - longest_pause, has_changed).await?;
            // An overloaded or frozen thread returns late. The work that the bird has accepted still needs the pause.
            self.time.end = self.time.end.max(Instant::now() + longest_pause);
        }
        Ok(())
    }

    fn may_answer(&mut self) -> bool {
        // Only the end of the set-up's tasks can show whether they are the ones that hold the address.
        let set_up_may_hold_address = self.pending == Pending::Address
            && self.instance.shared.set_up.has_shared_address.get()
            && self.instance.scope().set_up().has_unused();
        self.next_ending.is_none() && !set_up_may_hold_address && !self.entry().awaits_other_build()
    }

    async fn pause(&mut self, is_urgent: bool) -> Result<(), Ended> {
        let longest_pause = self.entry().home.settings.longest_pause();
        self.paused_at = Instant::now();
        let full_pause = self.paused_at + longest_pause;
        let mut latest = is_urgent.then_some(full_pause);
        while !self.is_over() {
            let end = self.end().max(full_pause).min(latest.unwrap_or(self.time.end));
            if Instant::now() >= end.min(self.time.end) {
                break;
            }
            if self.ending() != Ending::Stop {
                self.cancel_set_up_futures();
            }
            if self.pending == Pending::Address {
                self.instance.scope().set_up().abort_unused();
            }
            // No other instance waits for the messages to a bird that ends for good.
            let watches_mailbox =
                latest.is_none() && matches!(self.ending(), Ending::Move | Ending::Idle);
            let is_needed = |this: &Self, task: &Context<'_>| {
                watches_mailbox && this.entry().poll_message(task).is_ready()
            };
            let before = self.pending;
            self.wait(Admits::Nothing, end, |this, task| {
                if is_needed(this, task) {
                    latest = Some(Instant::now() + longest_pause);
                    return true;
                }
                this.pending != before
            })
            .await?;
        }
        Ok(())
    }

    /// Until when the bird waits for what is pending now.
    fn end(&self) -> Instant {
        let home = &self.entry().home;
        let leave = home.shutdown.work_limit();
        let bound = leave.map_or(self.time.end, |limit| limit.min(self.time.end));
        // Sessions and brokers hold an address for ever, and Docker kills a process 10 s after its signal.
        if self.ending() == Ending::Stop || (self.pending == Pending::Address && leave.is_some()) {
            bound.min(self.time.start + home.settings.drain_timeout)
        } else {
            bound
        }
    }

    fn is_over(&self) -> bool {
        self.pending == Pending::Nothing
            || self.is_out_of_time
            || matches!(self.ending(), Ending::NoQuorum | Ending::Superseded)
    }

    fn ending(&self) -> Ending {
        self.next_ending.filter(|_| self.why != Ending::Superseded).unwrap_or(self.why)
    }

    /// Runs the instance until the whole wait is over, or `is_done` holds, or the time has come. It looks at least once.
    async fn wait(
        &mut self,
        admits: Admits,
        until: Instant,
        mut is_done: impl FnMut(&mut Self, &Context<'_>) -> bool,
    ) -> Result<(), Ended> {
        let (commands, shutdown) = (self.commands, &self.entry().home.shutdown);
        let mut until = until.min(self.time.end);
        if self.pending == Pending::Address {
            until = until.min(Instant::now() + CHECK_ADDRESS_EVERY);
        }
        // In a large leave, a bird's turn may come when the time for work is over. Short work still ends then.
        let settings = &commands.entry.home.settings;
        let full_pause = self.paused_at + settings.longest_pause();
        let no_time_for_work = async {
            shutdown.no_time_for_work().await;
            let left = shutdown.time_to_leave(commands.entry.home.now());
            let latest = Instant::now() + left.saturating_sub(settings.time_for_states());
            tokio::time::sleep_until(full_pause.min(latest)).await;
        };
        let done = poll_fn(|task| {
            // A new reason to end comes first, because it may forbid further answers.
            if let Poll::Ready(next) = commands.poll_next_ending(task) {
                self.next_ending = Some(next);
            }
            let admits = if self.next_ending.is_some() { Admits::Nothing } else { admits };
            self.instance.shared.in_flight().admits.set(admits);
            self.pending = self.look(task)?;
            if self.is_over() || is_done(self, task) { Poll::Ready(Ok(())) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            done = done => {
                // The callers wait in loops, and must not keep the thread if each look finds something else.
                if self.pending != Pending::Nothing {
                    tokio::task::coop::consume_budget().await;
                }
                return done;
            }
            () = shutdown.cut_short() => {}
            // On an overloaded thread, this deadline and the next may both have passed. This one comes first, so that
            // the bird still gets its last pause.
            () = tokio::time::sleep_until(until) => return Ok(()),
            () = no_time_for_work => {}
        }
        self.is_out_of_time = true;
        Ok(())
    }

    fn look(&mut self, task: &mut Context<'_>) -> Result<Pending, Ended> {
        let pending = if self.ending() == Ending::Stop {
            match own_messages::poll_notified(self.instance, task) {
                Poll::Ready(handled) => handled.map(|()| Pending::Nothing)?,
                Poll::Pending => Pending::Futures,
            }
        } else {
            self.look_for_work(task)?
        };
        // This wakes the task, so it comes last. actix also wakes it if a poll leaves messages in the mailbox.
        let has_messages = pending == Pending::Nothing && self.instance.has_own_messages();
        Ok(if has_messages { Pending::Futures } else { pending })
    }

    fn look_for_work(&mut self, task: &mut Context<'_>) -> Result<Pending, Ended> {
        let awaits_replies = self.why != Ending::Idle;
        Ok(match own_work::look(self.instance, task)? {
            work @ (Pending::Futures | Pending::Tasks) => work,
            _ if awaits_replies && self.instance.is_address_held() => Pending::Address,
            Pending::Unseen if self.has_set_up_futures => {
                self.cancel_set_up_futures();
                own_work::look(self.instance, task)?
            }
            _ => Pending::Nothing,
        })
    }

    fn cancel_set_up_futures(&mut self) {
        if self.instance.shared.set_up.is_over.get() && std::mem::take(&mut self.has_set_up_futures)
        {
            futures::cancel_set_up(self.instance);
        }
    }

    /// Reports the work that the end of the instance is about to cut off.
    fn report(&mut self) {
        let entry = self.entry();
        let ends_tasks = self.instance.scope().set_up().is_scoped()
            || entry.home.shutdown.work_limit().is_some();
        let advice = match self.ending() {
            // actix also drops the futures of an actor that stops.
            Ending::Stop => return,
            Ending::Idle => "for longer work, hold a guard from `Awake::keep`, or use a reminder",
            _ => "cancel endless ones in `Bird::will_end`, or raise `drain_timeout`",
        };
        if self.pending == Pending::Futures || (self.pending == Pending::Tasks && ends_tasks) {
            entry.lose_work(&format!("has ended here before its futures or tasks; {advice}"));
        } else if self.ending() != Ending::Shutdown
            // The next instance's `started` hands out its own address.
            && !self.instance.shared.set_up.has_shared_address.get()
            && self.instance.is_address_held()
        {
            entry.lose_work(
                "has ended here while others hold its `ctx.address()`, and what they send there is lost; give them \
                 `Recipient::from(bird_ref)`, which follows the bird",
            );
        }
    }

    fn entry(&self) -> &'a BirdEntry {
        &self.commands.entry
    }
}
