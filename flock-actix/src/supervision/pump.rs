//! Passes messages from the inbox to the bird.
//!
//! This is an actor future that calls the handlers directly. It bypasses the actor's mailbox,
//! because a crash destroys the mailbox. The inbox survives a crash, and the next instance reads
//! it.

use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use actix::fut::ActorFuture;
use actix::{AsyncContext, Context};
use flock_proto::{Event, SpeciesId, Time};

use crate::bird::{Bird, message_handler};
use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::delivery::envelope::Envelope;
use crate::delivery::stored_names::CHECK;
use crate::durable::calls::admission::{Admission, Need};
use crate::durable::jobs::runner::JobRunner;
use crate::durable::life::footprint::Footprint;
use crate::durable::life::stored_bird::Loaded;
use crate::durable::reminders::runner;
use crate::durable::reminders::runner::Alarm;
use crate::durable::signals::rewrite;
use crate::durable::signals::rewrite::PAUSE;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::error::CallError;
use crate::feeds::Feeds;
use crate::in_flight::{Admits, InFlight, LazyInFlight};
use crate::spans;
use crate::supervision::checkpointer::Checkpointer;
use crate::supervision::idle_timer::IdleTimer;

/// How many messages the bird handles per poll before yielding to its other futures and to other
/// tasks.
const MESSAGES_PER_POLL: usize = 64;

/// A durable bird also yields once it has encoded this much of its state. The store then commits the first
/// changes while the bird makes the next, and the other birds of the thread get their turn.
const STATE_BYTES_PER_POLL: u64 = 128 << 10;

pub(super) struct Pump {
    entry: Arc<BirdEntry>,
    in_flight: Rc<LazyInFlight>,
    checkpointer: Option<Box<Checkpointer>>,
    idle: Option<Box<IdleTimer>>,
    durable: Option<Box<Durable>>,
    /// Whether the next message needs a deadline check, because it may have spent time in the
    /// inbox.
    may_have_waited: bool,
}

/// What the pump of a durable bird needs.
struct Durable {
    turns: Rc<Turns>,
    admission: Admission,
    alarm: Alarm,
    jobs: Option<Box<JobRunner>>,
    footprint: Footprint,
}

impl Durable {
    #[inline]
    fn has_encoded_enough(&self, since_version: u64) -> bool {
        let versions = self.turns.version() - since_version;
        versions > 0 && versions * self.turns.parts().state.length() as u64 >= STATE_BYTES_PER_POLL
    }
}

impl<B: Bird> ActorFuture<B> for Pump {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        let this = self.get_mut();
        if B::MIGRATION.is_some()
            && !ctx.waiting()
            && let Some(in_flight) = this.in_flight.get()
        {
            merge_states(bird, &this.entry, in_flight);
        }
        if B::DURABLE {
            this.handle_durably(bird, ctx, task);
            this.count_memory(task);
        } else {
            this.handle_messages(bird, ctx, task);
        }
        if let Some(idle) = &mut this.idle
            && !ctx.waiting()
            && idle.poll((bird, ctx), &this.entry, &this.in_flight, task)
        {
            this.may_have_waited = true;
        }
        if let Some(checkpointer) = &mut this.checkpointer {
            // Poll the checkpointer even if a handler has just called `ctx.wait`. That handler may
            // have requested a checkpoint, and actix won't poll this future again until the wait
            // ends.
            checkpointer.poll(bird, &this.entry, this.in_flight.get_or_init(Rc::default), task);
        }
        Poll::Pending
    }
}

impl Pump {
    pub(super) fn new<B: Bird>(
        entry: Arc<BirdEntry>,
        in_flight: Rc<LazyInFlight>,
        checkpointer: Option<Checkpointer>,
        loaded: Option<&Loaded>,
        jobs: Option<Box<JobRunner>>,
    ) -> Self {
        let durable = loaded.map(|Loaded { turns, epoch, args, .. }| {
            let (admission, alarm) = (Admission::new(*epoch), Alarm::default());
            let footprint = Footprint::new(&entry.home.memory, size_of::<B>() + args.len());
            Box::new(Durable { turns: turns.clone(), admission, alarm, jobs, footprint })
        });
        let species = entry.home.species(const { SpeciesId::of(B::SPECIES) });
        let idle = species.and_then(|it| it.rules.idle_after).map(IdleTimer::new);
        let checkpointer = checkpointer.map(Box::new);
        // The inbox may contain messages from the time before this instance started.
        Self { entry, in_flight, idle, checkpointer, durable, may_have_waited: true }
    }

