//! The part of the core's state that health checks need. The core publishes it, so that a check
//! never waits for the core.

use flock_proto::{
    LostNest, Nest, NestId, NestName, NestState, Shown, SpeciesId, Time, UndialableNest, Via, View,
};
use tokio::time::Instant;

use crate::base::collections::SortedMap;
use crate::cluster::control::read_lease::Contact;
use crate::cluster::delivery::DataPlane;

/// How many unplaced birds are checked for missing labels. Most birds need the same few labels.
const MAX_CHECKED: usize = 64;

#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    pub(crate) updated: Option<Instant>,
    /// Becomes true once this nest is up and all members have acknowledged its member list. It then
    /// stays true.
    pub(crate) has_settled: bool,
    pub(crate) lacks_quorum: bool,
    /// How many birds this nest reports as unplaced, because no nest has their species, their labels
    /// and a weight above 0.
    pub(crate) unplaced: usize,
    /// Each seed and the result of dialling it. Empty unless this nest is the only member.
    pub(crate) unreached_seeds: Vec<(String, String)>,
    pub(crate) lost: Vec<LostNest>,
    pub(crate) undialable: Vec<UndialableNest>,
    /// The members that haven't yet proved that they share this nest's store.
    pub(crate) unproven: Vec<NestName>,
    /// The durable species that this nest leaves to others, because it has lost the store.
    pub(crate) withheld: Vec<SpeciesId>,
    /// The state of each known nest, and when this nest saw it enter that state.
    pub(crate) states: SortedMap<NestName, (&'static str, Time)>,
}

impl Status {
    pub(super) fn update(&mut self, nest: &Nest, now: Time) {
        let (view, suspects) = (nest.view(), nest.suspects());
        self.updated = Some(Instant::now());
        self.has_settled |= is_settled(nest);
        self.lacks_quorum = nest.lacks_quorum();
        self.unreached_seeds =
            if view.members().len() > 1 { Vec::new() } else { nest.other_seeds() };
        self.lost = nest.lost_nests();
        let unproven = view.members().iter().filter(|member| nest.is_unproven(member.id));
        self.unproven = unproven.map(|member| member.name.clone()).collect();
        self.note_undialable(nest.undialable_nests());
        self.note_withheld(nest.withheld());
        self.unplaced = if reporter_of_ownerless(&view) == Some(nest.id()) {
            nest.count()
        } else {
            nest.unplaced()
        };
        let members = view.members().iter().map(|member| {
            let state = match member.state {
                _ if suspects.iter().any(|(id, _)| *id == member.id) => "suspected",
                NestState::Joining => "joining",
                NestState::Leaving => "leaving",
                _ => "up",
            };
            (&member.name, state)
        });
        let all = members.chain(self.lost.iter().map(|lost| (&lost.name, "down")));
        let all = all.map(|(name, state)| {
            let unchanged = self.states.get(name).filter(|(before, _)| *before == state);
            (name.clone(), unchanged.copied().unwrap_or((state, now)))
        });
        self.states = all.collect();
    }

    fn note_undialable(&mut self, nests: Vec<UndialableNest>) {
        let is_new =
            |nest: &&UndialableNest| self.undialable.iter().all(|known| known.name != nest.name);
        for nest in nests.iter().filter(is_new) {
            tracing::warn!(
                "the nest {} can't be dialled at {}; check its advertised address, and the DNS and \
                 firewall on the way",
                Shown(nest.name.as_str()),
                Shown(&nest.address)
            );
        }
        self.undialable = nests;
    }

    fn note_withheld(&mut self, species: Vec<SpeciesId>) {
        match (self.withheld.is_empty(), species.is_empty()) {
            (true, false) => tracing::warn!(
                "this nest can't use the store although other nests can, and leaves its durable \
                 birds to them; check its way to the database, and its password"
            ),
            (false, true) => tracing::info!("this nest takes durable birds again"),
            _ => {}
        }
        self.withheld = species;
    }
}

/// If all nests that are up are drained, the ring is empty and no bird has an owner. Returns the one nest that then
/// counts and lists all birds as unplaced.
pub(crate) fn reporter_of_ownerless(view: &View) -> Option<NestId> {
    let first = view.members().iter().find(|member| member.state == NestState::Up)?;
    view.ring().is_empty().then_some(first.id)
}

/// Reports the missing labels of unplaced birds and of this nest's species. Call this every second.
pub(super) fn check_labels(nest: &Nest, plane: &DataPlane) {
    for bird in nest.unplaced_birds().take(MAX_CHECKED).filter_map(|name| nest.find(name)) {
        plane.check_labels(plane.need_of(bird.species, &bird.labels));
    }
    plane.check_spelling_of_labels();
}

pub(super) fn is_settled(nest: &Nest) -> bool {
    nest.view().my_state() == Some(NestState::Up) && nest.is_settled_everywhere()
}

/// Whether another nest may take over this nest's birds, or may have done so. `listed` are the other
/// nests that have lately announced themselves in the store.
pub(super) fn contact(nest: &Nest, listed: &[NestName]) -> Contact {
    let view = nest.view();
    let mut hosts = view.members().iter().filter(|member| member.state != NestState::Joining);
    let is_member = |name: &NestName| view.members().iter().any(|member| member.name == *name);
    if nest.lost_nests().iter().any(|lost| !lost.has_ended) || !listed.iter().all(is_member) {
        Contact::Split
    } else if hosts.any(|member| !matches!(member.via, Via::Me | Via::Link)) {
        Contact::Partial
    } else {
        Contact::Complete
    }
}
