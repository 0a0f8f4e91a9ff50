//! Warm standby: another nest holds a copy of a bird's state, in case this nest dies.
//!
//! A *checkpoint* is the state of a running instance at some moment. It is sent to the *standby
//! nest*, which would own the bird's name if this nest were gone. If a third nest becomes the owner
//! instead, the standby nest sends it the checkpoint in an ordinary hand-over.
//!
//! When a bird moves, the old nest keeps the bird's last state until another nest holds the first
//! checkpoint of the new instance. So a copy exists at all times.
//!
//! This file sends the checkpoints of birds that run here. `checkpoint_store.rs` stores those of
//! other nests' birds.
//!
//! The old nest drops its copy after a minute at the latest. If a bird can't take a checkpoint that
//! its standby needs, it is asked again, with a pause that doubles from 1 s to 10 minutes.

use std::collections::BTreeSet;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::View;
use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::collections::nest_map::NestMap;
use crate::collections::sweep::Sweep;
use crate::nest::instances::Instances;
use crate::nest::instances::instance::InstancePhase;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::snapshots::forgets::RecentForgets;
use crate::wire::{Checkpoint, Checkpointed, Forget, Frame, InstanceKey};
use crate::{
    BirdName, BirdState, CheckpointFailure, Effect, Event, Fence, Me, NestId, NestState, Time,
    reminder_backoff,
};

/// How many birds are asked for a checkpoint at the same time. After a change of the ring, half of
/// all birds may need a copy on another nest, and each checkpoint takes memory here until it is
/// acknowledged.
const ASKED_AT_ONCE: usize = 256;

/// How long to wait for a bird's checkpoint before it is requested again. The bird may have crashed
/// before it took the checkpoint.
const ASK_FOR: Duration = Duration::from_secs(5);

/// How long to wait for an acknowledgement before a checkpoint is sent again. The checkpoint or the
/// acknowledgement may have been lost.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// What this nest knows about the copies of its birds on other nests.
#[derive(Debug, Default)]
pub(crate) struct Standby {
    /// The birds here that must have a copy on another nest, and which nests hold the copies.
    kept: NameMap<StandbyEntry>,
    lanes: NestMap<Lane>,
    asked: NameMap<Time>,
    to_ask: NameSet,
    /// The birds that couldn't take a checkpoint, and when they are asked again if a copy is missing.
    failed: NameMap<Time>,
    pub(crate) forgets: RecentForgets,
}

/// A bird here that must have a copy on another nest.
#[derive(Debug)]
struct StandbyEntry {
    instance: InstanceKey,
    /// The last checkpoint. Kept until another nest has acknowledged it.
    latest: Option<Checkpoint>,
    /// The last standby nest that acknowledged a checkpoint of this instance.
    holder: Option<NestId>,
    /// All nests that may hold a state of the bird. They are told to drop the states that aren't
    /// needed any more.
    holders: BTreeSet<NestId>,
    /// The last nest that refused the checkpoint for lack of space. Set to this nest's own ID if
    /// the checkpoint must go to another zone, but no other zone has a nest.
    refused_by: Option<NestId>,
    /// True if a new checkpoint is needed, because the bird has merged a state that earlier
    /// checkpoints lack.
    due: bool,
    /// How often in a row the bird couldn't take a checkpoint.
    failures: u32,
}

impl Standby {
    /// Returns the entry of a local instance in `kept`, and creates it if necessary.
    fn keep(&mut self, instance: InstanceKey) -> &mut StandbyEntry {
        let name = instance.name.clone();
        let new = || StandbyEntry {
            instance,
            latest: None,
            holder: None,
            holders: BTreeSet::new(),
            refused_by: None,
            due: false,
            failures: 0,
        };
        self.kept.get_or_insert_with(&name, new)
    }

    /// Stops tracking this bird's pending checkpoints: those that are yet to be requested, those
    /// that are queued, and those in transit.
    fn withdraw(&mut self, name: &BirdName) {
        for (_, lane) in &mut self.lanes {
            lane.take(name);
            lane.waiting.remove(name);
        }
        self.to_ask.remove(name);
        self.failed.remove(name);
    }
}

