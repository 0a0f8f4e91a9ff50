//! The task that supervises one bird on this nest. It hatches the bird and restarts it after
//! crashes, until the bird ends, moves away or exceeds its restart limit.
//!
//! What happens when an instance ends is in `instance_ends`.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, BirdState, EndWhy, Input, Suspension, Why};
use tokio::time::timeout;

use crate::base::runtime::activity::{self, RunningBird};
use crate::base::runtime::panics::caught;
use crate::base::runtime::time_slice::IoYield;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::checkpoint_requests::CheckpointRequests;
use crate::cluster::delivery::commands::{Command, Commands};
use crate::cluster::delivery::epoch::Loss;
use crate::cluster::delivery::freeze_detector::FreezeCount;
use crate::cluster::delivery::instances::InstanceOrder;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::cluster::delivery::species::{Permit, Species};
use crate::engine::bird::shared::WorkCheck;
use crate::engine::durability::{Engine, StoredBird};
use crate::engine::flock::Flock;
use crate::engine::supervision::blueprint::Blueprint;
use crate::engine::supervision::checkpointer::Checkpointer;
use crate::engine::supervision::failures::Failures;
use crate::engine::supervision::hatch::Hatch;
use crate::engine::supervision::hatch_reports;
use crate::engine::supervision::heal_wait::{HealWait, RivalWait};
use crate::engine::supervision::history::History;
use crate::engine::supervision::instance::{Fault, Hatched, Instance};
use crate::engine::supervision::other_builds;
use crate::engine::supervision::own_work::{self, scope::Scope};
use crate::engine::supervision::pump::Pump;
use crate::engine::supervision::restart_limit::CrashLog;
use crate::engine::supervision::snapshot_size::SnapshotSize;

/// How often a bird that is being created checks whether its first turn has ended.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Starts a task on the current thread that runs all instances of a bird.
pub(super) fn run(blueprint: &'static Blueprint, order: InstanceOrder, flock: Arc<Flock>) {
    actix_rt::spawn(BirdTask::New(Restarter::new(blueprint, order, flock)));
}

/// The task of a bird, which exists as long as the bird is on this nest.
///
/// This is a hand-written future in a single allocation, because every call to the bird accesses
/// this memory. An `async` block would take 20 % more memory per bird.
enum BirdTask {
    New(Restarter),
    Running(Running),
    /// Between two instances. The future ends the previous instance and hatches the next one. Its
    /// result is `None` if the bird won't hatch again on this nest.
    Waiting(Pin<Box<dyn Future<Output = Option<Running>>>>),
    Ended,
}

struct Running {
    restarter: Restarter,
    instance: Instance,
    io_yield: IoYield,
}

impl Future for BirdTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let task = &mut *self;
            match task {
                Self::Running(Running { restarter, instance, io_yield }) => {
                    let end = ready!(io_yield.poll(cx, |cx| restarter.poll(instance, cx)));
                    if let Self::Running(running) = std::mem::replace(task, Self::Ended) {
                        *task = Self::Waiting(Box::pin(running.end(end)));
                    }
                }
                Self::New(_) => {
                    if let Self::New(restarter) = std::mem::replace(task, Self::Ended) {
                        *task = restarter.first_hatch(cx);
                    }
                }
                Self::Waiting(next) => {
                    // In a large leave, thousands of these polls come in a row, and most run none of a bird's code.
                    activity::note_progress();
                    *task = ready!(next.as_mut().poll(cx)).map_or(Self::Ended, Self::Running);
                }
                Self::Ended => return Poll::Ready(()),
            }
            // The new instance has already been polled once. Don't poll it again if it has nothing
            // to do. A durable bird may have missed a wake-up while its row was being created.
            if let Self::Running(running) = task
                && !running.restarter.blueprint.is_durable
                && running.restarter.entry().is_idle()
            {
                return Poll::Pending;
            }
        }
    }
}

impl Running {
    fn new(restarter: Restarter, instance: Instance) -> Self {
        Self { restarter, instance, io_yield: IoYield::default() }
    }

