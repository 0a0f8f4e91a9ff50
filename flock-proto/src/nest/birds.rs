//! The rules about birds. Hatching, moving, ending and executing requests all decide about one name
//! from the same facts, and each can cause the next. So they are one component, [`Birds`].
//!
//! An input or frame updates a table and marks the name as *dirty*. `reconcile` then decides about
//! each dirty name. A file calls only files further down:
//!
//! - `reconcile.rs`, `inputs.rs`, `frames.rs`: the order of the steps, the inputs, and the frames.
//! - `lifecycle.rs`: the next step for one name, and the hatch.
//! - `execution.rs`, `starts.rs`, `stops.rs`, `first_call.rs`: executing requests and first calls.
//! - `view_changes.rs`, `joining.rs`: new views, new links, the quorum, and this nest's own join.
//! - `pass_steps.rs`: the passes over whole tables, a part in each step. `passes.rs` has their state.
//! - `pruning.rs`: removing dead nests from the version vector.
//! - `conflicts.rs`: whether a running instance stays, moves or ends.
//! - `hand_over.rs`: moving a bird to the nest that owns its name.
//! - `reports.rs`: the driver's reports that an instance has hatched, failed or ended.
//! - `sleep.rs`, `two_step_stop.rs`, `durable_records.rs`, `diversions.rs`: idle birds, stops in two
//!   steps, keeping durable birds on nests with a store, and sending birds to another build.
//! - `remote_ops.rs`, `registry_changes.rs`: what follows from a change of a record.
//! - `conflict_reports.rs`: which conflicts users hear of.
//! - `seals.rs`, `ends.rs`: telling peers which instances run here, and which have ended.
//! - `recovery.rs`, `redirects.rs`, `suspension.rs`: checkpoints of lost birds, where calls go, and
//!   why an instance departs.
//! - `owners.rs`: whether this nest may decide about a name.

mod conflict_reports;
mod conflicts;
mod diversions;
mod durable_records;
mod ends;
mod execution;
mod first_call;
mod frames;
mod hand_over;
mod inputs;
mod joining;
mod lifecycle;
mod owners;
mod pass_steps;
mod passes;
mod pruning;
mod reconcile;
mod recovery;
mod redirects;
mod registry_changes;
mod remote_ops;
mod reports;
mod seals;
mod sleep;
mod starts;
mod stops;
mod suspension;
mod two_step_stop;
mod view_changes;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::{NameList, NameSet};
use crate::nest::agreement::Agreement;
use crate::nest::agreement::elsewhere::Elsewhere;
use crate::nest::agreement::quorum::Quorum;
use crate::nest::agreement::unreachable::Missing;
use crate::nest::birds::conflict_reports::ConflictReports;
use crate::nest::birds::conflicts::DuplicateRecords;
use crate::nest::birds::diversions::Diversions;
use crate::nest::birds::durable_records::AwaitedAcks;
use crate::nest::birds::passes::{Passes, Regrouping};
pub(super) use crate::nest::birds::pruning::WatermarkCheck;
use crate::nest::demand::Demand;
use crate::nest::fencing::Fences;
use crate::nest::instances::Instances;
use crate::nest::io::Io;
use crate::nest::moves::Departures;
use crate::nest::reminders::Reminders;
use crate::nest::replication::Replication;
use crate::nest::requests::owner::Key;
use crate::nest::requests::{Context, Requests};
use crate::nest::snapshots::checkpoint_sender::Standby;
use crate::nest::snapshots::checkpoint_store::Copies;
use crate::nest::snapshots::merge::Merges;
use crate::registry::Registry;
use crate::wire::{InstanceKey, Outcome};
use crate::{BirdName, Dot, NestId, Time};

/// The registry, the birds of this nest, and the components that their rules need.
#[derive(Debug)]
pub(crate) struct Birds {
    registry: Registry,
    replication: Replication,
    /// Names whose birds may have to hatch, end or move. They are checked after every input.
    dirty: NameList,
    passes: Passes,
    regrouping: Option<Regrouping>,
    instances: Instances,
    /// The instances that didn't hatch because the store keeps another bird under their names
    /// (`Input::Displaced`). The next `reconcile` reports their ends.
    displaced: Vec<InstanceKey>,
    moves: Departures,
    fences: Fences,
    agreement: Agreement,
    elsewhere: Elsewhere,
    quorum: Quorum,
    missing: Missing,
    standby: Standby,
    copies: Copies,
    merges: Merges,
    reminders: Reminders,
    requests: Requests,
    demand: Demand,
    /// Names that this nest owns, but whose birds it may not hatch or stop yet. They are checked
    /// again later.
    on_hold: NameSet,
    awaited_acks: AwaitedAcks,
    diversions: Diversions,
    duplicate_records: DuplicateRecords,
    conflict_reports: ConflictReports,
    /// Birds that this nest owns but can't run.
    unplaced: NameSet,
    /// The grounded birds of all nests, and when this nest learnt of each.
    grounded: NameMap<Time>,
    /// Whether anybody listens to start and hatch events. If not, these events aren't created.
    has_listeners: bool,
    /// Names that have received calls although the bird doesn't run here. `Some(peer)` means that
    /// the calls are forwarded: this nest owns the name, but `peer` still runs the bird.
    callers: NameMap<Option<NestId>>,
    /// Until this time, local birds may have a second instance from the last partition.
    duplicates_until: Time,
}

