//! What this nest knows about the nests of its flock, including itself.
//!
//! Only `connections`, `membership` and `Nest` can change who is a member. `io` updates the links.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::collections::nest_map::NestMap;
use crate::membership::{Roster, Swim};
use crate::nest::io::dial_backs::DialBack;
use crate::nest::io::dials::Failure;
use crate::nest::io::links::Link;
use crate::registry::Vector;
use crate::wire::Suffrage;
use crate::{
    DialFailure, Me, Member, NestId, NestName, NestState, Profile, SpeciesId, Time, Via, View,
};

/// The nests of the flock, and the links to them.
#[derive(Debug)]
pub(crate) struct Peers {
    /// This nest's incarnation.
    pub(crate) id: NestId,
    pub(crate) state: NestState,
    /// True if this nest was up before and had to rejoin under a new ID, because the others wrongly
    /// removed it as dead. Such a nest already runs birds.
    pub(crate) is_renewed: bool,
    /// How this nest counts towards a majority. After a change, it must write its card again.
    pub(crate) suffrage: Suffrage,
    /// True once a user has told this nest to leave, even if the nest must rejoin after that.
    pub(crate) is_leaving: bool,
    /// True once this nest has left. From then on it ignores all inputs.
    pub(crate) has_left: bool,
    /// True while this nest publishes a weight of 0, because calls can't reach it.
    pub(crate) is_unreached: bool,
    pub(crate) view: Arc<View>,
    /// Whether members may have changed since the view was built.
    pub(crate) changed: bool,
    /// The failure detector, which says which nests are alive.
    pub(crate) swim: Swim,
    /// The cards of all known nests.
    pub(crate) roster: Roster,
    pub(crate) links: NestMap<Link>,
    /// Addresses that are being dialled, each with the time after which it may be dialled again.
    pub(crate) dialing: BTreeMap<String, Time>,
    /// The last failed dial of each address. Removed when the address answers.
    pub(crate) failed: BTreeMap<String, Failure>,
    /// Whether this nest can dial each peer at the address that the peer advertises.
    pub(super) dial_backs: NestMap<DialBack>,
    /// This nest's species, labels and zone. After a change, the nest must write its card again.
    pub(crate) profile: Arc<Profile>,
    /// The species that this nest can run, but leaves out of its profile.
    pub(crate) withheld: BTreeSet<SpeciesId>,
    /// The linked peers and members that have passed the check in `membership/admission.rs`.
    pub(crate) admitted: BTreeSet<NestId>,
    /// The nests that are known to use the same store as this nest, or no store. `None` if this
    /// nest has no store.
    pub(super) proven: Option<BTreeSet<NestId>>,
}

impl Peers {
    pub(super) fn new(id: NestId, swim: Swim, profile: Arc<Profile>, has_store: bool) -> Self {
        Self {
            id,
            state: NestState::Joining,
            is_renewed: false,
            suffrage: Suffrage::Uncounted,
            is_leaving: false,
            has_left: false,
            is_unreached: false,
            view: Arc::new(View::new(id, Vec::new())),
            changed: true,
            swim,
            roster: Roster::default(),
            links: NestMap::new(),
            dialing: BTreeMap::new(),
            failed: BTreeMap::new(),
            dial_backs: NestMap::new(),
            profile,
            withheld: BTreeSet::new(),
            admitted: BTreeSet::new(),
            proven: has_store.then(BTreeSet::new),
        }
    }

    /// Whether this nest is joining, and has never been up.
    pub(crate) fn is_first_join(&self) -> bool {
        self.state == NestState::Joining && !self.is_renewed
    }

    /// The other nests that are alive, or only suspected to be dead.
    pub(crate) const fn alive(&self) -> &BTreeSet<NestId> {
        self.swim.alive()
    }

    pub(crate) fn is_linked(&self, id: NestId) -> bool {
        self.links.contains_key(&id)
    }

