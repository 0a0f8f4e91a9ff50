//! Passes inputs to the nests' protocol code (sans-IO state machines) and executes the resulting
//! effects.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use crate::sim::host::{CallEnd, Envelope, Later, State};
use crate::sim::world::World;
use crate::wire::Frame;
use crate::{
    Answer, BirdName, Dot, Effect, EndWhy, Event, Fence, Input, NestId, NestState, ReqId, Route,
    Time, Why,
};

/// In simulations with more hosts than this, some checks are skipped or run less often, because
/// they would take too long.
const FEW: usize = 8;

/// The wire tag of [`Frame::Ready`], which a settled nest sends to begin a hand-over.
const READY: u8 = 31;

/// The wire tag of [`Frame::Refused`], which a nest sends to reject the hand-over of a bird.
const REFUSED: u8 = 34;

/// The wire tag of [`Frame::Roster`], which gossips cards.
const ROSTER: u8 = 12;

/// The wire tags of [`Frame::Depart`], [`Frame::Ended`] and [`Frame::Checkpoint`].
const WITH_STATES: [u8; 3] = [32, 36, 37];

/// In simulations with more hosts than this, the views of the past would take too much memory.
const MANY: usize = 16;

impl World {
    pub(super) fn feed(&mut self, host: usize, input: Input) {
        let now = self.local(host);
        if !matches!(input, Input::Frame { .. }) {
            self.note(host, "<-", &input);
            self.checks.may_be_freed.note(&input);
            self.checks.order.note(&input, self.now);
        }
        let few = self.hosts.len() <= FEW;
        let ticks = few && matches!(input, Input::Tick);
        let Some(nest) = &mut self.hosts[host].nest else { return };
        let before = ticks.then(|| (nest.id(), nest.alive().clone(), nest.suspects()));
        nest.handle(now, input);
        // A nest with a new ID starts without members. It hasn't declared anybody dead.
        let before = before.filter(|(id, ..)| *id == nest.id());
        if nest.is_settled_everywhere() {
            let (id, view) = (nest.id(), nest.view().fingerprint());
            self.checks.on_settled(host, id, view);
        }
        self.carry_out(host);
        if let Some((_, alive, suspects)) = before {
            self.check_downs(host, &alive, &suspects);
        }
    }

    /// Treats a `Ready` frame for an earlier view as proof that the nest was settled in that view.
    ///
    /// The simulator inspects a nest only between inputs. A single input can make the nest settled
    /// and then change its view, if one of its birds has asked for another build.
    fn note_brief_settling(&mut self, host: usize, frame: &[u8]) {
        if frame.get(1) == Some(&READY)
            && let Ok(Frame::Ready(ready)) = Frame::decode(frame)
            && let Some(nest) = &self.hosts[host].nest
            && nest.view().fingerprint() != ready.view
        {
            self.checks.on_settled(host, nest.id(), ready.view);
        }
    }

    pub(super) fn carry_out(&mut self, host: usize) {
        let Some(nest) = &mut self.hosts[host].nest else { return };
        // Reuse the buffer of the last call. If an effect leads to a nested call, that call
        // allocates its own buffer.
        let mut effects = std::mem::take(&mut self.effects);
        effects.extend(nest.drain());
        for effect in effects.drain(..) {
            match &effect {
                Effect::Send { to, frame } => self.note_frame(host, format_args!("~> {to}"), frame),
                other => self.note(host, "->", other),
            }
            self.carry_out_one(host, effect);
        }
        self.effects = effects;
        self.arm(host);
    }

