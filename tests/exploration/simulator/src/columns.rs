//! Scenarios in which a table and a view gain two columns, through canaries and rollbacks, while nests, the
//! network and the store fail. They check I45, L25 and L26.
//!
//! - `builds`: the three builds.

mod builds;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::ensure;
use flock_actix::Flock;
use flock_actix::turmoil::{Bug, plant};
use flock_actix::views::ViewError;

use crate::columns::builds::first::{Counter, CounterCalls as _};
use crate::columns::builds::{Build, Seen};
use crate::panics::Watch;
use crate::post::{Program, Setup, Stage};
use crate::rest::PATIENCE;
use crate::scenario_runner::ScenarioRunner;
use crate::{ScenarioResult, ledger, store};

/// Half of the calls go to the busy counters. Only a fill gives most of the others their columns.
const BUSY_COUNTERS: u64 = 4;
const COUNTERS: u64 = 80;

tally! {
    /// How often each kind of event happened in a scenario with new columns.
    ColumnTally {
        /// Queries that were answered and checked.
        queries,
        /// Those of them in which a row lacked a new column.
        unfilled_queries,
        /// Nests that were replaced by one of another build.
        replaced_nests,
        /// Faults of nests, the network or the store.
        faults,
    }
}

#[derive(Default)]
struct Notes {
    /// The build of each host's next nest.
    installed: BTreeMap<String, Build>,
    /// The build of each host's last nest.
    running: BTreeMap<String, Build>,
    /// The highest count that each counter has answered.
    answered: BTreeMap<u64, u64>,
    did: ColumnTally,
}

/// Runs the scenario of this seed in this thread, with nests that have this bug.
pub fn run_column_scenario(seed: u64, bug: Option<Bug>) -> ScenarioResult<ColumnTally> {
    let _watch = Watch::begin();
    ledger::begin(seed);
    plant(bug);
    let notes = Rc::<RefCell<Notes>>::default();
    let shared = notes.clone();
    let program: Program = Rc::new(move |host, nest| {
        let build = shared.borrow().installed.get(host).copied().unwrap_or_default();
        shared.borrow_mut().running.insert(host.into(), build);
        build.host(nest)
    });
    let setup = Setup { program: Some(program), ..Setup::default() };
    let mut world = ScenarioRunner::new(seed, &setup, Some(store::Server::new()));
    world.has_followers = true;
    world.gentle = false;
    let mut scenario = ColumnScenario { world, notes };
    scenario.run();
    let millis = ledger::now();
    let did = scenario.notes.borrow().did;
    // Drop the hosts before closing the log, because their destructors write to it.
    drop(scenario);
    plant(None);
    let (_, broken, trace) = ledger::end();
    ScenarioResult { did, broken, millis, trace }
}

struct ColumnScenario<'a> {
    world: ScenarioRunner<'a>,
    notes: Rc<RefCell<Notes>>,
}

impl ColumnScenario<'_> {
    /// Returns `None` as soon as an invariant is violated.
    fn run(&mut self) -> Option<()> {
        self.world.wait_for_members()?;
        self.work(20)?;
        self.replace(0, Build::Second)?;
        self.work(30)?;
        self.replace(0, Build::First)?;
        self.deploy(Build::Second)?;
        self.deploy(Build::Third)?;
        let earlier = if self.world.rng.one_in(2) { Build::First } else { Build::Second };
        self.deploy(earlier)?;
        self.deploy(Build::Third)
    }

    fn deploy(&mut self, build: Build) -> Option<()> {
        ledger::note("phase", format_args!("deploys the build {build:?}"));
        for host in 0..self.world.posts.len() {
            self.replace(host, build)?;
            self.work(if host == 0 { 25 } else { 5 })?;
        }
        self.world.wait_for_members()?;
        self.world.insist("L26", async move |nest| {
            for row in build.query(&nest).await?.iter().flatten() {
                ensure!(build.has_all_columns(row), "{row:?} lacks a column of {build:?}");
            }
            Ok(())
        })
    }

    fn replace(&mut self, host: usize, build: Build) -> Option<()> {
        let post = self.world.posts[host].clone();
        self.notes.borrow_mut().installed.insert(post.name().into(), build);
        let end = ledger::now() + 2 * PATIENCE;
        loop {
            match post.stage() {
                Stage::Up if self.build_of(host) == build => break,
                Stage::Up => post.leave(),
                Stage::Out => self.world.start(host),
                _ => {}
            }
            if ledger::now() >= end {
                ledger::broken("L1", format!("{} isn't replaced", post.name()));
            }
            self.request()?;
        }
        self.notes.borrow_mut().did.replaced_nests += 1;
        Some(())
    }

    fn build_of(&self, host: usize) -> Build {
        self.notes.borrow().running[self.world.posts[host].name()]
    }

    fn work(&mut self, requests: u64) -> Option<()> {
        for _ in 0..requests {
            match (self.world.rng.below(20), self.world.some_up()) {
                (0, Some(host)) => self.fail(host),
                (1..=2, _) | (_, None) => _ = self.world.come_back(),
                _ => {}
            }
            self.request()?;
        }
        Some(())
    }

    fn fail(&mut self, host: usize) {
        let world = &mut self.world;
        self.notes.borrow_mut().did.faults += 1;
        match world.rng.below(5) {
            0 => world.crash(host),
            // Up to more than two leases, after which a build counts as gone.
            1 => world.posts[host].freeze(500 + world.rng.below(14_000)),
            2 => world.fault(),
            _ => world.fail_store(),
        }
    }

    fn request(&mut self) -> Option<()> {
        if let Some(host) = self.world.some_up() {
            let among = if self.world.rng.one_in(2) { BUSY_COUNTERS } else { COUNTERS };
            let id = self.world.rng.below(among);
            let build = self.build_of(host);
            let notes = self.notes.clone();
            self.world.posts[host]
                .with_handle(async move |nest| add_and_query(&nest, build, id, &notes).await);
        }
        let pause = 1 + self.world.rng.below(400);
        self.world.run(pause);
        (!ledger::is_broken()).then_some(())
    }
}

async fn add_and_query(nest: &Flock, build: Build, id: u64, notes: &RefCell<Notes>) {
    let counter = nest.by_id::<Counter>(id).expect("the id is valid");
    if let Ok(count) = counter.add().once(format!("{} {}", nest.name(), ledger::now())).await {
        notes
            .borrow_mut()
            .answered
            .entry(id)
            .and_modify(|it| *it = count.max(*it))
            .or_insert(count);
    }
    let answered = notes.borrow().answered.clone();
    let views = match build.query(nest).await {
        Ok(views) => views,
        Err(ViewError::Store(_) | ViewError::Closed) => return,
        Err(error) => return ledger::broken("L25", format!("a query of {build:?} fails: {error}")),
    };
    for rows in &views {
        for (id, count) in &answered {
            let row = rows.iter().find(|it| it.id == *id);
            if !row.is_some_and(|it| is_fresh(it, *count)) {
                return ledger::broken(
                    "I45",
                    format!("counter {id} has answered {count}, but its row is {row:?}"),
                );
            }
        }
        let did = &mut notes.borrow_mut().did;
        did.queries += 1;
        did.unfilled_queries += u64::from(!rows.iter().all(|it| build.has_all_columns(it)));
    }
}

fn is_fresh(row: &Seen, answered: u64) -> bool {
    let mut counts = [row.second, row.third].into_iter().flatten();
    row.tens >= answered / 10 && counts.all(|it| it >= answered && it / 10 == row.tens)
}