/// Checkpoints in transit to one nest.
#[derive(Debug, Default)]
struct Lane {
    under_way: NameMap<Sent>,
    bytes: usize,
    /// Birds whose checkpoints wait, because too many bytes are in transit.
    waiting: NameSet,
}

#[derive(Debug)]
struct Sent {
    number: u64,
    size: usize,
    at: Time,
}

impl Lane {
    pub(crate) fn take(&mut self, name: &BirdName) -> Option<Sent> {
        let sent = self.under_way.remove(name)?;
        self.bytes = self.bytes.saturating_sub(sent.size);
        Some(sent)
    }
}

impl Standby {
    /// Chooses the bird's standby nest: the nest that would own the name if this nest were gone.
    /// For a species with `spread`, only nests in other zones are candidates.
    ///
    /// If no candidate can run the bird, falls back to any candidate in the hash ring, and then to
    /// one that is waiting for a rebalancing.
    fn next_after_me(
        peers: &Peers,
        me: &Me,
        instances: &Instances,
        name: &BirdName,
    ) -> Option<NestId> {
        let (needs, ring, hash) = (instances.bird(name)?.needs(), peers.view.ring(), name.hash64());
        let spread = me.hosting.rules(needs.species).spread;
        let may_hold =
            |nest| nest != peers.id && (!spread || Self::is_in_other_zone(peers, me, nest));
        ring.first(hash, &|nest| may_hold(nest) && peers.view.is_eligible(nest, needs))
            .or_else(|| ring.first(hash, &may_hold))
            .or_else(|| {
                let members = peers.view.members().iter();
                let waiting =
                    members.filter(|member| member.state == NestState::Up && member.due > 0);
                let holders = waiting.map(|member| member.id).filter(|&id| may_hold(id));
                // Use rendezvous hashing to spread the checkpoints over the nests that are waiting
                // for a rebalancing.
                holders.max_by_key(|id| xxh3_64_with_seed(&id.0.to_le_bytes(), hash))
            })
    }

    fn is_in_other_zone(peers: &Peers, me: &Me, nest: NestId) -> bool {
        let theirs = peers.view.member(nest).and_then(|member| member.profile.zone.as_ref());
        theirs.zip(me.hosting.zone.as_ref()).is_some_and(|(theirs, mine)| theirs != mine)
    }

    /// Whether this bird's checkpoints are replicated to a standby nest.
    pub(super) fn is_kept(&self, name: &BirdName) -> bool {
        self.kept.contains_key(name)
    }

    /// Starts to track the checkpoints of a new local instance that needs a standby copy.
    pub(crate) fn begin_keeping(&mut self, instance: InstanceKey) {
        self.withdraw(&instance.name);
        let before = self.kept.remove(&instance.name);
        let before = before.into_iter().flat_map(|before| before.holders);
        self.keep(instance).holders.extend(before);
    }

    /// Records the nests that handed this bird over, and requests a new checkpoint. These nests
    /// keep their states of the bird as backups until that checkpoint is replicated.
    pub(crate) fn note_backup_holders(
        &mut self,
        io: &mut Io,
        instances: &Instances,
        name: &BirdName,
        backup_holders: BTreeSet<NestId>,
    ) {
        if backup_holders.is_empty() {
            return;
        }
        let Some(bird) = instances.bird(name) else {
            return;
        };
        let instance = InstanceKey { name: name.clone(), birth: bird.birth, fence: bird.fence };
        self.keep(instance).holders.extend(backup_holders);
        self.renew_checkpoint(io, instances, name);
    }

    /// Replicates a checkpoint that the driver has taken. `state` is `None` if the driver couldn't
    /// get the bird's state.
    pub(crate) fn on_checkpoint_taken(
        &mut self,
        io: &mut Io,
        instances: &Instances,
        name: BirdName,
        fence: Fence,
        number: u64,
        state: Option<BirdState>,
    ) {
        self.asked.remove(&name);
        let bird = instances.bird(&name).filter(|bird| fence >= bird.first_fence());
        if let Some(bird) = bird
            && let Some(snapshot) = bird.snapshot(Some(number), state)
        {
            let instance = InstanceKey { name: name.clone(), birth: bird.birth, fence: bird.fence };
            let kept = self.keep(instance.clone());
            kept.instance = instance.clone();
            kept.latest = Some(Checkpoint { instance, number, snapshot });
            kept.due = false;
            kept.failures = 0;
            self.ensure_copy(io, instances, &name);
        } else if let Some(kept) = self.kept.get_mut(&name) {
            kept.failures = kept.failures.saturating_add(1);
            self.failed.insert(name, io.now() + reminder_backoff(kept.failures));
        }
        self.request_queued(io, instances);
    }

