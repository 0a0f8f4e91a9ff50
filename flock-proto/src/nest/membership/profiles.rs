//! Exchanges profiles (a nest's species, labels and zone), and decides when to switch the hash
//! ring's placement rule.
//!
//! Version 0.1.0 supports only `Rule::Plain`. Once all 0.1.0 nests have left, the flock can switch
//! to `Rule::Balanced`. The switch moves most birds, so it counts as a rebalancing. If a nest is
//! configured to postpone rebalancing (passive mode or a cool-down), it postpones the switch too.

use std::sync::Arc;

use crate::nest::Nest;
use crate::wire::Frame;
use crate::{Config, Event, Features, Me, NestId, Profile};

/// Builds this nest's profile: its species, labels and zone. `None` if `Features::PROFILES` is off,
/// to imitate an old release.
pub(crate) fn own_profile(me: &Me, config: &Config) -> Option<Arc<Profile>> {
    let (labels, zone) = (me.hosting.labels.clone(), me.hosting.zone.clone());
    let mut species = me.species.clone();
    species.retain(|&id| me.hosting.rules(id).labels.iter().all(|&it| labels.contains(it)));
    let durable = species.iter().copied().filter(|&id| me.hosting.rules(id).durable).collect();
    let profile = Profile { species, durable, labels, zone, ..Profile::default() };
    config.features.has(Features::PROFILES).then(|| Arc::new(profile))
}

impl Nest {
    pub(crate) fn profile_of(&self, nest: NestId) -> Option<&Arc<Profile>> {
        if nest == self.id {
            self.membership.profile.as_ref()
        } else {
            self.membership.profiles.get(&nest)
        }
    }

    pub(super) fn send_profile(&mut self, to: NestId) {
        if let Some(profile) = self.membership.profile.as_deref().cloned() {
            self.send(to, &Frame::Profile(profile));
        }
    }

    pub(crate) fn on_profile(&mut self, from: NestId, profile: Profile) {
        let is_linked = self.connections.is_linked(from);
        let is_new = self.profile_of(from).is_none_or(|known| known.version < profile.version);
        if is_new && (is_linked || self.view.member(from).is_some()) {
            self.membership.profiles.insert(from, Arc::new(profile));
            self.membership.note_change();
            if !is_linked {
                // Send this nest's profile again. The peer may have dropped the first copy, because
                // nests drop profiles from senders that they don't know yet.
                self.send_profile(from);
            }
        }
        // A linked peer is judged when its card arrives. A relayed one sends no greeting.
        if let Some(card) = self.roster.card(from).filter(|_| !is_linked).cloned()
            && self.view.member(from).is_some()
        {
            self.admit(&card);
        }
    }

    /// Handles a member that runs an old Flock release, without `Features::PROFILES`.
    pub(crate) fn on_old_nest(&mut self, nest: NestId, is_first: bool) {
        self.keep_plain_ring(self.delays_rebalancing());
        if is_first
            && self.membership.profile.is_some()
            && let Some(name) = self.nest_name(nest)
        {
            self.report(Event::OldNest(name));
        }
    }

    /// If any member is delaying the switch to `Rule::Balanced`, makes this joining nest delay it
    /// too, as far as its configuration allows. Otherwise a rolling restart would trigger the
    /// switch, which moves most birds.
    pub(crate) fn inherit_rule(&mut self) {
        if self.membership.profiles.values().any(|it| it.keeps_plain_ring) {
            self.keep_plain_ring(self.delays_rebalancing());
        }
    }

    pub(crate) fn keeps_plain_ring(&self) -> bool {
        self.membership.profile.as_ref().is_some_and(|it| it.keeps_plain_ring)
    }

    /// Stops delaying the hash ring's switch to `Rule::Balanced`, if all members support that rule.
    pub(crate) fn allow_balanced_ring(&mut self) {
        if self.view.members().iter().all(|it| it.profile.is_some()) {
            self.keep_plain_ring(false);
        }
    }

    fn keep_plain_ring(&mut self, keeps: bool) {
        let Some(profile) = &mut self.membership.profile else { return };
        if profile.keeps_plain_ring == keeps {
            return;
        }
        let profile = Arc::make_mut(profile);
        profile.keeps_plain_ring = keeps;
        profile.version += 1;
        self.membership.note_change();
        for peer in self.connections.linked().collect::<Vec<_>>() {
            self.send_profile(peer);
        }
    }
}