    /// Handles the end of the instance, and hatches the next one.
    async fn end(self, end: InstanceEnd) -> Option<Self> {
        let Self { mut restarter, instance, .. } = self;
        if matches!(end, InstanceEnd::Departed(Suspension::Move, _))
            && restarter.is_unused(&instance)
        {
            restarter.rare().skips_move = true;
        }
        let _until_reported =
            matches!(end, InstanceEnd::Idle).then(|| restarter.plane().memory.idle_ends.begin());
        let end = match end {
            InstanceEnd::Stopped(..) | InstanceEnd::Departed(..) | InstanceEnd::Idle => {
                restarter.wind_down(instance, end).await
            }
            InstanceEnd::Outdated if restarter.begins_anew() || instance.restarts_in_order() => {
                restarter.wind_down(instance, end).await
            }
            InstanceEnd::Outdated if restarter.blueprint.standby.is_some() => {
                let next = Box::pin(restarter.replace(instance)).await;
                return restarter.next_instance(next).await;
            }
            end => {
                restarter.take_back_merges(&instance);
                if matches!(end, InstanceEnd::Crashed(_)) && instance.is_crash_exempt() {
                    restarter.crashes().exempt_next_crash();
                } else if matches!(end, InstanceEnd::Crashed(_)) && instance.has_unstorable_state()
                {
                    restarter.crashes().exempt_unstorable_state();
                }
                drop(instance);
                end
            }
        };
        restarter.next_instance(Err(end)).await
    }
}

/// Hatches a bird, and decides whether to restart it each time an instance ends.
pub(super) struct Restarter {
    pub(super) blueprint: &'static Blueprint,
    pub(super) args: Bytes,
    pub(super) checkpoints: Option<Arc<CheckpointRequests>>,
    pub(super) commands: Commands,
    pub(crate) flock: Arc<Flock>,
    pub(super) why: Why,
    /// Whether the first hatch was reported to the nest's core, or is about to be.
    pub(super) is_reported: bool,
    pub(super) attempt: u32,
    pub(super) rare: Option<Box<Rare>>,
}

/// Rarely needed fields of a `Restarter`. They are allocated only for birds that use them.
#[derive(Default)]
pub(super) struct Rare {
    pub(super) crashes: Option<Box<CrashLog>>,
    /// The bird's failed hatches since it last ran.
    pub(super) failures: Option<Failures>,
    /// The state to restore the first instance from.
    pub(super) snapshot: Option<BirdState>,
    /// Snapshots from duplicate instances of the bird, for example from the other side of a network
    /// partition. They are merged into the next instance on this nest.
    pub(super) merges: Vec<BirdState>,
    /// Why the next instance replaces one on this nest, unless that has crashed.
    pub(super) restarts_for: Option<Loss>,
    /// Set if the bird is durable.
    stored: Option<Box<StoredBird>>,
    /// Whether the bird was told to move, and sleeps instead.
    pub(super) skips_move: bool,
    /// Whether the next instance replaces a superseded one.
    pub(super) is_superseded: bool,
    /// For a species that rehatches: how often the process had been frozen when the last hatch began.
    pub(super) freezes: FreezeCount,
    /// Set while the instance is paused after a heal.
    pub(super) rival_wait: Option<Box<RivalWait>>,
}

impl Rare {
    #[inline]
    fn has_updates(&self) -> bool {
        !self.merges.is_empty()
            || self.rival_wait.is_some()
            || self.stored.as_ref().is_some_and(|stored| stored.delays_move())
    }
}