    fn carry_out_one(&mut self, host: usize, effect: Effect) {
        match effect {
            Effect::Send { to, frame } => {
                self.note_brief_settling(host, &frame);
                if frame.get(1).is_some_and(|tag| WITH_STATES.contains(tag)) {
                    self.note_sent_states(&frame);
                }
                self.send_frame(host, to, frame);
            }
            Effect::Dial { address } => {
                let delay = self.latency();
                self.later(delay, host, Later::Dial(address, 0));
            }
            Effect::DialBack { peer, address } => {
                self.later(Duration::ZERO, host, Later::DialBack(peer, address, 0));
            }
            // Simulated seeds never reject a nest permanently.
            Effect::NotJoined { .. } => {}
            Effect::HangUp { peer, .. } | Effect::Exclude { peer, .. } => {
                self.hang_up(host, peer, true)
            }
            Effect::Release { peer } => self.hang_up(host, peer, false),
            Effect::Renamed { id } => self.on_renamed(host, id),
            Effect::Hatch { name, birth, fence, why, crashes, snapshot, merges, args, .. } => {
                self.check_eligible(host, &name, &args);
                let snapshot = snapshot.map(|state| state.bytes);
                let merges = merges.into_iter().map(|state| state.bytes).collect();
                let instance = (self.hosts[host].id().unwrap_or_default(), fence);
                let memory = self.on_inheritance(&name, (instance, birth), snapshot, merges);
                self.on_hatch(host, name.clone(), birth, fence, why, &crashes);
                if let Some(entry) = self.hosts[host].process.table.get_mut(&name) {
                    entry.memory = memory;
                }
            }
            Effect::Merge { name, fence, state } => self.on_merge(host, &name, fence, &state.bytes),
            Effect::Checkpoint { name, .. } => {
                let entry = self.hosts[host].process.table.get(&name);
                if let Some(first) = entry.map(|entry| entry.first_fence) {
                    self.plan_checkpoint(host, name, first);
                }
            }
            Effect::Checkpointed { name, number, by, .. } => {
                self.on_checkpointed(host, &name, number, &by);
            }
            Effect::End { name, why, .. } => {
                match why {
                    EndWhy::LeftBehind => self.checks.on_left_behind(name.clone()),
                    EndWhy::Stopped => self.checks.on_told_stopped(&name, host),
                    _ => {}
                }
                if let Some(fence) = self.set_state(host, &name, State::Ending) {
                    let delay = Duration::from_millis(1 + self.rng.below(20));
                    self.later(delay, host, Later::Ended(name, fence, why));
                }
            }
            Effect::Depart { name, .. } => {
                let stops =
                    |nest: &crate::Nest| nest.is_stopped() || nest.leaves_without_successor();
                let stops = self.hosts[host].nest.as_ref().is_some_and(stops);
                if let Some(view) = self.hosts[host].process.view.clone().filter(|_| !stops) {
                    let owner = self.nest(host).and_then(|nest| nest.owner_of(&name));
                    self.checks.on_depart(host, &name, owner, &view);
                    if let Some(owner) = owner.filter(|_| self.hosts.len() <= MANY) {
                        self.check_confirmed(host, &name, owner, &view);
                    }
                }
                if let Some(fence) = self.set_state(host, &name, State::Departing) {
                    let delay = Duration::from_millis(1 + self.rng.below(50));
                    self.later(delay, host, Later::Departed(name, fence));
                }
            }
            Effect::SetFence { name, old, new } => {
                self.checks.on_merged_fence(&name, old, new, host);
                if let Some(entry) = self.hosts[host].process.table.get_mut(&name) {
                    entry.fence = new;
                }
            }
            Effect::Route { name, route } => self.on_route(host, &name, route),
            Effect::Answer { req, answer } => self.on_answer(host, req, answer),
            // A real process would exit here.
            Effect::NameTaken => {
                self.close_links_of(host, Duration::ZERO);
                self.vacate(host);
            }
            Effect::KeptOut { .. } => self.vacate(host),
            Effect::Publish(view) => {
                let before = self.hosts[host].process.view.clone();
                self.checks.on_view(host, before.as_deref(), &view);
                if self.hosts.len() <= MANY {
                    self.checks.views.note(&view);
                }
                self.check_up(host, before.as_deref(), &view);
                self.check_share(host, before.as_deref(), &view);
                self.on_met(host, before.as_deref(), &view);
                self.note_second_flock(host, before.as_deref(), &view);
                // A large simulation has hundreds of view changes that only add a joining nest.
                // Skip them, because `hosts_seen_by` ignores joining nests anyway.
                let same = before
                    .as_ref()
                    .is_some_and(|before| before.fingerprint() == view.fingerprint());
                if !same || self.hosts.len() <= FEW {
                    let seen = self.hosts_seen_by(host);
                    self.checks.on_seen(host, &seen);
                }
                self.hosts[host].process.enter(view);
            }
            Effect::Tell(event) => self.on_event(host, &event),
            // Simulated birds neither answer while they depart, nor rehatch.
            Effect::Posted { .. } | Effect::Hurry { .. } | Effect::Rivalled { .. } => {}
            // Nor do they hold messages while they wait for another build.
            Effect::Stay { .. } => {}
            // The simulator of whole nests checks the order of messages in a move.
            Effect::Vacated { .. } => {}
            Effect::Remind(fired) => self.begin_reminder(host, fired),
            Effect::WallClock { ahead, system } => self.hosts[host].wall = (ahead, system),
        }
    }

