//! The task that supervises one bird on this nest. It hatches the bird and restarts it after
//! crashes, until the bird ends, moves away or exceeds its restart limit.
//!
//! What happens when an instance ends is in `instance_ends`.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, EndWhy, Input, SpeciesId, Suspension, Why};
use tokio::time::timeout;

use crate::bird::Bird;
use crate::delivery::DataPlane;
use crate::delivery::bird_entry::BirdEntry;
use crate::delivery::checkpoint_requests::CheckpointRequests;
use crate::delivery::commands::{Command, Commands};
use crate::delivery::effects::InstanceOrder;
use crate::delivery::orders::InstanceEnd;
use crate::delivery::pulse::Thaw;
use crate::delivery::species::{Permit, Species};
use crate::durable::calls::admission::LOOK_EVERY;
use crate::durable::jobs::attempts::Attempts;
use crate::durable::jobs::runner::JobRunner;
use crate::durable::life::stored_bird::{Loaded, StoredBird};
use crate::flock::Flock;
use crate::supervision::checkpointer::Checkpointer;
use crate::supervision::failures::Failures;
use crate::supervision::hatch::Hatch;
use crate::supervision::hatch_reports;
use crate::supervision::instance::{Fault, Instance};
use crate::supervision::restart_limit::CrashLog;
use crate::supervision::watchdog::RunningBird;

/// Starts a task on the current thread that runs all instances of a bird of species `B`.
pub(super) fn run<B: Bird>(order: InstanceOrder, flock: Arc<Flock>) {
    actix_rt::spawn(BirdTask::<B>::New(Restarter::new(order, flock)));
}

/// The task of a bird, which exists as long as the bird is on this nest.
///
/// This is a hand-written future in a single allocation, because every call to the bird accesses
/// this memory. An `async` block would take 20 % more memory per bird.
#[expect(clippy::large_enum_variant, reason = "a running bird is the usual state")]
enum BirdTask<B: Bird> {
    New(Restarter),
    Running(Running<B>),
    /// Between two instances. The future ends the previous instance and hatches the next one. Its
    /// result is `None` if the bird won't hatch again on this nest.
    Waiting(Pin<Box<dyn Future<Output = Option<Running<B>>>>>),
    Ended,
}

struct Running<B: Bird> {
    restarter: Restarter,
    instance: Instance<B>,
}

// No field is pinned: the instance polls its context through a reference.
impl<B: Bird> Unpin for BirdTask<B> {}

impl<B: Bird> Future for BirdTask<B> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let task = &mut *self;
            match task {
                Self::Running(Running { restarter, instance }) => {
                    let end = ready!(restarter.poll(instance, cx));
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
                    *task = ready!(next.as_mut().poll(cx)).map_or(Self::Ended, Self::Running);
                }
                Self::Ended => return Poll::Ready(()),
            }
            // The new instance has already been polled once. Don't poll it again if it has nothing
            // to do. A durable bird may have missed a wake-up while its row was being created.
            if let Self::Running(running) = task
                && !B::DURABLE
                && running.restarter.entry().is_idle()
            {
                return Poll::Pending;
            }
        }
    }
}

