//! Searches for birds, and looks up the details of a single bird. Each nest searches its own birds,
//! because only the owner knows a bird's state.
//!
//! The nests search at different moments, so all of them can miss a bird that wakes or moves. A search therefore
//! also takes the names from the registry, which a move doesn't change, and from the store, which sleep doesn't
//! change. If several of these sources have a name, its row comes from the first: the nests, then the registry,
//! then the store.

use std::collections::BinaryHeap;

use flock_proto::{BirdName, BirdSummary, Nest, NestId, SpeciesId, View};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::base::collections::{sort_by, sort_by_key};
use crate::base::documents::birds::{Bird, Event, Instance, Line, Page, Row};
use crate::base::documents::stored::Kept;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::species::wire_name;
use crate::engine::feeds::Feeds;
use crate::engine::flock::Flock;
use crate::ops::inspector::sleepers::Sleepers;
use crate::ops::inspector::{Inspector, Query};
use crate::ops::monitor::census;

/// The states that a search can ask for.
const STATES: [&str; 10] = [
    "running", "asleep", "hatching", "retrying", "ending", "pending", "grounded", "unplaced",
    "unknown", "stopped",
];

/// The parameters of a search. An empty text matches every bird.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Search {
    /// A part of the name, in upper or lower case.
    pub(super) name: String,
    pub(super) species: String,
    pub(super) nest: String,
    state: String,
    /// The pagination cursor: the name of the last bird on the previous page.
    pub(super) after: String,
    limit: Option<usize>,
    /// Whether the birds that exist only in the store are included. Only the nest that got the request needs this.
    #[serde(skip_serializing)]
    stored: bool,
    /// Some clients add the parameter `_` to get past caches.
    #[serde(rename = "_", skip_serializing)]
    _cache_buster: IgnoredAny,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct SearchResult {
    /// The number of matches on all pages.
    total: usize,
    /// The first matches after `Search::after`. An extra row beyond the page size indicates that
    /// there is a next page.
    birds: Vec<Row>,
}

impl Search {
    /// Says what is wrong with the parameters.
    pub(crate) fn check(&self) -> Result<(), String> {
        if !STATES.iter().any(|state| self.takes(state)) {
            return Err(format!("`state` is one of: {}", STATES.join(", ")));
        }
        if self.includes_store() && !self.after.is_empty() {
            BirdName::new(self.after.as_str())
                .map_err(|why| format!("`after` isn't a name: {why}"))?;
        }
        Ok(())
    }

    pub(super) fn takes(&self, state: &str) -> bool {
        self.state.is_empty() || self.state == state
    }

    pub(super) const fn takes_all_states(&self) -> bool {
        self.state.is_empty()
    }

    pub(super) fn includes_store(&self) -> bool {
        self.stored || self.state == "stopped"
    }

    pub(super) fn limit(&self) -> usize {
        self.limit.unwrap_or(50).clamp(1, 1000)
    }

    /// Searches the birds that belong to the nest `owner`. Blocks the calling thread.
    pub(super) fn run(&self, flock: &Flock, view: &View, owner: NestId) -> Option<SearchResult> {
        let nest = &view.member(owner)?.name;
        if !self.nest.is_empty() && self.nest != nest.as_str() {
            return Some(SearchResult::default());
        }
        let plane = flock.plane();
        let mut matches = Matches::new(self);
        census::scan(flock, view, owner, |bird| {
            matches.add(&bird, || state_of(plane, &bird, owner))
        })?;
        Some(matches.into_found(plane, view))
    }

    /// Searches the birds of all nests, for those that no nest lists. Blocks the calling thread.
    fn run_on_registry(&self, flock: &Flock) -> Option<SearchResult> {
        let mut matches = Matches::new(self);
        census::scan_all(flock, |bird| {
            matches.add(&bird, || if bird.grounded { "grounded" } else { "pending" });
        })?;
        Some(matches.into_found(flock.plane(), &flock.plane().view()))
    }

    /// Whether the registry has enough to answer this search. The only state that it knows is `grounded`.
    fn suits_registry(&self) -> bool {
        self.nest.is_empty() && self.takes("grounded")
    }
}

/// Counts the birds that match a search, and keeps the first of them after its cursor.
struct Matches<'a> {
    search: &'a Search,
    /// In lower case.
    part_of_name: String,
    species: SpeciesId,
    total: usize,
    first: BinaryHeap<(String, SpeciesId, Option<NestId>, &'static str)>,
}

impl<'a> Matches<'a> {
    fn new(search: &'a Search) -> Self {
        Self {
            search,
            part_of_name: search.name.to_lowercase(),
            species: SpeciesId::of(&search.species),
            total: 0,
            first: BinaryHeap::new(),
        }
    }