    pub(super) fn note(&self, host: usize, arrow: &str, what: &dyn std::fmt::Debug) {
        if let Some(wanted) = &self.trace {
            self.print(host, arrow, wanted, &format!("{what:?}"));
        }
    }

    pub(super) fn note_frame(&self, host: usize, arrow: std::fmt::Arguments<'_>, frame: &[u8]) {
        if let Some(wanted) = &self.trace
            && let Ok(frame) = Frame::decode(frame)
        {
            self.print(host, &arrow.to_string(), wanted, &format!("{frame:?}"));
        }
    }

    fn print(&self, host: usize, arrow: &str, wanted: &str, text: &str) {
        if wanted.split('|').any(|wanted| text.contains(wanted)) {
            eprintln!("{:>14?} host {host} {arrow} {text:.2000}", self.elapsed());
        }
    }

    fn on_event(&mut self, host: usize, event: &Event) {
        match event {
            Event::Ended(name, cause) if *cause != crate::Cause::Idle => {
                let births = self.checks.births_of(name).collect();
                self.checks.reminders.on_end(name, births);
                if *cause == crate::Cause::Stopped {
                    self.forget_stopped_states(host, name);
                }
            }
            Event::Outnumbered { .. } => self.checks.has_missed_nests = true,
            Event::RemindersLost { .. } => self.checks.reminders.on_loss(),
            _ => {}
        }
        let kind = match event {
            Event::Conflict { bird, .. } => {
                self.checks.check_conflict(bird, host);
                "conflict"
            }
            Event::Moved { .. } => "moved",
            Event::Merged(name) => {
                self.checks.check_merged(name);
                "merged"
            }
            Event::Started(name) | Event::Ended(name, _) if self.variety.on_demand => {
                // On-demand birds start and end without requests, so earlier answers no longer
                // prove whether this bird exists.
                self.facts.on_undo(name);
                return self.checks.on_request(name);
            }
            Event::Started(name) => return self.check_denied(host, name),
            Event::Ended(_, crate::Cause::Stopped) => "stopped",
            Event::Renewed => {
                self.checks.on_renewed();
                self.facts.on_renewed();
                "renewed"
            }
            Event::NestDown(name) => {
                self.checks.has_missed_nests = true;
                self.downs.push((host, name.clone()));
                "down"
            }
            Event::BadFrame { why, .. } => {
                let what = format!("a nest sent an invalid frame: {why}");
                self.checks.fail("I4", what);
                "bad frame"
            }
            _ => return,
        };
        *self.events.entry(kind).or_default() += 1;
    }

    fn on_answer(&mut self, host: usize, req: ReqId, answer: Answer) {
        if let Some(name) = self.note_answer(req, &answer) {
            self.facts.on_undo(&name);
        }
        let (nest, checks) = (self.hosts[host].nest.as_ref(), &self.checks);
        let heard = |name: &BirdName| {
            nest.is_some_and(|nest| {
                checks.births_of(name).all(|birth| nest.registry().covers(birth))
            })
        };
        if let Some(verdict) = self.facts.on_answer(req, &answer, heard) {
            self.check_answer(&verdict, &answer);
        }
        if matches!(answer, Answer::Left { .. }) {
            self.on_left(host);
        }
        self.answers.insert(req, answer);
    }

