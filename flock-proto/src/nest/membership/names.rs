//! Decides which nest may have a name. Drivers have no rule of their own.
//!
//! Gossip keeps the greatest ID of each name, even if another nest with that name still runs. So a
//! nest neither keeps a link to a peer nor confirms its join while it knows of another *holder* of
//! the name. A join needs the confirmation of every member, so one member that knows is enough.
//!
//! `connections/name_claim.rs` has what the refused nest does.
//!
//! These nests hold a name:
//!
//! - a member, until it has left or is declared dead;
//! - a linked nest that isn't a member, until its link closes or has been silent for 4.7 s;
//! - a joining nest of which only the card has arrived, for 1 s;
//! - a nest that was up, whose link has closed, and whose card was replaced by that of a joining
//!   nest with the same name. It holds the name until its port is closed, or for 4.7 s after its
//!   last frame.
//!
//! If two joining nests claim a name at different members, the greater ID wins. If two nests with
//! one name have come up without seeing each other, members keep one, refuse the other, and report
//! `NameTaken`. The refused nest runs on as a flock of its own until one of the two is stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::links::Link;
use crate::wire::{Card, Frame, Roster};
use crate::{Holder, Member, NameClaim, NameRefusal, NestId, NestName, NestState, Time, Via};

/// Maximum number of entries in each table of [`Names`].
const MAX_NAMES: usize = 10_000;

/// How long after the card of a joining nest the failure detector may learn of that nest.
const DETECTED_WITHIN: Duration = Duration::from_secs(1);

/// What a nest knows about names, apart from its links and members.
#[derive(Debug, Default)]
pub(crate) struct Names {
    /// The greatest ID that has had a link under each name.
    latest: BTreeMap<NestName, NestId>,
    reserved: BTreeMap<NestName, Reservation>,
    /// Joining nests whose cards have just arrived, and until when they count as alive.
    announced: BTreeMap<NestId, Time>,
}

/// A nest that was up when its link closed. If gossip has replaced it with a new namesake, it is
/// about to come back under a greater ID.
#[derive(Debug)]
struct Reservation {
    address: String,
    until: Time,
}

