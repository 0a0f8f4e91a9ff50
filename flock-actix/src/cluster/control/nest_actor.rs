//! Drives the nest's core: passes queued inputs to the core, carries out the core's effects, and
//! sets its timer. Once a second, this actor also checks the system's clock and logs how many
//! messages were lost.

use std::sync::Arc;
use std::time::Duration;

use actix::fut;
use actix::prelude::*;
use flock_proto::wire::ReminderEntry;
use flock_proto::{
    BirdName, Cause, Effect, Event, Exclusion, Fence, Firing, Input, Nest, NestState, STALL,
    Suspension, Time, View,
};
use tokio::sync::oneshot;

use crate::base::collections::SortedMap;
use crate::base::error::StartError;
use crate::base::runtime::log_interest::warn_of_loss;
use crate::base::runtime::{heap, lock};
use crate::base::spans;
use crate::cluster::control::core_handle::{Core, CoreMessage};
use crate::cluster::control::observer::ClusterObserver;
use crate::cluster::control::pending_requests::PendingRequests;
use crate::cluster::control::read_lease::Contact;
use crate::cluster::control::status;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::commands::Command;
use crate::cluster::delivery::instances::InstanceOrder;
use crate::cluster::delivery::orders::HatchOrder;
use crate::cluster::transport::Links;

/// The maximum number of birds in one batch for the worker threads to start.
const MAX_STARTED_TOGETHER: usize = 64;

/// Roughly how many bytes the control thread allocates for a bird: its record in the registry and
/// its entry in the data plane's table.
const BYTES_PER_BIRD: usize = 900;

/// The smallest change of the system's clock that is reported to the core, in microseconds. NTP
/// makes smaller changes all the time.
const MIN_CLOCK_CHANGE: u64 = 10_000;

pub(crate) struct NestActor {
    nest: Nest,
    /// How many microseconds the system's clock is ahead of the nest's own clock, as last
    /// reported to the core.
    system_ahead: i64,
    core: Arc<Core>,
    links: Arc<Links>,
    plane: Arc<DataPlane>,
    storage: Option<Arc<dyn ClusterObserver>>,
    requests: PendingRequests,
    /// Birds that are about to be sent to the worker threads that will run them.
    starting: Vec<InstanceOrder>,
    /// A buffer for the core's effects. Empty between inputs, and kept to reuse its allocation.
    effects: Vec<Effect>,
    watchers: SortedMap<BirdName, Vec<oneshot::Sender<Cause>>>,
    joining: Option<oneshot::Sender<Result<(), StartError>>>,
    up_since: Option<Time>,
    timer: Option<(Time, SpawnHandle)>,
    /// The end of a long step, if the core has had no tick since.
    stalled_until: Option<Time>,
    /// When this actor last sent the core `Input::Behind`.
    told_behind: Time,
    pub(crate) longest_step: Duration,
    /// Whether anybody receives events, as last reported to the core.
    audience: bool,
    /// Two values for logging lost messages: the counts of lost casts and lost answers when they
    /// were last logged, and the earliest time to log them again.
    lost: ([u64; 2], Time),
    /// A copy of `Status::has_settled`, which can be read without the lock.
    has_settled: bool,
    moves: SortedMap<BirdName, tracing::Span>,
}

impl NestActor {
    /// `joining` receives the result of [`Builder::join`](crate::Builder::join).
    pub(crate) fn new(
        nest: Nest,
        (core, links, plane): (Arc<Core>, Arc<Links>, Arc<DataPlane>),
        storage: Option<Arc<dyn ClusterObserver>>,
        joining: oneshot::Sender<Result<(), StartError>>,
    ) -> Self {
        Self {
            nest,
            system_ahead: 0,
            core,
            links,
            plane,
            storage,
            requests: PendingRequests::default(),
            starting: Vec::new(),
            effects: Vec::new(),
            watchers: SortedMap::new(),
            joining: Some(joining),
            up_since: None,
            timer: None,
            stalled_until: None,
            told_behind: Time::default(),
            longest_step: Duration::ZERO,
            audience: true,
            lost: ([0; 2], Time::default()),
            has_settled: false,
            moves: SortedMap::new(),
        }
    }

