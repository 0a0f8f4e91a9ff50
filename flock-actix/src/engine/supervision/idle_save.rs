//! Lets an idle bird save its state, and then ends its instance. A bird that migrates and doesn't save stays awake.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::ResponseFuture;
use flock_proto::Event;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use crate::base::runtime::tasks;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::save_limit::SavePermit;
use crate::engine::bird::any_actor::{AnyActor, Script};
use crate::engine::bird::default_save;
use crate::engine::in_flight::{InFlight, InFlightGuard};
use crate::engine::supervision::saving::saved;

/// How long messages wait for a save. A longer one may be waiting for one of these messages itself, as
/// when the saves of two birds call each other.
const MESSAGES_WAIT: Duration = Duration::from_millis(500);

pub(super) struct IdleSave {
    entry: Arc<BirdEntry>,
    in_flight: Rc<InFlight>,
    begun: Instant,
    /// Resolves when the instance is dropped.
    instance: oneshot::Receiver<()>,
    _permit: SavePermit,
    /// The save counts as a call in progress, so that neither a move nor another save overtakes it.
    guard: InFlightGuard,
}

impl IdleSave {
    /// Begins to save. The instance must keep the returned sender for as long as it lives.
    pub(super) fn begin(
        actor: &mut dyn AnyActor,
        entry: Arc<BirdEntry>,
        in_flight: Rc<InFlight>,
        permit: SavePermit,
    ) -> oneshot::Sender<()> {
        let (alive, instance) = oneshot::channel();
        let begun = Instant::now();
        let guard = in_flight.begin();
        let this = Self { entry, in_flight, begun, instance, _permit: permit, guard };
        let (first, has_first) = default_save::detect(|| actor.before_idle_end());
        let first = this.run(first);
        actor.run_alone(Script::after(async move {
            let Some(this) = first.await else { return Script::Done };
            Script::act(move |actor| {
                let (second, has_second) = default_save::detect(|| actor.before_end(Ending::Idle));
                if !this.may_end(has_first || has_second) {
                    return Script::Done;
                }
                let second = this.run(second);
                Script::after(async {
                    second.await.into_iter().for_each(Self::end_instance);
                    Script::Done
                })
            })
        }));
        alive
    }

    fn may_end(&self, has_own_hook: bool) -> bool {
        let Some(species) = self.entry.species() else { return true };
        *species.may_end_idle.get_or_init(|| {
            if !has_own_hook {
                tracing::warn!(
                    "the birds of species {} stay awake despite `idle_after`, because they migrate and \
                     would lose their state; save it in `before_end`, or give it up with an empty \
                     `before_idle_end`",
                    species.shown_as
                );
            }
            has_own_hook
        })
    }

    /// Runs one hook's future. Returns `None` if the bird stays awake.
    async fn run(mut self, save: ResponseFuture<anyhow::Result<()>>) -> Option<Self> {
        let begun = self.begun;
        let limit = self.entry.home.settings.drain_timeout;
        let mut save = Box::pin(saved(save, async move {
            sleep_until(begun + limit).await;
            limit
        }));
        let is_needed = async {
            sleep_until(begun + MESSAGES_WAIT).await;
            poll_fn(|cx| self.entry.poll_message(cx)).await;
        };
        tokio::select! {
            biased;
            saved = &mut save => return self.check(saved),
            () = is_needed => {}
        }
        // The future isn't dropped, because it may hold changes that the actor no longer has. It
        // leaves the actor's context, where an `AtomicResponse` could block it.
        tasks::spawn_local(async move {
            tokio::select! {
                biased;
                _ = &mut self.instance => {}
                saved = save => drop(self.check(saved)),
            }
        });
        None
    }

    fn check(self, saved: Result<(), String>) -> Option<Self> {
        let Err(why) = saved else { return Some(self) };
        self.entry.home.nest.event(Event::NotSaved { bird: self.entry.name.clone(), why });
        None
    }

    fn end_instance(self) {
        drop(self.guard);
        // A snapshot from a duplicate instance may have arrived meanwhile. That still has to be merged
        // and saved.
        if self.in_flight.merges.borrow().is_empty() {
            self.entry.end_idle();
        }
    }
}