    fn on_left(&mut self, host: usize) {
        let still_here =
            self.hosts[host].process.table.values().any(|entry| entry.state.has_instance());
        let others = self.running().len() > 1;
        self.check_left(host);
        self.checks.remembered.on_holder_left(host);
        self.close_links_of(host, Duration::from_millis(10));
        if still_here && others {
            // The nest left before all its birds had moved. Other nests may hatch these birds while
            // the old instances still run, as after a crash.
            *self.events.entry("abandoned").or_default() += 1;
            self.checks.on_host_gone(host);
        }
        // During a partition, the leaving nest may have found no other nest that could store its
        // birds' states. These states are lost.
        if self.checks.has_had_fault() {
            self.forget_states_of(host);
        }
        self.checks.forget_fences_of(host);
        self.vacate(host);
    }

    /// Removes the host's nest and everything that belonged to its process.
    pub(super) fn vacate(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        if let Some(nest) = machine.nest.take() {
            self.by_id.remove(&nest.id());
            self.facts.on_holder_gone(|name, alive| self.checks.has_change(&nest, name, alive));
        }
        machine.boots += 1;
        machine.armed = Time::NEVER;
        machine.timers.clear();
        machine.control.clear();
        let process = std::mem::take(&mut machine.process);
        for (name, entry) in &process.table {
            if entry.state.has_instance() {
                self.checks.on_instance_end(name, host);
            }
        }
        if self.checks.has_had_fault() {
            self.forget_unrecorded_ends();
        }
        for number in self.checks.calls_of(host) {
            self.end_call(number, CallEnd::CallerGone);
        }
        let nests = &self.hosts;
        self.facts.on_gone(host, |name, alive| {
            let mut others = nests.iter().filter_map(|host| host.nest.as_ref());
            let known = others.any(|nest| nest.find(name).is_some());
            // `alive` says whether the bird exists according to the last answer to a user. The
            // checks keep trusting that answer only if the surviving registries agree.
            known == alive
        });
    }

    fn on_renamed(&mut self, host: usize, id: NestId) {
        let former = self.by_id.iter().filter(|(_, at)| **at == host).map(|(id, _)| *id);
        self.hosts[host].process.former.extend(former);
        // Rebuild the map instead of removing the old ID. Two nests may have shared that ID, and
        // the other nest still needs its entry.
        let ids = self.hosts.iter().zip(0..).filter_map(|(host, at)| Some((host.id()?, at)));
        self.by_id = ids.collect();
        debug_assert_eq!(self.hosts[host].id(), Some(id));
        self.checks.on_disturbance();
        self.close_links_of(host, Duration::ZERO);
    }

    /// Sets the state of an instance. Returns the instance's first fencing token, which serves as
    /// its ID.
    fn set_state(&mut self, host: usize, name: &BirdName, state: State) -> Option<Fence> {
        let entry = self.hosts[host].process.table.get_mut(name)?;
        entry.state = state;
        Some(entry.first_fence)
    }

    fn on_hatch(
        &mut self,
        host: usize,
        name: BirdName,
        birth: Dot,
        fence: Fence,
        why: Why,
        crashes: &[Duration],
    ) {
        let whole = self.net.is_whole();
        if whole && self.checks.instance_count(&name) > 0 {
            let mut others = self.hosts_seen_by(host);
            others.retain(|other| self.hosts_seen_by(*other).contains(&host));
            if self.nest(host).is_some_and(|nest| !nest.view().is_uniform()) {
                // The winner of a name conflict may need another nest than the loser. That nest
                // hatches the winner without waiting for the loser to end.
                let birth_on = |other: usize| self.hosts[other].process.table.get(&name)?.birth;
                others.retain(|&other| birth_on(other) == Some(birth));
            }
            self.checks.check_meeting(&name, host, &others);
        }
        self.checks.check_ended(&name, birth);
        self.checks.check_handed_over(&name, birth, why, crashes);
        self.check_majority((&name, birth), host, why);
        let whole = whole && !self.has_foreign_fence(&name, host);
        self.checks.on_instance(&name, birth, fence, host, whole);
        let now = self.now;
        let entry = self.hosts[host].process.table.entry(name.clone()).or_default();
        entry.state = State::Hatching;
        entry.birth = Some(birth);
        entry.fence = fence;
        entry.first_fence = fence;
        (entry.ran, entry.is_idle) = (false, false);
        entry.checkpoints = 0;
        entry.taken.clear();
        let at = |ago: &Duration| {
            Time::from_micros(now.as_micros().saturating_sub(ago.as_micros() as u64))
        };
        entry.crashes = crashes.iter().map(at).collect();
        let store_away = self.store_back.since(self.now);
        let ok = why != Why::Start || (store_away.is_zero() && !self.fails_by_chance());
        let mut delay = Duration::from_millis(1 + self.rng.below(30));
        if why != Why::Start && !store_away.is_zero() {
            delay += store_away + Duration::from_millis(self.rng.below(2_000));
        }
        if self.slow_hatches > 0 && self.extra_rng.one_in(self.slow_hatches) {
            delay += Duration::from_millis(self.extra_rng.below(2_000));
            self.checks.on_delay(&name, self.now);
        }
        self.later(delay, host, Later::Hatched(name, fence, why, ok));
    }