    pub(crate) const fn nest(&self) -> &Nest {
        &self.nest
    }

    /// Returns a receiver that reports why the bird ended, once it has. `None` if there is no such
    /// bird.
    pub(crate) fn watch(&mut self, name: BirdName) -> Option<oneshot::Receiver<Cause>> {
        self.nest.find(&name)?;
        let (watcher, watch) = oneshot::channel();
        let watchers = self.watchers.entry(name).or_default();
        watchers.retain(|w| !w.is_closed());
        watchers.push(watcher);
        Some(watch)
    }

    fn process_queue(&mut self, ctx: &mut Context<Self>) {
        let begun = self.plane.now();
        if begun.since(self.core.time().max(self.told_behind)) > STALL {
            self.told_behind = begun;
            self.on_input(Input::Behind, ctx);
        }
        let (messages, more) = self.core.take_messages();
        let mut inputs = Vec::with_capacity(messages.len());
        for message in messages {
            match message {
                CoreMessage::Input(input) => inputs.push(input),
                CoreMessage::Requests(batch) => {
                    let first = self.requests.add(batch.count, batch.answers, batch.first_index);
                    (batch.make)(first, &mut inputs);
                }
                // Process the inputs collected so far first. `run` must see the effects of all
                // earlier inputs, and of no later ones.
                CoreMessage::Run(run) => {
                    self.on_inputs(std::mem::take(&mut inputs), ctx);
                    run(self);
                }
            }
        }
        self.on_inputs(inputs, ctx);
        self.end_step(begun);
        if more {
            // Yield before continuing, because other tasks on this thread need to run, too.
            let yielded = fut::wrap_future::<_, Self>(tokio::task::yield_now());
            ctx.spawn(yielded.map(|(), actor, ctx| actor.process_queue(ctx)));
        }
    }

    /// Notes if a step has kept this thread from reading its sockets for long.
    fn end_step(&mut self, begun: Time) {
        let now = self.plane.now();
        self.longest_step = self.longest_step.max(now.since(begun));
        if now.since(begun) > STALL {
            self.stalled_until = Some(now);
        }
    }

    /// Lets the core's timers fire. `due` is the time for which the driver's timer was set.
    fn tick(&mut self, due: Time, ctx: &mut Context<Self>) {
        let begun = self.plane.now();
        let stalled_until = self.stalled_until.take();
        if let Some(until) = (begun.since(due) > STALL).then_some(begun).or(stalled_until) {
            self.on_input(Input::Many(vec![Input::Stalled { until }, Input::Tick]), ctx);
        } else {
            self.on_input(Input::Tick, ctx);
        }
        self.end_step(begun);
    }

    fn on_inputs(&mut self, inputs: Vec<Input>, ctx: &mut Context<Self>) {
        if !inputs.is_empty() {
            self.core.registry_changes.on_inputs(&inputs);
            self.plane.recipients.departures.on_inputs(&inputs);
            self.on_input(Input::Many(inputs), ctx);
        }
    }

    fn on_input(&mut self, input: Input, ctx: &mut Context<Self>) {
        #[cfg(feature = "testing")]
        if let Some((ahead, frozen_at)) = self.plane.settings.system_clock.test_calendar() {
            self.nest.set_test_calendar(ahead, frozen_at);
        }
        let audience = self.core.events.has_audience();
        if std::mem::replace(&mut self.audience, audience) != audience {
            self.nest.handle(self.core.time(), Input::HasListeners(audience));
        }
        self.nest.handle(self.core.time(), input);
        self.carry_out_all(ctx);
    }

