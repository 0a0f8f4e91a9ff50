//! The initial state of a nest.

use std::sync::Arc;

use crate::collections::name_sets::NameList;
use crate::membership::{Roster, Swim};
use crate::nest::Nest;
use crate::nest::agreement::Agreement;
use crate::nest::clocks::Clocks;
use crate::nest::connections::Connections;
use crate::nest::inspect::Counters;
use crate::nest::io::timers::Timers;
use crate::nest::membership::profiles::own_profile;
use crate::nest::membership::{Joining, Membership};
use crate::nest::ownership::Ownership;
use crate::nest::ownership::rebalance::Balance;
use crate::nest::requests::Requests;
use crate::nest::snapshots::Snapshots;
use crate::nest::sync::Sync;
use crate::registry::Registry;
use crate::{Config, Me, NestId, NestState, Rng, Time, View};

impl Nest {
    /// Creates a nest that starts joining at `now`. Its first effects, such as dials of known
    /// addresses, are ready for [`Nest::drain`]. `seed` initializes the random numbers: the same
    /// seed and the same inputs give the same effects.
    pub fn new(me: Me, config: Config, seed: u64, now: Time) -> Self {
        let mut rng = Rng::new(seed);
        let id = NestId::draw(&mut rng, now);
        let swim = Swim::new(id, me.name.clone(), config.swim, rng.next_u64());
        let mut nest = Self {
            id,
            state: NestState::Joining,
            now,
            clocks: Clocks::new(config.max_clock_skew),
            view: Arc::new(View::new(id, Vec::new())),
            registry: Registry::new(id, config.registry),
            roster: Roster::default(),
            swim,
            dirty: NameList::new(),
            connections: Connections::default(),
            joining: Joining::new(now),
            membership: Membership::new(own_profile(&me, &config)),
            balance: Balance::new(me.weight, &config),
            agreement: Agreement::default(),
            ownership: Ownership::default(),
            requests: Requests::new(rng.next_u64()),
            snapshots: Snapshots::default(),
            sync: Sync::default(),
            demand: Default::default(),
            out: Vec::new(),

            counters: Counters::default(),
            timers: Timers::new(now, &config),
            me,
            config,
            rng,
        };
        nest.ownership.audience = true;
        nest.write_card();
        nest.dial_seeds();
        nest.round();
        nest
    }
}
