//! Starts and ends birds on behalf of the nest's core, and notifies the core when a bird has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::Message;
use flock_proto::{
    BirdName, CheckpointFailure, EndWhy, Fence, Hlc, Input, NestId, NestName, Route, View, Why,
};

use crate::delivery::DataPlane;
use crate::delivery::bird_entry::{BirdEntry, BirdPhase, InstanceHandle};
use crate::delivery::call_info::NEVER_STARTS;
use crate::delivery::checkpoint_requests::CheckpointRequests;
use crate::delivery::commands::{Command, Commands};
use crate::delivery::envelope::{Envelope, fail_all};
use crate::delivery::orders::{HatchOrder, InstanceEnd};
use crate::delivery::species::Restart;
use crate::error::{CallError, CheckpointError};
use crate::older;
use crate::runtime::lock;

/// How long to cache that a bird is grounded (not restarted after too many crashes). Calls to the
/// bird are rejected during this time.
const GROUNDED_FOR: Duration = Duration::from_secs(1);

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

impl DataPlane {
    /// Applies `Effect::Hatch`: starts an instance of the bird. Does nothing if an instance with
    /// the same fencing token exists. An instance with another token is ended first.
    pub(crate) fn hatch(self: &Arc<Self>, order: HatchOrder) {
        self.start_instances(self.add_instance(order));
    }