impl Restarter {
    fn new(blueprint: &'static Blueprint, order: InstanceOrder, flock: Arc<Flock>) -> Self {
        let InstanceOrder { order, checkpoints, commands } = order;
        let args = order.args;
        let why = order.why;
        let mut restarter = Self {
            blueprint,
            args,
            checkpoints,
            commands,
            flock,
            why,
            is_reported: false,
            attempt: 1,
            rare: None,
        };
        if !order.crashes.is_empty() || order.snapshot.is_some() || !order.merges.is_empty() {
            let crashes = Some(Box::new(restarter.crash_log(&order.crashes)));
            let snapshot = order.snapshot;
            let merges = order.merges;
            restarter.rare = Some(Box::new(Rare { crashes, snapshot, merges, ..Rare::default() }));
            if blueprint.rehatches {
                restarter.drop_outdated_states();
            }
        }
        if let Some(origin) = order.origin {
            let snapshot = restarter.rare().snapshot.take();
            let snapshot = snapshot.filter(|state| !History::is_placeholder(state));
            let snapshot = snapshot.map(|state| state.bytes);
            let entry = restarter.entry();
            let stored =
                StoredBird::new(&restarter.flock, entry, blueprint.handlers, *origin, snapshot);
            restarter.rare().stored = stored.map(Box::new);
        }
        restarter
    }

    pub(super) fn rare(&mut self) -> &mut Rare {
        self.rare.get_or_insert_default()
    }

    pub(super) fn stored(&self) -> Option<&StoredBird> {
        self.rare.as_ref()?.stored.as_deref()
    }

    pub(super) fn stored_mut(&mut self) -> Option<&mut StoredBird> {
        self.rare.as_mut()?.stored.as_deref_mut()
    }

    fn crash_log(&self, ages: &[Duration]) -> CrashLog {
        let plane = self.plane();
        let limit = plane.settings.restarts;
        let window = plane.settings.restart_window;
        CrashLog::new(limit, window, plane.now(), ages, self.entry().hash)
    }

    pub(super) fn crashes(&mut self) -> &mut CrashLog {
        let log = self.crash_log(&[]);
        self.rare().crashes.get_or_insert_with(|| Box::new(log))
    }

    pub(super) fn entry(&self) -> &Arc<BirdEntry> {
        &self.commands.entry
    }

    pub(super) fn plane(&self) -> &Arc<DataPlane> {
        &self.entry().home
    }

    pub(super) fn name(&self) -> &BirdName {
        &self.entry().name
    }

    /// Whether this is the first hatch of a newly started bird. Such a hatch isn't retried: its
    /// failure makes the start request fail.
    pub(super) fn is_first_hatch(&self) -> bool {
        !self.is_reported && self.why == Why::Start
    }

    /// Refuses a new bird whose name is reserved. Whether a durable bird is new shows only in its row.
    fn check_new_name(&self) -> Result<(), String> {
        match self.species() {
            Some(species) if self.is_first_hatch() && !self.blueprint.is_durable => {
                self.plane().check_new_name(self.name(), species)
            }
            _ => Ok(()),
        }
    }

    /// Hatches the bird for the first time. Nearly all hatches finish in one poll, so the hatch is
    /// first polled in place. It is moved into a boxed future only if it has to wait.
    fn first_hatch(mut self, cx: &mut Context<'_>) -> BirdTask {
        if let Err(reason) = self.check_new_name() {
            let end = InstanceEnd::NoSuchThing(reason);
            return BirdTask::Waiting(Box::pin(self.next_instance(Err(end))));
        }
        if self.entry().is_gated() {
            // Even a command to end must wait, or the next nest would get this mailbox without its beginning.
            return BirdTask::Waiting(Box::pin(async move {
                self.entry().gate_opened().await;
                let instance = match poll_fn(|cx| Poll::Ready(self.poll_commands(cx))).await {
                    Poll::Ready(end) => Err(end),
                    Poll::Pending => self.hatch().await,
                };
                self.next_instance(instance).await
            }));
        }
        if let Poll::Ready(end) = self.poll_commands(cx) {
            return BirdTask::Waiting(Box::pin(self.next_instance(Err(end))));
        }
        if self.blueprint.is_durable
            || self.plane().builds.differ()
            || self.species().is_some_and(|species| species.hatch_limit.applies())
        {
            return BirdTask::Waiting(Box::pin(async move {
                let instance = self.hatch().await;
                self.next_instance(instance).await
            }));
        }
        let mut hatch = Hatch::new(&mut self, None);
        let instance = match Pin::new(&mut hatch).poll(cx) {
            Poll::Ready(bird) => bird.and_then(|bird| {
                let (instance, ended) = self.first_poll(bird, cx)?;
                self.announce(instance, ended)
            }),
            Poll::Pending => {
                return BirdTask::Waiting(Box::pin(async move {
                    let instance = self.finish_hatch(hatch, None).await;
                    self.next_instance(instance).await
                }));
            }
        };
        match instance {
            Ok(instance) => BirdTask::Running(Running::new(self, instance)),
            Err(end) => BirdTask::Waiting(Box::pin(self.next_instance(Err(end)))),
        }
    }