    /// The nests that have a link to this one, in ascending order.
    pub(crate) fn linked(&self) -> impl Iterator<Item = NestId> + '_ {
        self.links.keys().copied()
    }

    /// Whether a nest is linked or a member. Data from any other nest must not be stored, because
    /// no closed link or view change would ever remove it.
    pub(crate) fn is_present(&self, id: NestId) -> bool {
        self.is_linked(id) || self.view.member(id).is_some()
    }

    /// Marks the view for an update, because members or links may have changed.
    pub(crate) const fn note_change(&mut self) {
        self.changed = true;
    }

    pub(crate) fn nest_name(&self, id: NestId) -> Option<NestName> {
        self.roster.card(id).map(|card| card.name.clone())
    }

    /// Chooses a peer to relay frames to nest `to` when there is no direct link.
    ///
    /// The relay is the first linked peer that has its own link to `to`, judging by the `unlinked`
    /// list that each nest publishes. Always choosing the same peer keeps the frames in order.
    pub(super) fn relay_to(&self, to: NestId) -> Option<NestId> {
        self.relays_to(to).next()
    }

    /// Chooses up to two relays for extra copies of a frame, when the direct link to `to` is quiet.
    ///
    /// A relay's links may drop frames, too. So the first relay is the peer that this nest has heard from
    /// most recently, and `turn` selects the second among the others, round-robin.
    pub(super) fn detours_to(&self, to: NestId, turn: usize) -> [Option<NestId>; 2] {
        let mut relays: Vec<_> = self.relays_to(to).collect();
        let heard = |over: &NestId| self.links.get(over).map(|link| link.last_received);
        let heard_last = relays.iter().copied().max_by_key(heard);
        relays.retain(|&over| Some(over) != heard_last);
        [heard_last, turn.checked_rem(relays.len()).map(|index| relays[index])]
    }

    pub(super) fn relays_to(&self, to: NestId) -> impl Iterator<Item = NestId> + '_ {
        let is_reachable = self.alive().contains(&to) && !self.is_unproven(to);
        self.linked().take_while(move |_| is_reachable).filter(move |&over| {
            over != to
                && self.alive().contains(&over)
                && self.roster.card(over).is_some_and(|card| !card.unlinked.contains(&to))
        })
    }

    /// The nests that are alive, including this one, sorted by ID.
    pub(crate) fn members_now(&self) -> Vec<Member> {
        let others = self.alive().iter().copied().filter(|&id| id != self.id);
        let cards = others.chain([self.id]).filter_map(|id| self.roster.card(id));
        let members = cards.filter(|card| !card.left).map(|card| Member {
            id: card.id,
            name: card.name.clone(),
            address: card.address.clone(),
            state: card.state,
            weight: card.weight,
            due: card.due,
            profile: card.profile.clone(),
            via: if card.id == self.id { Via::Me } else { self.way_to(card.id) },
        });
        let mut members: Vec<Member> = members.collect();
        self.use_unreached_as_last_resort(&mut members);
        members.sort_unstable_by_key(|member| member.id);
        members
    }

    /// Gives the unreached nests their weights if a nest leaves, and no other nest can take its birds. The leaving
    /// nest must not wait for their new cards, because it would take itself for the last nest meanwhile.
    fn use_unreached_as_last_resort(&self, members: &mut [Member]) {
        let has_share =
            |member: &Member| member.state == NestState::Up && member.weight.max(member.due) > 0;
        if members.iter().any(has_share)
            || !members.iter().any(|member| member.state == NestState::Leaving)
        {
            return;
        }
        for member in members.iter_mut().filter(|member| member.state == NestState::Up) {
            member.weight = self.roster.card(member.id).map_or(0, |card| card.unreached);
        }
    }

    pub(crate) fn lost(&self, vector: &Vector) -> Vec<LostNest> {
        let lost = self.roster.cards().filter(|card| {
            let is_alive = card.id == self.id || self.alive().contains(&card.id);
            let is_forgotten = card.left || vector.is_retired(card.id);
            card.state != NestState::Joining && !is_alive && !is_forgotten
        });
        let lost = lost.map(|card| LostNest {
            name: card.name.clone(),
            address: card.address.clone(),
            has_ended: self.is_port_closed(&card.address),
        });
        lost.collect()
    }

    /// Whether the last dial of this address showed that no process listens there.
    fn is_port_closed(&self, address: &str) -> bool {
        self.failed.get(address).is_some_and(|failure| failure.how == DialFailure::Closed)
    }

    pub(crate) fn leaves_without_successor(&self) -> bool {
        self.is_leaving && self.view.ring().is_empty()
    }

    /// Forgets that a nest was admitted, unless it is still linked or a member.
    pub(crate) fn forget_admission(&mut self, of: NestId) {
        if !self.is_present(of) {
            self.admitted.remove(&of);
        }
    }

    /// Drops the metadata of dead nests that have been pruned from the version vector. Of the nests
    /// that disappeared without leaving, the newest `kept` remain. All nests use
    /// this rule, so they drop the same entries.
    pub(crate) fn forget_lost_cards(&mut self, vector: &Vector, kept: usize) {
        let (alive, links) = (self.swim.alive(), &self.links);
        // A live nest may have been pruned by mistake. Keep its metadata until that nest notices
        // the mistake and rejoins.
        let is_lost =
            |id| vector.is_retired(id) && !alive.contains(&id) && !links.contains_key(&id);
        self.roster.forget_lost(kept, is_lost);
    }
}

/// Builds this nest's profile: its species, labels and zone.
pub(crate) fn own_profile(me: &Me) -> Profile {
    let (labels, zone) = (me.hosting.labels.clone(), me.hosting.zone.clone());
    let mut species = me.species.clone();
    species.retain(|&id| me.hosting.rules(id).labels.iter().all(|&label| labels.contains(label)));
    let durable = species.iter().copied().filter(|&id| me.hosting.rules(id).durable).collect();
    let (builds, answers_queries) = (me.hosting.builds.clone(), me.hosting.answers_queries);
    Profile { species, durable, labels, zone, builds, answers_queries, ..Profile::default() }
}

/// A former member that was declared dead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostNest {
    /// The nest's name.
    pub name: NestName,
    /// The address on which the nest listened.
    pub address: Arc<str>,
    /// True if the nest's host refuses connections, which shows that the process has ended.
    /// Otherwise the nest may still run behind a network partition.
    pub has_ended: bool,
}