    /// Ensures that the standby nest has the last checkpoint of a local bird. If necessary, sends
    /// the checkpoint, or asks the bird for one. Does nothing while a checkpoint is in transit.
    pub(crate) fn ensure_copy(&mut self, io: &mut Io, instances: &Instances, name: &BirdName) {
        if !self.is_kept(name) {
            // Most birds need no copy. This is checked first, because finding the standby nest is
            // slow in a small ring.
            return;
        }
        let next = Self::next_after_me(io.peers(), &io.me, instances, name);
        let Some(kept) = self.kept.get_mut(name) else { return };
        let Some(bird) = instances.bird(name) else { return };
        let Some(next) = next else {
            kept.holder = None;
            if let Some(Checkpoint { number, .. }) = kept.latest.take() {
                let spread = io.me.hosting.rules(bird.species).spread;
                let (fence, why) = (
                    bird.fence,
                    if spread { CheckpointFailure::NoOtherZone } else { CheckpointFailure::Alone },
                );
                io.emit(Effect::Checkpointed { name: name.clone(), fence, number, by: Err(why) });
                if spread && kept.refused_by.replace(io.id()) != Some(io.id()) {
                    io.report(Event::NotCheckpointed { bird: name.clone(), why: why.to_string() });
                }
            }
            return;
        };
        let lane = self.lanes.get(&next);
        if lane.is_some_and(|lane| lane.under_way.contains_key(name)) {
            return;
        }
        let lacks = kept.due || (kept.holder != Some(next) && kept.refused_by != Some(next));
        if kept.latest.is_some() {
            self.send_checkpoint(io, name, next);
        } else if lacks && bird.phase == InstancePhase::Running {
            self.to_ask.insert(name.clone());
            self.request_queued(io, instances);
        }
    }

    fn request_queued(&mut self, io: &mut Io, instances: &Instances) {
        while self.asked.len() < ASKED_AT_ONCE
            && let Some(name) = self.to_ask.pop_first()
        {
            if let Some(bird) = instances.bird(&name)
                && !self.asked.contains_key(&name)
            {
                self.asked.insert(name.clone(), io.now());
                io.emit(Effect::Checkpoint { name, fence: bird.fence });
            }
        }
    }

    fn send_checkpoint(&mut self, io: &mut Io, name: &BirdName, to: NestId) {
        let Some(kept) = self.kept.get_mut(name) else { return };
        let Some(checkpoint) = kept.latest.clone() else { return };
        let size = io.config.bytes_in_frame(checkpoint.snapshot.state.len());
        let lane = self.lanes.entry(to).or_default();
        if lane.bytes > 0 && lane.bytes + size > io.config.depart_bytes {
            lane.waiting.insert(name.clone());
            return;
        }
        lane.waiting.remove(name);
        lane.bytes += size;
        let sent = Sent { number: checkpoint.number, size, at: io.now() };
        lane.under_way.insert(name.clone(), sent);
        kept.holders.insert(to);
        io.send(to, &Frame::Checkpoint(checkpoint));
    }

    /// Whether this nest waits for nest `to` to acknowledge this checkpoint.
    pub(crate) fn is_under_way(&self, to: NestId, checkpoint: &Checkpoint) -> bool {
        let name = &checkpoint.instance.name;
        let sent = self.lanes.get(&to).and_then(|lane| lane.under_way.get(name));
        let latest = self.kept.get(name).and_then(|kept| kept.latest.as_ref());
        sent.is_some_and(|sent| sent.number == checkpoint.number)
            && latest.is_some_and(|latest| latest.snapshot.instance == checkpoint.snapshot.instance)
    }

