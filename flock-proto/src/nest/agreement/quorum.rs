//! Decides whether this nest's side of a partition may keep its birds running.
//!
//! A nest has a quorum if enough nests are up in its view. The policy defines "enough" as a
//! majority or as a fixed number. Nests that have left don't count. A nest that joins again
//! under a new ID belongs to no side, so it has no quorum until it is up.
//!
//! The members don't hear of a join at the same moment, so two sides of a partition may count
//! different nests. As in Raft's joint consensus, a side therefore needs a majority both with and
//! without the newest members. A new nest is a *non-voter*: it counts against a side that misses it,
//! but can't outvote the missing nests. It becomes a *voter* once all members of a side with a
//! majority have confirmed a view in which it is up. Its card then says so.
//!
//! A restarted nest learns from any member's `JoinAck` that it is a former member, and puts that on
//! its card. So all members count it, even those that have never seen it up.
//!
//! A nest without a quorum starts no birds, and after a while suspends its own birds. It keeps
//! their states, fails their calls, and writes nothing to the registry.
//!
//! The side with a quorum takes over the birds of the [missing nests](super::unreachable). It first
//! waits long enough for those nests to suspend their birds.
//!
//! This isn't a lock. When a frozen nest resumes, its birds keep running for a moment, until the
//! nest notices that they have been taken over. Only fencing tokens protect a database from the
//! writes of these birds. The nest hatches no further bird, though: see `pause.rs`.
//!
//! A nest that joins again under a new ID gets 4 s more before it suspends its birds, if it had a
//! quorum before.

use std::collections::BTreeMap;

use crate::bugs::{Bug, planted};
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::registry::Registry;
use crate::wire::{Card, KeptOut, Suffrage};
use crate::{Config, Event, NestId, NestName, NestState, Policy, Time, View};

/// Tracks whether this nest has the quorum that it needs to keep its birds running.
#[derive(Debug, Default)]
pub(crate) struct Quorum {
    /// When this nest lost its quorum. `None` while it has one. If the nest lost it by rejoining
    /// under a new ID, this is the end of a grace period, and may lie in the future.
    lost: Option<Time>,
    /// True if this nest has suspended its birds. It does so once it has lacked a quorum for the
    /// duration `stable_after`.
    stopped: bool,
    /// The nests from which a majority is computed: all that have been up and haven't left, even if
    /// they are down now. The keys are names, because a restarted nest gets a new ID and would be
    /// counted twice.
    counted: BTreeMap<NestName, Suffrage>,
    /// The cache key of `counted`: digests of the data from which the set was computed.
    computed_from: Option<(u64, u64, NestId)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuorumChange {
    /// This nest has lacked a quorum for `stable_after`, and must suspend its birds.
    Lost,
    Regained,
}

impl Quorum {
    /// The names of the nests that are up in this nest's view.
    fn present(view: &View) -> impl Iterator<Item = &NestName> {
        let up = view.members().iter().filter(|nest| nest.state == NestState::Up);
        up.map(|nest| &nest.name)
    }

    fn enough(&self, peers: &Peers, config: &Config) -> bool {
        let present = Self::present(&peers.view).count();
        match config.policy {
            Policy::Available => true,
            Policy::Quorum(nests) => present >= nests as usize,
            Policy::Majority => {
                present * 2 > config.expected_nests as usize && self.has_majority(peers)
            }
        }
    }

    /// Whether the nests that are up are a majority, whichever non-voters the others count.
    pub(crate) fn has_majority(&self, peers: &Peers) -> bool {
        let present = || Self::present(&peers.view).filter_map(|name| self.counted.get(name));
        let up = present().count();
        let voters = present().filter(|suffrage| **suffrage == Suffrage::Voter).count();
        // A member that is about to enter the hash ring isn't up in this view, but on no other side.
        let members = peers.view.members().iter();
        let here = members.filter(|nest| self.counted.contains_key(&nest.name)).count();
        let missing = self.counted.len().saturating_sub(here);
        up * 2 > self.counted.len()
            && (missing == 0 || voters > missing || (voters == missing && Self::wins_tie(peers)))
    }

    /// Whether a voter is leaving on this side, and none on another. Its vote then breaks a tie, so
    /// that the nest which replaces it can become a voter while a further nest is down.
    fn wins_tie(peers: &Peers) -> bool {
        let is_leaving = |card: &&Card| {
            card.state == NestState::Leaving && !card.left && card.suffrage == Suffrage::Voter
        };
        let mut leavers = peers.roster.cards().filter(is_leaving).peekable();
        leavers.peek().is_some() && leavers.all(|card| peers.view.member(card.id).is_some())
    }