    fn carry_out_all(&mut self, ctx: &mut Context<Self>) {
        self.plane.timestamps.set(self.nest.last_stamp());
        self.plane.numbers.keep_up_with(self.nest.last_stamp());
        if !self.has_settled && status::is_settled(&self.nest) {
            self.has_settled = true;
            tracing::info!(nest = self.plane.name.as_str(), "this nest is up");
            self.update_status();
        }
        if let Some(deadline) = self.nest.leave_deadline() {
            self.plane.shutdown.extend_leave(deadline);
        }
        let mut effects = std::mem::take(&mut self.effects);
        self.nest.drain_into(&mut effects);
        let mut events = Vec::new();
        for effect in effects.drain(..) {
            match effect {
                Effect::Tell(Event::NameTaken(name)) => self.links.report_name_taken(&name),
                Effect::Tell(event) => {
                    self.notify_watchers(&event);
                    self.core.loss_watches.on_event(&event);
                    if matches!(event, Event::Merged(_) | Event::Conflict { .. }) {
                        self.report_contact(|_| Contact::Split);
                    }
                    if let (Event::NestDown(_), Some(storage)) = (&event, &self.storage) {
                        storage.on_nest_down();
                    }
                    if let Event::Moved { bird, to } = &event
                        && let Some(span) = self.moves.remove(bird)
                    {
                        span.record("to", to.as_str());
                    }
                    events.push(event);
                }
                effect => self.carry_out(effect),
            }
        }
        self.effects = effects;
        self.check_joined();
        self.plane.instances().start_instances(self.starting.drain(..));
        self.requests.send_answers();
        self.core.registry_changes.on_events(&events);
        self.plane.recipients.departures.on_events(&events);
        // Report the events as one batch: joining a flock with a million birds produces a million
        // events.
        self.core.events.report_all(self.plane.now(), events);
        self.set_timer(ctx);
    }

    fn carry_out(&mut self, effect: Effect) {
        let instances = self.plane.instances();
        match effect {
            Effect::Send { to, frame } => self.links.send(to, &frame),
            Effect::Dial { address } => self.links.dial(address),
            Effect::DialBack { peer, address } => self.links.dial_back(peer, address),
            Effect::NotJoined { seeds } => self.end_joining(Err(StartError::NotJoined { seeds })),
            Effect::HangUp { peer, why } => {
                // Escape `why`, because it may contain an untrusted name from another nest.
                tracing::info!(%peer, "closing the links to this peer: {}", why.escape_debug());
                self.links.disconnect(peer);
            }
            Effect::Exclude { peer, why } => self.links.exclude(peer, self.explain(why)),
            Effect::Release { peer } => self.links.release(peer),
            Effect::NameTaken => {
                self.end_joining(Err(StartError::NameTaken(self.plane.name.clone())))
            }
            Effect::KeptOut { up, missing } => {
                self.end_joining(Err(StartError::TooFewNests { up, missing }));
            }
            Effect::Renamed { id } => {
                self.plane.members.renamed(id);
                self.links.rename(id);
            }
            Effect::Hatch {
                name,
                fence,
                species,
                args,
                why,
                crashes,
                snapshot,
                merges,
                origin,
                ..
            } => {
                let order = HatchOrder {
                    name,
                    fence,
                    species,
                    args,
                    why,
                    crashes,
                    snapshot,
                    merges,
                    origin,
                };
                self.starting.extend(instances.add_instance(order));
                if self.starting.len() >= MAX_STARTED_TOGETHER {
                    // Send a full batch now, so that the workers start these birds while this
                    // thread prepares the next batch.
                    instances.start_instances(self.starting.drain(..));
                    heap::make_room(MAX_STARTED_TOGETHER * BYTES_PER_BIRD);
                }
            }
            Effect::End { name, fence, why } => instances.end(&name, fence, why),
            Effect::Depart { name, fence } => {
                if spans::are_on()
                    && let Some(begun) = self.nest.move_of(&name)
                {
                    let span = spans::hand_over(&self.plane.name, &name, begun.reason.as_str());
                    self.moves.insert(name.clone(), span);
                }
                self.depart(&name, fence);
            }
            Effect::Hurry { name, fence } => self.depart(&name, fence),
            Effect::Stay { name, fence } => instances.0.let_stay(&name, fence),
            Effect::Rivalled { name, fence } => instances.rivalled(&name, fence),
            Effect::Merge { name, fence, state } => {
                instances.send_command(&name, fence, Command::Merge(state));
            }
            Effect::Checkpoint { name, fence } => instances.want_checkpoint(&name, fence),
            Effect::Checkpointed { name, fence, number, by } => {
                instances.checkpointed(&name, fence, number, by);
            }
            Effect::SetFence { name, old, new } => instances.set_fence(&name, old, new),
            Effect::Vacated { name, by } => self.plane.await_mailbox(&name, by),
            Effect::Route { name, route } => self.plane.route(&name, route),
            Effect::Answer { req, answer } => self.requests.answer(req, answer),
            Effect::Posted { from, body } => {
                // If the queue is full, the message is dropped. The live page's query then times
                // out, and the page marks the queried nest as stale.
                let _ = self.core.posts.get().map(|posts| posts.try_send((from, body)));
            }
            Effect::Remind(fired) => self.remind(fired),
            Effect::Publish(view) => self.publish(view),
            Effect::WallClock { ahead, system } => {
                self.links.set_clock(ahead, system);
                self.storage.as_ref().inspect(|storage| storage.on_agreed_time(ahead));
            }
            other => tracing::error!(?other, "this driver doesn't know how to carry out an effect"),
        }
    }