    /// Returns the other hosts whose nests are up or leaving in this host's view.
    pub(super) fn hosts_seen_by(&self, host: usize) -> BTreeSet<usize> {
        let view = self.hosts[host].nest.as_ref().map(|nest| nest.view());
        let members = view.iter().flat_map(|view| view.members());
        let members = members.filter(|member| member.state != NestState::Joining);
        let hosts = members.filter_map(|member| self.by_id.get(&member.id).copied());
        hosts.filter(|other| *other != host).collect()
    }

    fn on_route(&mut self, host: usize, name: &BirdName, route: Route) {
        let Some(entry) = self.hosts[host].process.table.get_mut(name) else { return };
        if entry.state.has_instance() {
            return self
                .checks
                .fail("I1", format!("calls to {name} were redirected although it runs here"));
        }
        let waiting: Vec<Envelope> = entry.queue.drain(..).collect();
        let stopped = match route {
            Route::Stopped { at } => at,
            Route::AskRingOwner(_) | Route::NoSuchBird => crate::Hlc(0),
            _ => crate::Hlc(u64::MAX),
        };
        let end = match route {
            Route::To(_) | Route::Outdated => {
                let view = self.hosts[host].process.view.as_ref();
                let keeps = view.is_some_and(|view| {
                    !view.is_uniform() || view.owner(name.hash64()) == Some(view.me())
                });
                if let (Route::To(to), true) = (route, keeps) {
                    self.set_state(host, name, State::Moved(to));
                } else {
                    self.hosts[host].process.table.remove(name);
                }
                for envelope in waiting {
                    self.redispatch(host, envelope);
                }
                return;
            }
            Route::AskRingOwner(_) | Route::NoSuchBird | Route::Stopped { .. } => {
                CallEnd::NoSuchBird
            }
            Route::NoQuorum => CallEnd::NoQuorum,
            Route::NoEligibleNest => CallEnd::NoEligibleNest,
            _ => CallEnd::Grounded,
        };
        self.hosts[host].process.table.remove(name);
        for envelope in waiting {
            if self.first_call(host, &envelope, stopped).is_some() {
                self.park(host, envelope);
            } else if let Route::AskRingOwner(owner) = route {
                self.dispatch_by(
                    host,
                    crate::Local::Moved(owner),
                    Envelope { redirected: true, ..envelope },
                );
            } else {
                self.reply(host, &envelope, end);
            }
        }
    }

    pub(super) fn is_instance(
        &self,
        host: usize,
        name: &BirdName,
        fence: Fence,
        state: State,
    ) -> bool {
        let entry = self.hosts[host].process.table.get(name);
        entry.is_some_and(|entry| entry.state == state && entry.first_fence == fence)
    }

    /// Merges the final state of an ended instance into the instance that continues.
    fn on_merge(&mut self, host: usize, name: &BirdName, fence: Fence, state: &[u8]) {
        let Some(entry) = self.hosts[host].process.table.get_mut(name) else { return };
        if !entry.state.has_instance() || entry.fence != fence {
            let what = format!("a state of {name} was to be merged without an instance");
            return self.checks.fail("I17", what);
        }
        if entry.is_idle {
            // An instance in idle shutdown has already saved its state, so it ignores the merge.
            // Real instances do the same.
            return;
        }
        let mut memory = std::mem::take(&mut entry.memory);
        self.take_in(name, &mut memory, state);
        if self.variety.on_demand {
            self.later(Duration::ZERO, host, Later::MergeReceived(name.clone(), fence));
        }
        if let Some(entry) = self.hosts[host].process.table.get_mut(name) {
            entry.memory = memory;
        }
    }