    fn count_nests(&mut self, peers: &Peers, registry: &Registry) {
        let (vector, view) = (registry.vector(), &peers.view);
        // Don't count again if nothing has changed, because this function runs after every input.
        let by = (peers.roster.digest(), view.fingerprint().0, vector.watermark());
        if self.computed_from.replace(by) == Some(by) {
            return;
        }
        let counted = &mut self.counted;
        let roster = &peers.roster;
        counted.retain(|name, _| roster.named(name).is_some());
        for card in roster.cards() {
            let is_forgotten = vector.is_retired(card.id) && view.member(card.id).is_none();
            match card.state {
                NestState::Up if !card.left && !is_forgotten => {
                    counted.insert(card.name.clone(), card.suffrage.max(Suffrage::NonVoter));
                }
                // A restarted nest stays counted, and a new nest isn't added until it is up.
                NestState::Joining if !card.left && card.suffrage == Suffrage::Uncounted => {}
                NestState::Joining if !card.left && !is_forgotten => {
                    let known = counted.entry(card.name.clone()).or_default();
                    *known = card.suffrage.max(*known);
                }
                _ => {
                    counted.remove(&card.name);
                }
            }
        }
    }

    /// How this nest counts the name of nest `id`.
    pub(crate) fn suffrage_of(&self, peers: &Peers, id: NestId) -> Suffrage {
        let counted = peers.roster.card(id).and_then(|card| self.counted.get(&card.name));
        counted.copied().unwrap_or_default()
    }

    /// Whether a joining nest may become `Up`. Under the majority policy, the minority side of a
    /// partition admits only former members. A new nest couldn't become a voter there.
    pub(crate) fn may_admit(
        &mut self,
        peers: &Peers,
        config: &Config,
        registry: &Registry,
        joiner: NestId,
    ) -> bool {
        if config.policy != Policy::Majority || peers.state == NestState::Joining {
            return true;
        }
        self.count_nests(peers, registry);
        self.suffrage_of(peers, joiner) != Suffrage::Uncounted || self.has_majority(peers)
    }

    /// How many nests are up, and which are missing. Users see this when too few nests are up to
    /// run birds or to admit a joining nest.
    pub(crate) fn kept_out(&self, view: &View) -> KeptOut {
        let counted = self.counted.keys();
        let missing = counted.filter(|name| !Self::present(view).any(|present| present == *name));
        let missing = missing.take(KeptOut::MAX_MISSING).cloned().collect();
        KeptOut { up: u32::try_from(Self::present(view).count()).unwrap_or(u32::MAX), missing }
    }

    /// Counts the nests that are up, and reports changes to the user.
    #[inline]
    pub(crate) fn check(&mut self, io: &mut Io, registry: &Registry) -> Option<QuorumChange> {
        if io.config.policy == Policy::Available || io.peers().is_first_join() {
            return None;
        }
        self.count_nests(io.peers(), registry);
        let (now, is_member) = (io.now(), io.state() != NestState::Joining);
        if (is_member && self.enough(io.peers(), &io.config)) || planted(Bug::NoQuorum) {
            self.lost.take()?;
            if std::mem::take(&mut self.stopped) {
                io.report(Event::QuorumFound);
            }
            return Some(QuorumChange::Regained);
        }
        if self.lost.is_none() && is_member {
            let KeptOut { up, missing } = self.kept_out(io.view());
            io.report(Event::Outnumbered { up, missing });
        }
        // A rejoining nest gets a grace period, which ends well before peers take over its birds.
        let spare = io.config.take_over_after.saturating_sub(io.config.stable_after);
        let since = *self.lost.get_or_insert(if is_member { now } else { now + spare / 2 });
        if now >= since + io.config.stable_after && !self.stopped {
            self.stopped = true;
            io.report(Event::QuorumLost);
            return Some(QuorumChange::Lost);
        }
        None
    }

    #[cfg(feature = "sim")]
    pub(crate) const fn quorum_lost_since(&self) -> Option<Time> {
        self.lost
    }

    pub(crate) fn lacks_quorum(&self) -> bool {
        self.lost.is_some()
    }