    /// Fires a reminder of a durable bird, and sees to its messages and jobs, unless it must wait for
    /// its store.
    fn handle_durably<B: Bird>(
        &mut self,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) {
        let Some(Durable { turns, admission, alarm, .. }) = self.durable.as_deref_mut() else {
            return;
        };
        if !ctx.waiting() {
            turns.on_running();
        }
        // Timers and actor futures may have run since the last message.
        turns.end(End::Keep);
        if turns.is_halted() || !admission.is_open(turns, &*self.entry, task) {
            self.may_have_waited = true;
            return;
        }
        if alarm.is_due(turns, task) && !ctx.waiting() && self.entry.phase() == BirdPhase::Running {
            let (plane, in_flight) = (&self.entry.home, self.in_flight.get_or_init(Rc::default));
            if !admission.admits_reminder(turns, plane.now()) {
                self.may_have_waited = true;
                return admission.begin(Need::Row, turns, &*self.entry, task);
            }
            self.idle.iter_mut().for_each(|idle| idle.touch());
            if runner::fire((turns, task.waker()), (bird, ctx), plane, in_flight).is_pending() {
                // Messages wait, too, or they could replace the reminder again and again.
                self.may_have_waited = true;
                return;
            }
        }
        let version = turns.version();
        self.handle_messages(bird, ctx, task);
        let Some(Durable { turns, admission, alarm, jobs, .. }) = self.durable.as_deref_mut()
        else {
            return;
        };
        admission.end_poll(turns, &*self.entry);
        if let Some(jobs) = jobs {
            jobs.poll((bird, ctx), self.in_flight.get_or_init(Rc::default), task);
        }
        // A handler may have set a reminder, which needs a timer.
        if turns.version() != version && alarm.is_due(turns, task) {
            task.waker().wake_by_ref();
        }
    }

    #[inline]
    fn count_memory(&mut self, task: &TaskContext<'_>) {
        let Some(Durable { turns, footprint, .. }) = self.durable.as_deref_mut() else { return };
        if let (Some(bytes), Some(idle)) = (footprint.update(turns), &mut self.idle) {
            idle.may_sleep_early(&self.entry.home.memory, bytes, task.waker());
        }
    }

    /// Returns the message if a durable bird may handle it now. Otherwise it goes back to the inbox
    /// until the bird has read from the store what the message needs.
    #[inline]
    fn admit(&mut self, envelope: Envelope, now: Time, task: &TaskContext<'_>) -> Option<Envelope> {
        let Durable { turns, admission, .. } = self.durable.as_deref_mut()?;
        // Flock's own messages are always encoded, so typed ones need no look at their ids.
        let envelope = match envelope {
            Envelope::Encoded(call) if call.info.message == PAUSE => {
                admission.pause(rewrite::grant_pause(call), turns, &*self.entry, task);
                return None;
            }
            envelope => envelope,
        };
        let is_check = matches!(&envelope, Envelope::Encoded(call) if call.info.message == CHECK);
        let terms = envelope.wrapped().map(|it| it.terms);
        let Some(need) = admission.need_of(turns, &*self.entry, (terms, is_check), now) else {
            return Some(envelope);
        };
        self.entry.put_back(envelope).into_iter().for_each(|it| it.fail(CallError::Leaving));
        admission.begin(need, turns, &*self.entry, task);
        None
    }