/// Read access to the components in [`Birds`]. Only its own rules can change them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parts<'a> {
    pub(super) registry: &'a Registry,
    pub(super) replication: &'a Replication,
    pub(super) instances: &'a Instances,
    pub(super) moves: &'a Departures,
    pub(super) agreement: &'a Agreement,
    #[cfg(feature = "sim")]
    pub(super) elsewhere: &'a Elsewhere,
    pub(super) quorum: &'a Quorum,
    pub(super) missing: &'a Missing,
    pub(super) copies: &'a Copies,
    #[cfg(feature = "sim")]
    pub(super) merges: &'a Merges,
    pub(super) reminders: &'a Reminders,
    pub(super) requests: &'a Requests,
    pub(super) demand: &'a Demand,
    pub(super) unplaced: &'a NameSet,
    pub(super) grounded: &'a NameMap<Time>,
}

impl Birds {
    pub(super) fn new(registry: Registry, requests: Requests) -> Self {
        Self {
            registry,
            requests,
            has_listeners: true,
            duplicates_until: Time::default(),
            replication: Replication::default(),
            instances: Instances::default(),
            displaced: Vec::new(),
            moves: Departures::default(),
            fences: Fences::default(),
            agreement: Agreement::default(),
            elsewhere: Elsewhere::default(),
            quorum: Quorum::default(),
            missing: Missing::default(),
            standby: Standby::default(),
            copies: Copies::default(),
            merges: Merges::default(),
            reminders: Reminders::default(),
            demand: Demand::default(),
            dirty: NameList::default(),
            passes: Passes::default(),
            regrouping: None,
            on_hold: NameSet::default(),
            awaited_acks: AwaitedAcks::default(),
            diversions: Diversions::default(),
            duplicate_records: DuplicateRecords::default(),
            conflict_reports: ConflictReports::default(),
            unplaced: NameSet::default(),
            grounded: NameMap::default(),
            callers: NameMap::default(),
        }
    }

    pub(super) const fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(super) const fn parts(&self) -> Parts<'_> {
        Parts {
            registry: &self.registry,
            replication: &self.replication,
            instances: &self.instances,
            moves: &self.moves,
            agreement: &self.agreement,
            #[cfg(feature = "sim")]
            elsewhere: &self.elsewhere,
            quorum: &self.quorum,
            missing: &self.missing,
            copies: &self.copies,
            #[cfg(feature = "sim")]
            merges: &self.merges,
            reminders: &self.reminders,
            requests: &self.requests,
            demand: &self.demand,
            unplaced: &self.unplaced,
            grounded: &self.grounded,
        }
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let in_transit =
            self.instances.suspended.keys().filter(|name| !self.unplaced.contains(name));
        let own = [
            ("registries being compared", self.registry.comparing_with().into_iter().count()),
            ("wanted", self.callers.len()),
            ("on hold", self.on_hold.len()),
            ("in transit", in_transit.count()),
            ("asking for another build", self.diversions.asked.len()),
            ("offered", self.instances.offers.len()),
        ];
        own.into_iter()
            .chain(self.agreement.sizes())
            .chain(self.elsewhere.sizes())
            .chain(self.moves.sizes())
    }

    /// Borrows the requests together with what their methods need.
    const fn requests_with<'a>(&'a mut self, io: &'a mut Io) -> (&'a mut Requests, Context<'a>) {
        let Self { requests, registry, replication, dirty, .. } = self;
        (requests, Context { io, registry, replication, dirty })
    }

    fn answer(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        key: Key,
        outcome: Outcome,
        op: Option<Dot>,
    ) {
        let (requests, cx) = &mut self.requests_with(io);
        requests.answer(cx, (name, key), outcome, op);
    }
}