    pub(super) fn on_hatch_done(
        &mut self,
        host: usize,
        name: BirdName,
        fence: Fence,
        why: Why,
        ok: bool,
    ) {
        if !self.is_instance(host, &name, fence, State::Hatching) {
            return;
        }
        if !ok {
            self.facts.on_failed_hatch(&name);
            self.fail_first_calls(host, &name);
            self.drop_instance(host, &name);
            let reason = "failed".to_owned();
            return self.feed(host, Input::HatchFailed { name, fence, reason });
        }
        let mut waiting = Vec::new();
        if let Some(entry) = self.hosts[host].process.table.get_mut(&name) {
            entry.state = State::Running;
            entry.ran = true;
            waiting.extend(entry.queue.drain(..));
        }
        self.check_memory(host, &name, why);
        for envelope in waiting {
            self.dispatch(host, envelope);
        }
        self.feed(host, Input::Hatched { name, fence });
    }

    pub(super) fn on_ended(&mut self, host: usize, name: BirdName, fence: Fence, why: EndWhy) {
        if self.is_instance(host, &name, fence, State::Ending) {
            let entry = self.hosts[host].process.table.get(&name);
            let lost = entry.filter(|entry| entry.ran && why == EndWhy::LostConflict);
            let snapshot = lost.map(|entry| entry.memory.encode(None).into());
            self.drop_instance(host, &name);
            self.feed(host, Input::Ended { name, fence, snapshot });
        }
    }

    pub(super) fn on_departed(&mut self, host: usize, name: BirdName, fence: Fence) {
        if !self.is_instance(host, &name, fence, State::Departing) {
            return;
        }
        let now = self.now;
        let mut crashes = Vec::new();
        // Sometimes the bird moves without a snapshot of its state, as if the state were too large
        // or took too long to save.
        let forgets = self.extra_rng.one_in(32) && !self.variety.on_demand;
        let mut snapshot = None;
        if let Some(entry) = self.hosts[host].process.table.get_mut(&name) {
            entry.state = State::Kept;
            crashes.extend(entry.crashes.iter().map(|&at| now.since(at)));
            let memory = std::mem::take(&mut entry.memory);
            let birth = entry.birth;
            birth.into_iter().for_each(|b| self.checks.remembered.on_instance_end(b, host));
            match entry.birth.filter(|_| forgets && entry.ran) {
                Some(birth) => self.checks.remembered.forget(birth, &memory),
                None => snapshot = entry.ran.then(|| memory.encode(None)),
            }
        }
        self.checks.on_instance_end(&name, host);
        self.feed(
            host,
            Input::Departed { name, fence, crashes, snapshot: snapshot.map(Into::into) },
        );
    }

    /// Counts a received control frame. Also checks how often frames are forwarded, and how often
    /// new owners reject birds.
    pub(super) fn see_frame(&mut self, host: usize, frame: &Bytes) {
        self.note_frame(host, format_args!("<~"), frame);
        self.frames.0 += 1;
        self.frames.1 += frame.len() as u64;
        let of_kind = self.kinds.entry(frame.get(1).copied().unwrap_or(0)).or_default();
        of_kind.0 += 1;
        of_kind.1 += frame.len() as u64;
        if frame.get(1) == Some(&ROSTER)
            && let Ok(Frame::Roster(roster)) = Frame::decode(frame)
            && roster.cards.iter().any(|card| !card.unlinked.is_empty())
        {
            *self.events.entry("missing links").or_default() += 1;
        }
        if frame.get(1) == Some(&REFUSED)
            && let Ok(Frame::Refused(refused)) = Frame::decode(frame)
        {
            self.checks.on_refused(&refused.instance.name, refused.instance.fence);
        }
        if let Some(&hops) = frame.get(3)
            && hops > crate::wire::MAX_HOPS
        {
            self.checks.fail("I13", format!("a frame was forwarded {hops} times"));
        }
    }
}
