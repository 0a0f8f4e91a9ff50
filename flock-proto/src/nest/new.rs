//! The initial state of a nest.

use crate::nest::Nest;
use crate::nest::birds::Birds;
use crate::nest::connections::Seeds;
use crate::nest::connections::probes::Probes;
use crate::nest::connections::stalls::Stalls;
use crate::nest::io::Io;
use crate::nest::membership::card_gossip::Gossip;
use crate::nest::membership::card_requests::CardRequests;
use crate::nest::membership::join::Joining;
use crate::nest::membership::names::Names;
use crate::nest::membership::reachability::Reachability;
use crate::nest::membership::rebalance::Balance;
use crate::nest::membership::views::Views;
use crate::nest::requests::Requests;
use crate::registry::Registry;
use crate::{Config, Me, Time};

impl Nest {
    /// Creates a nest that starts joining at `now`. Its first effects, such as dials of known
    /// addresses, are ready for [`Nest::drain`]. `seed` initializes the random numbers: the same
    /// seed and the same inputs give the same effects.
    pub fn new(me: Me, config: Config, seed: u64, now: Time) -> Self {
        let mut io = Io::new(me, config, seed, now);
        let mut nest = Self {
            birds: Birds::new(
                Registry::new(io.id(), io.config.registry),
                Requests::new(io.rng.next_u64()),
            ),
            leave: None,
            is_leave_delayed: false,
            views: Views::default(),
            gossip: Gossip::default(),
            card_requests: CardRequests::default(),
            seeds: Seeds::new(now),
            probes: Probes::default(),
            stalls: Stalls::default(),
            joining: Joining::default(),
            names: Names::default(),
            balance: Balance::new(io.me.weight, &io.config),
            reachability: Reachability::default(),
            io,
        };

        nest.gossip.write_card(&mut nest.io, &nest.balance);
        nest.seeds.dial_seeds(&mut nest.io);
        nest.reconcile();
        nest
    }
}
