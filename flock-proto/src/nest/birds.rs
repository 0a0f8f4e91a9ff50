//! The rules about birds. Hatching, moving, ending and executing requests all decide about one name
//! from the same facts, and each can cause the next. So they are one topic, [`Birds`].
//!
//! An input or frame updates a table and marks the name as *dirty*. The round then decides about
//! each dirty name. A file calls only files further down:
//!
//! - `round.rs`, `frames.rs`: the order of the steps, and the frames.
//! - `lifecycle.rs`: the next step for one name, and the hatch.
//! - `execution.rs`, `starts.rs`, `stops.rs`, `first_call.rs`: executing requests and first calls.
//! - `view_changes.rs`: new views, new links, and the quorum.
//! - `pruning.rs`: moving the records of dead nests to this nest.
//! - `conflicts.rs`: whether a running instance stays, moves or ends.
//! - `hand_over.rs`: moving a bird to the nest that owns its name.
//! - `reports.rs`: the driver's reports that an instance has hatched, failed or ended.
//! - `sleep.rs`, `two_step_stop.rs`, `durable_records.rs`: idle birds, stops in two steps, and
//!   keeping durable birds on nests with a store.
//! - `remote_ops.rs`, `registry_changes.rs`: what follows from a change of a record.
//! - `seals.rs`, `ends.rs`: telling peers which instances run here, and which have ended.
//! - `recovery.rs`, `redirects.rs`, `suspension.rs`: checkpoints of lost birds, where calls go, and
//!   why an instance departs.
//! - `owners.rs`: whether this nest may decide about a name.

mod conflicts;
mod durable_records;
mod ends;
mod execution;
mod first_call;
mod frames;
mod hand_over;
mod lifecycle;
mod owners;
mod pruning;
mod recovery;
mod redirects;
mod registry_changes;
mod remote_ops;
mod reports;
mod round;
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
use crate::nest::birds::durable_records::AwaitedAcks;
use crate::nest::demand::Demand;
use crate::nest::fencing::Fences;
use crate::nest::instances::Instances;
use crate::nest::io::Io;
use crate::nest::moves::Departures;
use crate::nest::reminders::Reminders;
use crate::nest::replication::Replication;
use crate::nest::requests::Requests;
use crate::nest::requests::owner::Key;
use crate::nest::snapshots::checkpoint_sender::Standby;
use crate::nest::snapshots::checkpoint_store::Copies;
use crate::nest::snapshots::merge::Merges;
use crate::registry::Registry;
use crate::wire::Outcome;
use crate::{BirdName, Dot, NestId, Time};

/// The registry, the birds of this nest, and the topics that their rules need.
#[derive(Debug)]
pub(crate) struct Birds {
    pub(super) registry: Registry,
    pub(super) replication: Replication,
    /// Names whose birds may have to hatch, end or move. They are checked after every input.
    pub(super) dirty: NameList,
    pub(super) instances: Instances,
    pub(super) moves: Departures,
    pub(super) fences: Fences,
    pub(super) agreement: Agreement,
    pub(super) elsewhere: Elsewhere,
    pub(super) quorum: Quorum,
    pub(super) missing: Missing,
    pub(super) standby: Standby,
    pub(super) copies: Copies,
    pub(super) merges: Merges,
    pub(super) reminders: Reminders,
    pub(super) requests: Requests,
    pub(super) demand: Demand,
    /// Names that this nest owns, but whose birds it may not hatch or stop yet. They are checked
    /// again later.
    pub(super) on_hold: NameSet,
    awaited_acks: AwaitedAcks,
    /// Birds that this nest owns but can't run.
    pub(super) unplaced: NameSet,
    /// Whether anybody listens to start and hatch events. If not, these events aren't created.
    pub(super) audience: bool,
    /// Names that have received calls although the bird doesn't run here. `Some(peer)` means that
    /// the calls are forwarded: this nest owns the name, but `peer` still runs the bird.
    pub(super) callers: NameMap<Option<NestId>>,
    /// Until this time, local birds may have a second instance from the last partition.
    duplicates_until: Time,
}

impl Birds {
    pub(super) fn new(registry: Registry, requests: Requests) -> Self {
        Self {
            registry,
            requests,
            audience: true,
            duplicates_until: Time::default(),
            replication: Replication::default(),
            instances: Instances::default(),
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
            dirty: NameList::new(),
            on_hold: NameSet::new(),
            awaited_acks: AwaitedAcks::default(),
            unplaced: NameSet::new(),
            callers: NameMap::new(),
        }
    }

    /// Answers a request. If the result relies on a registry operation, `op` is that operation.
    pub(super) fn answer(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        key: Key,
        outcome: Outcome,
        op: Option<Dot>,
    ) {
        self.requests.answer(io, &self.registry, &mut self.replication, (name, key), outcome, op);
    }
}
