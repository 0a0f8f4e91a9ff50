//! Scenarios in which no nest dies, while birds move and sleep, and links stall and break. Each cast must reach its
//! handler once, and in its sender's order.
//!
//! - `meters`: the birds, and the numbers that were sent and handled.

mod meters;

use std::rc::Rc;

use crate::delivery::meters::{Books, METERS};
use crate::node::{Program, Setup};
use crate::panics::Watch;
use crate::rest::PATIENCE;
use crate::scenario_runner::ScenarioRunner;
use crate::{ScenarioResult, ledger};

tally! {
    /// How often each kind of event happened in a scenario of delivery.
    DeliveryTally {
        /// Casts that a bird handled.
        casts,
        /// Casts that one bird passed on to another.
        passed_on,
        /// Birds that hatched after a move.
        moves,
        /// First hatches that failed.
        failed_hatches,
        /// Nests that were paused.
        pauses,
    }
}

/// Runs the scenario of this seed in this thread.
pub fn run_delivery_scenario(seed: u64) -> ScenarioResult<DeliveryTally> {
    let _watch = Watch::begin();
    ledger::begin(seed);
    let books = Books::new(seed.is_multiple_of(3));
    let shared = books.clone();
    let program: Program = Rc::new(move |host, nest| shared.add_to(host, nest));
    let setup = Setup { program: Some(program), ..Setup::default() };
    let mut world = ScenarioRunner::new(seed, &setup, None);
    world.has_followers = true;
    let mut scenario = DeliveryScenario { world, books: books.clone() };
    (0..3).try_for_each(|_| scenario.phase());
    let millis = ledger::now();
    // Drop the hosts before closing the log, because their destructors write to it.
    drop(scenario);
    let (_, broken, trace) = ledger::end();
    ScenarioResult { did: books.did(|did| *did), broken, millis, trace }
}

struct DeliveryScenario<'a> {
    world: ScenarioRunner<'a>,
    books: Books,
}

impl DeliveryScenario<'_> {
    /// Returns `None` as soon as an invariant is violated.
    fn phase(&mut self) -> Option<()> {
        self.world.wait_for_members()?;
        for _ in 0..40 {
            self.disturb();
            for _ in 0..self.world.rng.below(20) {
                self.send();
                let pause = self.world.rng.below(30);
                self.world.run(pause);
            }
            if self.world.rng.one_in(10) {
                self.world.pause();
            }
        }
        self.world.wait_for_members()?;
        if !self.world.run_until(PATIENCE, |_| self.books.unhandled().is_none()) {
            ledger::broken("L34", self.books.unhandled()?);
        }
        (!ledger::is_broken()).then_some(())
    }

    /// Each nest casts to a few birds, sometimes in a burst.
    fn send(&mut self) {
        for host in self.world.up() {
            let (books, rng) = (self.books.clone(), &mut self.world.rng);
            let (first, count) = (rng.below(METERS), if rng.one_in(50) { 300 } else { 2 });
            self.world.nodes[host].with_nest(move |nest| {
                (first..first + 4).for_each(|meter| books.cast(nest, meter % METERS, count));
            });
        }
    }

    fn disturb(&mut self) {
        let world = &mut self.world;
        let Some(host) = world.some_up() else { return };
        match world.rng.below(12) {
            0 | 1 => world.leave(host),
            2..=4 => _ = world.come_back(),
            5 | 6 => {
                let weight = world.rng.below(4) as u32 + 1;
                world.nodes[host].with_handle(async move |nest| _ = nest.set_weight(weight).await);
            }
            7 => world.forget_connection(host),
            // Beside another fault, a pause might last until the nest is declared dead.
            8 if !world.faults.is_any() && world.up().len() == world.nodes.len() => {
                let millis = 200 + world.rng.below(2_000);
                world.faults.isolate(&mut world.sim, host, millis);
                world.nodes[host].freeze(millis);
                self.books.did(|did| did.pauses += 1);
            }
            _ => world.fault(),
        }
    }
}
