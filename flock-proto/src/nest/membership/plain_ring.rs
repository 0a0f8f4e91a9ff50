//! Decides when to switch the hash ring's placement rule.
//!
//! Version 0.1.0 supports only `Rule::Plain`. Once all 0.1.0 nests have left, the flock can switch
//! to `Rule::Balanced`. The switch moves most birds, so it counts as a rebalancing. If a nest is
//! configured to postpone rebalancing (passive mode or a cool-down), it postpones the switch too.

use std::sync::Arc;

use crate::nest::io::Io;
use crate::nest::membership::rebalance::{Balance, delays_rebalancing};
use crate::{Event, NestId};

impl Balance {
    /// Handles a member that runs an old Flock release, without `Features::PROFILES`.
    pub(crate) fn on_old_nest(io: &mut Io, nest: NestId, is_first: bool) {
        Self::keep_plain_ring(io, delays_rebalancing(&io.config));
        if is_first
            && io.peers().profile.is_some()
            && let Some(name) = io.peers().nest_name(nest)
        {
            io.report(Event::OldNest(name));
        }
    }

    /// If any member is delaying the switch to `Rule::Balanced`, makes this joining nest delay it
    /// too, as far as its configuration allows. Otherwise a rolling restart would trigger the
    /// switch, which moves most birds.
    pub(super) fn inherit_rule(io: &mut Io) {
        if io.peers().profiles.values().any(|profile| profile.keeps_plain_ring) {
            Self::keep_plain_ring(io, delays_rebalancing(&io.config));
        }
    }

    /// Stops delaying the hash ring's switch to `Rule::Balanced`, if all members support that rule.
    pub(super) fn allow_balanced_ring(io: &mut Io) {
        if io.view().members().iter().all(|member| member.profile.is_some()) {
            Self::keep_plain_ring(io, false);
        }
    }

    fn keep_plain_ring(io: &mut Io, keeps: bool) {
        let Some(profile) = &mut io.peers_mut().profile else { return };
        if profile.keeps_plain_ring == keeps {
            return;
        }
        let profile = Arc::make_mut(profile);
        profile.keeps_plain_ring = keeps;
        profile.version += 1;
        io.announce_profile();
    }
}
