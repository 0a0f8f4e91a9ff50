//! Exchanges profiles (a nest's species, labels and zone), and decides when to switch the hash
//! ring's placement rule.
//!
//! Version 0.1.0 supports only `Rule::Plain`. Once all 0.1.0 nests have left, the flock can switch
//! to `Rule::Balanced`. The switch moves most birds, so it counts as a rebalancing. If a nest is
//! configured to postpone rebalancing (passive mode or a cool-down), it postpones the switch too.

use std::sync::Arc;

use crate::nest::Nest;
use crate::{Event, NestId, Profile};

impl Nest {
    pub(crate) fn on_profile(&mut self, from: NestId, profile: Profile) {
        let is_linked = self.io.peers().is_linked(from);
        let is_new =
            self.io.peers().profile_of(from).is_none_or(|known| known.version < profile.version);
        if is_new && (is_linked || self.io.view().member(from).is_some()) {
            self.io.peers_mut().profiles.insert(from, Arc::new(profile));
            self.io.peers_mut().note_change();
            if !is_linked {
                // Send this nest's profile again. The peer may have dropped the first copy, because
                // nests drop profiles from senders that they don't know yet.
                self.io.send_profile(from);
            }
        }
        // A linked peer is judged when its card arrives. A relayed one sends no greeting.
        if let Some(card) = self.io.peers().roster.card(from).filter(|_| !is_linked).cloned()
            && self.io.view().member(from).is_some()
        {
            self.admit(&card);
        }
    }

    /// Handles a member that runs an old Flock release, without `Features::PROFILES`.
    pub(crate) fn on_old_nest(&mut self, nest: NestId, is_first: bool) {
        self.keep_plain_ring(self.delays_rebalancing());
        if is_first
            && self.io.peers().profile.is_some()
            && let Some(name) = self.io.peers().nest_name(nest)
        {
            self.io.report(Event::OldNest(name));
        }
    }

    /// If any member is delaying the switch to `Rule::Balanced`, makes this joining nest delay it
    /// too, as far as its configuration allows. Otherwise a rolling restart would trigger the
    /// switch, which moves most birds.
    pub(crate) fn inherit_rule(&mut self) {
        if self.io.peers().profiles.values().any(|it| it.keeps_plain_ring) {
            self.keep_plain_ring(self.delays_rebalancing());
        }
    }

    /// Stops delaying the hash ring's switch to `Rule::Balanced`, if all members support that rule.
    pub(crate) fn allow_balanced_ring(&mut self) {
        if self.io.view().members().iter().all(|it| it.profile.is_some()) {
            self.keep_plain_ring(false);
        }
    }

    fn keep_plain_ring(&mut self, keeps: bool) {
        let Some(profile) = &mut self.io.peers_mut().profile else { return };
        if profile.keeps_plain_ring == keeps {
            return;
        }
        let profile = Arc::make_mut(profile);
        profile.keeps_plain_ring = keeps;
        profile.version += 1;
        self.io.peers_mut().note_change();
        for peer in self.io.peers().linked().collect::<Vec<_>>() {
            self.io.send_profile(peer);
        }
    }
}