    fn add(&mut self, bird: &BirdSummary, state: impl Fn() -> &'static str) {
        let Self { search, part_of_name, species, total, first } = self;
        let name = bird.name.as_str();
        let is_match = (search.species.is_empty() || bird.species == *species)
            && (part_of_name.is_empty() || name.to_lowercase().contains(part_of_name.as_str()))
            && (search.state.is_empty() || search.state == state());
        if !is_match {
            return;
        }
        *total += 1;
        let fits =
            first.len() <= search.limit() || first.peek().is_some_and(|last| *name < *last.0);
        if fits && *name > *search.after {
            first.push((name.to_owned(), bird.species, bird.owner, state()));
        }
        if first.len() > search.limit() + 1 {
            first.pop();
        }
    }

    fn into_found(self, plane: &DataPlane, view: &View) -> SearchResult {
        let birds = self.first.into_iter().map(|(name, species, owner, state)| Row {
            name,
            species: plane.species(species).map(|species| species.name.to_owned()),
            nest: owner.and_then(|owner| view.member(owner)).map(|member| member.name.clone()),
            state: state.to_owned(),
        });
        SearchResult { total: self.total, birds: birds.collect() }
    }
}

fn state_of(plane: &DataPlane, bird: &BirdSummary, owner: NestId) -> &'static str {
    if bird.grounded {
        return "grounded";
    }
    if bird.unplaced {
        return "unplaced";
    }
    if bird.asleep {
        return "asleep";
    }
    if owner != plane.me() {
        return "unknown";
    }
    let entry = plane.table.find(bird.name.as_str(), bird.name.hash64());
    entry.map_or("pending", |entry| census::label(&entry.phase()))
}

/// What one nest knows about a bird.
#[derive(Serialize, Deserialize)]
pub(super) struct Details {
    species: Option<String>,
    instance: Option<Instance>,
    waits_for: Option<String>,
    asleep: bool,
    events: Vec<Line>,
}

pub(super) async fn describe(flock: &Flock, name: BirdName, for_peer: bool) -> Option<Details> {
    let (plane, events) = (flock.plane(), flock.core().events.journal.about(&name, for_peer));
    let entry = plane.table.find(name.as_str(), name.hash64());
    let followers = Feeds::of(plane).publishers.find(&name).map(|feed| feed.followers());
    let local = entry.and_then(|entry| {
        entry.with(|bird| {
            let (restarts, last_restart) = bird.restarts();
            let (nest, state) = (plane.name.clone(), census::label(&bird.phase).to_owned());
            let (fence, queued) = (bird.instance.as_ref()?.fence().0.to_string(), bird.inbox.len());
            Some((
                Instance { nest, state, fence, queued, restarts, last_restart, followers },
                bird.phase.clone(),
            ))
        })
    });
    let ((instance, phase), plane) = (local.unzip(), plane.clone());
    let read = move |nest: &Nest| {
        let species = nest.find(&name).and_then(|bird| plane.species(bird.species));
        let waits_for = waits_for(nest, &name, phase, species.is_some());
        Details {
            species: species.map(|species| species.name.to_owned()),
            asleep: nest.is_asleep(&name),
            instance,
            waits_for,
            events,
        }
    };
    flock.inspect(read).await
}

/// Describes what the bird is waiting for, such as its turn to move. `phase` is `None` if the bird
/// has no instance on this nest.
fn waits_for(
    nest: &Nest,
    name: &BirdName,
    phase: Option<BirdPhase>,
    knows_species: bool,
) -> Option<String> {
    let bird = nest.find(name)?;
    let is_owner = bird.owner == Some(nest.id());
    let text = match phase {
        Some(BirdPhase::Retrying(why)) => {
            return Some(format!("its next hatch; the last one failed: {why}"));
        }
        Some(BirdPhase::Hatching) => "its hatch to finish",
        Some(BirdPhase::Ending) => "its calls in progress to finish",
        Some(_) if !is_owner => "its turn to move",
        None if nest.move_of(name).is_some() => "its new nest to accept it",
        _ if is_owner && bird.grounded.is_some() => "its revival",
        Some(_) => return None,
        None if !is_owner => return None,
        None if nest.lacks_quorum() => "enough nests to be up",
        None if bird.unplaced => "an eligible nest, which has its species and labels",
        None if nest.is_asleep(name) => "a call or a reminder",
        None if !knows_species => "a nest that knows its species",
        None if !nest.is_settled_everywhere() => "all nests to agree on the members",
        None => "its previous instance to end",
    };
    Some(text.to_owned())
}