    /// Retries the hatch until an instance is running. `last` is the result of the previous
    /// attempt. Returns `None` if the bird has ended.
    async fn next_instance(mut self, mut last: Result<Instance, InstanceEnd>) -> Option<Running> {
        loop {
            match last {
                Ok(instance) => return Some(Running::new(self, instance)),
                Err(end) => {
                    if self.has_ended(end).await {
                        return None;
                    }
                }
            }
            last = self.hatch().await;
        }
    }

    pub(super) fn running(&self) -> RunningBird {
        RunningBird::new(self.entry().hash, self.blueprint.handlers.id)
    }

    pub(super) fn species(&self) -> Option<&Species> {
        self.plane().species(self.blueprint.handlers.id)
    }

    /// Makes one attempt to hatch the bird, subject to its species' limit on concurrent hatches.
    async fn hatch(&mut self) -> Result<Instance, InstanceEnd> {
        let entry = self.entry().clone();
        let species = entry.home.species(self.blueprint.handlers.id);
        entry.forget_unread();
        if entry.home.builds.differ() {
            self.check_snapshot().await?;
        }
        let engine = if self.blueprint.is_durable { Some(self.load().await?) } else { None };
        let limit = species.map(|species| &species.hatch_limit);
        let permit = match limit.filter(|limit| limit.applies()) {
            Some(limit) => Some(self.unless_ended(limit.permit()).await?),
            None => None,
        };
        let hatch = Hatch::new(self, engine);
        self.finish_hatch(hatch, permit).await
    }

    /// Reads the row of a durable bird for its next instance.
    async fn load(&mut self) -> Result<Box<Engine>, InstanceEnd> {
        let plane = self.plane().clone();
        self.unless_ended(plane.memory.room()).await?;
        let no_store = || InstanceEnd::NotHatched("this nest has no store".into());
        let is_first = self.is_first_hatch();
        let read = self.stored().ok_or_else(no_store)?.read(self.why, is_first);
        let found = self.unless_ended(read).await??;
        let stored = self.rare.as_mut().and_then(|rare| rare.stored.as_mut());
        stored.ok_or_else(no_store)?.open(found, &self.args, self.why, is_first)
    }

    /// Waits for a hatch that has begun, and starts the instance.
    pub(super) async fn finish_hatch(
        &mut self,
        mut hatch: Hatch,
        permit: Option<Permit>,
    ) -> Result<Instance, InstanceEnd> {
        let entry = self.entry().clone();
        let species = entry.home.species(self.blueprint.handlers.id);
        let hatch = poll_fn(|cx| {
            let hatched = Pin::new(&mut hatch).poll(cx);
            if let (Poll::Pending, Some(species)) = (&hatched, species) {
                species.hatch_limit.apply();
            }
            hatched
        });
        let hatch = async {
            match permit {
                Some(permit) => permit.run(hatch).await,
                None => hatch.await,
            }
        };
        let time = entry.home.settings.hatch_timeout;
        let bird = self.unless_ended(timeout(time, hatch)).await?.unwrap_or_else(|_| {
            Err(InstanceEnd::NotHatched(format!("it took longer than {time:?}")))
        });
        if entry.home.builds.differ()
            && let Err(end) = self.unless_ended(other_builds::until_suited(entry.clone())).await
        {
            let _ = caught(|| drop(bird));
            return Err(end);
        }
        let mut bird = Some(bird?);
        let (mut instance, mut ended) = poll_fn(|cx| match bird.take() {
            Some(bird) => Poll::Ready(self.first_poll(bird, cx)),
            None => Poll::Pending,
        })
        .await?;
        // `start` may return only when the bird is in the store. A future from `started` may keep the
        // first turn open.
        while !ended && instance.engine().is_some_and(Engine::is_creating) {
            let ran = self.unless_ended(timeout(LOOK_EVERY, instance.run())).await?;
            ended = ran.ok().transpose()?.is_some();
        }
        if let Some(created) = instance.engine().and_then(Engine::created) {
            self.unless_ended(created).await?.map_err(|_| InstanceEnd::Outdated)?;
        }
        self.announce(instance, ended)
    }