    fn depart(&self, name: &BirdName, fence: Fence) {
        // Without a reason, the core has ended the bird since, and that effect follows.
        let why = self.nest.suspension_of(name).unwrap_or(Suspension::LastNest);
        self.plane.instances().depart(name, fence, why);
    }

    fn remind(&self, fired: Box<ReminderEntry>) {
        match self.plane.begin_firing(&fired) {
            // The instance is ending, so the call might follow the bird to a nest that fires the reminder itself.
            // So report it as undelivered, unless it has been replaced: no nest would fire that one again.
            None if self.nest.reminders_of(&fired.bird).contains(&fired) => {
                self.plane.nest.submit(Input::Reminded { fired, outcome: Firing::Undelivered });
            }
            firing => {
                crate::cluster::delivery::reminders::in_memory::remind(&self.plane, fired, firing)
            }
        }
    }

    /// Adds the name of the species, which the core doesn't know.
    fn explain(&self, why: Exclusion) -> String {
        let Exclusion(id) = why;
        match self.plane.species(id) {
            // The name is cut, because a refusal must fit into a handshake frame.
            Some(species) => format!("species {:.64}: {why}", species.name),
            None => format!("species {:#018x}: {why}", id.0),
        }
    }

    fn publish(&mut self, view: Arc<View>) {
        let up = view.my_state() == Some(NestState::Up);
        self.core.partition_heal.on_view(&view, &lock(&self.core.status).lost, self.plane.now());
        self.links.publish(view.clone());
        self.plane.publish(view);
        self.update_status();
        if up {
            self.plane.check_spelling_of_labels();
            self.up_since.get_or_insert(self.plane.now());
        }
    }

    /// Lets `Builder::join` return once the other members have this nest on their rings. Before that
    /// they would start birds of its share, and move them a moment later.
    fn check_joined(&mut self) {
        let Some(since) = self.up_since.filter(|_| self.joining.is_some()) else { return };
        if self.has_settled || self.plane.now() >= since + self.plane.settings.settle_timeout {
            self.end_joining(Ok(()));
        }
    }

    fn update_status(&self) {
        lock(&self.core.status).update(&self.nest, self.plane.now());
        let view = self.nest.view();

        if let Some(directory) = self.links.directory() {
            directory.set_members(view.members().iter().map(|member| member.name.clone()));
        }
        self.report_contact(|nest| {
            let directory = self.links.directory();
            // A nest of another wire version is no member, even if a member has its name.
            if directory.is_some_and(|directory| directory.running_other_version().is_some()) {
                return Contact::Split;
            }
            let listed = directory.map(|directory| directory.fresh_nests());
            status::contact(nest, listed.as_deref().unwrap_or_default())
        });
    }

    /// Tells the storage of the durable birds whether another instance may be running unnoticed.
    fn report_contact(&self, contact: impl FnOnce(&Nest) -> Contact) {
        if let Some(storage) = &self.storage {
            storage.on_contact(self.plane.now(), contact(&self.nest));
        }
    }