    /// Adds a new instance to the table without starting it. To start the instance, pass the
    /// returned order to [`DataPlane::start_instances`]. Messages and commands for the instance
    /// wait until then.
    pub(crate) fn add_instance(self: &Arc<Self>, order: HatchOrder) -> Option<InstanceOrder> {
        let species = self.species(order.species);
        match (species, order.why) {
            (Some(species), Why::NestLost) => species.count_restart(Restart::NestLost),
            (Some(species), Why::Revive) => species.count_restart(Restart::Revived),
            _ => {}
        }
        while !self.is_closed() {
            let (entry, _) = self.table.find_or_insert(self, &order.name, BirdPhase::Hatching);
            let fence = Arc::new(AtomicU64::new(order.fence.0));
            let has_checkpoints = species.is_some_and(|s| s.has_checkpoints);
            let checkpoints = has_checkpoints.then(Arc::<CheckpointRequests>::default);
            let is_new = entry.with(|state| {
                if state.phase == BirdPhase::Gone {
                    return None;
                }
                let running = state.instance.as_ref().map(InstanceHandle::fence);
                match running {
                    None => {
                        state.species =
                            self.species.keys().take_while(|id| **id != order.species).count()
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
    pub(crate) fn start_instances(
        self: &Arc<Self>,
        instances: impl IntoIterator<Item = InstanceOrder>,
    ) {
        let workers = self.workers.get().map(Vec::as_slice).unwrap_or_default();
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
    pub(crate) fn end(self: &Arc<Self>, name: &BirdName, fence: Fence, why: EndWhy) {
        if why == EndWhy::LeftBehind {
            self.cut_short.set(true);
        }
        if self.send_command(name, fence, Command::End(why)) {
            return;
        }
        let entry = self.table.find(name.as_str(), name.hash64());
        match entry.filter(|entry| entry.phase() == BirdPhase::Departed) {
            Some(entry) => self.end_departed(&entry, fence, why),
            None => self.nest.submit(Input::Ended { name: name.clone(), fence, snapshot: None }),
        }
    }

    /// Applies `Effect::End` to a bird that no longer has an instance here. For example, the
    /// instance may have ended because the bird began to move to another nest.
    fn end_departed(self: &Arc<Self>, entry: &Arc<BirdEntry>, fence: Fence, why: EndWhy) {
        let ended = Input::Ended { name: entry.name.clone(), fence, snapshot: None };
        let (waiting, _) = self.remove_instance(entry, BirdPhase::Gone, ended);
        let entry = entry.clone();
        self.aside(waiting, move |plane, waiting| plane.release(&entry, waiting, after(why)));
    }

    /// Sends a command to the instance with this fencing token. Returns `false` if that instance
    /// has already ended. The nest's core gets a separate report when an instance ends.
    pub(crate) fn send_command(&self, name: &BirdName, fence: Fence, command: Command) -> bool {
        let entry = self.table.find(name.as_str(), name.hash64());
        entry.is_some_and(|entry| entry.with(|state| state.send_command(fence, command)))
    }

    /// Applies `Effect::Checkpoint`. For a species without checkpoints, reports at once that there
    /// is no state.
    pub(crate) fn want_checkpoint(&self, name: &BirdName, fence: Fence) {
        match self.instance(name, fence).map(|instance| instance.checkpoints) {
            Some(Some(checkpoints)) => checkpoints.want(),
            Some(None) => {
                let (name, snapshot) = (name.clone(), None);
                self.nest.submit(Input::Checkpoint { name, fence, number: 0, snapshot });
            }
            None => {}
        }
    }

    /// Applies `Effect::Checkpointed`: completes the bird's requests for this checkpoint.
    pub(crate) fn checkpointed(
        &self,
        name: &BirdName,
        fence: Fence,
        number: u64,
        by: Result<NestName, CheckpointFailure>,
    ) {
        if let Some(checkpoints) = self.instance(name, fence).and_then(|it| it.checkpoints) {
            checkpoints.settle(number, &by.map_err(CheckpointError::from));
        }
    }

    /// Applies `Effect::SetFence`: changes the running instance's fencing token from `old` to
    /// `new`. Does nothing if the instance has a different token.
    pub(crate) fn set_fence(&self, name: &BirdName, old: Fence, new: Fence) {
        if let Some(instance) = self.instance(name, old) {
            instance.fence.store(new.0, Ordering::Release);
            self.rivalled(name, new);
        }
    }

    /// Applies `Effect::Rivalled`: the bird hatches again if its species wants that.
    pub(crate) fn rivalled(&self, name: &BirdName, fence: Fence) {
        let entry = self.table.find(name.as_str(), name.hash64());
        if let Some(entry) = entry.filter(|it| it.species().is_some_and(|it| it.rehatches)) {
            entry.with(|state| state.send_command(fence, Command::Rehatch));
        }
    }

    fn instance(&self, name: &BirdName, fence: Fence) -> Option<InstanceHandle> {
        let entry = self.table.find(name.as_str(), name.hash64())?;
        entry.with(|state| state.instance.clone()).filter(|instance| instance.fence() == fence)
    }

    /// Applies `Effect::Route`: forwards or fails the calls that wait for this name. Does nothing
    /// while an instance of the bird is on this nest.
    pub(crate) fn route(self: &Arc<Self>, name: &BirdName, route: Route) {
        let Some(entry) = self.table.find(name.as_str(), name.hash64()) else { return };
        let (now, view) = (self.now(), self.view.load());
        let ring_owner = if let Route::AskRingOwner(id) = route { Some(id) } else { None };
        let stopped = match route {
            Route::NoSuchBird => Some(NEVER_STARTS),
            Route::Stopped { at } => Some(at),
            _ => None,
        };
        let (phase, error) = match route {
            Route::To(to) if view.owner(entry.hash) == Some(self.me()) || !view.is_uniform() => {
                (BirdPhase::Moved(Box::new((to, now + self.settings.forward_for))), None)
            }
            // Another nest owns the name, so calls can be routed by the membership view alone, and
            // the entry isn't needed.
            Route::To(_) | Route::Leaving | Route::Outdated => (BirdPhase::Gone, None),
            Route::Grounded { reason } => {
                let phase = BirdPhase::Grounded(Box::new((reason.clone(), now + GROUNDED_FOR)));
                (phase, Some(CallError::Grounded { reason }))
            }
            Route::UnknownSpecies(_) => (BirdPhase::Gone, Some(CallError::UnknownSpecies)),
            Route::NoEligibleNest => (BirdPhase::Gone, Some(CallError::NoEligibleNest)),
            Route::NoQuorum => (BirdPhase::Gone, Some(CallError::NoQuorum)),
            _ => (BirdPhase::Gone, Some(CallError::NoSuchBird)),
        };
        let waiting = self.table.enter(&entry, phase, |state| state.instance.is_none());
        self.watch_age(&entry);
        self.aside(waiting, move |plane, waiting| match stopped {
            _ if let Some(owner) = ring_owner => plane.start_or_forward(&entry, waiting, owner),
            Some(at) => plane.start_or_fail(&entry, waiting, at),
            None => plane.release(&entry, waiting, error),
        });
    }

    /// Applies `Effect::Publish`: from now on, calls are routed by this membership view.
    pub(crate) fn publish(&self, view: Arc<View>) {
        self.all_read_extended.store(older::all_read_extended(&view), Ordering::Relaxed);
        let before = self.view.swap(view.clone());
        if before.fingerprint() == view.fingerprint() {
            return;
        }
        // Remove stale `Moved` entries, so that the new view routes their calls. Such an entry
        // exists when this nest owns a name but the bird runs on another nest. It is stale if the
        // name may have a new owner, or if that other nest is no longer a member.
        for entry in self.ageing.entries() {
            let BirdPhase::Moved(moved) = entry.phase() else { continue };
            let owned = [&before, &view]
                .iter()
                .all(|v| v.is_uniform() && v.owner(entry.hash) == Some(view.me()));
            if !owned || view.member(moved.0).is_none() {
                self.table.enter(&entry, BirdPhase::Gone, |state| {
                    matches!(state.phase, BirdPhase::Moved(..))
                });
            }
        }
    }

    /// Sets the timestamp that frames of the data plane carry.
    pub(crate) fn stamp(&self, hlc: Hlc) {
        self.hlc.store(hlc.0.max(NEVER_STARTS.0 + 1), Ordering::Relaxed);
    }

    /// Applies `Effect::Renamed`: this nest has a new id.
    pub(crate) fn renamed(&self, id: NestId) {
        let before = self.me.swap(id.0, Ordering::AcqRel);
        lock(&self.former).push(NestId(before));
    }

    /// Shuts the data plane down: every waiting call fails with `Leaving`, and every instance ends.
    pub(crate) fn close(self: &Arc<Self>) {
        self.closed.store(true, Ordering::Release);
        let mut waiting = Vec::new();
        for entry in self.table.entries() {
            // An instance ends when its entry is removed.
            waiting.extend(self.table.enter(&entry, BirdPhase::Gone, |_| true));
        }
        let parked = std::mem::take(&mut *lock(&self.parked));
        waiting.extend(parked.into_iter().map(|parked| parked.envelope));
        self.ageing.close();
        self.service.close(self);
        // Fail the calls first. Their messages are then dropped on another thread, because dropping
        // a message runs user code.
        self.pending.fail_all(&CallError::Leaving);
        self.aside(waiting, |_, waiting| fail_all(waiting, &CallError::Leaving));
        if let Some((abandoned, thread)) =
            self.store.get().map(|it| it.close()).zip(self.side_thread.get())
        {
            thread.spawn(async { drop(abandoned) });
        }
    }

    /// Handles the end of an instance that its task won't restart. `crashes` holds how long ago
    /// each recent crash happened.
    ///
    /// The nest's core is informed before the queued calls fail. A caller may react to the failure
    /// by starting the bird again at once, and the core must know by then that the bird has ended.
    pub(crate) fn instance_ended(
        self: &Arc<Self>,
        entry: &Arc<BirdEntry>,
        fence: Fence,
        end: InstanceEnd,
        crashes: Vec<Duration>,
    ) {
        let name = entry.name.clone();
        let no_such_bird = Some(CallError::NoSuchBird);
        let ended = |snapshot| Input::Ended { name: entry.name.clone(), fence, snapshot };
        // After a bird stops itself, its queued calls may restart it on demand. Allow this only if
        // the instance took at least one message from the inbox. A bird that always stops before
        // its first message would otherwise be restarted forever by the same calls.
        let may_restart = matches!(end, InstanceEnd::Itself) && entry.with(|state| state.has_taken);
        let (phase, input, error) = match end {
            // The bird's task hatches an outdated bird again, and doesn't report that.
            InstanceEnd::Idle | InstanceEnd::Outdated => return self.instance_idled(entry, fence),
            InstanceEnd::Displaced(species) => {
                (BirdPhase::Gone, Input::Displaced { name, fence, species }, None)
            }
            InstanceEnd::NotHatched(reason)
                if let Some(species) = entry.species()
                    && (species.rules.on_demand || species.rules.durable) =>
            {
                self.report_failed_hatch(species.name, &name, &reason);
                let error = CallError::NotHatched { reason: reason.clone() };
                (BirdPhase::Gone, Input::HatchFailed { name, fence, reason }, Some(error))
            }
            InstanceEnd::Itself => (BirdPhase::Gone, ended(None), no_such_bird),
            InstanceEnd::Stopped(why, snapshot) => (BirdPhase::Gone, ended(snapshot), after(why)),
            InstanceEnd::NoSuchThing(reason) | InstanceEnd::NotHatched(reason) => {
                (BirdPhase::Gone, Input::HatchFailed { name, fence, reason }, no_such_bird)
            }
            InstanceEnd::Departed(_, snapshot) => {
                (BirdPhase::Departed, Input::Departed { name, fence, crashes, snapshot }, None)
            }
            InstanceEnd::Crashed(reason) => {
                let phase =
                    BirdPhase::Grounded(Box::new((reason.clone(), self.now() + GROUNDED_FOR)));
                let error = CallError::Grounded { reason: reason.clone() };
                let crashes = crashes.len() as u32;
                (phase, Input::Grounded { name, fence, reason, crashes }, Some(error))
            }
        };
        let is_end = matches!(input, Input::Ended { .. });
        let (waiting, pending_end) = self.remove_instance(entry, phase, input);
        if may_restart {
            self.start_or_fail(entry, waiting, NEVER_STARTS);
        } else {
            self.release(entry, waiting, error);
        }
        // The instance ended (for example, by crashing) before it could handle the core's `End`
        // command. The core still expects a reply to that command.
        if let Some(why) = pending_end.filter(|_| !is_end) {
            self.end_departed(entry, fence, why);
        }
        if let Some(order) = entry.with(|state| state.next().take()) {
            self.hatch(order);
        }
    }

    /// Removes an idle instance. Messages that have arrived meanwhile stay in the inbox, in order.
    fn instance_idled(&self, entry: &Arc<BirdEntry>, fence: Fence) {
        let idled = |called| Input::Idled { name: entry.name.clone(), fence, called };
        self.table.enter(entry, BirdPhase::Gone, |state| {
            if state.inbox.is_empty() {
                self.nest.submit(idled(false));
            }
            state.inbox.is_empty()
        });
        if !entry.is_gone() {
            self.remove_instance(entry, BirdPhase::Departed, idled(true));
        }
    }

    /// Removes an ended instance, sets the entry's new phase, and informs the nest's core. If
    /// another hatch is already pending on this nest, the entry keeps its phase and its messages.
    ///
    /// Returns the messages to fail or reroute. If an `End` command was still queued, also returns
    /// its reason.
    fn remove_instance(
        &self,
        entry: &Arc<BirdEntry>,
        phase: BirdPhase,
        input: Input,
    ) -> (Vec<Envelope>, Option<EndWhy>) {
        let mut pending_end = None;
        let waiting = self.table.enter(entry, phase, |state| {
            // Inform the core while holding the locks, so that the report and the phase change are
            // one atomic step. No thread can then see one without the other.
            self.nest.submit(input);
            pending_end = state.let_go();
            state.next().is_none()
        });
        self.watch_age(entry);
        (waiting, pending_end)
    }

    /// Runs `job` with these messages on the side thread, because the job may run user code. Jobs
    /// run in the order in which they were submitted.
    fn aside(
        self: &Arc<Self>,
        envelopes: Vec<Envelope>,
        job: impl FnOnce(&Arc<Self>, Vec<Envelope>) + Send + 'static,
    ) {
        if envelopes.is_empty() {
            return;
        }
        let Some(thread) = self.side_thread.get() else { return job(self, envelopes) };
        let (plane, unfinished) = (self.clone(), self.side_jobs.clone());
        thread.spawn(async move {
            job(&plane, envelopes);
            drop(unfinished);
        });
    }

    /// Fails the `waiting` messages with `error`, or reroutes them in order if `error` is `None`.
    /// Both may run user code, so don't call this on the core's thread.
    pub(super) fn release(
        self: &Arc<Self>,
        entry: &BirdEntry,
        waiting: Vec<Envelope>,
        error: Option<CallError>,
    ) {
        if let Some(error) = error {
            return fail_all(waiting, &error);
        }
        for envelope in waiting {
            self.dispatch_or_fail(entry.name.as_str(), envelope);
        }
    }
}

/// Returns the error for the messages that are still queued when the nest's core ends a bird.
/// Returns `None` if the messages go to another instance instead.
fn after(why: EndWhy) -> Option<CallError> {
    (why == EndWhy::Stopped).then_some(CallError::NoSuchBird)
}
