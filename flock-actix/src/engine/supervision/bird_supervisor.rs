//! The `BirdSupervisor`: one actor on each worker thread, which starts the birds of that thread.
//!
//! All instances of a bird run in one task, which the supervisor spawns. That task also restarts
//! the bird, so a bird that keeps crashing costs the supervisor nothing. If the supervisor panics,
//! both it and its birds keep running (see `runtime::persistent_actor`).
//!
//! actix's own `Supervisor` isn't used, because it doesn't survive a panic in its actor and never
//! creates a new actor value.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use flock_proto::{MessageId, SpeciesId, Why};

use crate::base::codec::{self, ValueType};
use crate::base::runtime::heap;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::builds::identity;
use crate::cluster::delivery::builds::types::Types;
use crate::cluster::delivery::handled::Handled;
use crate::cluster::delivery::instances::{InstanceOrder, StartInstances};
use crate::cluster::delivery::orders::InstanceEnd;
use crate::cluster::delivery::reminders::reminder::Reminder;
use crate::cluster::delivery::save_limit::SaveLimit;
use crate::cluster::delivery::species::{HatchLimit, Outage, Sleep, Species};
use crate::engine::bird::{Bird, Migration, message_handler};
use crate::engine::durability::Engine;
use crate::engine::flock::Flock;
use crate::engine::supervision::bird_task;
use crate::engine::supervision::blueprint::Blueprint;
use crate::engine::supervision::stop_hooks;

/// Roughly how many bytes a worker thread allocates for an idle bird.
const BYTES_PER_BIRD: usize = 1100;

/// Starts a task on the current thread that runs one bird. The task hatches the bird, and restarts
/// it after crashes until the bird ends.
pub(crate) type Launch = fn(InstanceOrder, Arc<Flock>);

#[derive(Clone, Debug, Default)]
pub(crate) struct Launchers(pub(crate) BTreeMap<SpeciesId, Launch>);

impl Launchers {
    pub(crate) fn add<B: Bird>(&mut self) {
        let launch = |order, flock| bird_task::run(&const { Blueprint::of::<B>() }, order, flock);
        self.insert(SpeciesId::of(B::SPECIES), launch);
    }

    fn insert(&mut self, species: SpeciesId, launch: Launch) {
        self.0.insert(species, launch);
    }
}

struct BirdSupervisor {
    /// The handle that the birds get. Each thread has an `Arc` of its own, so that threads don't
    /// contend for one reference count at every hatch.
    flock: Arc<Flock>,
    launchers: Launchers,
}

/// Starts a `BirdSupervisor` on each worker thread. Must be called once, before the first hatch.
pub(crate) fn start_supervisors(flock: &Flock, launchers: &Launchers) {
    let supervisors = flock.parts().threads.workers.iter().map(|worker| {
        let flock = flock.without_shutdown_guard();
        let launchers = launchers.clone();
        worker.start(move || BirdSupervisor { flock: Arc::new(flock), launchers }).recipient()
    });
    let _ = flock.plane().workers.set(supervisors.collect());
}

/// What a nest must know about a species to run its birds.
pub(crate) fn species<B: Bird>() -> Species {
    let handlers = message_handler::of::<B>();
    let message_of_type = |of: TypeId| message_handler::of::<B>().name_of_type(of);
    Species {
        name: B::SPECIES,
        shown_as: B::SHOWN_AS,
        also_stored_as: B::ALSO_STORED_AS,
        prefix: B::ID_PREFIX,
        is_built_in: false,
        fenced: B::FENCED,
        rehatches: B::REHATCHES,
        yields_to_rivals: !(B::DURABLE
            || B::MIGRATION.is_some()
            || B::REHATCHES
            || B::KEEPS_INSTANCE),
        fields: handlers.fields,
        types: Types {
            build: identity::of(TypeId::of::<B>(), &handlers.names()),
            args: ValueType::of::<B::Args>(codec::own_version::<B::Args>().unwrap_or(1)),
            snapshot: B::MIGRATION.map(|migration| migration.snapshot),
            message: |id| Some(message_handler::of::<B>().with_id(id)?.value_type),
            read_json: |payload| Engine::read_json(payload, message_handler::of::<B>()),
            stored: Default::default(),
        },
        rules: flock_proto::SpeciesRules {
            labels: B::NEST_LABELS,
            on_demand: B::DEMAND.is_some(),
            idle_after: B::IDLE_AFTER,
            durable: B::DURABLE,
            spread: B::MIGRATION.is_some_and(|migration| migration.standby.spread),
            hatches_to_stop: stop_hooks::of::<B>().is_some(),
        },
        sleep: Sleep::AsSet,
        may_end_idle: if B::DURABLE || B::MIGRATION.is_none() {
            true.into()
        } else {
            Default::default()
        },
        wakes: 0.into(),
        has_checkpoints: Migration::has_checkpoints(&B::MIGRATION),
        has_methods: handlers.has(|handler| handler.is_method),
        has_inbox: handlers.has(|handler| handler.inbox.is_some()),
        schedules: handlers.schedules(),
        needs: B::NEEDS,
        message: |id| Some(message_handler::of::<B>().with_id(id)?.name),
        args_of_name: B::DEMAND.map(|demand| demand.0),
        reminder: message_of_type(TypeId::of::<Reminder>()).map(MessageId::of),
        message_of_type,
        names_of_type: |of| message_handler::of::<B>().names_of_type(of),
        handled: Handled::new(handlers.names()),
        hatch_limit: HatchLimit::default(),
        save_limit: SaveLimit::default(),
        needs_look_ups: false.into(),
        outage: Outage::default(),
        restarts: Default::default(),
    }
}

impl Actor for BirdSupervisor {
    type Context = Context<Self>;
}

impl Handler<StartInstances> for BirdSupervisor {
    type Result = ();

    fn handle(&mut self, StartInstances(orders): StartInstances, _: &mut Context<Self>) {
        heap::make_room(orders.len() * BYTES_PER_BIRD);
        orders.into_iter().for_each(|order| self.start_bird(order));
    }
}

impl BirdSupervisor {
    /// Starts the task that runs the bird. A failure is reported to the nest's core, which would
    /// otherwise wait forever for the bird to hatch.
    fn start_bird(&self, order: InstanceOrder) {
        let entry = order.commands.entry.clone();
        let fence = order.commands.fence();
        let why = order.order.why;
        let started = match self.launchers.0.get(&order.order.species) {
            Some(launch) => caught(|| launch(order, self.flock.clone())),
            None => {
                let id = order.order.species.0;
                Err(format!("this build doesn't know the species with the id {id:x}"))
            }
        };
        if let Err(reason) = started {
            let end = match why {
                Why::Start => InstanceEnd::NotHatched(reason),
                _ => InstanceEnd::Crashed(reason),
            };
            self.flock.plane().instances().instance_ended(&entry, fence, end, Vec::new());
        }
    }
}