    /// Runs `work` to completion, unless the nest's core ends the bird first. In that case, cancels
    /// `work` and returns the `InstanceEnd` as the error.
    pub(super) async fn unless_ended<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, InstanceEnd> {
        tokio::select! {
            biased;
            end = poll_fn(|cx| self.poll_commands(cx)) => Err(end),
            done = work => Ok(done),
        }
    }

    /// Makes the instance and runs the actor's `started()`. The `bool` is true if the bird has
    /// stopped itself there.
    pub(super) fn first_poll(
        &mut self,
        bird: Hatched,
        cx: &mut Context<'_>,
    ) -> Result<(Instance, bool), InstanceEnd> {
        let Blueprint { handlers, standby, actor_bytes, .. } = *self.blueprint;
        let checkpointer = self.checkpoints.clone().zip(standby).map(|(requests, standby)| {
            Box::new(Checkpointer::new(requests, self.commands.fence.clone(), standby))
        });
        let heal_wait = self.blueprint.merges().then(|| {
            let core = self.flock.parts().core.clone();
            Box::new(HealWait::new(core, self.entry(), self.commands.fence.clone()))
        });
        let Hatched { actor, source, engine, tasks } = bird;
        let size =
            standby.map(|_| Box::new(SnapshotSize::new(self.entry().clone(), source.size())));
        let pump = Pump::new(self.entry().clone(), handlers, checkpointer, heal_wait, size);
        engine.iter().for_each(|engine| engine.start(&self.flock, actor_bytes));
        let scope = Scope::new(self.entry().clone(), tasks);
        let mut instance = Instance::new(actor, engine, pump, scope);
        self.inherit(&instance, source);
        if let Some(rare) = &mut self.rare {
            rare.failures = None;
            rare.is_superseded = false;
            if self.blueprint.rehatches {
                instance.shared.in_flight().freezes.set(rare.freezes);
            }
        }
        self.merge_into(&instance);
        // The bird handles no message yet, because its phase isn't `Running`.
        match instance.poll(cx) {
            Poll::Ready(Err(Fault::Panic(why))) if instance.has_unstorable_state() => {
                Err(InstanceEnd::NotHatched(why))
            }
            Poll::Ready(Err(fault)) => Err(fault.into()),
            polled => Ok((instance, polled.is_ready())),
        }
    }

    /// Lets the instance handle messages, and reports the bird's first hatch on this nest.
    pub(super) fn announce(
        &mut self,
        instance: Instance,
        ended: bool,
    ) -> Result<Instance, InstanceEnd> {
        // Set the phase to `Running` before reporting the hatch. Once the nest's core has the
        // report, it tells other nests that the bird is running, and calls may arrive at once.
        if !ended {
            if self.attempt > 1 {
                self.plane().recipients.memberships.end_abandoned(self.name());
            }
            self.entry().run();
        }
        if !std::mem::replace(&mut self.is_reported, true) {
            let hatched =
                Input::Hatched { name: self.name().clone(), fence: self.commands.fence() };
            hatch_reports::add(self.plane(), hatched);
            if ended || self.checkpoints.is_some() || !self.entry().is_idle() {
                // Flush now, so that the core learns of the hatch before any checkpoint or exit.
                // This also keeps a slow message handler from delaying the report.
                hatch_reports::flush();
            }
        }
        if ended { Err(InstanceEnd::Itself) } else { Ok(instance) }
    }