/// How this nest knows of the holder of a name.
enum KnownHolder<'a> {
    Reserved(&'a Reservation),
    Linked(&'a Link),
    Member(&'a Card),
}

impl Names {
    /// Decides whether a peer may have a link under its name.
    pub(crate) fn judge(
        &self,
        io: &Io,
        now: Time,
        claim: NameClaim<'_>,
    ) -> Result<(), NameRefusal> {
        let taken = |by, silent_for| Err(NameRefusal::Taken { by, silent_for });
        if *claim.name == io.me.name {
            if io.state() == NestState::Joining && claim.id < io.id() {
                return Err(NameRefusal::Yielded);
            }
            return taken(io.state().into(), Some(Duration::ZERO));
        }
        match self.holder(io, claim) {
            Some(KnownHolder::Linked(link)) => {
                taken(link.state.into(), Some(now.since(link.last_received)))
            }
            Some(KnownHolder::Member(card)) if is_relayed(io, card.id) => {
                taken(card.state.into(), None)
            }
            Some(KnownHolder::Member(_) | KnownHolder::Reserved(_)) => {
                taken(Holder::Unreachable, None)
            }
            None => match self.latest.get(claim.name) {
                Some(&above) if above > claim.id => Err(NameRefusal::Outdated { above }),
                _ => Ok(()),
            },
        }
    }

    /// Whether this nest may confirm a join. If the name has another holder, that nest is prompted
    /// to give the name up or to take it back.
    pub(crate) fn may_confirm_join(&self, io: &mut Io, joiner: &Member) -> bool {
        let Member { id, name, address, .. } = joiner;
        let claim = NameClaim { id: *id, name, address, is_address_proven: true };
        if Self::is_outbid(io, claim) {
            return false;
        }
        match self.holder(io, claim) {
            None => return true,
            Some(KnownHolder::Linked(link)) => {
                let cards = Vec::from_iter(io.peers().roster.card(*id).cloned());
                let holder = link.peer.id;
                io.send(holder, &Frame::Roster(Roster { cards }));
            }
            Some(KnownHolder::Reserved(reservation)) => {
                let address = reservation.address.clone();
                io.dial(&address);
            }
            Some(KnownHolder::Member(_)) => {}
        }
        false
    }

    /// Whether a nest with a greater ID at another address claims the name, too.
    pub(crate) fn is_outbid(io: &Io, claim: NameClaim<'_>) -> bool {
        let card = io.peers().roster.named(claim.name).map(|card| (card.id, &*card.address));
        let linked = Self::links_of(io, claim.name).map(|link| (link.peer.id, &*link.peer.address));
        linked.chain(card).any(|(id, address)| id > claim.id && address != claim.address)
    }

    /// Whether this nest must let the namesake that has published `card` join first.
    ///
    /// It retries under a new ID, which is greater than the winner's. So it pauses, until all nests
    /// have learnt of the winner.
    pub(crate) fn must_yield_to(io: &Io, card: &Card) -> bool {
        io.peers().is_first_join()
            && card.id > io.id()
            && !card.left
            && *card.address != *io.me.address
    }

    pub(crate) fn links_of<'a>(io: &'a Io, name: &NestName) -> impl Iterator<Item = &'a Link> {
        io.peers().links.values().filter(move |link| link.peer.name == *name)
    }

    /// Finds another nest that has the claimed name, and may still run.
    fn holder<'a>(&'a self, io: &'a Io, claim: NameClaim<'_>) -> Option<KnownHolder<'a>> {
        let card = io.peers().roster.named(claim.name);
        if let Some(reserved) =
            self.reserved.get(claim.name).filter(|reserved| io.now() < reserved.until)
            && card.is_some_and(|card| !card.has_been_up() && *card.address != reserved.address)
        {
            return (reserved.address != claim.address).then_some(KnownHolder::Reserved(reserved));
        }
        // Only one process listens on an address, so its earlier incarnations are gone. But two
        // nests may advertise one address by mistake.
        let is_other = |id, address: &str, is_reachable| {
            id != claim.id
                && (address != claim.address || (is_reachable && !claim.is_address_proven))
        };
        let is_alive = |id| io.peers().alive().contains(&id);
        let link = Self::links_of(io, claim.name).find(|link| {
            is_other(link.peer.id, &link.peer.address, true)
                && (is_alive(link.peer.id) || io.now() < presumed_dead_at(io, link))
        });
        let is_announced = |id| self.announced.get(&id).is_some_and(|until| io.now() < *until);
        let member = card.filter(|card| {
            !card.left
                && (is_alive(card.id) || (!card.has_been_up() && is_announced(card.id)))
                && is_other(card.id, &card.address, is_relayed(io, card.id))
        });
        link.map(KnownHolder::Linked).or(member.map(KnownHolder::Member))
    }

    pub(crate) fn on_link_opened(&mut self, id: NestId, name: &NestName) {
        if self.latest.len() < MAX_NAMES || self.latest.contains_key(name) {
            let latest = self.latest.entry(name.clone()).or_default();
            *latest = id.max(*latest);
        }
    }

    /// Handles a card that the roster has just stored.
    pub(crate) fn on_new_card(&mut self, io: &Io, id: NestId) {
        while let Some(oldest) =
            self.announced.first_entry().filter(|entry| *entry.get() <= io.now())
        {
            oldest.remove();
        }
        let is_joining = io.peers().roster.card(id).is_some_and(|card| !card.has_been_up());
        if is_joining && self.announced.len() < MAX_NAMES {
            self.announced.insert(id, io.now() + DETECTED_WITHIN);
        }
    }

    /// Records a linked peer's state in its link. The roster isn't enough, because it drops the
    /// card if it has a newer one of another nest with the same name.
    pub(crate) fn on_own_card(io: &mut Io, card: &Card) {
        if let Some(link) = io.peers_mut().links.get_mut(&card.id) {
            let is_rejoining = card.state == NestState::Joining && card.renewed;
            link.state = if is_rejoining { NestState::Up } else { card.state };
        }
    }

    pub(crate) fn on_link_closed(&mut self, io: &Io, link: &Link) {
        self.reserved.retain(|_, reserved| io.now() < reserved.until);
        if link.state == NestState::Up && self.reserved.len() < MAX_NAMES {
            let (address, until) = (link.peer.address.clone(), presumed_dead_at(io, link));
            self.reserved.insert(link.peer.name.clone(), Reservation { address, until });
        }
    }

    /// Handles a dial which has shown that no process listens on this address.
    pub(crate) fn on_port_closed(&mut self, address: &str) {
        self.reserved.retain(|_, reserved| reserved.address != address);
    }
}

fn is_relayed(io: &Io, id: NestId) -> bool {
    io.view().member(id).is_some_and(|member| matches!(member.via, Via::Relay(_)))
}

