//! Keeps out nests that would run durable birds without their store.
//! `placement/non_durable_hosts.rs` has the rule.
//!
//! A peer is judged once, when its own card arrives, or when it is a member without a link. If the flock has durable species, only a peer
//! that was admitted gets `JoinAck`, without which it can't come up.

use crate::nest::io::Io;
use crate::placement::non_durable_hosts::exclusion;
use crate::registry::Registry;
use crate::wire::Card;
use crate::{Exclusion, NestState};

/// Returns why the nest that has published this card must be kept out, if it must.
pub(crate) fn judge(io: &Io, registry: &Registry, card: &Card) -> Option<Exclusion> {
    // A nest that has been up in this flock is a member, or returns after a partition.
    let is_newcomer = registry.vector().seq(card.id) == 0 && !io.peers().is_up(card);
    if !is_newcomer || io.state() == NestState::Joining {
        return None;
    }
    // If this nest lacks the species, it doesn't know whether its birds may sleep, and assumes that
    // they don't. That is safe, because the nests that run the species check the peer, too.
    let sleeps = |species| {
        let rules = io.me.hosting.rules(species);
        rules.idle_after.is_some() || rules.on_demand
    };
    exclusion(&io.peers().hosts_up(), &card.profile, card.weight > 0 || card.due > 0, sleeps)
}
