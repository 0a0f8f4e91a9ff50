//! Raises the fencing token of a bird that had two instances. The survivor's new token must be
//! greater than both old tokens.
//!
//! Tokens are timestamps of a hybrid logical clock, so a fresh timestamp is usually enough. It can
//! be too small in two cases:
//!
//! - An old token came from a clock that was far ahead. Other nests don't advance their clocks to
//!   such timestamps.
//! - The survivor's nest hasn't heard of the other token, because the other instance's end was
//!   reported to a nest that doesn't own the name.

use crate::collections::name_map::NameMap;
use crate::nest::instances::Instances;
use crate::nest::instances::recent::RecentInstances;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::replication::Replication;
use crate::registry::Registry;
use crate::wire::{InstanceId, InstanceKey, Snapshot};
use crate::{BirdName, Config, Dot, Effect, Fence, Hlc, NestId, Time};

/// How many tokens a nest keeps only for the next owners of their names, and how many it sends to
/// one of them. After a clock was set back, each bird that ends would otherwise add one.
const MAX_HANDED_ON: usize = 16_384;

/// An instance that ended on this nest, while another instance of the same name may still run on
/// another nest.
#[derive(Clone, Debug)]
pub(crate) struct EndedInstance {
    pub(crate) instance: InstanceKey,
    pub(crate) left: Vec<Snapshot>,
    until: Time,
}

/// Issues fencing tokens, and remembers those that later tokens must exceed.
#[derive(Debug, Default)]
pub(crate) struct Fences {
    /// The greatest known fencing token of each bird. The bird's next instance must get a greater
    /// one. Only tokens above [`passed`] need to be stored.
    highest_fences: NameMap<Fence>,
    /// The instances on other nests whose ends were reported recently. Such reports are repeated.
    heard_ends: RecentInstances,
    /// Instances that ended here, kept because another instance of the same name may still be
    /// running elsewhere.
    lost: NameMap<EndedInstance>,
    /// Until this time, this nest raises the fencing tokens of all local birds whenever a member
    /// joins. Set when a local bird wins a name conflict, because the loser may have had a greater
    /// token that this nest doesn't know yet.
    contested_until: Time,
}

impl Fences {
    /// Raises the fencing token of the bird that won a name conflict, if that bird runs here.
    pub(super) fn on_conflict(
        &mut self,
        io: &mut Io,
        instances: &mut Instances,
        name: &BirdName,
        winner: Dot,
    ) {
        if instances.birds.get(name).is_some_and(|bird| bird.birth == winner) {
            self.contested_until = io.now() + io.config.aftermath;
            self.raise(io, instances, name, Fence(0));
        }
    }

    /// Remembers an instance that ended here, if a bird of the same name may still run on another
    /// nest. The name's owner must learn the ended instance's fencing token, so that the surviving
    /// bird gets a greater one.
    pub(super) fn note_lost(
        &mut self,
        io: &Io,
        registry: &Registry,
        replication: &Replication,
        instance: InstanceKey,
        left: Vec<Snapshot>,
    ) {
        if self.may_have_rival(io.peers(), registry, replication, &instance.name) {
            self.remember_lost(io.now(), &io.config, instance, left);
        }
    }

    /// Even if the local registry has no bird of this name, a nest outside the view may run one.
    pub(super) fn may_have_rival(
        &self,
        peers: &Peers,
        registry: &Registry,
        replication: &Replication,
        name: &BirdName,
    ) -> bool {
        registry.registration(name).is_some()
            || self.lost.contains_key(name)
            || replication.may_any_come_back(peers)
    }

    /// Like `note_lost`, for an instance that left no state. If an earlier instance left snapshots
    /// behind, they are kept, because another nest may still have to merge them.
    pub(super) fn note_lost_fence(&mut self, now: Time, config: &Config, instance: InstanceKey) {
        let earlier = self.lost.remove(&instance.name);
        self.remember_lost(
            now,
            config,
            instance,
            earlier.map(|lost| lost.left).unwrap_or_default(),
        );
    }