    fn handle_messages<B: Bird>(
        &mut self,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) {
        // Skip the deadline check where possible, because reading the clock costs as much as
        // everything else in this function. A message that arrives while the bird is idle is
        // handled at once, so it needs no check.
        let mut may_have_waited = std::mem::replace(&mut self.may_have_waited, true);
        let mut now = None;
        let first_version =
            self.durable.as_ref().filter(|_| B::DURABLE).map(|it| it.turns.version());
        for _ in 0..MESSAGES_PER_POLL {
            // The bird can't handle messages while an `AtomicResponse` has exclusive access to it,
            // or while the actor is stopping. The context polls this future again afterwards, so no
            // waker is needed.
            if ctx.waiting()
                || (B::DURABLE && self.durable.as_ref().is_some_and(|it| it.turns.is_halted()))
            {
                return;
            }
            let must_yield = |it: &Durable| it.turns.machine().must_yield();
            if B::DURABLE && self.durable.as_deref().is_some_and(must_yield) {
                break;
            }
            if let Some((durable, since)) = self.durable.as_deref().zip(first_version)
                && durable.has_encoded_enough(since)
            {
                // A bird that wakes itself would run again before the committer.
                let _ = pin!(tokio::task::yield_now()).poll(task);
                return;
            }
            let (envelope, more) = self.entry.pop(task.waker());
            let Some(envelope) = envelope.or_else(|| more.then(|| self.pop_while_ending())?) else {
                // No message was returned. If `more` is set nevertheless, the inbox has messages
                // but the bird's phase isn't `Running`. These messages may wait a long time, so the
                // next poll must check their deadlines.
                self.may_have_waited = more;
                return;
            };
            let envelope = if B::DURABLE {
                // The process may have been paused since the last message, so each needs the time.
                let now = *now.insert(self.entry.home.now());
                let Some(admitted) = self.admit(envelope, now, task) else { return };
                admitted
            } else {
                envelope
            };
            if B::REHATCHES && self.in_flight.get().is_some_and(|it| it.was_frozen(&self.entry)) {
                return self.leave_to_next_instance(envelope, task);
            }
            may_have_waited |= more;
            if let Some(idle) = &mut self.idle {
                idle.touch();
            }
            if may_have_waited
                && envelope.is_over(*now.get_or_insert_with(|| self.entry.home.now()))
            {
                envelope.fail(CallError::TimedOut);
            } else {
                if self.checkpointer.is_some() && !envelope.is_cancelled() {
                    self.in_flight.get_or_init(Rc::default).touched.set(true);
                }
                message_handler::count::<B>(&self.entry.home, envelope.message());
                if spans::are_on() {
                    self.run_in_span(envelope, bird, ctx);
                } else {
                    message_handler::run(envelope, bird, ctx, &self.in_flight);
                }
            }
            if !more {
                // The next message needs a deadline check if it is already queued, or if a pending
                // `AtomicResponse` may delay it.
                self.may_have_waited = ctx.waiting() || !self.entry.is_asleep();
                return;
            }
        }
        task.waker().wake_by_ref();
    }

    /// The next message for an instance that is ending, but still takes some messages.
    #[cold]
    fn pop_while_ending(&self) -> Option<Envelope> {
        let in_flight = self.in_flight.get().filter(|it| it.admits.get() != Admits::Nothing)?;
        self.entry.pop_admitted(|info, is_firing| in_flight.verdict(info, is_firing))
    }

    /// Puts a message back because the process was frozen in the middle of this poll. The bird's task
    /// notices the freeze at the next one.
    #[cold]
    fn leave_to_next_instance(&self, envelope: Envelope, task: &TaskContext<'_>) {
        self.entry.put_back(envelope).into_iter().for_each(|it| it.fail(CallError::Leaving));
        if self.entry.phase() == BirdPhase::Running {
            task.waker().wake_by_ref();
        }
    }

    #[cold]
    fn run_in_span<B: Bird>(&self, envelope: Envelope, bird: &mut B, ctx: &mut Context<B>) {
        let handler = B::HANDLERS.iter().find(|it| it.id() == envelope.message());
        let message = handler.map_or("unknown", |it| it.name());
        let (nest, name) = (&self.entry.home.name, &self.entry.name);
        let span = spans::handler(envelope.parent(), nest, name, B::SHOWN_AS, message);
        span.in_scope(|| message_handler::run(envelope, bird, ctx, &self.in_flight));
    }
}

/// Merges the states of other instances into the bird.
pub(super) fn merge_states<B: Bird>(bird: &mut B, entry: &BirdEntry, in_flight: &InFlight) {
    let Some(migration) = &B::MIGRATION else { return };
    for state in in_flight.merges.take() {
        if let Err(why) = (migration.merge)(&entry.home, bird, state) {
            entry.home.nest.event(Event::StateLost { bird: entry.name.clone(), why });
        }
        Feeds::of(&entry.home).publishers.restart(&entry.name);
    }
}
