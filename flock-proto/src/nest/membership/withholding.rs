//! Lets a nest *withhold* species: it leaves them out of its profile, so that their birds move to other
//! nests. Its other birds stay, which they wouldn't with a weight of 0.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::nest::io::Io;
use crate::nest::io::peers::own_profile;
use crate::{Arguments, Needs, SpeciesId};

/// Withholds those of these species that another member can run, and no others. Returns whether the
/// profile has changed.
pub(crate) fn withhold(io: &mut Io, mut species: BTreeSet<SpeciesId>) -> bool {
    let full = own_profile(&io.me);
    species.retain(|&id| full.species.contains(&id) && has_other_host(io, id));
    let peers = io.peers_mut();
    if species == peers.withheld {
        return false;
    }
    let profile = Arc::make_mut(&mut peers.profile);
    (profile.species, profile.durable) = (&full.species - &species, &full.durable - &species);
    profile.version += 1;
    peers.withheld = species;
    true
}

/// Takes back the species that no other member can run any more. Returns whether there are any.
#[inline]
pub(crate) fn review(io: &mut Io) -> bool {
    let withheld = &io.peers().withheld;
    if withheld.iter().all(|&species| has_other_host(io, species)) {
        return false;
    }
    withhold(io, withheld.clone())
}

fn has_other_host(io: &Io, species: SpeciesId) -> bool {
    let (view, args) = (io.view(), Arguments::default().with_store());
    let is_durable = io.me.hosting.rules(species).durable;
    let needs = if is_durable { args.needs(species) } else { Needs::of(species) };
    view.others().any(|id| view.is_eligible(id, needs))
}
