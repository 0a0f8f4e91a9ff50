//! Restricts a bird to nests with certain labels, and predicts where a bird would run.

use bytes::Bytes;
use flock_proto::{Arguments, BirdName, NestName, SpeciesId, with_labels};

use crate::api::request::{Start, StartOrGet};
use crate::base::error::RequestError;
use crate::cluster::delivery::missing_labels::Need;
use crate::{Bird, Flock};

/// Validates the required nest labels, and adds them to a bird's encoded arguments.
pub(super) fn labelled(args: Bytes, labels: &[String]) -> Result<Arguments, RequestError> {
    match labels.iter().find(|label| NestName::new(label).is_err()) {
        Some(bad) => Err(RequestError::BadLabel(bad.clone())),
        None => Ok(with_labels(args, labels)),
    }
}

impl<B> Start<B> {
    /// Runs this bird only on nests with this [label](crate::Builder::label), even when it moves.
    /// Call this repeatedly to require several labels.
    ///
    /// Calls to such a bird may pass through another nest, and arrive out of order, so prefer
    /// [`NEST_LABELS`](crate::Bird::NEST_LABELS).
    pub fn on(mut self, label: impl Into<String>) -> Self {
        self.labels.push(label.into());
        self
    }
}

impl<B> StartOrGet<B> {
    /// Restricts the bird to nests with this [label](crate::Builder::label). If the bird already
    /// exists, it keeps its own labels instead.
    pub fn on(mut self, label: impl Into<String>) -> Self {
        self.labels.push(label.into());
        self
    }
}

/// # Predicting where a bird runs
impl Flock {
    /// Returns the nest that would run a bird of this name, if it were started now with these
    /// labels. Sends nothing. For an existing bird, use [`whereis`](Self::whereis).
    ///
    /// # Errors
    /// - [`NoEligibleNest`](RequestError::NoEligibleNest): no nest has the species and the labels.
    /// - [`BadName`](RequestError::BadName), [`BadLabel`](RequestError::BadLabel).
    pub fn nest_for<B: Bird>(&self, name: &str, labels: &[&str]) -> Result<NestName, RequestError> {
        let (view, hash) = (self.plane().view(), BirdName::new(name)?.hash64());
        let args =
            labelled(Bytes::new(), &labels.iter().map(|&label| label.into()).collect::<Vec<_>>())?;
        let runner = view.runner(hash, args.needs(SpeciesId::of(B::SPECIES)));
        let runner = runner.and_then(|id| view.member(id));
        runner.map(|nest| nest.name.clone()).ok_or(RequestError::NoEligibleNest)
    }

    /// Reports the labels that are missing, if starts with these `added` labels have found no nest.
    pub(super) fn check_labels<'a, B: Bird>(
        &self,
        added: &[String],
        errors: impl IntoIterator<Item = &'a RequestError>,
    ) {
        use RequestError::{NoEligibleNest, UnknownSpecies};
        if errors.into_iter().any(|error| matches!(error, NoEligibleNest | UnknownSpecies { .. })) {
            self.plane().check_labels(Need::new(B::SPECIES, B::NEST_LABELS, added));
        }
    }
}
