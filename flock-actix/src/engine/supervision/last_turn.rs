//! What an actor does when Flock ends it: `will_end` at first, and after its last call `before_end` and
//! its snapshot.
//!
//! Only futures within the actor's context have access to the actor. These run under `ctx.wait`, and
//! the last one never finishes. So no timer or stream changes the state after it was saved.

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Event;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::save_limit::SavePermit;
use crate::engine::bird::any_actor::{AnyActor, Script};
use crate::engine::in_flight::InFlight;
use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::rivals::merge_states;
use crate::engine::supervision::saving::saved;

/// How long a bird waits for a permit to save. If the user's database hangs, the queue for permits would take hours.
const PERMIT_WITHIN: Duration = Duration::from_secs(30);

/// How long a bird may still wait for its permit, and then save, once its nest has run out of time to leave. The nest
/// waits for another second.
const AFTER_CUT_SHORT: Duration = Duration::from_millis(400);

/// How long saving may outlast the drain timeout on a nest without a quorum. The other side of the
/// partition takes the bird over 3 s after that timeout.
const AFTER_DRAIN: Duration = Duration::from_secs(1);

pub(super) struct LastTurn {
    entry: Arc<BirdEntry>,
    in_flight: Rc<InFlight>,
    /// The argument for `will_end`, until that has been called.
    notice: Cell<Option<Ending>>,
    stage: Cell<Stage>,
    snapshot: Cell<Option<Result<Bytes, String>>>,
}

/// How an instance ends.
#[derive(Clone, Copy)]
struct Plan {
    why: Ending,
    /// Whether another instance needs a snapshot.
    continues: bool,
    /// When saving must be over, if that is sooner than usual.
    latest: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Draining,
    Saving,
    Over,
}

impl LastTurn {
    /// Makes the instance call `will_end` when it is next polled.
    pub(super) fn announce(
        instance: &mut Instance,
        entry: Arc<BirdEntry>,
        why: Ending,
    ) -> Rc<Self> {
        let turn = Rc::new(Self {
            entry,
            in_flight: instance.shared.in_flight().clone(),
            notice: Cell::new(Some(why).filter(|why| *why != Ending::Idle)),
            stage: Cell::new(Stage::Draining),
            snapshot: Cell::new(None),
        });
        let this = turn.clone();
        instance.run_alone(Script::act(move |actor| {
            this.give_notice(actor);
            Script::Done
        }));
        turn
    }

    fn give_notice(&self, actor: &mut dyn AnyActor) {
        if let Some(why) = self.notice.take() {
            actor.will_end(why);
        }
    }

    /// Runs `before_end`, and takes a snapshot if another instance `continues`. An actor that is busy
    /// with an `AtomicResponse` has time until `deadline`. If the instance ends first, returns how.
    pub(super) async fn run(
        self: &Rc<Self>,
        instance: &mut Instance,
        why: Ending,
        continues: bool,
        deadline: Instant,
    ) -> Option<Ended> {
        let latest = (why == Ending::NoQuorum).then(|| deadline + AFTER_DRAIN);
        let this = self.clone();
        instance.run_alone(Script::act(move |actor| {
            this.begin(actor, Plan { why, continues, latest })
        }));
        let reached = |stage| {
            // The instance wakes this task, and is polled first.
            poll_fn(
                move |_| if self.stage.get() >= stage { Poll::Ready(()) } else { Poll::Pending },
            )
        };
        tokio::select! {
            biased;
            ended = instance.run() => return Some(ended),
            () = reached(Stage::Saving) => {}
            () = self.entry.home.shutdown.out_of_time(deadline) => {
                self.report("it was still busy with an `AtomicResponse` or `ctx.wait`".into());
                return None;
            }
        }
        if self.stage.get() == Stage::Over {
            return None;
        }
        tokio::select! {
            biased;
            ended = instance.run() => Some(ended),
            () = reached(Stage::Over) => None,
        }
    }

