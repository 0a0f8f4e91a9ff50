//! Decides whether this nest's side of a partition may keep its birds running.
//!
//! A nest has a quorum if enough nests are up in its view. The policy defines "enough" as a
//! majority or as a fixed number. Nests that have left don't count.
//!
//! A nest without a quorum starts no birds, and after a while suspends its own birds. It keeps
//! their states, fails their calls, and writes nothing to the registry.
//!
//! The side with a quorum takes over the birds of the [missing nests](super::unreachable). It first
//! waits long enough for those nests to suspend their birds.
//!
//! This isn't a lock. When a frozen nest resumes, its birds keep running for a moment, until the
//! nest notices that they have been taken over. Only fencing tokens protect a database from the
//! writes of these birds.

use std::collections::BTreeSet;

use crate::bugs::{Bug, planted};
use crate::nest::Nest;
use crate::wire::KeptOut;
use crate::{Answer, Event, NestId, NestName, NestState, Policy, ReqId, Time};

/// When a user declares a nest dead, the version of that nest's metadata is raised by this much.
/// The nest may be alive behind a partition and keep publishing new versions. A large increase
/// ensures that the user's declaration overrides those versions.
const VERSION_LEAP: u64 = 1 << 32;

/// Tracks whether this nest has the quorum that it needs to keep its birds running.
#[derive(Debug, Default)]
pub(crate) struct Quorum {
    /// When this nest lost its quorum. `None` while it has one.
    lost: Option<Time>,
    /// True if this nest has suspended its birds. It does so once it has lacked a quorum for the
    /// duration `stable_after`.
    stopped: bool,
    /// The nests from which a majority is computed: all that have been up and haven't left, even if
    /// they are down now. The set holds names, because a restarted nest gets a new ID and would be
    /// counted twice.
    counted: BTreeSet<NestName>,
    /// The cache key of `counted`: digests of the data from which the set was computed.
    computed_from: Option<(u64, u64, NestId)>,
}

impl Nest {
    /// The names of the nests that are up in this nest's view.
    fn present(&self) -> impl Iterator<Item = &NestName> {
        let up = self.io.view().members().iter().filter(|nest| nest.state == NestState::Up);
        up.map(|nest| &nest.name)
    }

    fn enough(&self) -> bool {
        let (present, counted) = (self.present().count(), self.agreement.quorum.counted.len());
        match self.io.config.policy {
            Policy::Available => true,
            Policy::Quorum(nests) => present >= nests as usize,
            Policy::Majority => present * 2 > counted.max(self.io.config.expected_nests as usize),
        }
    }

    fn count_nests(&mut self) {
        let (vector, view) = (self.registry.vector(), self.io.view());
        // Don't count again if nothing has changed, because this function runs after every input.
        let by = (self.io.peers().roster.digest(), view.fingerprint().0, vector.horizon());
        if self.agreement.quorum.computed_from.replace(by) == Some(by) {
            return;
        }
        let counted = &mut self.agreement.quorum.counted;
        let roster = &self.io.peers().roster;
        counted.retain(|name| roster.named(name).is_some());
        for card in roster.cards() {
            let is_forgotten = vector.is_retired(card.id) && view.member(card.id).is_none();
            match card.state {
                NestState::Up if !card.left && !is_forgotten => {
                    counted.insert(card.name.clone());
                }
                // A joining nest changes nothing: a restarted nest is already in the set and stays
                // there, and a new nest isn't added until it is up.
                NestState::Joining if !card.left => {}
                _ => {
                    counted.remove(&card.name);
                }
            }
        }
    }

    /// Whether a joining nest may become `Up`. Under the majority policy, the minority side of a
    /// partition admits only former members. If it admitted new nests, it could turn itself into a
    /// second majority.
    pub(crate) fn may_admit(&mut self, joiner: NestId) -> bool {
        if self.io.config.policy != Policy::Majority || self.io.state() == NestState::Joining {
            return true;
        }
        self.count_nests();
        let counted = &self.agreement.quorum.counted;
        let was_there =
            self.io.peers().roster.card(joiner).is_some_and(|card| counted.contains(&card.name));
        was_there || self.present().count() * 2 > counted.len()
    }

    /// How many nests are up, and which are missing. Users see this when too few nests are up to
    /// run birds or to admit a joining nest.
    pub(crate) fn kept_out(&self) -> KeptOut {
        let counted = self.agreement.quorum.counted.iter();
        let missing = counted.filter(|name| !self.present().any(|present| present == *name));
        let missing = missing.take(KeptOut::MAX_MISSING).cloned().collect();
        KeptOut { up: u32::try_from(self.present().count()).unwrap_or(u32::MAX), missing }
    }

    /// Suspends this nest's birds after `stable_after` without a quorum, and resumes them when the
    /// quorum is back.
    pub(crate) fn check_quorum(&mut self) {
        if self.io.config.policy == Policy::Available || self.io.state() == NestState::Joining {
            return;
        }
        self.count_nests();
        let now = self.io.now();
        if self.enough() || planted(Bug::NoQuorum) {
            if self.agreement.quorum.lost.take().is_some() {
                // This nest has regained its quorum. The nests that are still unreachable may have
                // had a quorum until just now, so their birds may still be running. Wait before
                // hatching those birds here.
                self.note_absent();
                if std::mem::take(&mut self.agreement.quorum.stopped) {
                    self.io.report(Event::QuorumFound);
                }
                self.check_all_names();
            }
            return;
        }
        if self.agreement.quorum.lost.is_none() {
            let KeptOut { up, missing } = self.kept_out();
            self.io.report(Event::Outnumbered { up, missing });
        }
        let since = *self.agreement.quorum.lost.get_or_insert(now);
        if now >= since + self.io.config.stable_after && !self.agreement.quorum.stopped {
            self.agreement.quorum.stopped = true;
            self.io.report(Event::QuorumLost);
            self.check_local_names();
        }
    }

    /// Handles a user's request to declare a nest permanently dead. The majority is then computed
    /// without that nest.
    pub(crate) fn on_give_up(&mut self, req: ReqId, name: &NestName) {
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

    #[cfg(feature = "sim")]
    pub(crate) const fn quorum_lost_since(&self) -> Option<Time> {
        self.agreement.quorum.lost
    }

    /// True if this nest has no quorum, so that it must not start any birds.
    pub fn lacks_quorum(&self) -> bool {
        self.agreement.quorum.lost.is_some()
    }

    /// True if this nest has suspended its birds because it has no quorum.
    pub const fn is_stopped(&self) -> bool {
        self.agreement.quorum.stopped
    }

    /// When [`Nest::check_quorum`] or [`Nest::check_missing`] must run again.
    pub(crate) fn quorum_deadline(&self) -> Time {
        if self.io.state() == NestState::Joining || self.io.peers().has_left {
            return Time::NEVER;
        }
        let stop = self.agreement.quorum.lost.filter(|_| !self.agreement.quorum.stopped);
        let stop = stop.map_or(Time::NEVER, |since| since + self.io.config.stable_after);
        stop.min(self.missing_deadline())
    }
}
