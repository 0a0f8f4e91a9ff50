//! Keeps out nests that would run durable birds without their store.
//! `placement/non_durable_hosts.rs` has the rule.
//!
//! A peer is judged once, when it introduces itself. If the flock has durable species, only a peer
//! that was admitted gets `JoinAck`, without which it can't come up.

use std::time::Duration;

use crate::nest::io::Io;
use crate::placement::non_durable_hosts::exclusion;
use crate::registry::Registry;
use crate::wire::Card;
use crate::{Exclusion, NestState};

/// A peer counts as version 0.1.0 if no profile follows its card within this time. The card can
/// come first: when two nests dial each other, the greeting may be lost with the link that is
/// closed, and is repeated only after other frames have taken the new one.
const PROFILE_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Admitted,
    /// The peer's profile may still arrive.
    Open,
    Excluded(Exclusion),
}

pub(crate) fn judge(io: &mut Io, registry: &Registry, card: &Card) -> Verdict {
    let (peer, now) = (card.id, io.now());
    // A nest that has been up in this flock is a member, or returns after a partition.
    let is_newcomer = registry.vector().seq(peer) == 0 && !io.peers().is_up(card);
    let judges =
        is_newcomer && io.state() != NestState::Joining && io.peers().has_durable_species();
    // If this nest lacks the species, it doesn't know whether its birds may sleep, and assumes that
    // they don't. That is safe, because the nests that run the species check the peer, too.
    let sleeps = |species| {
        let rules = io.me.hosting.rules(species);
        rules.idle_after.is_some() || rules.on_demand
    };
    if judges && let Some(why) = exclusion(&io.peers().hosts_up(), io.peers().host(card), sleeps) {
        if io.peers().profile_of(peer).is_none()
            && let Some(link) = io.peers_mut().links.get_mut(&peer)
            && let (_, since) =
                &**link.unjudged.get_or_insert_with(|| Box::new((card.clone(), now)))
            && now < *since + PROFILE_WITHIN
        {
            return Verdict::Open;
        }
        return Verdict::Excluded(why);
    }
    io.peers_mut().admitted.insert(peer);
    Verdict::Admitted
}
