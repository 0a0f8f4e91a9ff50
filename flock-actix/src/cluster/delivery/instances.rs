//! Starts and ends birds on behalf of the nest's core, and notifies the core when a bird has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::Message;
use flock_proto::{
    BirdName, CheckpointFailure, EndWhy, Fence, Input, NestName, SpeciesId, Suspension, Why,
};

use crate::base::error::{CallError, CheckpointError};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, InstanceHandle};
use crate::cluster::delivery::call_info::NEVER_STARTS;
use crate::cluster::delivery::checkpoint_requests::CheckpointRequests;
use crate::cluster::delivery::commands::{Command, Commands};
use crate::cluster::delivery::order::queues::Fate;

use crate::cluster::delivery::epoch::Loss;
use crate::cluster::delivery::orders::{HatchOrder, InstanceEnd};
use crate::cluster::delivery::species::Restart;

/// Everything that a worker thread needs to start a bird.
pub(crate) struct InstanceOrder {
    pub(crate) order: HatchOrder,
    /// `None` if the species has no checkpoints.
    pub(crate) checkpoints: Option<Arc<CheckpointRequests>>,
    pub(crate) commands: Commands,
}

/// Tells a worker thread to start a batch of birds. Thousands of birds may start together, and one
/// message per bird could wake the thread thousands of times.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct StartInstances(pub(crate) Vec<InstanceOrder>);

#[derive(Clone, Copy)]
pub(crate) struct Instances<'a>(pub(crate) &'a Arc<DataPlane>);