    pub(crate) const fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// When this nest must suspend its birds for lack of a quorum.
    pub(crate) fn deadline(&self, config: &Config) -> Time {
        let stop = self.lost.filter(|_| !self.stopped);
        stop.map_or(Time::NEVER, |since| since + config.stable_after)
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::agreement::quorum::*;

    #[test]
    fn a_minority_suspends_its_birds_after_a_while_and_resumes_with_the_majority() {
        let mut io = Io::with_peers(4, Config { policy: Policy::Majority, ..Config::default() });
        let (mut quorum, registry) = (Quorum::default(), io.registry());
        io.see(1);
        assert_eq!((quorum.check(&mut io, &registry), quorum.lacks_quorum()), (None, true));
        io.advance_to(quorum.deadline(&io.config));
        assert_eq!(quorum.check(&mut io, &registry), Some(QuorumChange::Lost));
        io.see(2);
        assert_eq!(quorum.check(&mut io, &registry), Some(QuorumChange::Regained));
        assert_eq!(quorum.check(&mut io, &registry), None);
    }

    #[test]
    fn a_nest_that_joins_again_suspends_its_birds_unless_it_comes_up_in_time() {
        let mut io = Io::with_peers(4, Config { policy: Policy::Majority, ..Config::default() });
        let (mut quorum, registry) = (Quorum::default(), io.registry());
        (io.peers_mut().state, io.peers_mut().is_renewed) = (NestState::Joining, true);
        assert_eq!((quorum.check(&mut io, &registry), quorum.lacks_quorum()), (None, true));
        let deadline = quorum.deadline(&io.config);
        assert!(deadline > io.now() + io.config.stable_after + io.config.form_after);
        assert!(deadline < io.now() + io.config.take_over_after);
        io.advance_to(deadline);
        assert_eq!(quorum.check(&mut io, &registry), Some(QuorumChange::Lost));
        io.peers_mut().state = NestState::Up;
        assert_eq!(quorum.check(&mut io, &registry), Some(QuorumChange::Regained));
        assert_eq!(io.reported(), [Event::QuorumLost, Event::QuorumFound]);
    }

    #[test]
    fn a_minority_admits_only_former_members() {
        let mut io = Io::with_peers(4, Config { policy: Policy::Majority, ..Config::default() });
        io.see(1);
        let admits =
            |id| Quorum::default().may_admit(io.peers(), &io.config, &io.registry(), NestId(id));
        assert_eq!((admits(4), admits(9)), (true, false));
    }

    #[test]
    fn a_minority_admits_a_nest_that_only_another_member_knows_as_a_former_one() {
        for (suffrage, admits) in [(Suffrage::Uncounted, false), (Suffrage::NonVoter, true)] {
            let mut io =
                Io::with_peers(4, Config { policy: Policy::Majority, ..Config::default() });
            io.change_card(1, |card| card.state = NestState::Joining);
            io.change_card(1, |card| card.suffrage = suffrage);
            io.see(1);
            let mut quorum = Quorum::default();
            assert_eq!(quorum.may_admit(io.peers(), &io.config, &io.registry(), NestId(1)), admits);
        }
    }

    /// Whether this nest has a majority if it sees only the first `seen` of its peers. Each letter is a
    /// peer: a `v`oter, a `n`on-voter, or a voter that is `j`oining or `l`eaving.
    fn has_majority(peers: &str, seen: u64) -> bool {
        let config = Config { policy: Policy::Majority, ..Config::default() };
        let mut io = Io::with_peers(peers.len() as u64, config);
        for (peer, letter) in (1..).zip(peers.chars()) {
            match letter {
                'n' => io.change_card(peer, |card| card.suffrage = Suffrage::Uncounted),
                'j' => io.change_card(peer, |card| card.state = NestState::Joining),
                'l' => io.change_card(peer, |card| card.state = NestState::Leaving),
                _ => {}
            }
        }
        io.see(seen);
        let (mut quorum, registry) = (Quorum::default(), io.registry());
        quorum.check(&mut io, &registry);
        !quorum.lacks_quorum()
    }

    #[test]
    fn non_voters_count_against_a_side_that_misses_them_but_outvote_nobody() {
        assert!(has_majority("nnn", 3));
        assert!(has_majority("nj", 2));
        assert!(!has_majority("nnnvv", 3));
        assert!(has_majority("vnnnv", 4));
        assert!(!has_majority("vvnnn", 2));
    }

    #[test]
    fn a_leaving_voter_breaks_a_tie_unless_another_one_is_missing() {
        assert!(!has_majority("nv", 1));
        assert!(has_majority("nlv", 2));
        assert!(!has_majority("nlvl", 2));
        assert!(!has_majority("lv", 1));
    }
}
