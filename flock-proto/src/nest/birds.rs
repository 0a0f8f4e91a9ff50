//! The rules about birds.

mod conflicts;
mod durable_records;
mod ends;
mod execution;
mod first_call;
mod frames;
mod hand_over;
mod lifecycle;
mod owners;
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
