//! Scenarios with birds that keep their state in memory, and have no `merge`.
//!
//! First one nest after another is cut off or frozen, while only the other side changes the birds. No answered
//! change may be lost (I50). Then birds and nests crash, and the network fails, while sessions register
//! again at each loss. In the end no bird is grounded, and each has all its sessions (L31).

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use actix::{Actor, Context, Handler, Message, ResponseFuture};
use anyhow::ensure;
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::node::{Program, Setup, Stage};
use crate::panics::{WANTED, Watch};
use crate::scenario_runner::ScenarioRunner;
use crate::{ScenarioResult, ledger};

const HALLS: u64 = 8;

tally! {
    /// How often each kind of event happened in a scenario with heals.
    HealTally {
        /// Nests that were cut off.
        partitions,
        /// Nests that were frozen.
        freezes,
        /// Changes that were answered meanwhile.
        changes,
        /// Calls that make a bird panic.
        panics,
        /// Sessions that had to be registered in the end.
        sessions,
    }
}

struct Hall {
    guests: BTreeSet<u64>,
    checkpoints: Checkpoints,
    nest: String,
}

impl Hall {
    fn new(guests: BTreeSet<u64>, bird: &Hatching) -> Self {
        Self { guests, checkpoints: bird.checkpoints(), nest: bird.nest().to_string() }
    }
}

/// Answers with the guests.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "BTreeSet<u64>")]
enum Visit {
    /// Awaits a checkpoint.
    Book(u64),
    Enter(u64),
    Look,
    Panic,
}

bird!(Hall as "hall", migrates { Visit });

impl Actor for Hall {
    type Context = Context<Self>;
}

impl Bird for Hall {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::new(BTreeSet::new(), bird))
    }
}

impl Migrate for Hall {
    type Snapshot = BTreeSet<u64>;
    const STANDBY: Standby = Standby::WHEN_ASKED;

    fn snapshot(&mut self) -> Self::Snapshot {
        self.guests.clone()
    }

    fn restore(
        (): (),
        guests: Result<Self::Snapshot, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self::new(guests?, bird))
    }
}

impl Handler<Visit> for Hall {
    type Result = ResponseFuture<BTreeSet<u64>>;

    fn handle(&mut self, visit: Visit, _: &mut Context<Self>) -> Self::Result {
        match visit {
            Visit::Book(guest) | Visit::Enter(guest) => {
                ledger::note(
                    &self.nest,
                    format_args!("{} takes guest {guest}", name(guest % HALLS)),
                );
                self.guests.insert(guest);
            }
            Visit::Look => {}
            Visit::Panic => std::panic::panic_any(WANTED),
        }
        let checkpoint = matches!(visit, Visit::Book(_)).then(|| self.checkpoints.checkpoint());
        let guests = self.guests.clone();
        Box::pin(async move {
            if let Some(checkpoint) = checkpoint {
                let _ = checkpoint.await;
            }
            guests
        })
    }
}

fn name(hall: u64) -> String {
    format!("hall-{hall}")
}

/// Each guest has one hall.
async fn visit(nest: &Flock, guest: u64, visit: Visit) -> anyhow::Result<BTreeSet<u64>> {
    Ok(nest.bird::<Hall>(&name(guest % HALLS))?.send(visit).await?)
}

/// Runs the scenario of this seed in this thread.
pub fn run_heal_scenario(seed: u64) -> ScenarioResult<HealTally> {
    let _watch = Watch::begin();
    ledger::begin(seed);
    let program: Program = Rc::new(|_, nest| {
        nest.species::<Hall>()
            .restarts(1, Duration::from_secs(30))
            .revive_after(Duration::from_secs(4))
    });
    let setup = Setup { program: Some(program), ..Setup::default() };
    let mut world = ScenarioRunner::new(seed, &setup, None);
    world.has_followers = true;
    world.gentle = false;
    let mut scenario = HealScenario { world, guests: 0, did: HealTally::default() };
    scenario.run();
    let did = scenario.did;
    let millis = ledger::now();
    // Drop the hosts before closing the log, because their destructors write to it.
    drop(scenario);
    let (_, broken, trace) = ledger::end();
    ScenarioResult { did, broken, millis, trace }
}

struct HealScenario<'a> {
    world: ScenarioRunner<'a>,
    guests: u64,
    did: HealTally,
}

