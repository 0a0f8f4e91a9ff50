//! What a call knows about the species that it goes to, without its type.

use flock_proto::{CallId, Hlc, MessageId, Needs, SpeciesId};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::names;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::send::Target;
use crate::cluster::delivery::stats::CallKind;
use crate::cluster::overload::shedder::CallPermit;
use crate::engine::bird::{Durable, Hears, Wire};
use crate::engine::calls::measurement;

/// What a call knows about its species and its message.
pub(crate) struct Callee {
    pub(crate) id: SpeciesId,
    pub(crate) kind: CallKind,
    message: MessageId,
    pub(super) shown_as: &'static str,
    pub(super) labels: &'static [&'static str],
    pub(super) on_demand: bool,
    pub(super) is_durable: bool,
}

impl Callee {
    pub(super) const NONE: Self = Self {
        id: SpeciesId(0),
        kind: CallKind::OTHER,
        message: MessageId(0),
        shown_as: "",
        labels: &[],
        on_demand: false,
        is_durable: false,
    };

    pub(super) const ANY_DURABLE: Self = Self { is_durable: true, ..Self::NONE };

    pub(crate) const fn of<B: Hears<M>, M: Wire>() -> Self {
        Self {
            id: SpeciesId::of(B::SPECIES),
            kind: CallKind::new(B::SPECIES, B::NAME),
            message: B::ID,
            shown_as: B::SHOWN_AS,
            labels: B::NEST_LABELS,
            on_demand: B::DEMAND.is_some() || B::DURABLE,
            is_durable: B::DURABLE,
        }
    }

    /// For one of Flock's own messages to a durable bird. The metrics show it as `name`.
    pub(crate) const fn of_own_message<B: Durable>(name: &'static str, message: MessageId) -> Self {
        Self {
            id: SpeciesId::of(B::SPECIES),
            kind: CallKind::new(B::SPECIES, name),
            message,
            shown_as: B::SHOWN_AS,
            labels: B::NEST_LABELS,
            on_demand: true,
            is_durable: true,
        }
    }

    #[inline]
    pub(super) fn info(&self, plane: &DataPlane, to: &Target, made: Hlc) -> CallInfo {
        CallInfo {
            made,
            number: plane.numbers.next(to.hash()),
            ..CallInfo::new(plane.me(), self.id, self.message)
        }
    }

    /// Call this before the message may leave the nest.
    #[inline]
    pub(super) fn note_name(&self) {
        names::note(self.message, self.kind.message);
    }

    /// Refuses a new call to a durable bird if the nest is shedding load. Keep the returned permit until the call has
    /// its outcome.
    pub(crate) fn admit(
        &self,
        plane: &DataPlane,
        to: &Target,
    ) -> Result<Option<CallPermit>, CallError> {
        let Some(shedder) = &plane.shedder else { return Ok(None) };
        let permit = shedder.admit(&plane.view(), self.id, to.hash(), plane.now());
        permit.inspect_err(|error| {
            measurement::failed(to, &self.kind, CallId::default(), error.label(), None)
        })
    }
}

/// Refines a `NoSuchBird` error for an `OnDemand` species: finds out why the bird wasn't started.
/// This runs on the caller's nest, because the nest that replied may not know the species.
pub(super) fn why_not_started(plane: &DataPlane, hash: u64, species: SpeciesId) -> CallError {
    let view = plane.view();
    match view.runner(hash, Needs::of(species)) {
        None => CallError::NoEligibleNest,
        Some(_) => CallError::NoSuchBird,
    }
}