    /// Polls a running instance. Ready when the instance has ended, or when the nest's core wants
    /// it to end.
    #[inline]
    fn poll(&mut self, instance: &mut Instance, cx: &mut Context<'_>) -> Poll<InstanceEnd> {
        if self.commands.needs_poll() || self.rare.as_deref().is_some_and(Rare::has_updates) {
            let end = self.poll_commands(cx);
            self.merge_into(instance);
            if end.is_ready() {
                return end;
            }
            if ready!(self.poll_rival(cx)) {
                return Poll::Ready(InstanceEnd::Outdated);
            }
        }
        if self.blueprint.rehatches && instance.shared.in_flight().was_frozen(self.entry()) {
            return Poll::Ready(InstanceEnd::Outdated);
        }
        let mut polled = instance.poll(cx);
        if instance.shared.work_check.get() == WorkCheck::Asked && polled.is_pending() {
            polled = own_work::answer_idle_timer(instance, cx);
        }
        if polled.is_pending() && instance.restarts_in_order() {
            return Poll::Ready(InstanceEnd::Outdated);
        }
        polled.map(|ended| match ended {
            Ok(()) => InstanceEnd::Itself,
            Err(fault) => fault.into(),
        })
    }

    /// Waits for a command that ends the bird. Meanwhile, stores the state from each `Merge`
    /// command for `merge_into`.
    fn poll_commands(&mut self, cx: &Context<'_>) -> Poll<InstanceEnd> {
        loop {
            let Poll::Ready(command) = self.commands.poll(cx) else {
                let moves =
                    self.stored().map_or(Poll::Pending, |stored| stored.poll_move(cx.waker()));
                return moves.map(|why| InstanceEnd::Departed(why, None));
            };
            return Poll::Ready(match command {
                Some(Command::Merge(state)) => {
                    self.rare().merges.push(state);
                    let name = self.name().clone();
                    let fence = self.commands.fence();
                    self.plane().nest.submit(Input::MergeReceived { name, fence });
                    if !self.blueprint.rehatches {
                        continue;
                    }
                    InstanceEnd::Outdated
                }
                Some(Command::End(why)) => InstanceEnd::Stopped(why, None),
                Some(Command::Idle) if self.entry().cancel_idle_end() => continue,
                Some(Command::Idle) => InstanceEnd::Idle,
                Some(Command::Depart(why)) if self.waits_for_jobs(why) => continue,
                Some(Command::Depart(why)) => InstanceEnd::Departed(why, None),
                Some(Command::Rehatch) => InstanceEnd::Outdated,
                // The command queue is closed, because the nest is shutting down.
                None => InstanceEnd::Stopped(EndWhy::Stopped, None),
            });
        }
    }

    /// Whether the bird goes on running for now, although it was told to depart.
    fn waits_for_jobs(&self, why: Suspension) -> bool {
        let Some(count) = self.stored().and_then(|stored| stored.delay_move(why)) else {
            return false;
        };
        tracing::debug!(bird = %self.name(), "the bird's move waits for {count} of its jobs");
        self.plane().nest.submit(Input::SlowToDepart { name: self.name().clone() });
        true
    }

    /// Keeps the states that a crashed instance hasn't dealt with for the next one.
    fn take_back_merges(&mut self, instance: &Instance) {
        let Some(in_flight) = instance.shared.lazy.get() else { return };
        for state in in_flight.rivals.take().into_iter().chain(in_flight.merges.take()) {
            self.rare().merges.push(state);
        }
    }

    /// Passes the snapshots from pending `Merge` commands to `instance`, which merges them into the
    /// bird's state.
    #[inline]
    fn merge_into(&mut self, instance: &Instance) {
        let Some(rare) = self.rare.as_mut().filter(|rare| !rare.merges.is_empty()) else { return };
        let merges = std::mem::take(&mut rare.merges);
        if self.blueprint.merges() {
            instance.shared.in_flight().merges.borrow_mut().extend(merges);
        }
    }
}