impl<B: Bird> Running<B> {
    /// Handles the end of the instance, and hatches the next one.
    async fn end(self, end: InstanceEnd) -> Option<Self> {
        let Self { mut restarter, instance } = self;
        let end = match end {
            InstanceEnd::Stopped(..) | InstanceEnd::Departed(..) | InstanceEnd::Idle => {
                restarter.wind_down(instance, end).await
            }
            InstanceEnd::Outdated if B::REHATCHES => restarter.wind_down(instance, end).await,
            end => {
                if matches!(end, InstanceEnd::Crashed(_)) && instance.was_reminded() {
                    restarter.crashes().excuse_next();
                } else if matches!(end, InstanceEnd::Crashed(_)) && instance.has_overflowed() {
                    restarter.crashes().excuse_overflow();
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
    pub(super) args: Bytes,
    pub(super) checkpoints: Option<Arc<CheckpointRequests>>,
    pub(super) commands: Commands,
    pub(crate) flock: Arc<Flock>,
    pub(super) why: Why,
    /// Whether the first hatch was reported to the nest's core, or is about to be.
    is_reported: bool,
    pub(super) attempt: u32,
    pub(super) rare: Option<Box<Rare>>,
}

/// Rarely needed fields of a `Restarter`. They are allocated only for birds that use them.
#[derive(Default)]
pub(super) struct Rare {
    pub(super) crashes: Option<CrashLog>,
    /// The bird's failed hatches since it last ran.
    pub(super) failures: Option<Failures>,
    /// The state to restore the first instance from.
    pub(super) snapshot: Option<Bytes>,
    /// Snapshots from duplicate instances of the bird, for example from the other side of a network
    /// partition. They are merged into the next instance on this nest.
    merges: Vec<Bytes>,
    /// Set if the bird is durable.
    stored: Option<Box<StoredBird>>,
    /// Set if the bird has jobs, or can start some.
    attempts: Option<Rc<Attempts>>,
    /// For a species that rehatches: whether the next instance replaces a superseded one.
    pub(super) is_superseded: bool,
    /// For a species that rehatches: when the last hatch began.
    pub(super) thaw: Thaw,
}

impl Rare {
    #[inline]
    fn has_news(&self) -> bool {
        !self.merges.is_empty() || self.attempts.as_ref().is_some_and(|it| it.delays_move())
    }
}

impl Restarter {
    fn new(order: InstanceOrder, flock: Arc<Flock>) -> Self {
        let InstanceOrder { order, checkpoints, commands } = order;
        let (args, why) = (order.args, order.why);
        let mut restarter = Self {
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
            let crashes = Some(restarter.crash_log(&order.crashes));
            let (snapshot, merges) = (order.snapshot, order.merges);
            restarter.rare = Some(Box::new(Rare { crashes, snapshot, merges, ..Rare::default() }));
        }
        if let Some(origin) = order.origin {
            let snapshot = restarter.rare().snapshot.take();
            restarter.rare().stored =
                StoredBird::new(restarter.entry(), *origin, snapshot).map(Box::new);
        }
        restarter
    }

    pub(super) fn rare(&mut self) -> &mut Rare {
        self.rare.get_or_insert_default()
    }

    pub(super) fn stored<B: Bird>(&self) -> Option<&StoredBird> {
        if B::DURABLE { self.rare.as_ref()?.stored.as_deref() } else { None }
    }

    pub(super) fn stored_mut(&mut self) -> Option<&mut StoredBird> {
        self.rare.as_mut()?.stored.as_deref_mut()
    }

    pub(super) fn loaded<B: Bird>(&self) -> Option<&Loaded> {
        self.stored::<B>()?.instance.as_ref()
    }

    fn crash_log(&self, ages: &[Duration]) -> CrashLog {
        let plane = self.plane();
        let (limit, window) = (plane.settings.restarts, plane.settings.restart_window);
        CrashLog::new(limit, window, plane.now(), ages, self.entry().hash)
    }

    pub(super) fn crashes(&mut self) -> &mut CrashLog {
        let log = self.crash_log(&[]);
        self.rare().crashes.get_or_insert(log)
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

    /// Hatches the bird for the first time. Nearly all hatches finish in one poll, so the hatch is
    /// first polled in place. It is moved into a boxed future only if it has to wait.
    fn first_hatch<B: Bird>(mut self, cx: &mut Context<'_>) -> BirdTask<B> {
        if let Poll::Ready(end) = self.poll_commands(cx) {
            return BirdTask::Waiting(Box::pin(self.next_instance(Err(end))));
        }
        if B::DURABLE || self.species::<B>().is_some_and(|species| species.hatch_limit.applies()) {
            return BirdTask::Waiting(Box::pin(async move {
                let instance = self.hatch().await;
                self.next_instance(instance).await
            }));
        }
        let mut hatch = Hatch::new(&mut self);
        let instance = match Pin::new(&mut hatch).poll(cx) {
            Poll::Ready(bird) => bird.and_then(|bird| self.start_instance(bird, cx)),
            Poll::Pending => {
                return BirdTask::Waiting(Box::pin(async move {
                    let instance = self.finish_hatch(hatch, None).await;
                    self.next_instance(instance).await
                }));
            }
        };
        match instance {
            Ok(instance) => BirdTask::Running(Running { restarter: self, instance }),
            Err(end) => BirdTask::Waiting(Box::pin(self.next_instance(Err(end)))),
        }
    }

    /// Retries the hatch until an instance is running. `last` is the result of the previous
    /// attempt. Returns `None` if the bird has ended.
    async fn next_instance<B: Bird>(
        mut self,
        mut last: Result<Instance<B>, InstanceEnd>,
    ) -> Option<Running<B>> {
        loop {
            match last {
                Ok(instance) => return Some(Running { restarter: self, instance }),
                Err(end) => {
                    if self.has_ended::<B>(end).await {
                        return None;
                    }
                }
            }
            last = self.hatch().await;
        }
    }

    fn species<B: Bird>(&self) -> Option<&Species> {
        self.plane().species(const { SpeciesId::of(B::SPECIES) })
    }

    /// Makes one attempt to hatch the bird, subject to its species' limit on concurrent hatches.
    async fn hatch<B: Bird>(&mut self) -> Result<Instance<B>, InstanceEnd> {
        let entry = self.entry().clone();
        let species = entry.home.species(const { SpeciesId::of(B::SPECIES) });
        if B::DURABLE {
            self.unless_ended(entry.home.memory.room()).await?;
            self.load::<B>(species).await?;
        }
        let limit = species.map(|species| &species.hatch_limit);
        let permit = match limit.filter(|limit| limit.applies()) {
            Some(limit) => Some(self.unless_ended(limit.permit()).await?),
            None => None,
        };
        let hatch = Hatch::new(self);
        self.finish_hatch(hatch, permit).await
    }

    /// Reads the row of a durable bird for its next instance.
    async fn load<B: Bird>(&mut self, species: Option<&Species>) -> Result<(), InstanceEnd> {
        let no_store = || InstanceEnd::NotHatched("this nest has no store".into());
        let (why, is_first, args) = (self.why, self.is_first_hatch(), self.args.clone());
        let read = self.stored::<B>().ok_or_else(no_store)?.read(is_first);
        let row = self.unless_ended(read).await??;
        let (stored, species) = self.stored_mut().zip(species).ok_or_else(no_store)?;
        stored.open(species, row, &args, (why, is_first))
    }

    /// Waits for a hatch that has begun, and starts the instance.
    async fn finish_hatch<B: Bird>(
        &mut self,
        mut hatch: Hatch<B>,
        permit: Option<Permit>,
    ) -> Result<Instance<B>, InstanceEnd> {
        let entry = self.entry().clone();
        let species = entry.home.species(const { SpeciesId::of(B::SPECIES) });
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
        })?;
        let mut bird = Some(bird);
        let (mut instance, mut ended) = poll_fn(|cx| match bird.take() {
            Some(bird) => Poll::Ready(self.first_poll(bird, cx)),
            None => Poll::Pending,
        })
        .await?;
        if let Some(turns) = self.stored::<B>().and_then(StoredBird::creating) {
            // `start` may return only when the bird is in the store. A future from `started` may keep
            // the first turn open.
            while turns.machine().is_guarded() && !ended {
                let ran = self.unless_ended(timeout(LOOK_EVERY, instance.run(&entry))).await?;
                ended = ran.ok().transpose()?.is_some();
            }
            let created = turns.gate().committed(turns.version());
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

    /// Starts the instance of a bird that has hatched.
    fn start_instance<B: Bird>(
        &mut self,
        bird: B,
        cx: &mut Context<'_>,
    ) -> Result<Instance<B>, InstanceEnd> {
        let (instance, ended) = self.first_poll(bird, cx)?;
        self.announce(instance, ended)
    }

    /// Makes the instance and runs the actor's `started()`. The `bool` is true if the bird has
    /// stopped itself there.
    fn first_poll<B: Bird>(
        &mut self,
        bird: B,
        cx: &mut Context<'_>,
    ) -> Result<(Instance<B>, bool), InstanceEnd> {
        let new = |checkpoints| Checkpointer::new(checkpoints, self.commands.fence.clone());
        let checkpointer = self.checkpoints.clone().map(new);
        let jobs = self.job_runner::<B>();
        let mut instance =
            Instance::new(bird, self.entry().clone(), checkpointer, self.loaded::<B>(), jobs);
        if let Some(rare) = &mut self.rare {
            (rare.failures, rare.is_superseded) = (None, false);
            if B::REHATCHES {
                instance.in_flight().thaw.set(rare.thaw);
            }
        }
        self.merge_into(&instance);
        // The bird handles no message yet, because its phase isn't `Running`.
        match instance.poll(RunningBird::of::<B>(self.entry()), cx) {
            Poll::Ready(Err(Fault::Panic(why))) if instance.has_overflowed() => {
                Err(InstanceEnd::NotHatched(why))
            }
            Poll::Ready(Err(fault)) => Err(fault.into()),
            polled => Ok((instance, polled.is_ready())),
        }
    }

    fn job_runner<B: Bird>(&mut self) -> Option<Box<JobRunner>> {
        let turns = self.loaded::<B>()?.turns.clone();
        if turns.gate().storage().jobs.kinds_of(B::SPECIES).is_empty()
            && turns.parts().jobs.all().list.is_empty()
        {
            return None;
        }
        let attempts = self.rare().attempts.get_or_insert_default().clone();
        Some(JobRunner::new(turns, attempts, self.entry().clone(), self.flock.clone()))
    }

    /// Lets the instance handle messages, and reports the bird's first hatch on this nest.
    fn announce<B: Bird>(
        &mut self,
        instance: Instance<B>,
        ended: bool,
    ) -> Result<Instance<B>, InstanceEnd> {
        // Set the phase to `Running` before reporting the hatch. Once the nest's core has the
        // report, it tells other nests that the bird is running, and calls may arrive at once.
        if !ended {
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
    fn poll<B: Bird>(
        &mut self,
        instance: &mut Instance<B>,
        cx: &mut Context<'_>,
    ) -> Poll<InstanceEnd> {
        if self.commands.has_news() || self.rare.as_deref().is_some_and(Rare::has_news) {
            let end = self.poll_commands(cx);
            self.merge_into(instance);
            if end.is_ready() {
                return end;
            }
        }
        if B::REHATCHES && instance.in_flight().was_frozen(self.entry()) {
            return Poll::Ready(InstanceEnd::Outdated);
        }
        instance.poll(RunningBird::of::<B>(self.entry()), cx).map(|ended| match ended {
            Ok(()) => InstanceEnd::Itself,
            Err(fault) => fault.into(),
        })
    }

    /// Waits for a command that ends the bird. Meanwhile, stores the state from each `Merge`
    /// command for `merge_into`.
    fn poll_commands(&mut self, cx: &Context<'_>) -> Poll<InstanceEnd> {
        loop {
            let Poll::Ready(command) = self.commands.poll(cx) else {
                let Some(attempts) = self.attempts() else { return Poll::Pending };
                let stored = self.rare.as_ref().and_then(|it| it.stored.as_deref());
                let has_lost_store = || stored.is_some_and(StoredBird::has_lost_store);
                let patience = self.plane().settings.drain_timeout;
                let moves = attempts.poll_move(patience, has_lost_store, cx.waker());
                return moves.map(|why| InstanceEnd::Departed(why, None));
            };
            return Poll::Ready(match command {
                Some(Command::Merge(state)) => {
                    self.rare().merges.push(state);
                    let (name, fence) = (self.name().clone(), self.commands.fence());
                    self.plane().nest.submit(Input::MergeReceived { name, fence });
                    continue;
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

    fn attempts(&self) -> Option<&Attempts> {
        self.rare.as_ref()?.attempts.as_deref()
    }

    /// Whether the bird goes on running for now, although it was told to depart.
    fn waits_for_jobs(&self, why: Suspension) -> bool {
        let Some(count) = self.attempts().and_then(|it| it.delay_move(why)) else { return false };
        tracing::debug!(bird = %self.name(), "the bird's move waits for {count} of its jobs");
        self.plane().nest.submit(Input::Lingers { name: self.name().clone() });
        true
    }

    /// Passes the snapshots from pending `Merge` commands to `instance`, which merges them into the
    /// bird's state.
    #[inline]
    fn merge_into<B: Bird>(&mut self, instance: &Instance<B>) {
        if let Some(rare) = &mut self.rare {
            instance.merge(std::mem::take(&mut rare.merges));
        }
    }
}