    pub(crate) fn on_checkpointed(
        &mut self,
        io: &mut Io,
        instances: &Instances,
        from: NestId,
        answer: Checkpointed,
    ) {
        let Checkpointed { name, number, refused } = answer;
        let Some(lane) = self.lanes.get_mut(&from) else { return };
        if lane.under_way.get(&name).is_none_or(|sent| sent.number != number) {
            return;
        }
        lane.take(&name);
        let is_next = Self::next_after_me(io.peers(), &io.me, instances, &name) == Some(from);
        if let Some(kept) = self.kept.get_mut(&name) {
            kept.latest.take_if(|latest| latest.number <= number);
            let first = refused && kept.refused_by != Some(from);
            kept.refused_by = refused.then_some(from);
            let mut outdated = BTreeSet::new();
            if !refused && is_next && !kept.due {
                kept.holder = Some(from);
                outdated = std::mem::replace(&mut kept.holders, BTreeSet::from([from]));
                outdated.remove(&from);
                // A nest that was declared dead may return with its copy, and must be told then.
                let may_return = |id: &NestId| {
                    let card = io.peers().roster.card(*id);
                    io.view().member(*id).is_none() && card.is_some_and(|card| !card.left)
                };
                kept.holders.extend(outdated.extract_if(.., may_return));
            }
            let instance = kept.instance.clone();
            let by = io.peers().nest_name(from).filter(|_| !refused).ok_or(CheckpointFailure::Full);
            if first {
                let why = CheckpointFailure::Full.to_string();
                io.report(Event::NotCheckpointed { bird: name.clone(), why });
            }
            if let Some(fence) = instances.bird(&name).map(|bird| bird.fence) {
                io.emit(Effect::Checkpointed { name: name.clone(), fence, number, by });
            }
            let forget = Forget { instance, number };
            io.send_to_all(outdated.iter().copied(), &Frame::Forget(forget.clone()));
            self.forgets.add(io, forget, &outdated);
            self.ensure_copy(io, instances, &name);
        }
        self.send_queued(io, instances, from);
    }

    /// Sends the checkpoints that are queued for nest `to`, until the limit on bytes in transit is
    /// reached.
    fn send_queued(&mut self, io: &mut Io, instances: &Instances, to: NestId) {
        while let Some(lane) = self.lanes.get_mut(&to)
            && let Some(name) = lane.waiting.pop_first()
        {
            self.ensure_copy(io, instances, &name);
            let lane = self.lanes.get(&to);
            if lane.is_some_and(|lane| lane.waiting.contains(&name)) {
                // The limit is reached, so the other checkpoints must wait too.
                break;
            }
        }
        let is_used = |lane: &Lane| !lane.under_way.is_empty() || !lane.waiting.is_empty();
        self.lanes.retain(|_, lane| is_used(lane));
    }

    /// Stops replicating an ended instance, and tells the nests that store its checkpoints to drop
    /// them.
    pub(crate) fn stop_keeping(&mut self, io: &mut Io, instances: &Instances, name: &BirdName) {
        let Some(StandbyEntry { instance, holders, .. }) = self.kept.remove(name) else { return };
        self.withdraw(name);
        self.asked.remove(name);
        io.send_to_all(holders, &Frame::Forget(Forget { instance, number: u64::MAX }));
        self.request_queued(io, instances);
    }

    /// Remembers the `Forget` frames of an instance that ends because it is idle, so that they can
    /// be resent.
    pub(crate) fn repeat_forgets(&mut self, io: &Io, name: &BirdName) {
        if let Some(kept) = self.kept.get(name) {
            let forget = Forget { instance: kept.instance.clone(), number: u64::MAX };
            self.forgets.add(io, forget, &kept.holders);
        }
    }

    pub(crate) fn forget_lanes_to_former_members(&mut self, view: &View) {
        self.lanes.retain(|to, _| view.member(*to).is_some());
    }

    /// Continues a pass over the local birds that have checkpoints.
    pub(crate) fn next_names(&self, sweep: &mut Sweep, budget: &mut usize) -> Vec<BirdName> {
        sweep.next(&self.kept, budget)
    }

