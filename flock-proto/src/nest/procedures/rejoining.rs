//! Gives this nest a new ID, because its peers would ignore the old one.

use crate::membership::Swim;
use crate::nest::Nest;
use crate::nest::connections::probes::Probes;
use crate::wire::Suffrage;
use crate::{Effect, Event, NestId, NestState, View};

impl Nest {
    /// Gives this nest a new ID greater than `above`, because peers would ignore its current ID.
    ///
    /// A joining nest just replaces its ID, because it owns nothing and has written nothing yet.
    /// Any other nest must rejoin, and keeps its birds ([`Nest::renew`]).
    pub(crate) fn on_outdated(&mut self, above: NestId) {
        if self.io.state() != NestState::Joining || self.birds.registry().last_dot().seq > 0 {
            // Peers know a greater ID for this nest's name, and would ignore the current one. IDs
            // contain a timestamp, so this happens if the clock was set back before a restart.
            if above >= self.io.id() && !self.io.peers().is_leaving {
                self.renew(above);
            }
            return;
        }
        let id = self.draw_above(above);
        self.birds.rename(id);
        self.adopt_incarnation(id);
    }

    /// Rejoins the flock under a new ID, after peers took this nest for dead and pruned it from
    /// their version vectors. The birds keep running, unless a quorum policy suspends them. Their
    /// records are rewritten under the new ID when this nest becomes `Up`.
    pub(crate) fn renew(&mut self, above: NestId) {
        if self.io.state() == NestState::Joining && self.birds.registry().last_dot().seq == 0 {
            return self.on_outdated(above);
        }
        let id = self.draw_above(above);
        if !self.birds.renew(&mut self.io, id) {
            return;
        }
        self.io.report(Event::Renewed);
        self.forget_view();
        self.io.peers_mut().state = NestState::Joining;
        self.io.peers_mut().is_renewed = true;
        self.io.peers_mut().suffrage = Suffrage::Uncounted;
        self.seeds.begin_again(self.io.now());
        self.joining.begin_again();
        self.adopt_incarnation(id);
        let others = self.io.peers().roster.cards().filter(|card| card.id != id && !card.left);
        for address in others.map(|card| card.address.clone()).collect::<Vec<_>>() {
            self.io.dial(&address);
        }
    }

    /// Switches to a new nest ID: resets the view, the failure detector and the links, and dials
    /// the seeds.
    fn adopt_incarnation(&mut self, id: NestId) {
        self.io.peers_mut().id = id;
        let name = self.io.me.name.clone();
        self.io.peers_mut().roster.forget(&name);
        self.io.peers_mut().view = std::sync::Arc::new(View::new(id, Vec::new()));
        self.balance.forget_ring();
        let seed = self.io.rng.next_u64();
        self.io.peers_mut().swim = Swim::new(id, name, self.io.config.swim, seed);
        // The links must be opened again under the new ID.
        self.io.peers_mut().links.clear();
        self.io.peers_mut().dialing.clear();
        self.seeds.forget_found();
        // Peers have confirmed that this nest is in their views, but only under its old ID. Drop
        // those confirmations.
        self.joining.forget_held();
        self.io.emit(Effect::Renamed { id });
        self.gossip.write_card(&mut self.io, &self.balance);
        self.seeds.dial_seeds(&mut self.io);
    }

    fn draw_above(&mut self, above: NestId) -> NestId {
        let now = self.io.wall_time();
        NestId::draw_above(&mut self.io.rng, now, above)
    }

    /// Clears all state that depends on the view, before this nest rejoins the flock.
    fn forget_view(&mut self) {
        let members: Vec<NestId> = self.io.view().ids().collect();
        for id in members {
            self.forget_member(id);
        }
        self.birds.forget_view(&mut self.io);
        self.probes = Probes::default();
        self.io.peers_mut().note_change();
    }
}
