//! Scenarios with a release that adds fields and a method, and uses them at once. It goes through a canary, rollbacks
//! and deploys, while nests, the network and the store fail. They check I51, I52 and L32.
//!
//! - `builds`: the two builds.

mod builds;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::turmoil::{Bug, plant};

use crate::additions::builds::new::LotCalls as _;
use crate::additions::builds::old::LotCalls as _;
use crate::additions::builds::{Build, new, old};
use crate::node::{Node, Stage};
use crate::panics::Watch;
use crate::rollout::Rollout;
use crate::scenario_runner::ScenarioRunner;
use crate::{ScenarioResult, ledger};
use flock_actix::transactions::Transact;

const LOTS: u64 = 24;
const CARTS: u64 = 6;

tally! {
    /// How often each kind of event happened in a scenario with a release that adds.
    AdditionTally {
        /// Answered bids with a note.
        notes,
        /// Answered bids of the old build, for a lot that has notes.
        old_bids,
        /// Answered calls of the new method.
        new_calls,
        /// Carts that were deleted.
        deleted,
        /// Carts that were stopped.
        stopped,
        /// Transactions on a cart that were declined.
        declined,
        /// Answered calls with a note, for a cart that may have no live row.
        cart_notes,
        /// Nests that were replaced by one of another build.
        replaced_nests,
        /// Faults of nests, the network or the store.
        faults,
    }
}

#[derive(Default)]
struct Notes {
    last_number: u64,
    /// The lot and the number of each answered bid with a note. The note is that number.
    answered: BTreeSet<(u64, u64)>,
    did: AdditionTally,
}

impl Notes {
    fn of_lot(&self, lot: u64) -> Vec<u64> {
        self.answered.range((lot, 0)..(lot + 1, 0)).map(|(_, number)| *number).collect()
    }
}

/// Runs the scenario of this seed in this thread, with nests that have this bug.
pub fn run_addition_scenario(seed: u64, bug: Option<Bug>) -> ScenarioResult<AdditionTally> {
    let _watch = Watch::begin();
    ledger::begin(seed);
    plant(bug);
    let notes = Rc::<RefCell<Notes>>::default();
    let shared = notes.clone();
    let request = move |world: &mut ScenarioRunner<'_>, host: usize, build| {
        let lot = world.rng.below(LOTS);
        let shows = world.rng.one_in(3);
        let cart = world.rng.one_in(3).then(|| (world.rng.below(CARTS), world.rng.below(4)));
        let node = world.nodes[host].clone();
        let notes = shared.clone();
        world.nodes[host].with_handle(async move |nest| match build {
            Build::New if let Some((cart, 1..)) = cart => {
                note_cart(&nest, &node, cart, &notes).await
            }
            _ if let Some((cart, _)) = cart => end_cart(&nest, build, cart, &notes).await,
            Build::Old => place_old(&nest, lot, &notes).await,
            Build::New if shows => _ = show(&nest, lot, &notes).await,
            Build::New => place_new(&nest, &node, lot, &notes).await,
        });
    };
    let mut rollout = Rollout::new(seed, Build::host, Box::new(request));
    run(&mut rollout, &notes);
    let millis = ledger::now();
    let Rollout { replaced_nests, faults, .. } = rollout;
    let did = AdditionTally { replaced_nests, faults, ..notes.borrow().did };
    // Drop the hosts before closing the log, because their destructors write to it.
    drop(rollout);
    plant(None);
    let (_, broken, trace) = ledger::end();
    ScenarioResult { did, broken, millis, trace }
}

/// Returns `None` as soon as an invariant is violated.
fn run(rollout: &mut Rollout<'_, Build>, notes: &Rc<RefCell<Notes>>) -> Option<()> {
    rollout.world.wait_for_members()?;
    rollout.work(20)?;
    rollout.replace(0, Build::New)?;
    rollout.work(60)?;
    rollout.replace(0, Build::Old)?;
    rollout.work(30)?;
    for build in [Build::New, Build::Old, Build::New] {
        rollout.deploy(build)?;
    }
    for lot in 0..LOTS {
        let notes = notes.clone();
        rollout.world.ask_until_ok("L32", async move |nest| Ok(show(&nest, lot, &notes).await?))?;
    }
    Some(())
}

