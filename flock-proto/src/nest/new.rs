//! The initial state of a nest.

use crate::collections::name_sets::NameList;
use crate::nest::Nest;
use crate::nest::agreement::Agreement;
use crate::nest::agreement::elsewhere::Elsewhere;
use crate::nest::agreement::quorum::Quorum;
use crate::nest::agreement::unreachable::Missing;
use crate::nest::connections::Seeds;
use crate::nest::connections::probes::Probes;
use crate::nest::demand::Demand;
use crate::nest::fencing::Fences;
use crate::nest::instances::Instances;
use crate::nest::io::Io;
use crate::nest::membership::card_gossip::Gossip;
use crate::nest::membership::join::Joining;
use crate::nest::membership::rebalance::Balance;
use crate::nest::membership::views::Views;
use crate::nest::moves::Departures;
use crate::nest::ownership::Ownership;
use crate::nest::reminders::Reminders;
use crate::nest::replication::Replication;
use crate::nest::requests::Requests;
use crate::nest::snapshots::checkpoint_sender::Standby;
use crate::nest::snapshots::checkpoint_store::Copies;
use crate::nest::snapshots::merge::Merges;
use crate::registry::Registry;
use crate::{Config, Me, Time};

impl Nest {
    /// Creates a nest that starts joining at `now`. Its first effects, such as dials of known
    /// addresses, are ready for [`Nest::drain`]. `seed` initializes the random numbers: the same
    /// seed and the same inputs give the same effects.
    pub fn new(me: Me, config: Config, seed: u64, now: Time) -> Self {
        let mut io = Io::new(me, config, seed, now);
        let mut nest = Self {
            leave: None,
            views: Views::default(),
            gossip: Gossip::default(),
            seeds: Seeds::new(now),
            probes: Probes::default(),
            reminders: Reminders::default(),
            missing: Missing::default(),
            quorum: Quorum::default(),
            elsewhere: Elsewhere::default(),
            merges: Merges::default(),
            copies: Copies::default(),
            standby: Standby::default(),
            fences: Fences::default(),
            moves: Departures::default(),
            instances: Instances::default(),
            registry: Registry::new(io.id(), io.config.registry),
            dirty: NameList::new(),
            joining: Joining::default(),
            balance: Balance::new(io.me.weight, &io.config),
            agreement: Agreement::default(),
            ownership: Ownership::default(),
            requests: Requests::new(io.rng.next_u64()),
            replication: Replication::default(),
            demand: Demand::default(),
            io,
        };
        nest.ownership.audience = true;
        nest.gossip.write_card(&mut nest.io, &nest.balance);
        nest.seeds.dial_seeds(&mut nest.io);
        nest.round();
        nest
    }
}