    fn remember_lost(
        &mut self,
        now: Time,
        config: &Config,
        instance: InstanceKey,
        left: Vec<Snapshot>,
    ) {
        let until = now + config.aftermath;
        self.lost.insert(instance.name.clone(), EndedInstance { instance, left, until });
    }

    /// Stops reporting an earlier instance, because a later one has taken a greater token along.
    pub(super) fn forget_lost_fence(&mut self, name: &BirdName) {
        if self.lost.get(name).is_some_and(|lost| lost.left.is_empty()) {
            self.lost.remove(name);
        }
    }

    /// Remembers the fencing token of a local instance whose record another nest has removed. That
    /// nest may have started a new bird of the same name, which needs a greater token.
    pub(super) fn on_removed(
        &mut self,
        now: Time,
        config: &Config,
        instances: &Instances,
        name: &BirdName,
        birth: Dot,
    ) {
        let bird = instances.birds.get(name).filter(|bird| bird.birth == birth);
        if let Some(instance) = bird.map(|bird| bird.key(name)) {
            self.remember_lost(now, config, instance, Vec::new());
        }
    }

    /// Whether new members make it necessary to raise the fencing tokens of all local birds.
    /// `merged` is true if some of them were already up. There are two cases:
    ///
    /// - A partition has healed. Any of these birds may have had an instance with a greater
    ///   token on the other side, even if no nest has reported one.
    /// - A local bird recently won a name conflict. This nest may not know the loser's token,
    ///   because the loser's end may have been reported to the wrong nest.
    pub(super) fn must_raise_all(&self, now: Time, merged: bool) -> bool {
        merged || now < self.contested_until
    }

    /// Forgets ended instances and tokens that can no longer matter.
    pub(super) fn expire(&mut self, io: &Io) {
        let (now, passed) = (io.now(), passed(io));
        self.lost.retain(|_, lost| now < lost.until);

        self.heard_ends.expire(now, io.config.names_per_step);

        self.highest_fences.retain(|_, fence| *fence > passed);
    }

    /// Handles the end of an instance with this fencing token on nest `from`.
    pub(super) fn on_ended_elsewhere(
        &mut self,
        io: &mut Io,
        instances: &mut Instances,
        name: &BirdName,
        from: NestId,
        fence: Fence,
    ) {
        // Tell the local instance only of a rival that may have run at the same time. Skip an
        // instance that was handed over, because it had ended before the local one began. Also skip
        // repeated reports of the same end.
        let is_news = !instances.was_accepted(name, from, fence)
            && self.heard_ends.insert(
                io.now(),
                io.config.aftermath * 2,
                name,
                InstanceId(from, fence),
            );
        if is_news && instances.bird(name).is_some_and(|bird| bird.fence >= fence) {
            report_rival(io, instances, name);
        }
        self.ensure_fence_above(io, instances, name, fence);
    }

    /// Raises the local instance's fencing token if it is below `fence`, the token of an ended
    /// instance of the same name. If no instance runs here, ensures that the next instance gets a
    /// token above `fence`.
    pub(super) fn ensure_fence_above(
        &mut self,
        io: &mut Io,
        instances: &mut Instances,
        name: &BirdName,
        fence: Fence,
    ) {
        match instances.bird(name).filter(|bird| bird.is_alive()) {
            Some(bird) if bird.fence >= fence => {}
            Some(_) => self.raise(io, instances, name, fence),
            None => self.note_highest_fence(io, name, fence),
        }
    }

    /// Tells the local instance of a rival whose token was `other`, and gives it a greater one.
    pub(super) fn raise(
        &mut self,
        io: &mut Io,
        instances: &mut Instances,
        name: &BirdName,
        other: Fence,
    ) {
        self.renew(io, instances, name, other);
        report_rival(io, instances, name);
    }

    /// Gives the local instance a new fencing token. The new token exceeds the current token,
    /// `other`, and every token recorded for this name.
    pub(super) fn renew(
        &mut self,
        io: &mut Io,
        instances: &mut Instances,
        name: &BirdName,
        other: Fence,
    ) {
        let bird = instances.bird(name).filter(|bird| bird.is_alive());
        let Some(old) = bird.map(|bird| bird.fence) else {
            return;
        };
        let new = self.issue(io, name, old.max(other));
        if let Some(bird) = instances.bird_mut(name) {
            bird.fence = new;
        }
        io.emit(Effect::SetFence { name: name.clone(), old, new });
    }