impl Inspector {
    pub(crate) async fn birds(&self, mut search: Search) -> Option<Value> {
        search.species = wire_name(self.flock.plane(), &search.species).into();
        let (all, sleepers) = tokio::join!(self.registered_birds(&search), self.sleepers(&search));
        let SearchResult { total: registered, mut birds } = all?;
        let store_error = sleepers.as_ref().err().cloned();
        let Sleepers { birds: asleep, also_registered, total, is_total_partial, searched_to } =
            sleepers.unwrap_or_default();
        birds.extend(asleep.into_iter().chain(also_registered));
        birds.retain(|bird| searched_to.as_ref().is_none_or(|last| bird.name <= *last));
        sort_by(&mut birds, |a, b| a.name.cmp(&b.name));
        birds.dedup_by(|a, b| a.name == b.name);
        let has_more = birds.len() > search.limit();
        birds.truncate(search.limit());
        let next = birds.last().filter(|_| has_more).map(|bird| bird.name.clone()).or(searched_to);
        // The counts come from different moments, too.
        let counted = registered.saturating_add(total).max(birds.len());
        let is_whole = search.after.is_empty() && next.is_none();
        Some(json!(Page {
            total: if is_whole { birds.len() } else { counted },
            total_is_partial: is_total_partial || store_error.is_some(),
            birds,
            next,
            store_error,
        }))
    }

    /// A name may have several rows, of which the first is the best.
    async fn registered_birds(&self, search: &Search) -> Option<SearchResult> {
        let view = self.flock.plane().view();
        let mut all = SearchResult::default();
        for (member, answer) in self.ask_all(&view, |_| Query::Search(search.clone())).await {
            let found = match answer {
                Ok(found) => found,
                Err(_) => {
                    let search = search.clone();
                    let view = view.clone();
                    let id = member.id;
                    self.scan(move |flock| search.run(flock, &view, id)).await?
                }
            };
            all.total = all.total.saturating_add(found.total);
            all.birds.extend(found.birds);
        }
        // The registry is read after the nests, so that a bird that has just gone to sleep or was stopped isn't
        // shown as pending.
        if search.suits_registry() {
            let search = search.clone();
            all.birds.extend(self.scan(move |flock| search.run_on_registry(flock)).await?.birds);
        }
        Some(all)
    }

    /// Describes a bird. Returns `Ok(None)` if there is no bird of this name, and an error if only the
    /// store could tell. `with_state` says whether the client may see the bird's state.
    pub(crate) async fn bird(
        &self,
        name: BirdName,
        with_state: bool,
    ) -> Result<Option<Value>, String> {
        let Ok(known) = self.flock.whereis(name.as_str()).await else { return Ok(None) };
        let view = self.flock.plane().view();
        let (answers, stored, listing) = tokio::join!(
            self.ask_all::<Details>(&view, |_| Query::Bird(name.clone())),
            self.stored(&name, with_state),
            self.reminders(&name),
        );
        let Some(listing) = listing else { return Ok(None) };
        let is_its = |kept: &Kept| {
            listing.species.is_none_or(|species| species == SpeciesId::of(&kept.species))
        };
        let stored = match stored {
            // The row may be that of an earlier bird of another species.
            Ok(kept) => Ok(kept.filter(is_its)),
            Err(_) if !listing.is_durable => Ok(None),
            failed => failed,
        };
        let mut state = match (&known, &stored) {
            (Some(bird), _) if bird.nest.is_some() => "pending",
            (Some(_), _) => "unplaced",
            (None, Ok(Some(kept))) if kept.stopped => "stopped",
            (None, Ok(Some(_))) => "asleep",
            (None, Ok(None)) => return Ok(None),
            (None, Err(why)) => return Err(why.clone()),
        };
        let (nest, mut species, labels, grounded) = known
            .map(|bird| (bird.nest, bird.species, bird.labels, bird.grounded))
            .unwrap_or_default();
        let (mut instances, mut waits_for, mut events) = (Vec::new(), Vec::new(), Vec::new());
        for (member, answer) in answers {
            match answer {
                Ok(details) => {
                    species = species.or(details.species);
                    instances.extend(details.instance);
                    if details.asleep {
                        state = "asleep";
                    }
                    waits_for.extend(details.waits_for);
                    let event = |line| Event { nest: member.name.clone(), line };
                    events.extend(details.events.into_iter().map(event));
                }
                Err(_) if nest.as_ref() == Some(&member.name) => state = "unknown",
                Err(_) => {}
            }
        }
        sort_by_key(&mut events, |event| event.line.time_ms);
        let state = instances.first().map_or(state, |instance| &instance.state);
        let state = if grounded.is_some() { "grounded" } else { state }.into();
        let store_error = stored.as_ref().err().cloned();
        let stored = stored.ok().flatten();
        let species = species.or_else(|| stored.as_ref().map(|kept| kept.species.clone()));
        Ok(Some(json!(Bird {
            row: Row { name: name.to_string(), species, nest, state },
            grounded,
            labels,
            stored,
            store_error,
            durable: listing.is_durable,
            reminders: listing.reminders,
            reminders_complete: listing.is_complete,
            instances,
            waits_for,
            events,
        })))
    }
}