    /// Sends the result of `Builder::join` to its caller. Only the first call has an effect.
    fn end_joining(&mut self, result: Result<(), StartError>) {
        if let Some(joining) = self.joining.take() {
            // The send fails if the caller has dropped the future.
            let _ = joining.send(result);
        }
    }

    fn notify_watchers(&mut self, event: &Event) {
        if let Event::Ended(name, cause) = event {
            for watcher in self.watchers.remove(name).unwrap_or_default() {
                // The send fails if the watcher has gone.
                let _ = watcher.send(cause.clone());
            }
        }
    }

    /// Sets the timer to the core's next deadline, unless it is already set to fire earlier. An
    /// early wake-up is harmless, and cheaper than resetting the timer after every input.
    fn set_timer(&mut self, ctx: &mut Context<Self>) {
        let deadline = self.nest.deadline();
        if deadline == Time::NEVER || self.timer.is_some_and(|(at, _)| at <= deadline) {
            return;
        }
        if let Some((_, timer)) = self.timer.take() {
            ctx.cancel_future(timer);
        }
        let timer = ctx.run_later(deadline - self.plane.now(), move |actor, ctx| {
            actor.timer = None;
            if actor.nest.deadline() <= actor.core.time() {
                actor.tick(deadline, ctx);
            } else {
                actor.set_timer(ctx);
            }
        });
        self.timer = Some((deadline, timer));
    }

    fn check_system_clock(&mut self, ctx: &mut Context<Self>) {
        let ahead = self.plane.settings.system_clock.read().ahead_of(self.plane.now());
        if ahead.abs_diff(self.system_ahead) >= MIN_CLOCK_CHANGE {
            self.system_ahead = ahead;
            self.on_input(Input::SystemClock { ahead }, ctx);
        }
    }

    // Avoids actix's `run_interval`, which fires all missed ticks at once when a suspended process
    // resumes.
    fn every_second(&mut self, ctx: &mut Context<Self>) {
        self.plane.freeze_detector.tick(self.plane.now());
        self.check_system_clock(ctx);
        self.core.events.log_counts(self.plane.now());
        self.log_lost();
        status::check_labels(&self.nest, &self.plane);
        self.update_status();
        self.moves.retain(|bird, _| self.nest.move_of(bird).is_some());
        ctx.run_later(Duration::from_secs(1), Self::every_second);
    }

    /// Logs how many casts and answers were dropped, at most once a minute.
    fn log_lost(&mut self) {
        let (logged, at) = self.lost;
        let now = self.plane.now();
        let lost = [self.plane.losses.lost_casts(), self.plane.losses.lost_answers()];
        if lost == logged || now < at {
            return;
        }
        let [casts, answers] = lost;
        if casts > logged[0] {
            let count = casts - logged[0];
            warn_of_loss!(
                "{count} casts were dropped ({casts} so far); the level `debug` logs the bird and the cause of each"
            );
        }
        if answers > logged[1] {
            let count = answers - logged[1];
            warn_of_loss!(
                "{count} answers were dropped: links to their callers were full or closed ({answers} so far)"
            );
        }
        self.lost = (lost, now + Duration::from_secs(60));
    }
}

impl Actor for NestActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.plane.freeze_detector.tick(self.plane.now());
        ctx.run_later(Duration::from_secs(1), Self::every_second);
        self.carry_out_all(ctx);
    }
}

impl Drop for NestActor {
    // Close everything here, because `drop` also runs after a panic in the core. A nest whose core
    // has died must not appear alive to other nests.
    fn drop(&mut self) {
        self.core.close_inbox();
        self.links.close();
        self.plane.close();
        self.core.events.close();
    }
}

/// Tells the [`NestActor`] that its queue of inputs isn't empty any more.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Wake;

impl Handler<Wake> for NestActor {
    type Result = ();

    fn handle(&mut self, _: Wake, ctx: &mut Context<Self>) {
        self.process_queue(ctx);
    }
}
