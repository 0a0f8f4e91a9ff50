//! Keeps an id from taking the name of another species' bird.
//!
//! All species share one namespace. So `team-invite-acme` is both the team `invite-acme` and the invitations of `acme`.
//! Such a name is reserved for the species with the longer prefix, which would otherwise have no name for that id.
//! Flock's own birds and those with a schedule have no choice either.

use flock_proto::BirdName;

use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::species::Species;

impl DataPlane {
    /// The other species for which this name is reserved, if `species` has ids and must not create a bird of this name.
    /// Runs user code.
    pub(crate) fn reserved_for(&self, name: &BirdName, species: &Species) -> Option<&Species> {
        let own_prefix = species.prefix?;
        let has_priority = |other: &&Species| match other.prefix {
            Some(prefix) => prefix.len() > own_prefix.len(),
            None => other.is_built_in || !other.schedules.is_empty(),
        };
        let accepts_name = |other: &&Species| {
            let args = other.args_of_name;
            args.is_some_and(|args| matches!(caught(|| args(name.as_str())), Ok(Some(_))))
        };
        let others = self.hosted_species().filter(has_priority).filter(accepts_name);
        others.max_by_key(|other| other.prefix.map_or(usize::MAX, str::len))
    }

    /// Like [`Self::reserved_for`]. The error is the reason why the bird doesn't hatch.
    pub(crate) fn check_new_name(&self, name: &BirdName, species: &Species) -> Result<(), String> {
        self.reserved_for(name, species).map_or(Ok(()), |other| {
            Err(format!("its name is reserved for a bird of the species {}", other.shown_as))
        })
    }
}
