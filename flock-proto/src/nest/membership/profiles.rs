//! Exchanges profiles, which say what each nest can run, and decides when this nest agrees to the
//! balanced ring.
//!
//! A change of the placement rule moves most birds. So a nest with passive rebalancing or a
//! cool-down keeps the plain ring after the last old nest has left, until its setting allows moves.

use std::sync::Arc;

use crate::bugs::{Bug, planted};
use crate::wire::Frame;
use crate::{Config, Event, Features, Me, Nest, NestId, Profile};

/// The profile of a new nest. `None` if the nest imitates a version without profiles.
pub(crate) fn own_profile(me: &Me, config: &Config) -> Option<Arc<Profile>> {
    let (labels, zone) = (me.hosting.labels.clone(), me.hosting.zone.clone());
    let mut species = me.species.clone();
    species.retain(|&id| me.hosting.rules(id).labels.iter().all(|&it| labels.contains(it)));
    let profile = Profile { species, labels, zone, ..Profile::default() };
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

    pub(crate) fn send_profile(&mut self, to: NestId) {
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
                // The peer has dropped this nest's profile if it didn't know this nest yet.
                self.send_profile(from);
            }
        }
    }

    /// Handles a member whose `Seal` message shows that its version has no profiles.
    pub(crate) fn on_old_nest(&mut self, nest: NestId, is_first: bool) {
        self.keep_plain_ring(self.delays_rebalancing());
        if is_first
            && self.membership.profile.is_some()
            && let Some(name) = self.nest_name(nest)
        {
            self.report(Event::OldNest(name));
        }
    }

    /// Makes a joining nest keep the plain ring if a member does, so that a rolling restart doesn't
    /// change the rule.
    pub(crate) fn inherit_rule(&mut self) {
        if self.membership.profiles.values().any(|it| it.keeps_plain_ring) {
            self.keep_plain_ring(self.delays_rebalancing());
        }
    }

    pub(crate) fn keeps_plain_ring(&self) -> bool {
        self.membership.profile.as_ref().is_some_and(|it| it.keeps_plain_ring)
    }

    /// Agrees to the balanced ring, unless a member doesn't support it.
    pub(crate) fn allow_balanced_ring(&mut self) {
        if self.view.members().iter().all(|it| it.profile.is_some()) {
            self.keep_plain_ring(false);
        }
    }

    fn keep_plain_ring(&mut self, keeps: bool) {
        let Some(profile) = &mut self.membership.profile else { return };
        if profile.keeps_plain_ring == keeps || planted(Bug::HastyRule) {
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
