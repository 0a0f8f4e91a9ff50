//! This nest's own card, and the card of a nest that a user declares dead.

use crate::nest::Nest;
use crate::{Answer, NestName, ReqId};

/// When a user declares a nest dead, the version of that nest's metadata is raised by this much.
/// The nest may be alive behind a partition and keep publishing new versions. A large increase
/// ensures that the user's declaration overrides those versions.
const VERSION_LEAP: u64 = 1 << 32;

impl Nest {
    /// Handles a user's request to declare a nest permanently dead. The majority is then computed
    /// without that nest.
    pub(crate) fn declare_gone(&mut self, req: ReqId, name: &NestName) {
        let card = self.io.peers().roster.named(name).cloned();
        let is_here = |id| id == self.io.id() || self.io.peers().alive().contains(&id);
        let answer = match card {
            None => Answer::NoSuchNest,
            Some(card) if !card.left && is_here(card.id) => Answer::NestAlive,
            Some(mut card) => {
                if !card.left {
                    // Mark the nest as having left, in its gossiped metadata. If the nest is alive
                    // after all, it receives the update and rejoins.
                    card.left = true;
                    card.version = card.version.saturating_add(VERSION_LEAP);
                    self.io.peers_mut().roster.put(card);
                    self.io.peers_mut().note_change();
                }
                Answer::Forgotten
            }
        };
        self.io.answer(req, answer);
    }
}
