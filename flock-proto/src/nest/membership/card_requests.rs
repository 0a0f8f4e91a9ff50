//! Fetches the cards that gossip has missed.
//!
//! Heartbeats carry a digest of all cards. If a peer's digest differs from this nest's, this nest
//! sends the peer a request that lists its cards, each by a hash. The peer answers with the cards
//! that aren't listed. If the peer lacks a listed card, it also sends a request of its own.

use std::collections::BTreeSet;

use crate::NestId;
use crate::nest::io::Io;
use crate::wire::{Card, CardsWanted, Frame, Heartbeat, Roster};

/// While a hundred nests start, the digests differ on nearly every link. A nest that asked all its
/// peers at once would get the same cards from each, and that would overload the flock.
const REQUESTS_PER_SECOND: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct CardRequests {
    /// The peers to ask, each with the request's [`CardsWanted::is_answer`]. The newest entry is asked
    /// first, because other peers have probably sent the cards for the older entries by now.
    waiting: Vec<(NestId, bool)>,
    /// The peers that were asked in this second.
    asked: Vec<NestId>,
}

impl CardRequests {
    pub(crate) fn on_heartbeat(&mut self, io: &mut Io, from: NestId, heartbeat: Heartbeat) {
        if heartbeat.cards == io.peers().roster.digest() {
            self.waiting.retain(|(peer, _)| *peer != from);
        } else {
            self.ask(io, from, false);
        }
    }

    pub(crate) fn on_request(&mut self, io: &mut Io, from: NestId, request: CardsWanted) {
        let mut theirs = BTreeSet::from_iter(request.have);
        let roster = &io.peers().roster;
        let lacking = roster.cards().zip(roster.digests()).filter(|(_, own)| !theirs.remove(own));
        let cards: Vec<Card> = lacking.map(|(card, _)| card.clone()).collect();
        if !cards.is_empty() {
            io.send(from, &Frame::Roster(Roster { cards }));
        }
        if !theirs.is_empty() && !request.is_answer {
            self.ask(io, from, true);
        }
    }

    /// Lets a peer be asked at once over a new link, because the old one may have lost the last request.
    pub(crate) fn on_link_opened(&mut self, peer: NestId) {
        self.asked.retain(|asked| *asked != peer);
    }

    /// Resets the count for [`REQUESTS_PER_SECOND`], and sends waiting requests. Call this once a second.
    pub(crate) fn begin_second(&mut self, io: &mut Io) {
        self.asked.clear();
        self.send_waiting(io);
    }

    fn ask(&mut self, io: &mut Io, peer: NestId, is_answer: bool) {
        self.waiting.retain(|(other, _)| *other != peer);
        self.waiting.push((peer, is_answer));
        self.send_waiting(io);
    }

    fn send_waiting(&mut self, io: &mut Io) {
        self.waiting.retain(|(peer, _)| io.peers().is_linked(*peer));
        while self.asked.len() < REQUESTS_PER_SECOND
            && let Some(at) = self.waiting.iter().rposition(|(peer, _)| !self.asked.contains(peer))
        {
            let (peer, is_answer) = self.waiting.remove(at);
            self.asked.push(peer);
            let have = io.peers().roster.digests().collect();
            io.send(peer, &Frame::CardsWanted(CardsWanted { have, is_answer }));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::membership::card_requests::*;

    #[test]
    fn peers_with_other_digests_are_asked_a_few_in_each_second() {
        let mut io = Io::with_peers(6, Config::default());
        let mut requests = CardRequests::default();
        let asked = |io: &mut Io| Vec::from_iter(io.sent().iter().map(|(peer, _)| peer.0));
        let (same, other) = (io.peers().roster.digest(), 1);
        let heartbeats = [1, 1, 2, 3, 4, 5, 6, 4].map(|peer| (peer, other));
        for (peer, cards) in heartbeats.into_iter().chain([(5, same)]) {
            requests.on_heartbeat(&mut io, NestId(peer), Heartbeat { cards });
        }
        assert_eq!(asked(&mut io), [1, 2, 3]);
        requests.begin_second(&mut io);
        assert_eq!(asked(&mut io), [4, 6, 1]);
    }

    #[test]
    fn a_peer_gets_only_the_cards_that_it_lacks_and_an_exchange_ends_after_one_request_each() {
        for (has_news, is_answer, asks) in
            [(false, false, false), (true, false, true), (true, true, false)]
        {
            let mut io = Io::with_peers(2, Config::default());
            let roster = &io.peers().roster;
            let cards = roster.cards().take(1).cloned().collect();
            let all = CardsWanted { have: roster.digests().collect(), is_answer: true };
            let have = roster.digests().skip(1).chain(has_news.then_some(7)).collect();
            CardRequests::default().on_request(&mut io, NestId(1), CardsWanted { have, is_answer });
            let mut expected = vec![(NestId(1), Frame::Roster(Roster { cards }))];
            expected.extend(asks.then_some((NestId(1), Frame::CardsWanted(all))));
            assert_eq!(io.sent(), expected, "{has_news} {is_answer}");
        }
    }
}
