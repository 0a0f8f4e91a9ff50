//! The passes over whole tables that have yet to finish. `pass_steps.rs` continues them.
//!
//! A table may have half a million names, and the nest must answer pings while it visits them. So
//! each step of the nest visits only as many as `Io::budget` allows. A small flock finishes every
//! pass in the step that begins it.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::collections::sweep::Sweep;
use crate::{NestId, View};

/// What a pass visits. Unless a variant says otherwise, the pass marks each name as dirty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Table {
    Instances,
    Suspended,
    Offers,
    /// The birds that must move to this nest.
    Away(NestId),
    /// The birds that other nests have listed in their seals.
    Listed,
    Callers,
    Requests,
    Sleepers,
    Unplaced,
    /// The pass also takes each name off hold.
    OnHold,
    /// The instances that have asked for another build.
    Diverting,
    /// The birds that were still moving here when their diversions became outdated. The pass
    /// removes the diversions of those that have arrived.
    Diverted,
    /// The instances. The pass raises their fencing tokens.
    Fences,
    /// The birds with checkpoints. The pass sends these to their new standby nests.
    Checkpoints,
}

/// The unfinished passes, which take turns.
#[derive(Debug, Default)]
pub(super) struct Passes(pub(super) VecDeque<(Table, Sweep)>);

impl Passes {
    /// Makes sure that each name that is in the table now is visited, unless it is removed first.
    pub(super) fn begin(&mut self, table: Table) {
        match self.0.iter_mut().find(|(other, _)| *other == table) {
            Some((_, sweep)) => sweep.repeat(),
            None => self.0.push_back((table, Sweep::new())),
        }
    }

    pub(super) fn is_visiting(&self, table: Table) -> bool {
        self.0.iter().any(|(other, _)| *other == table)
    }
}

/// The pass that follows a change of the ring. It finds the birds that must move, and no seal is
/// sent until it has finished.
#[derive(Debug)]
pub(super) struct Regrouping {
    pub(super) stage: Stage,
    pub(super) sweep: Sweep,
    /// The view before, if the birds that this nest owns in both views need no check.
    pub(super) before: Option<Arc<View>>,
}

/// The tables of a [`Regrouping`], in their order. A checkpoint and an instance can each become a
/// suspended bird between two steps, so those come last.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// The checkpoints that this nest holds for others, which may be gone.
    Copies,
    Instances,
    Unplaced,
    Suspended,
}