fn next_number(notes: &RefCell<Notes>) -> u64 {
    notes.borrow_mut().last_number += 1;
    notes.borrow().last_number
}

async fn place_old(nest: &Flock, lot: u64, notes: &RefCell<Notes>) {
    let number = next_number(notes);
    let bird = nest.by_id::<old::Lot>(lot).expect("the id is valid");
    let has_notes = !notes.borrow().of_lot(lot).is_empty();
    if bird.place(old::Bid { number }).once(number.to_string()).await.is_ok() {
        notes.borrow_mut().did.old_bids += u64::from(has_notes);
    }
}

async fn place_new(nest: &Flock, node: &Node, lot: u64, notes: &RefCell<Notes>) {
    let number = next_number(notes);
    let bird = nest.by_id::<new::Lot>(lot).expect("the id is valid");
    let answer = bird.place(new::Bid { number, note: Some(number) }).once(number.to_string()).await;
    // Once the caller's nest has begun to leave, the flock may have no build that knows the note.
    if answer.is_ok() && node.stage() == Stage::Up {
        notes.borrow_mut().answered.insert((lot, number));
        notes.borrow_mut().did.notes += 1;
    }
}

/// Deletes or stops a cart, or lets a transaction on it be declined.
async fn end_cart(nest: &Flock, build: Build, cart: u64, notes: &RefCell<Notes>) {
    use builds::old::CartCalls;
    let number = next_number(notes);
    // Only the old build may send the old build's types to a bird on its own nest.
    let bird = nest.by_id::<old::Cart>(cart).expect("the id is valid");
    match number % 3 {
        0 if build == Build::Old => {
            let is_deleted = bird.check_out().await.is_ok();
            notes.borrow_mut().did.deleted += u64::from(is_deleted);
        }
        1 => {
            let is_stopped = nest.stop(bird.name().as_str()).await.is_ok();
            notes.borrow_mut().did.stopped += u64::from(is_stopped);
        }
        _ => {
            let transaction = bird.transaction("pay", number.to_string(), &());
            let is_declined =
                transaction.run(async |tx| Err::<(), _>(tx.call(bird.add()).await)).await.is_ok();
            notes.borrow_mut().did.declined += u64::from(is_declined);
        }
    }
}

async fn note_cart(nest: &Flock, node: &Node, cart: u64, notes: &RefCell<Notes>) {
    use builds::new::CartCalls;
    match nest.by_id::<new::Cart>(cart).expect("the id is valid").add(Some(cart)).await {
        Ok(true) => notes.borrow_mut().did.cart_notes += 1,
        Ok(false) if node.stage() == Stage::Up => {
            ledger::broken("I51", format!("cart {cart} has answered without its note"))
        }
        Err(error @ CallError::NotDecodable(_)) => {
            ledger::broken("L32", format!("cart {cart}: {error}"))
        }
        _ => {}
    }
}

async fn show(nest: &Flock, lot: u64, notes: &RefCell<Notes>) -> Result<(), CallError> {
    let answered = notes.borrow().of_lot(lot);
    let bird = nest.by_id::<new::Lot>(lot).expect("the id is valid");
    let (state, receipts) = bird.show().fresh().await?;
    notes.borrow_mut().did.new_calls += 1;
    let bids: Vec<_> =
        state.bids.iter().chain(receipts.iter().map(|receipt| &receipt.bid)).collect();
    if let Some(bid) = bids.iter().find(|bid| bid.note.is_some_and(|note| note != bid.number)) {
        ledger::broken("I52", format!("lot {lot} has {bid:?}"));
    }
    for number in answered {
        let in_bids = bids.iter().filter(|bid| bid.note == Some(number)).count();
        let places = in_bids + usize::from(state.note.contains(&number));
        if places != 3 {
            ledger::broken(
                "I51",
                format!("lot {lot} has the note {number} in {places} of 3 places"),
            );
        }
    }
    Ok(())
}
