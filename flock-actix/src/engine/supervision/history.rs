//! The metadata that is sent with a snapshot, and that a new instance inherits. It has the state's ancestry, which
//! decides between rivals, and its epoch, which changes whenever state may have been lost.

use std::collections::BTreeSet;

use bytes::Bytes;
use flock_proto::{BirdState, Why};
use serde::{Deserialize, Serialize};

use crate::base::runtime::lock;
use crate::cluster::delivery::epoch::{Loss, SentEpoch};
use crate::engine::ancestry::Ancestry;
use crate::engine::bird::migrate::Encoded;
use crate::engine::in_flight::InFlight;
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::instance::Instance;

/// The content of `BirdState::history`.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    pub(super) ancestry: Ancestry,
    /// Only in the last snapshot of an instance, because a checkpoint may lack changes.
    epoch: Option<SentEpoch>,
    foreign_fields: BTreeSet<String>,
}

impl History {
    pub(super) fn of(state: &BirdState) -> Self {
        rmp_serde::from_slice(&state.history).unwrap_or_default()
    }

    pub(super) fn encoded(state: &BirdState) -> Encoded {
        Encoded { bytes: state.bytes.clone(), foreign_fields: Self::of(state).foreign_fields }
    }

    /// Adds the history to a snapshot that this instance has just taken.
    pub(super) fn attach(bytes: Bytes, in_flight: &InFlight) -> BirdState {
        let ancestry = in_flight.ancestry.borrow_mut().next_snapshot();
        let foreign_fields =
            in_flight.foreign_fields.borrow().as_ref().map(|fields| fields.names());
        Self { ancestry, epoch: None, foreign_fields: foreign_fields.unwrap_or_default() }
            .with(bytes)
    }

    /// Makes this the last snapshot of an instance, whose epoch goes on.
    pub(super) fn in_epoch(state: BirdState, epoch: SentEpoch) -> BirdState {
        Self { epoch: Some(epoch), ..Self::of(&state) }.with(state.bytes)
    }

    /// Stands for the state of an outdated instance. No encoded snapshot is empty.
    pub(super) fn placeholder() -> BirdState {
        Self::default().with(Bytes::new())
    }

    pub(super) fn is_placeholder(state: &BirdState) -> bool {
        state.bytes.is_empty()
    }

    fn with(&self, bytes: Bytes) -> BirdState {
        BirdState { bytes, history: rmp_serde::to_vec(self).unwrap_or_default().into() }
    }
}

/// Where the state of a new actor comes from.
pub(super) enum Source {
    /// From `hatch`. Holds the snapshot of its result, if one was taken.
    Hatch(Option<Bytes>),
    Snapshot(BirdState),
}

impl Source {
    /// The size of the snapshot, or 0 if there is none.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Hatch(first) => first.as_ref().map_or(0, Bytes::len),
            Self::Snapshot(state) => state.bytes.len(),
        }
    }
}

impl Restarter {
    /// Whether the next `hatch` needs a snapshot of its result, because another instance may be running.
    /// A species with checkpoints needs none: its running actor can take one.
    pub(super) fn needs_first_snapshot(&self) -> bool {
        self.blueprint.merges()
            && self.checkpoints.is_none()
            && lock(&self.flock.core().status).lost.iter().any(|nest| !nest.has_ended)
    }

    /// Gives a new instance its ancestry and its epoch, and drops the snapshot from which it was restored.
    pub(super) fn inherit(&mut self, instance: &Instance, source: Source) {
        let is_restored = matches!(source, Source::Snapshot(_));
        let mut epoch = None;
        if self.blueprint.standby.is_some() {
            let id = self.plane().unique_id();
            let now = self.plane().settings.system_clock.calendar();
            instance.shared.in_flight().ancestry.replace(match source {
                Source::Snapshot(state) => {
                    let history = History::of(&state);
                    epoch = history.epoch;
                    history.ancestry.restored(id, now, &self.args, &state.bytes)
                }
                Source::Hatch(first) => {
                    let mut ancestry = Ancestry::hatched(id, now, &self.args);
                    first.inspect(|first| ancestry.begins_with(first));
                    ancestry
                }
            });
        }
        let restart = self.rare.as_mut().and_then(|rare| {
            rare.snapshot = None;
            rare.restarts_for.take()
        });
        let is_partial = self.blueprint.standby.is_some()
            && self.keep_unknown_fields(instance.shared.in_flight(), is_restored);
        let cause = match self.why {
            _ if self.is_reported => restart.or(Some(Loss::Crash)),
            Why::Move if self.blueprint.rehatches && restart.is_some() => restart,
            Why::Move if is_partial => Some(Loss::Move),
            Why::Move if let Some(epoch) = epoch => return self.entry().continue_epoch(epoch),
            Why::Move if is_restored => Some(Loss::Unknown),
            Why::Move => Some(Loss::Move),
            Why::Start => None,
            Why::Revive => Some(Loss::Revived),
            _ if is_restored => Some(Loss::Checkpoint),
            _ => Some(Loss::NestLost),
        };
        self.entry().begin_epoch(cause);
    }
}