/// The failure detector watches only one nest of each name. Any other nest of that name counts as
/// dead once it has been silent for the suspicion timeout.
fn presumed_dead_at(io: &Io, link: &Link) -> Time {
    link.last_received + io.config.swim.suspect_for
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::io::testing::nest;
    use crate::nest::membership::names::*;

    const HOLDER: NestId = NestId(1);

    /// A nest with one peer that is up, and that peer's address.
    fn pair() -> (Io, Names, String) {
        let mut io = Io::with_peers(1, Config::default());
        io.hear(1);
        let card = io.peers().roster.card(HOLDER).cloned().expect("a card");
        Names::on_own_card(&mut io, &card);
        (io, Names::default(), card.address.to_string())
    }

    /// The holder because of which a namesake of the peer is refused.
    fn holder(io: &Io, names: &Names, address: &str, is_address_proven: bool) -> Option<Holder> {
        let claim = NameClaim { id: NestId(9), name: &nest(1), address, is_address_proven };
        match names.judge(io, io.now(), claim).err()? {
            NameRefusal::Taken { by, .. } => Some(by),
            other => panic!("{other:?}"),
        }
    }

    fn unlink(io: &mut Io, names: &mut Names) {
        let link = io.peers_mut().links.remove(&HOLDER).expect("a link");
        names.on_link_closed(io, &link);
    }

    #[test]
    fn a_name_is_taken_until_its_holder_is_dead_or_another_nest_has_its_address() {
        let (mut io, mut names, same) = pair();
        let claims = [("elsewhere:1", true), (&*same, false), (&*same, true)];
        let holders =
            |io: &Io, names: &Names| claims.map(|claim| holder(io, names, claim.0, claim.1));
        assert_eq!(holders(&io, &names), [Some(Holder::Running), Some(Holder::Running), None]);
        unlink(&mut io, &mut names);
        assert_eq!(holders(&io, &names), [Some(Holder::Unreachable), None, None]);
        io.lose(1);
        assert_eq!(holders(&io, &names), [None; 3]);
    }

    #[test]
    fn earlier_incarnations_and_namesakes_of_this_nest_are_refused() {
        let (mut io, mut names, _) = pair();
        names.on_link_opened(NestId(5), &nest(7));
        let judge = |io: &Io, id, name: &NestName| {
            let claim =
                NameClaim { id: NestId(id), name, address: "a:1", is_address_proven: false };
            names.judge(io, io.now(), claim)
        };
        assert_eq!(judge(&io, 4, &nest(7)), Err(NameRefusal::Outdated { above: NestId(5) }));
        assert_eq!(judge(&io, 6, &nest(7)), Ok(()));
        let taken = |by| Err(NameRefusal::Taken { by, silent_for: Some(Duration::ZERO) });
        (io.peers_mut().id, io.peers_mut().state) = (NestId(5), NestState::Up);
        assert_eq!(judge(&io, 4, &io.me.name), taken(Holder::Running));
        io.peers_mut().state = NestState::Joining;
        assert_eq!(judge(&io, 4, &io.me.name), Err(NameRefusal::Yielded));
        assert_eq!(judge(&io, 6, &io.me.name), taken(Holder::Joining));
    }

    #[test]
    fn the_silent_link_of_a_dead_nest_holds_no_name() {
        let (mut io, names, _) = pair();
        io.pass(io.config.swim.suspect_for);
        assert_eq!(holder(&io, &names, "elsewhere:1", false), Some(Holder::Running));
        io.lose(1);
        assert_eq!(holder(&io, &names, "elsewhere:1", false), None);
    }

    #[test]
    fn a_name_is_reserved_for_a_replaced_nest_until_its_port_closes_or_time_runs_out() {
        for port_closes in [true, false] {
            let (mut io, mut names, same) = pair();
            let old = io.peers().roster.card(HOLDER).cloned().expect("a card");
            let (id, address, state) = (NestId(9), "elsewhere:1".into(), NestState::Joining);
            io.peers_mut().roster.put(Card { id, address, state, ..old });
            unlink(&mut io, &mut names);
            assert_eq!(holder(&io, &names, "elsewhere:1", true), Some(Holder::Unreachable));
            assert_eq!(holder(&io, &names, &same, false), None);
            if port_closes {
                names.on_port_closed(&same);
            } else {
                io.pass(io.config.swim.suspect_for);
            }
            assert_eq!(holder(&io, &names, "elsewhere:1", true), None);
        }
    }
}