impl HealScenario<'_> {
    /// Returns `None` as soon as an invariant is violated.
    fn run(&mut self) -> Option<()> {
        self.world.wait_for_members()?;
        for hall in 0..HALLS {
            self.world.ask_until_ok("L31", async move |nest| {
                Ok(nest.start_or_get::<Hall>(&name(hall), ()).await?.1)
            })?;
        }
        for is_frozen in [false, true] {
            self.change_one_side(is_frozen)?;
        }
        self.keep_sessions()
    }

    fn change_one_side(&mut self, is_frozen: bool) -> Option<()> {
        let loner = self.world.some_up()?;
        let millis = 9_000 + self.world.rng.below(4_000);
        if is_frozen {
            self.change_after_checkpoints()?;
        }
        self.world.faults.isolate(&mut self.world.sim, loner, millis);
        if is_frozen {
            self.world.nodes[loner].freeze(millis);
            self.did.freezes += 1;
        } else {
            self.did.partitions += 1;
        }
        let answered = Rc::new(RefCell::new(Vec::new()));
        let end = ledger::now() + millis + 6_000;
        while ledger::now() < end && !ledger::is_broken() {
            let host = self.world.some_up()?;
            let guest = self.next_guest();
            let answered = answered.clone();
            self.world.nodes[host].with_handle(async move |nest| {
                if host == loner {
                    let _ = visit(&nest, guest, Visit::Look).await;
                } else if visit(&nest, guest, Visit::Book(guest)).await.is_ok() {
                    answered.borrow_mut().push(guest);
                }
            });
            self.world.run(20);
        }
        self.world.wait_for_members()?;
        self.did.changes += answered.borrow().len() as u64;
        self.expect("I50", answered.take())
    }

    /// Gives each hall a change that its checkpoint lacks. That must not beat the changes during a freeze.
    fn change_after_checkpoints(&mut self) -> Option<()> {
        for change in [Visit::Book, Visit::Enter] {
            for _ in 0..HALLS {
                let guest = self.next_guest();
                self.world.ask_until_ok("I50", async move |nest| {
                    visit(&nest, guest, change(guest)).await
                })?;
            }
        }
        Some(())
    }

    fn keep_sessions(&mut self) -> Option<()> {
        let mut sessions = Vec::new();
        for _ in 0..40 {
            let host = self.world.some_up()?;
            let guest = self.next_guest();
            sessions.push((guest, host, self.open_session(host, guest)));
            let victim = self.world.some_up()?;
            match self.world.rng.below(12) {
                0 => self.world.crash(victim),
                1 => self.world.leave(victim),
                2 | 3 => self.world.fault(),
                4..=6 => _ = self.world.come_back(),
                _ => {
                    let hall = self.world.rng.below(HALLS / 2);
                    self.did.panics += 1;
                    self.world.nodes[victim].with_handle(async move |nest| {
                        drop(visit(&nest, hall, Visit::Panic).await)
                    });
                }
            }
            self.world.pause();
            sessions.retain(|(_, host, _)| self.world.nodes[*host].stage() == Stage::Up);
        }
        self.world.wait_for_members()?;
        sessions.retain(|(.., is_open)| is_open.get());
        self.did.sessions = sessions.len() as u64;
        self.expect("L31", sessions.into_iter().map(|(guest, ..)| guest).collect())
    }

    /// Returns a flag that is set once the session has begun.
    fn open_session(&self, host: usize, guest: u64) -> Rc<Cell<bool>> {
        let is_open = Rc::new(Cell::new(false));
        let flag = is_open.clone();
        self.world.nodes[host].with_handle(async move |nest| {
            let mut losses = nest.losses(&name(guest % HALLS)).expect("a name");
            flag.set(true);
            loop {
                while visit(&nest, guest, Visit::Enter(guest)).await.is_err() {
                    sleep(Duration::from_millis(500)).await;
                }
                let Some(loss) = losses.next().await else { return };
                ledger::note(nest.name(), format_args!("guest {guest} learns of {loss:?}"));
            }
        });
        is_open
    }

    const fn next_guest(&mut self) -> u64 {
        self.guests += 1;
        self.guests
    }

    fn expect(&mut self, invariant: &'static str, guests: Vec<u64>) -> Option<()> {
        self.world.ask_until_ok(invariant, async move |nest| {
            let mut present = BTreeSet::new();
            for hall in 0..HALLS {
                present.extend(visit(&nest, hall, Visit::Look).await?);
            }
            let missing: Vec<_> = guests.iter().filter(|guest| !present.contains(guest)).collect();
            ensure!(missing.is_empty(), "the halls lack the guests {missing:?}");
            Ok(())
        })
    }
}