    fn begin(self: Rc<Self>, actor: &mut dyn AnyActor, plan: Plan) -> Script {
        self.stage.set(Stage::Saving);
        // If the actor was busy all the time, it hasn't yet run `will_end` or merged the states of rivals.
        self.give_notice(actor);
        merge_states(actor, &self.entry, &self.in_flight);
        Script::after(async move {
            let permit = self.wait_for_permit(plan).await;
            Script::act(move |actor| match permit {
                Ok(permit) if plan.why == Ending::Idle => self.save_idle(actor, permit, plan),
                permit => self.save(actor, permit, plan),
            })
        })
    }

    /// For a bird that sleeps instead of moving. Unlike other idle birds, it can't stay if the hook fails.
    fn save_idle(
        self: Rc<Self>,
        actor: &mut dyn AnyActor,
        permit: SavePermit,
        plan: Plan,
    ) -> Script {
        let save = actor.before_idle_end();
        Script::after(async move {
            let time_limit = self.entry.home.settings.drain_timeout;
            let outcome = saved(save, self.time_is_up(time_limit, plan.latest)).await;
            outcome.unwrap_or_else(|why| self.report(why));
            Script::act(move |actor| self.save(actor, Ok(permit), plan))
        })
    }

    fn save(
        self: Rc<Self>,
        actor: &mut dyn AnyActor,
        permit: Result<SavePermit, String>,
        plan: Plan,
    ) -> Script {
        let save = permit.map(|permit| (permit, actor.before_end(plan.why)));
        Script::after(async move {
            let time_limit = self.entry.home.settings.drain_timeout;
            let outcome = match save {
                Ok((_permit, save)) => saved(save, self.time_is_up(time_limit, plan.latest)).await,
                Err(why) => Err(why),
            };
            outcome.unwrap_or_else(|why| self.report(why));
            Script::act(move |actor| {
                if plan.continues {
                    self.take_snapshot(actor);
                }
                self.stage.set(Stage::Over);
                Script::after(pending())
            })
        })
    }

    async fn wait_for_permit(&self, plan: Plan) -> Result<SavePermit, String> {
        let species = self.entry.species();
        let species = species.ok_or("this nest doesn't know its species")?;
        tokio::select! {
            biased;
            permit = species.save_limit.permit(plan.why) => Ok(permit),
            _ = self.time_is_up(PERMIT_WITHIN, plan.latest) => {
                Err("the saves of other birds took too long".into())
            }
        }
    }

    /// Resolves after `time_limit`, or sooner if this nest can't wait that long. Returns the time taken.
    async fn time_is_up(&self, time_limit: Duration, latest: Option<Instant>) -> Duration {
        let begun = Instant::now();
        let deadline = latest.unwrap_or(begun + time_limit).min(begun + time_limit);
        let cut_short = async {
            self.entry.home.shutdown.cut_short().await;
            sleep(AFTER_CUT_SHORT).await;
        };
        tokio::select! {
            biased;
            () = sleep_until(deadline) => deadline.saturating_duration_since(begun),
            () = cut_short => begun.elapsed(),
        }
    }

    fn report(&self, why: String) {
        self.entry.home.nest.event(Event::EndedUnsaved { bird: self.entry.name.clone(), why });
    }

    fn take_snapshot(&self, actor: &mut dyn AnyActor) {
        let Some(state) = actor.snapshot(&self.entry.home) else { return };
        let state = state.map(|state| {
            if let Some(why) = state.round_trip_error {
                let bird = &self.entry.name;
                tracing::warn!(%bird, "the state of this bird may not be restored as it was: {why}");
            }
            state.bytes
        });
        self.snapshot.set(Some(state));
    }

    /// The snapshot, or why it couldn't be taken. `None` if the actor didn't get that far.
    pub(super) fn snapshot(&self) -> Option<Result<Bytes, String>> {
        self.snapshot.take()
    }
}
