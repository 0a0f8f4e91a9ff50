//! An [`Io`] for the tests of single topics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::links::Link;
use crate::registry::Registry;
use crate::wire::{Card, Frame};
use crate::{
    BirdName, Config, Effect, Hosting, Me, Member, NestId, NestName, NestState, Peer, Time, Via,
    View,
};

pub(crate) fn bird(name: &str) -> BirdName {
    BirdName::new(name).expect("a name")
}

impl Io {
    /// A nest that is up, with links to `peers` further members. These have the IDs from 1 upwards.
    pub(crate) fn with_peers(peers: u64, config: Config) -> Self {
        let name = |id: NestId| NestName::new(&format!("nest-{}", id.0)).expect("a name");
        let me = Me {
            name: name(NestId(0)),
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
            let (name, address) = (name(id), format!("host-{}:1", id.0));
            let card = Card {
                id,
                name: name.clone(),
                address: address.as_str().into(),
                state: NestState::Up,
                weight: 1,
                unlinked: Vec::new(),
                left: false,
                renewed: false,
                due: 0,
                rebalances: 0,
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
            profile: None,
            via: Via::Link,
        });
        self.peers.view = Arc::new(View::new(self.id(), members.collect()));
    }

    pub(crate) fn pass(&mut self, span: Duration) {
        self.advance_to(self.now + span);
    }

    /// An empty registry for this nest.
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
}