    /// Requests a new checkpoint of a bird, because it has merged a state, or because other nests
    /// may have dropped its copies.
    pub(crate) fn renew_checkpoint(&mut self, io: &mut Io, instances: &Instances, name: &BirdName) {
        if let Some(kept) = self.kept.get_mut(name) {
            kept.holder = None;
            kept.due = true;
            self.ensure_copy(io, instances, name);
        }
    }

    /// Resends checkpoints that weren't acknowledged in time. If a bird hasn't delivered a
    /// requested checkpoint in time, or couldn't take it, repeats the request. Runs once a second.
    pub(crate) fn retry_checkpoints(&mut self, io: &mut Io, instances: &Instances) {
        let now = io.now();
        // The wait for an acknowledgement begins when the state has been transferred.
        for frame in io.frames_in_transfer() {
            let Frame::Checkpoint(Checkpoint { instance, .. }) = frame else { continue };
            for (_, lane) in &mut self.lanes {
                lane.under_way.get_mut(&instance.name).into_iter().for_each(|sent| sent.at = now);
            }
        }
        let is_late = |lane: &Lane| lane.under_way.values().any(|s| s.at + ANSWER_WITHIN <= now);
        let late = self.lanes.iter().filter(|(_, lane)| is_late(lane));
        for to in late.map(|(to, _)| *to).collect::<Vec<_>>() {
            self.resend_checkpoints(io, instances, to);
        }

        self.forgets.expire(io);
        let silent = self.asked.iter().filter(|(_, at)| **at + ASK_FOR <= now);
        for name in silent.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.asked.remove(&name);
            self.ensure_copy(io, instances, &name);
        }
        let due = self.failed.iter().filter(|(_, at)| **at <= now);
        for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.failed.remove(&name);
            self.ensure_copy(io, instances, &name);
        }
    }

    /// Resends all checkpoints that nest `to` hasn't acknowledged. Called after a timeout, and when
    /// a link to that nest opens, because the checkpoints may have been lost.
    pub(crate) fn resend_checkpoints(&mut self, io: &mut Io, instances: &Instances, to: NestId) {
        let Some(lane) = self.lanes.get_mut(&to) else { return };
        lane.bytes = 0;
        for (name, _) in std::mem::take(&mut lane.under_way).into_entries() {
            self.ensure_copy(io, instances, &name);
        }
        self.send_queued(io, instances, to);
    }

    /// Forgets which checkpoints are in transit or acknowledged, so that all birds are replicated
    /// again after this nest has rejoined.
    pub(crate) fn forget_lanes(&mut self) {
        self.lanes.clear();
        for kept in self.kept.values_mut() {
            kept.holder = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::instances::instance::Instance;
    use crate::nest::instances::lineage::Lineage;
    use crate::nest::io::testing::{bird, nest};
    use crate::nest::snapshots::checkpoint_sender::*;
    use crate::registry::StartedBy;
    use crate::wire::InstanceId;
    use crate::{Arguments, Config, Dot, NestName, SpeciesId};

    const FENCE: Fence = Fence(1);

    /// The size of every state, in bytes.
    const SIZE: usize = 6;

    /// The effects of [`Standby`], without the details.
    #[derive(Debug, PartialEq)]
    enum Did {
        Ask,
        Send { to: u64, number: u64 },
        Forget { to: u64, number: u64 },
        Answer(Result<NestName, CheckpointFailure>),
        Warn,
    }

    /// A nest that runs the birds `a` and `b`.
    struct Runner {
        io: Io,
        instances: Instances,
        standby: Standby,
    }

    impl Runner {
        /// Peer 1 is the only other member, so it is the standby nest. Peer 2 has a link.
        fn new(config: Config) -> Self {
            let (mut io, mut instances) = (Io::with_peers(2, config), Instances::default());
            io.see(1);
            for (seq, name) in [(1, "a"), (2, "b")] {
                let instance = Instance {
                    birth: Dot { origin: io.id(), seq },
                    species: SpeciesId(1),
                    started_by: StartedBy::Call,
                    args: Arguments::default(),
                    fence: FENCE,
                    lineage: Lineage::new(InstanceId(io.id(), FENCE)),
                    phase: InstancePhase::Running,
                    has_hatched: true,
                    first: true,
                    has_ended_for_good: false,
                };
                instances.birds.insert(bird(name), Box::new(instance));
            }
            Self { io, instances, standby: Standby::default() }
        }

        fn on_taken(&mut self, name: &str, number: u64) -> Vec<Did> {
            let state = Some(bytes::Bytes::from(vec![7; SIZE]).into());
            self.act(|sender, io, all| {
                sender.on_checkpoint_taken(io, all, bird(name), FENCE, number, state)
            })
        }

        fn on_answer(&mut self, name: &str, number: u64, refused: bool) -> Vec<Did> {
            let answer = Checkpointed { name: bird(name), number, refused };
            self.act(|sender, io, all| sender.on_checkpointed(io, all, NestId(1), answer))
        }

        fn retry_after(&mut self, span: Duration) -> Vec<Did> {
            self.io.pass(span);
            self.act(Standby::retry_checkpoints)
        }

        fn act(&mut self, act: impl FnOnce(&mut Standby, &mut Io, &Instances)) -> Vec<Did> {
            act(&mut self.standby, &mut self.io, &self.instances);
            let did = self.io.effects().drain(..).map(|effect| match effect {
                Effect::Checkpoint { .. } => Did::Ask,
                Effect::Checkpointed { by, .. } => Did::Answer(by),
                Effect::Tell(Event::NotCheckpointed { .. }) => Did::Warn,
                Effect::Send { to: NestId(to), frame } => match Frame::decode(&frame) {
                    Ok(Frame::Checkpoint(checkpoint)) => {
                        Did::Send { to, number: checkpoint.number }
                    }
                    Ok(Frame::Forget(forget)) => Did::Forget { to, number: forget.number },
                    other => panic!("{other:?}"),
                },
                other => panic!("{other:?}"),
            });
            did.collect()
        }
    }

    fn stored() -> Did {
        Did::Answer(Ok(nest(1)))
    }

    #[test]
    fn a_checkpoint_is_sent_until_the_standby_nest_acknowledges_its_number() {
        let mut runner = Runner::new(Config::default());
        assert_eq!(runner.on_taken("a", 2), [Did::Send { to: 1, number: 2 }]);
        assert_eq!(runner.on_answer("a", 1, false), []);
        assert_eq!(runner.retry_after(ANSWER_WITHIN / 2), []);
        assert_eq!(runner.retry_after(ANSWER_WITHIN / 2), [Did::Send { to: 1, number: 2 }]);
        assert_eq!(runner.on_answer("a", 2, false), [stored()]);
        assert_eq!(runner.retry_after(ANSWER_WITHIN), []);
    }

    #[test]
    fn the_previous_nest_keeps_its_backup_until_the_standby_nest_has_a_checkpoint() {
        let mut runner = Runner::new(Config::default());
        runner.io.change_card(2, |card| card.weight = 0);
        runner.io.see(2);
        let backup_holders = BTreeSet::from([NestId(2)]);
        assert_eq!(
            runner.act(|sender, io, all| sender.note_backup_holders(
                io,
                all,
                &bird("a"),
                backup_holders
            )),
            [Did::Ask]
        );
        assert_eq!(runner.on_taken("a", 1), [Did::Send { to: 1, number: 1 }]);
        assert_eq!(runner.on_answer("a", 1, false), [stored(), Did::Forget { to: 2, number: 1 }]);
        assert_eq!(
            runner.act(|sender, io, all| sender.stop_keeping(io, all, &bird("a"))),
            [Did::Forget { to: 1, number: u64::MAX }]
        );
    }

    #[test]
    fn a_bird_that_cannot_take_a_missing_checkpoint_is_asked_again_less_and_less_often() {
        let mut runner = Runner::new(Config::default());
        runner.act(|sender, io, all| {
            sender.note_backup_holders(io, all, &bird("a"), BTreeSet::from([NestId(1)]))
        });
        for (number, seconds) in [(1, 1), (2, 2), (3, 4)] {
            runner.act(|sender, io, all| {
                sender.on_checkpoint_taken(io, all, bird("a"), FENCE, number, None)
            });
            let half = Duration::from_secs(seconds) / 2;
            assert_eq!(runner.retry_after(half), []);
            assert_eq!(runner.retry_after(half), [Did::Ask]);
        }
        runner.on_taken("a", 4);
        assert_eq!(runner.on_answer("a", 4, false), [stored()]);
        assert_eq!(runner.retry_after(Duration::from_secs(600)), []);
    }

    #[test]
    fn a_former_holder_is_told_again_over_a_new_link_for_some_time() {
        let mut runner = Runner::new(Config::default());
        runner.io.change_card(2, |card| card.weight = 0);
        runner.io.see(2);
        runner.act(|sender, io, all| {
            sender.note_backup_holders(io, all, &bird("a"), BTreeSet::from([NestId(2)]))
        });
        runner.on_taken("a", 1);
        runner.on_answer("a", 1, false);
        let relink = |runner: &mut Runner, to| {
            runner.act(|sender, io, _| sender.forgets.resend(io, NestId(to)))
        };
        assert_eq!(relink(&mut runner, 1), []);
        assert_eq!(relink(&mut runner, 2), [Did::Forget { to: 2, number: 1 }]);
        runner.retry_after(Config::default().aftermath);
        assert_eq!(relink(&mut runner, 2), []);
    }

    #[test]
    fn a_holder_that_returns_late_and_under_a_new_id_is_told_of_an_idle_end() {
        let mut runner = Runner::new(Config::default());
        runner.on_taken("a", 1);
        runner.on_answer("a", 1, false);
        runner.io.see(0);
        runner.act(|sender, io, all| {
            sender.repeat_forgets(io, &bird("a"));
            sender.stop_keeping(io, all, &bird("a"));
        });
        runner.retry_after(Config::default().aftermath);
        runner.io.peers_mut().links.get_mut(&NestId(2)).expect("a link").peer.name = nest(1);
        let relink =
            |runner: &mut Runner| runner.act(|sender, io, _| sender.forgets.resend(io, NestId(2)));
        assert_eq!(relink(&mut runner), [Did::Forget { to: 2, number: u64::MAX }]);
        runner.retry_after(Config::default().retire_after);
        assert_eq!(relink(&mut runner), []);
    }

    #[test]
    fn a_holder_that_is_away_is_told_to_drop_its_copy_when_it_is_back() {
        let mut runner = Runner::new(Config::default());
        runner.act(|sender, io, all| {
            sender.note_backup_holders(io, all, &bird("a"), BTreeSet::from([NestId(2)]))
        });
        runner.on_taken("a", 1);
        assert_eq!(runner.on_answer("a", 1, false), [stored()]);
        runner.io.change_card(2, |card| card.weight = 0);
        runner.io.see(2);
        runner.on_taken("a", 2);
        assert_eq!(runner.on_answer("a", 2, false), [stored(), Did::Forget { to: 2, number: 2 }]);
    }

    #[test]
    fn checkpoints_wait_while_too_many_bytes_are_in_transit_and_only_the_latest_is_sent() {
        let mut runner = Runner::new(Config { depart_bytes: SIZE - 1, ..Config::default() });
        assert_eq!(runner.on_taken("a", 1), [Did::Send { to: 1, number: 1 }], "one always fits");
        assert_eq!(runner.on_taken("b", 2), []);
        assert_eq!(runner.on_taken("b", 3), []);
        assert_eq!(runner.on_answer("a", 1, false), [stored(), Did::Send { to: 1, number: 3 }]);
    }

    #[test]
    fn a_checkpoint_fails_if_no_nest_can_hold_it_and_a_full_nest_is_reported_once() {
        let mut runner = Runner::new(Config::default());
        let full = || Did::Answer(Err(CheckpointFailure::Full));
        for (number, expected) in [(1, vec![Did::Warn, full()]), (2, vec![full()])] {
            runner.on_taken("a", number);
            assert_eq!(runner.on_answer("a", number, true), expected);
        }
        runner.io.see(0);
        assert_eq!(runner.on_taken("a", 3), [Did::Answer(Err(CheckpointFailure::Alone))]);
    }
}