    /// Issues a fencing token that is greater than `last` and than all tokens that were recorded
    /// for this name.
    pub(super) fn issue(&mut self, io: &mut Io, name: &BirdName, last: Fence) -> Fence {
        let noted = self.highest_fences.remove(name).unwrap_or_default();
        // A new timestamp alone may not be greater, because one of these fencing tokens may come
        // from a clock that was far ahead.
        Fence(io.fence_stamp().0.max(last.max(noted).0.saturating_add(1)))
    }

    /// Makes sure that the next instance of this name gets a greater fencing token than `fence`.
    pub(super) fn note_highest_fence(&mut self, io: &Io, name: &BirdName, fence: Fence) {
        let has_room =
            self.highest_fences.len() < MAX_HANDED_ON || self.highest_fences.contains_key(name);
        if fence.0 > io.last_stamp().0 || (has_room && fence > passed(io)) {
            let highest = self.highest_fences.get_or_insert_with(name, Fence::default);
            *highest = fence.max(*highest);
        }
    }

    /// The recorded tokens that may still be greater than a new timestamp. A name's next owner
    /// needs them, even if the bird is asleep or gone.
    pub(super) fn highest_fences(
        &self,
        io: &Io,
        is_wanted: impl Fn(&BirdName) -> bool,
    ) -> Vec<(BirdName, Fence)> {
        let passed = passed(io);
        let ahead =
            self.highest_fences.iter().filter(|(name, fence)| **fence > passed && is_wanted(name));
        ahead.take(MAX_HANDED_ON).map(|(name, fence)| (name.clone(), *fence)).collect()
    }

    /// The names of the instances that ended here and must still be reported.
    pub(super) fn lost_names(&self) -> impl Iterator<Item = &BirdName> {
        self.lost.keys()
    }

    pub(super) fn lost_instance(&self, name: &BirdName) -> Option<&EndedInstance> {
        self.lost.get(name)
    }
}

/// Tells the local instance, if there is one, that another instance has run.
pub(super) fn report_rival(io: &mut Io, instances: &Instances, name: &BirdName) {
    if let Some(bird) = instances.bird(name).filter(|bird| bird.is_alive()) {
        io.emit(Effect::Rivalled { name: name.clone(), fence: bird.fence });
    }
}

/// The greatest token that every new timestamp is certain to exceed, both here and on the peers.
///
/// Normally that is this nest's last timestamp. But peers ignore timestamps that are far ahead, as
/// after this nest's clock was set back. Wall time is used then.
fn passed(io: &Io) -> Fence {
    let (last, wall) = (io.last_stamp(), io.wall_time());
    let is_ignored = last.time() > wall + io.config.max_clock_skew;
    Fence(if is_ignored { Hlc::at(wall).0 } else { last.0 })
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::fencing::*;
    use crate::nest::io::testing::bird;

    #[test]
    fn a_token_from_a_clock_that_was_ahead_raises_only_the_tokens_of_its_name() {
        let (mut io, mut fences) = (Io::with_peers(0, Config::default()), Fences::default());
        let ahead = Fence(io.stamp().0 + (1 << 50));
        fences.note_highest_fence(&io, &bird("a"), ahead);
        assert!(fences.issue(&mut io, &bird("b"), Fence(0)) < ahead);
        assert!(fences.issue(&mut io, &bird("a"), Fence(0)) > ahead);
    }

    #[test]
    fn the_tokens_for_a_next_owner_are_limited() {
        let (mut io, mut fences) = (Io::with_peers(0, Config::default()), Fences::default());
        let ahead = Fence(io.stamp().0 + (1 << 50));
        (0..=MAX_HANDED_ON)
            .for_each(|n| fences.note_highest_fence(&io, &bird(&n.to_string()), ahead));
        assert_eq!(fences.highest_fences(&io, |_| true).len(), MAX_HANDED_ON);
    }
}
