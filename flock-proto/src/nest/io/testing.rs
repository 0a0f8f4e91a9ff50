//! An [`Io`] for the tests of single components.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::membership::Swim;
use crate::nest::io::Io;
use crate::nest::io::links::Link;
use crate::nest::io::peers::own_profile;
use crate::registry::Registry;
use crate::wire::{Card, Frame, Suffrage};
use crate::{
    BirdName, Config, Effect, Event, Hosting, Me, Member, NestId, NestName, NestState, Peer,
    SpeciesId, Time, Via, View,
};

pub(crate) fn bird(name: &str) -> BirdName {
    BirdName::new(name).expect("a name")
}

pub(crate) fn nest(id: u64) -> NestName {
    NestName::new(&format!("nest-{id}")).expect("a name")
}

impl Io {
    /// A nest that is up, with links to `peers` further members. These have the IDs from 1 upwards.
    pub(crate) fn with_peers(peers: u64, config: Config) -> Self {
        let me = Me {
            name: nest(0),
            address: "here:1".into(),
            weight: 1,
            species: BTreeSet::new(),
            fenced: BTreeSet::new(),
            hosting: Hosting::default(),
            seeds: Vec::new(),
        };
        let mut io = Self::new(me, config, 1, Time::from_micros(1_800_000_000_000_000));
        io.peers.state = NestState::Up;
        for id in (1..=peers).map(NestId).chain([io.id()]) {
            let (name, address) = (nest(id.0), format!("host-{}:1", id.0));
            let card = Card {
                id,
                name: name.clone(),
                address: address.as_str().into(),
                state: NestState::Up,
                weight: 1,
                unlinked: Vec::new(),
                undialable: Vec::new(),
                unreached: 0,
                left: false,
                renewed: false,
                suffrage: Suffrage::Voter,
                due: 0,
                rebalances: 0,
                profile: if id == io.id() { io.peers.profile.clone() } else { Arc::default() },
                version: 1,
            };
            io.peers.roster.put(card);
            if id != io.id() {
                io.peers.links.insert(id, Link::new(Peer { id, name, address }, io.now));
            }
        }
        io.see(peers);
        io
    }

    /// Enters a view of this nest and its first `peers` peers.
    pub(crate) fn see(&mut self, peers: u64) {
        let ids = (1..=peers).map(NestId).chain([self.id()]);
        let members = ids.filter_map(|id| self.peers.roster.card(id)).map(|card| Member {
            id: card.id,
            name: card.name.clone(),
            address: card.address.clone(),
            state: card.state,
            weight: card.weight,
            due: 0,
            profile: card.profile.clone(),
            via: Via::Link,
        });
        self.peers.view = Arc::new(View::new(self.id(), members.collect()));
    }

    /// Lets this nest run a species, and enters a view that shows it.
    pub(crate) fn add_species(&mut self, species: SpeciesId) {
        self.me.species.insert(species);
        let profile = Arc::new(own_profile(&self.me));
        self.peers.profile = profile.clone();
        self.change_card(self.id().0, |card| card.profile = profile);
        self.see(self.peers.links.len() as u64);
    }

    /// Makes the failure detector count these peers as alive, and enters a view of all live nests.
    pub(crate) fn see_alive(&mut self, peers: impl IntoIterator<Item = u64>) {
        peers.into_iter().for_each(|peer| self.hear(peer));
        self.peers.view = Arc::new(View::new(self.id(), self.peers.members_now()));
    }

    /// Makes the failure detector count a peer as alive. The view stays as it is.
    pub(crate) fn hear(&mut self, peer: u64) {
        let mut theirs = Swim::new(NestId(peer), nest(peer), self.config.swim, peer);
        theirs.announce(self.now, self.id(), self.me.name.clone());
        for (_, packet) in theirs.take_out().packets {
            assert!(self.peers.swim.on_packet(self.now, &packet));
        }
        self.peers.note_change();
    }

    /// Makes the failure detector declare a peer dead. The view and the link stay as they are.
    pub(crate) fn lose(&mut self, peer: u64) {
        self.peers.swim.declare_down(self.now, NestId(peer));
        self.peers.note_change();
    }

    /// Receives a new version of a peer's card. The view stays as it is.
    pub(crate) fn change_card(&mut self, peer: u64, change: impl FnOnce(&mut Card)) {
        let mut card = self.peers.roster.card(NestId(peer)).expect("a peer").clone();
        change(&mut card);
        card.version += 1;
        self.peers.roster.put(card);
        self.peers.note_change();
    }

    pub(crate) fn pass(&mut self, span: Duration) {
        self.advance_to(self.now + span);
    }

    pub(crate) fn registry(&self) -> Registry {
        Registry::new(self.id(), self.config.registry)
    }

    /// Takes the effects, and returns the frames among them with their destinations.
    pub(crate) fn sent(&mut self) -> Vec<(NestId, Frame)> {
        let frames = self.effects.drain(..).filter_map(|effect| match effect {
            Effect::Send { to, frame } => Some((to, Frame::decode(&frame).expect("a frame"))),
            _ => None,
        });
        frames.collect()
    }

    /// Takes the effects, and returns the events among them.
    pub(crate) fn reported(&mut self) -> Vec<Event> {
        let events = self.effects.drain(..).filter_map(|effect| match effect {
            Effect::Tell(event) => Some(event),
            _ => None,
        });
        events.collect()
    }
}
