//! Finds the labels that birds need and no nest has, and remembers them for health checks.

use std::sync::Mutex;
use std::time::Duration;

use flock_proto::{Event, NestName, NestState, Profile, SpeciesId, Time, View};

use crate::base::collections::{SortedMap, sort_by};
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;

/// A need is forgotten this long after the last start, call or unplaced bird that had it.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The most needs that are remembered. Further ones aren't reported.
const MAX_NEEDS: usize = 64;

/// The needs that no nest has met lately, each with the time at which it was last seen.
#[derive(Debug, Default)]
pub(crate) struct UnmetNeeds(Mutex<SortedMap<Need, Time>>);

/// The labels that one nest must have to run a bird.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Need {
    species: SpeciesId,
    /// `None` if this nest doesn't know the species' wire name.
    species_name: Option<&'static str>,
    labels: Vec<String>,
}

/// The fields of [`Event::MissingLabel`].
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MissingLabel {
    pub(crate) species: Option<String>,
    pub(crate) label: String,
    pub(crate) similar: Option<(NestName, String)>,
}

impl Need {
    /// The labels of a species, and those that a start request has added.
    pub(crate) fn new(species: &'static str, labels: &[&str], added: &[String]) -> Self {
        let labels =
            labels.iter().map(|&label| label.to_owned()).chain(added.iter().cloned()).collect();
        Self { species: SpeciesId::of(species), species_name: Some(species), labels }
    }
}

impl DataPlane {
    /// The need of a bird whose start request has `added` these labels.
    pub(crate) fn need_of(&self, species: SpeciesId, added: &[String]) -> Need {
        match self.species(species) {
            Some(known) => Need::new(known.name, known.rules.labels, added),
            None => Need { species, species_name: None, labels: added.to_vec() },
        }
    }

    /// Reports the labels of this need that are missing, unless they were reported lately.
    #[cold]
    pub(crate) fn check_labels(&self, need: Need) {
        let missing = self.missing_from(&need);
        let now = self.now();
        if !missing.is_empty() && self.unmet_needs.insert(need, now) {
            for MissingLabel { species, label, similar } in missing {
                self.nest.event(Event::MissingLabel { species, label, similar });
            }
        }
    }

    /// Reports the labels of this nest's species that seem to be misspelt. Other missing labels are
    /// reported only when a bird needs them, because their nests may simply start later.
    pub(crate) fn check_spelling_of_labels(&self) {
        let needs =
            self.all_species().map(|species| Need::new(species.name, species.rules.labels, &[]));
        let is_misspelt =
            |need: &Need| self.missing_from(need).iter().any(|missing| missing.similar.is_some());
        needs.filter(is_misspelt).for_each(|need| self.check_labels(need));
    }

    pub(crate) fn missing_labels(&self) -> Vec<MissingLabel> {
        let needs = self.unmet_needs.recent(self.now());
        let mut missing: Vec<_> = needs.iter().flat_map(|need| self.missing_from(need)).collect();
        sort_by(&mut missing, Ord::cmp);
        missing.dedup();
        missing
    }

    /// Finds the nest that comes closest to meeting the need, and returns the labels that it lacks.
    fn missing_from(&self, need: &Need) -> Vec<MissingLabel> {
        let view = self.view();
        if need.labels.is_empty() {
            return Vec::new();
        }
        let hosts = view.members().iter().filter(|member| member.state == NestState::Up);
        let hosts = hosts.filter(|host| host.weight > 0 || host.due > 0);
        let hosts = hosts.map(|host| (host.id, &*host.profile));
        // A profile lists a species only if the nest has its labels. So another nest may have added
        // a species although its profile lacks it.
        let is_mine = self.species(need.species).is_some();
        let distance = |(id, profile): &(_, &Profile)| {
            let is_added = profile.species.contains(&need.species) || (is_mine && *id == view.me());
            (!is_added, need.labels.iter().filter(|label| !profile.labels.contains(*label)).count())
        };
        let Some((_, closest)) = hosts.min_by_key(distance) else { return Vec::new() };
        let lacking = need.labels.iter().filter(|label| !closest.labels.contains(*label));
        let describe = |label: &String| MissingLabel {
            species: need.species_name.map(String::from),
            label: label.clone(),
            similar: near_miss(&view, label),
        };
        lacking.map(describe).collect()
    }
}

impl UnmetNeeds {
    /// Returns `true` if the need is new.
    fn insert(&self, need: Need, now: Time) -> bool {
        let mut needs = lock(&self.0);
        needs.retain(|_, seen| now < *seen + KEPT_FOR);
        (needs.len() < MAX_NEEDS || needs.contains_key(&need)) && needs.insert(need, now).is_none()
    }

    fn recent(&self, now: Time) -> Vec<Need> {
        let mut needs = lock(&self.0);
        needs.retain(|_, seen| now < *seen + KEPT_FOR);
        needs.keys().cloned().collect()
    }
}

/// A member with a label that may be a misspelling of `wanted`, and that label.
fn near_miss(view: &View, wanted: &str) -> Option<(NestName, String)> {
    view.members().iter().find_map(|member| {
        let mut labels = member.profile.labels.iter();
        Some((member.name.clone(), labels.find(|label| is_near_miss(label, wanted))?.clone()))
    })
}

/// Whether two labels differ only in case, punctuation and one typing error. A different digit or a
/// different short word is no error, as in `rack-1` and `rack-2`, or `eu` and `us`.
fn is_near_miss(one: &str, other: &str) -> bool {
    let plain = |label: &str| -> Vec<char> {
        label.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
    };
    let a = plain(one);
    let b = plain(other);
    let head = a.iter().zip(&b).take_while(|(a, b)| a == b).count();
    let is_long = a.len().max(b.len()) > 3;
    let a = &a[head..];
    let b = &b[head..];
    let tail = a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| a == b).count();
    match (&a[..a.len() - tail], &b[..b.len() - tail]) {
        ([], []) => one != other,
        (a, b) if a.iter().chain(b).any(|c| c.is_numeric()) => false,
        ([a1, a2], [b1, b2]) => (a1, a2) == (b2, b1),
        ([] | [_], [] | [_]) => is_long,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::delivery::missing_labels::*;

    #[test]
    fn a_near_miss_differs_in_case_punctuation_or_one_letter() {
        for (one, other) in [("GPU", "gpu"), ("gpu ", "gpu"), ("gup", "gpu"), ("gpus", "gpu")] {
            assert!(is_near_miss(one, other) && is_near_miss(other, one), "{one}");
        }
        assert!(is_near_miss("big_disk", "Big-Dysk"));
        for (one, other) in [("gpu", "gpu"), ("cpu", "gpu"), ("rack-1", "rack-2"), ("", "large")] {
            assert!(!is_near_miss(one, other) && !is_near_miss(other, one), "{one}");
        }
    }

    #[test]
    fn needs_are_limited_in_number_and_expire() {
        let needs = UnmetNeeds::default();
        let start = Time::default();
        let need = |n: usize| Need::new("room", &[], &[n.to_string()]);
        assert_eq!((0..1000).filter(|&n| needs.insert(need(n), start)).count(), MAX_NEEDS);
        assert!(!needs.insert(need(0), start + KEPT_FOR / 2));
        assert_eq!(needs.recent(start + KEPT_FOR), [need(0)]);
    }
}
