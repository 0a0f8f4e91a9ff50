//! Counts the birds that can't hatch, so that a species' outage is reported once.

use std::sync::Arc;

use flock_proto::{BirdName, Event, SpeciesId};

use crate::cluster::delivery::DataPlane;

/// Consecutive failed hatches of a bird. While this value exists, the bird counts towards the
/// [`Outage`](crate::cluster::delivery::species::Outage) of its species. An outage logs a single warning for
/// all affected birds.
pub(super) struct Failures {
    pub(super) count: u32,
    plane: Arc<DataPlane>,
    species: SpeciesId,
}

impl Failures {
    pub(super) fn new(
        plane: Arc<DataPlane>,
        name: &'static str,
        bird: BirdName,
        reason: String,
    ) -> Self {
        let species = SpeciesId::of(name);
        let now = plane.now();
        if plane.species(species).is_some_and(|species| species.outage.join(now)) {
            plane.nest.event(Event::HatchesFail { species: name.to_owned(), bird, reason });
        }
        Self { count: 0, plane, species }
    }
}

impl Drop for Failures {
    fn drop(&mut self) {
        if let Some(species) = self.plane.species(self.species)
            && species.outage.leave()
            && !self.plane.is_closed()
        {
            self.plane.nest.event(Event::HatchesWork { species: species.name.to_owned() });
        }
    }
}