impl Instances<'_> {
    /// Applies `Effect::Hatch`: starts an instance of the bird. Does nothing if an instance with
    /// the same fencing token exists. An instance with another token is ended first.
    pub(crate) fn hatch(self, order: HatchOrder) {
        self.start_instances(self.add_instance(order));
    }

    /// Adds a new instance to the table without starting it. To start the instance, pass the
    /// returned order to [`Self::start_instances`]. Messages and commands for the instance
    /// wait until then.
    pub(crate) fn add_instance(self, order: HatchOrder) -> Option<InstanceOrder> {
        let species = self.0.species(order.species);
        match (species, order.why) {
            (Some(species), Why::NestLost) => species.count_restart(Restart::NestLost),
            (Some(species), Why::Revive) => species.count_restart(Restart::Revived),
            _ => {}
        }
        while !self.0.is_closed() {
            let (entry, is_first) =
                self.0.table.find_or_insert(self.0, &order.name, BirdPhase::Hatching);
            let fence = Arc::new(AtomicU64::new(order.fence.0));
            let has_checkpoints = species.is_some_and(|s| s.has_checkpoints);
            let checkpoints = has_checkpoints.then(Arc::<CheckpointRequests>::default);
            if !is_first || !self.0.members.load().is_uniform() {
                entry.prepare_hatch(order.species);
            }
            let is_new = entry.with_probes(|state| {
                if state.phase == BirdPhase::Gone {
                    return None;
                }
                let running = state.instance.as_ref().map(InstanceHandle::fence);
                match running {
                    None => {
                        state.species =
                            self.0.species.keys().take_while(|id| **id != order.species).count()
                                as u16;
                        state.begin(InstanceHandle {
                            fence: fence.clone(),
                            checkpoints: checkpoints.clone(),
                        });
                    }
                    Some(fence) if fence == order.fence => {}
                    Some(fence) => {
                        state.send_command(fence, Command::End(EndWhy::Duplicate));
                        *state.next() = Some(order.clone());
                    }
                }
                Some(running.is_none())
            });
            if let Some(is_new) = is_new {
                let commands = is_new.then(|| Commands::new(entry, fence))?;
                return Some(InstanceOrder { order, checkpoints, commands });
            }
        }
        None
    }

    /// Starts instances, each on the worker thread of its bird.
    pub(crate) fn start_instances(self, instances: impl IntoIterator<Item = InstanceOrder>) {
        let workers = self.0.workers.get().map(Vec::as_slice).unwrap_or_default();
        let mut orders: Vec<Vec<_>> = workers.iter().map(|_| Vec::new()).collect();
        for instance in instances {
            // Choose the worker by the low bits of the name's hash. The high bits determine the
            // position on the hash ring, so one nest's birds have similar high bits. Using those
            // would spread the birds unevenly over the workers.
            let worker = (instance.commands.entry.hash as usize).checked_rem(workers.len());
            if let Some(orders) = worker.and_then(|worker| orders.get_mut(worker)) {
                orders.push(instance);
            }
        }
        for (worker, orders) in workers.iter().zip(orders) {
            if !orders.is_empty() {
                worker.do_send(StartInstances(orders));
            }
        }
    }

    /// Applies `Effect::End`. The core always receives `Input::Ended` in return: when the instance
    /// has ended, or at once if there is no instance.
    pub(crate) fn end(self, name: &BirdName, fence: Fence, why: EndWhy) {
        if why == EndWhy::LeftBehind {
            self.0.shutdown.hurry();
        }
        if self.send_command(name, fence, Command::End(why)) {
            return;
        }
        let entry = self.0.table.find(name.as_str(), name.hash64());
        match entry.filter(|entry| entry.phase() == BirdPhase::Departed) {
            Some(entry) => self.end_departed(&entry, fence, why),
            None => self.0.nest.submit(Input::Ended { name: name.clone(), fence, snapshot: None }),
        }
    }

    /// Ends an instance whose bird moves to another nest.
    pub(crate) fn depart(self, name: &BirdName, fence: Fence, why: Suspension) {
        self.send_command(name, fence, Command::Depart(why));
        self.0.dial_ahead(None, name.hash64(), SpeciesId(0));
    }

    /// Applies `Effect::End` to a bird that no longer has an instance here. For example, the
    /// instance may have ended because the bird began to move to another nest.
    fn end_departed(self, entry: &Arc<BirdEntry>, fence: Fence, why: EndWhy) {
        let ended = Input::Ended { name: entry.name.clone(), fence, snapshot: None };
        self.remove_instance(entry, BirdPhase::Gone, fate_after_end(why), ended);
    }

    /// Sends a command to the instance with this fencing token. Returns `false` if that instance
    /// has already ended. The nest's core gets a separate report when an instance ends.
    pub(crate) fn send_command(self, name: &BirdName, fence: Fence, command: Command) -> bool {
        let entry = self.0.table.find(name.as_str(), name.hash64());
        entry.is_some_and(|entry| entry.with(|state| state.send_command(fence, command)))
    }

    /// Applies `Effect::Checkpoint`. For a species without checkpoints, reports at once that there
    /// is no state.
    pub(crate) fn want_checkpoint(self, name: &BirdName, fence: Fence) {
        match self.instance(name, fence).map(|instance| instance.checkpoints) {
            Some(Some(checkpoints)) => checkpoints.want(),
            Some(None) => {
                let name = name.clone();
                let snapshot = None;
                self.0.nest.submit(Input::Checkpoint { name, fence, number: 0, snapshot });
            }
            None => {}
        }
    }

    /// Applies `Effect::Checkpointed`: completes the bird's requests for this checkpoint.
    pub(crate) fn checkpointed(
        self,
        name: &BirdName,
        fence: Fence,
        number: u64,
        by: Result<NestName, CheckpointFailure>,
    ) {
        if let Some(checkpoints) =
            self.instance(name, fence).and_then(|instance| instance.checkpoints)
        {
            checkpoints.settle(number, &by.map_err(CheckpointError::from));
        }
    }

    /// Applies `Effect::SetFence`: changes the running instance's fencing token from `old` to
    /// `new`. Does nothing if the instance has a different token.
    pub(crate) fn set_fence(self, name: &BirdName, old: Fence, new: Fence) {
        if let Some(instance) = self.instance(name, old) {
            instance.fence.store(new.0, Ordering::Release);
            self.on_rival(name, new, false);
        }
    }

    /// Applies `Effect::Rivalled`.
    pub(crate) fn rivalled(self, name: &BirdName, fence: Fence) {
        self.on_rival(name, fence, true);
    }

    /// Another instance of the bird has run, or may have.
    fn on_rival(self, name: &BirdName, fence: Fence, is_certain: bool) {
        let Some(entry) = self.0.table.find(name.as_str(), name.hash64()) else { return };
        let Some(species) = entry.species() else { return };
        if species.yields_to_rivals {
            entry.suspect_rival();
        }
        if species.rehatches || (species.yields_to_rivals && is_certain) {
            entry.with(|state| state.send_command(fence, Command::Rehatch));
        } else {
            entry.begin_epoch(Some(Loss::Heal));
        }
    }

    fn instance(self, name: &BirdName, fence: Fence) -> Option<InstanceHandle> {
        let entry = self.0.table.find(name.as_str(), name.hash64())?;
        entry.with(|state| state.instance.clone()).filter(|instance| instance.fence() == fence)
    }

    /// Handles the end of an instance that its task won't restart. `crashes` holds how long ago
    /// each recent crash happened.
    ///
    /// The nest's core is informed before the queued calls fail. A caller may react to the failure
    /// by starting the bird again at once, and the core must know by then that the bird has ended.
    pub(crate) fn instance_ended(
        self,
        entry: &Arc<BirdEntry>,
        fence: Fence,
        end: InstanceEnd,
        crashes: Vec<Duration>,
    ) {
        let name = entry.name.clone();
        let no_such_bird = Fate::Fail(CallError::NoSuchBird);
        let ended = |snapshot| Input::Ended { name: entry.name.clone(), fence, snapshot };
        // After a bird stops itself, its queued calls may restart it on demand. Allow this only if
        // the instance took at least one message from the mailbox. A bird that always stops before
        // its first message would otherwise be restarted forever by the same calls.
        let may_restart = || entry.with(|state| state.has_taken);
        let (phase, input, fate) = match end {
            // `Outdated` isn't expected here, because the bird's task hatches an outdated bird again by itself.
            InstanceEnd::Idle | InstanceEnd::Outdated => return self.instance_idled(entry, fence),
            InstanceEnd::Displaced(species) => {
                (BirdPhase::Gone, Input::Displaced { name, fence, species }, Fate::Reroute)
            }
            InstanceEnd::NotHatched(reason)
                if let Some(species) = entry.species()
                    && (species.rules.on_demand || species.rules.durable) =>
            {
                self.0.report_failed_hatch(species.name, &name, &reason);
                return self.first_hatch_failed(entry, fence, reason);
            }
            InstanceEnd::Itself if may_restart() => {
                (BirdPhase::Gone, ended(None), Fate::StartOrFail(NEVER_STARTS))
            }
            InstanceEnd::Itself => (BirdPhase::Gone, ended(None), no_such_bird),
            InstanceEnd::Stopped(why, snapshot) => {
                (BirdPhase::Gone, ended(snapshot), fate_after_end(why))
            }
            InstanceEnd::NoSuchThing(reason) | InstanceEnd::NotHatched(reason) => {
                (BirdPhase::Gone, Input::HatchFailed { name, fence, reason }, no_such_bird)
            }
            InstanceEnd::Departed(_, snapshot) => (
                BirdPhase::Departed,
                Input::Departed { name, fence, crashes, snapshot },
                Fate::Reroute,
            ),
            InstanceEnd::Crashed(reason) => {
                return self.grounded(entry, fence, reason, crashes.len() as u32);
            }
        };
        let is_end = matches!(input, Input::Ended { .. });
        let pending_end = self.remove_instance(entry, phase, fate, input);
        self.after_end(entry, fence, pending_end.filter(|_| !is_end));
    }

    /// Fails the calls to a bird that a message was to start or wake. Its casts start it again.
    fn first_hatch_failed(self, entry: &Arc<BirdEntry>, fence: Fence, reason: String) {
        let error = CallError::NotHatched { reason: reason.clone() };
        let mut pending_end = None;
        self.0.back_off(
            entry,
            &error,
            |envelope| !envelope.counts_if_lost(),
            |state| {
                self.0.nest.submit(Input::HatchFailed { name: entry.name.clone(), fence, reason });
                pending_end = state.remove_instance();
                state.next().is_none()
            },
        );
        self.after_end(entry, fence, pending_end);
    }

    /// Removes an instance that has crashed too often. Its casts stay in the mailbox.
    fn grounded(self, entry: &Arc<BirdEntry>, fence: Fence, reason: String, crashes: u32) {
        let mut pending_end = None;
        self.0.ground(entry, reason.clone(), |state| {
            let name = entry.name.clone();
            self.0.nest.submit(Input::Grounded { name, fence, reason, crashes });
            pending_end = state.remove_instance();
            state.next().is_none()
        });
        self.after_end(entry, fence, pending_end);
    }

    fn after_end(self, entry: &Arc<BirdEntry>, fence: Fence, pending_end: Option<EndWhy>) {
        // The instance ended (for example, by crashing) before it could handle the core's `End`
        // command. The core still expects a reply to that command.
        if let Some(why) = pending_end {
            self.end_departed(entry, fence, why);
        }
        if let Some(order) = entry.with(|state| state.next().take()) {
            self.hatch(order);
        }
    }

    /// Removes a durable bird that has ended for a move, and leaves it asleep in the store. Returns `false` if
    /// a message or a command has arrived meanwhile. The bird must then move after all.
    pub(crate) fn release_name(
        self,
        entry: &Arc<BirdEntry>,
        fence: Fence,
        species: SpeciesId,
    ) -> bool {
        self.0.table.remove(entry, |state| {
            let is_unwanted = state.inbox.is_empty() && !state.needs_attention();
            if is_unwanted {
                // With `Idled`, the bird's record in the registry would pass to the new owner, which would conclude
                // that the bird's nest was lost.
                self.0.nest.submit(Input::Displaced { name: entry.name.clone(), fence, species });
            }
            is_unwanted
        });
        entry.is_gone()
    }

    /// Removes an idle instance. Messages that have arrived meanwhile stay in the mailbox, in order.
    fn instance_idled(self, entry: &Arc<BirdEntry>, fence: Fence) {
        let idled = |called| Input::Idled { name: entry.name.clone(), fence, called };
        self.0.table.remove(entry, |state| {
            if state.inbox.is_empty() {
                self.0.nest.submit(idled(false));
            }
            state.inbox.is_empty()
        });
        if !entry.is_gone() {
            self.remove_instance(
                entry,
                BirdPhase::Waiting(self.0.now()),
                Fate::Reroute,
                idled(true),
            );
        }
    }

    /// Removes an ended instance, sets the entry's new phase, and informs the nest's core. If
    /// another hatch is already pending on this nest, the entry keeps its phase and its messages.
    ///
    /// If an `End` command was still queued, returns its reason.
    fn remove_instance(
        self,
        entry: &Arc<BirdEntry>,
        phase: BirdPhase,
        fate: Fate,
        input: Input,
    ) -> Option<EndWhy> {
        let mut pending_end = None;
        self.0.table.enter(entry, phase, fate, |state| {
            // Inform the core while holding the locks, so that the report and the phase change are
            // one atomic step. No thread can then see one without the other.
            self.0.nest.submit(input);
            pending_end = state.remove_instance();
            state.next().is_none()
        });
        self.0.track_inactive(entry);
        pending_end
    }
}

/// What becomes of the messages that are still queued when the nest's core ends a bird.
fn fate_after_end(why: EndWhy) -> Fate {
    if why == EndWhy::Stopped { Fate::Fail(CallError::NoSuchBird) } else { Fate::Reroute }
}
