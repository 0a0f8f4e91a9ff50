//! Decides where calls go if their bird doesn't run on this nest.

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::{BirdName, Effect, Route};

impl Birds {
    pub(crate) fn on_wanted(&mut self, io: &Io, name: BirdName) {
        let callers = &mut self.callers;
        // Limit how many names can have waiting calls. The limit doesn't apply to birds that a peer
        // has reported as still running, because their number is already bounded.
        let is_listed = self.elsewhere.listed(&name).next().is_some();
        if callers.len() < io.config.wanted_cap || is_listed {
            callers.insert(name.clone(), None);
            self.dirty.insert(name);
        }
    }

    /// Tells the driver where to send the calls that wait for this name, once the route is known.
    pub(super) fn route_name(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let Some(&sent_to) = self.callers.get(name) else { return };
        let Some(route) = self.route_of(io, name, hash) else { return };
        match route {
            Route::To(nest) if self.owns(io, name, hash) => {
                if sent_to == Some(nest) {
                    return;
                }
                self.callers.insert(name.clone(), Some(nest));
            }
            _ => drop(self.callers.remove(name)),
        }
        io.emit(Effect::Route { name: name.clone(), route });
    }

    /// Fails the calls that wait for this name.
    pub(super) fn answer_callers(&mut self, io: &mut Io, name: &BirdName, route: Route) {
        if !self.instances.birds.contains_key(name) && self.callers.remove(name).is_some() {
            io.emit(Effect::Route { name: name.clone(), route });
        }
    }

    fn route_of(&self, io: &Io, name: &BirdName, hash: u64) -> Option<Route> {
        if self.instances.birds.contains_key(name)
            || self.demand.awaits_first_hatch(&self.registry, name)
        {
            return None;
        }
        match self.owner_at(io, name, hash) {
            Some(owner) if owner != io.id() => {
                let is_free = !io.view().is_uniform() && self.registry.registration(name).is_none();
                return Some(if is_free { Route::AskRingOwner(owner) } else { Route::To(owner) });
            }
            Some(_) => {}
            None => return None,
        }
        if self.quorum.is_stopped() {
            return Some(Route::NoQuorum);
        }
        // Another nest still runs this bird. It handles the calls until it offers to hand the bird
        // over.
        if let Some(nest) = self.runs_on(name) {
            return Some(Route::To(nest));
        }
        let settled = self.is_settled(name, hash);
        if settled
            && self.unplaced.contains(name)
            && let Some(needs) = self.registry.needs(hash, name.as_str())
            && !Self::can_run(io, needs)
        {
            return Some(Route::NoEligibleNest);
        }
        if !settled
            || self.instances.offers.contains_key(name)
            || self.instances.suspended.contains_key(name)
        {
            return None;
        }
        match self.registry.winner(name) {
            None => Some(Route::NoSuchBird),
            Some(record) => Some(Route::Grounded { reason: record.halt?.into_grounding()?.reason }),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::birds::redirects::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::{Config, Hlc, SpeciesId};

    #[test]
    fn a_route_that_was_wanted_during_a_hatch_is_forgotten_afterwards() {
        let species = SpeciesId(1);
        let mut io = Io::with_peers(0, Config::default());
        io.add_species(species);
        let mut birds = Birds::new(io.registry(), Requests::new(1));
        let name = bird("a");
        birds.registry.start(&name, species, b"", 1, Hlc(1));
        birds.consider(&mut io, &name, name.hash64());
        let fence = birds.instances.bird(&name).expect("a hatching bird").fence;
        birds.on_wanted(&io, name.clone());
        birds.on_hatched(&mut io, name, fence);
        assert!(birds.callers.is_empty());
    }
}
