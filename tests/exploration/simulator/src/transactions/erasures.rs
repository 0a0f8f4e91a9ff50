//! Erases a bird while a transaction is about to write its address. The address must not come back.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use flock_actix::transactions::Transact as _;
use flock_actix::{Flock, Hatch, Stored, species};
use flock_workloads::transactions::Purse;
use tokio::time::sleep;

use super::callers::DEADLINE;
use crate::ledger;

/// Its name follows those of the purses, so a transaction takes it last.
#[derive(Hatch)]
pub(super) struct Visitor(Stored<String>);

#[species("visitor", id = u64)]
impl Visitor {
    fn move_to(&mut self, address: String) {
        *self.0.write() = address;
    }

    fn address(&self) -> String {
        self.0.read().clone()
    }
}

/// Times are in milliseconds from the beginning of the transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Erasure {
    pub(super) visitor: u64,
    pub(super) is_named: bool,
    /// The transaction's other bird, and how long that is held.
    pub(super) purse: usize,
    pub(super) held_for: u64,
    pub(super) after: u64,
    /// Whether a read then starts the next bird of the name.
    pub(super) is_read: bool,
    /// Whether all nests learn of the erasure. One that starts later or is cut off doesn't.
    pub(super) is_known_to_all: bool,
}

/// The visitors that must have no state. Its clones share them.
#[derive(Clone, Default)]
pub(super) struct Erased(Rc<RefCell<Vec<u64>>>);

impl Erased {
    pub(super) fn count(&self) -> u64 {
        self.0.borrow().len() as u64
    }

    pub(super) async fn run(&self, nest: &Flock, erasure: Erasure) {
        let millis = Duration::from_millis;
        let visitor = nest.by_id::<Visitor>(erasure.visitor).expect("the name is valid");
        let purse = nest.by_id::<Purse>(erasure.purse).expect("the name is valid");
        if visitor.move_to("an old address".into()).await.is_err() {
            return;
        }
        let hold = purse.read_transaction().deadline(millis(DEADLINE)).run(async |_| {
            sleep(millis(erasure.held_for)).await;
            Ok::<(), ()>(())
        });
        let is_committed = Cell::new(false);
        let write = async {
            let moved = purse.transaction("move", visitor.name().as_str(), &());
            let moved = moved.with_all(erasure.is_named.then_some(&visitor));
            let moved = moved.deadline(millis(DEADLINE)).run(async |tx| {
                tx.call(visitor.move_to("a new address".into())).await;
                Ok::<(), ()>(())
            });
            moved.await.inspect(|_| is_committed.set(true))
        };
        let erase = async {
            sleep(millis(erasure.after)).await;
            let is_final = erasure.is_known_to_all || is_committed.get();
            let erased = nest.erase(visitor.name().as_str()).await;
            self.0.borrow_mut().extend((is_final && erased.is_ok()).then_some(erasure.visitor));
            if erasure.is_read {
                let _ = visitor.address().await;
            }
            erased
        };
        let (_, moved, erased) = tokio::join!(biased; hold, write, erase);
        ledger::note(nest.name(), format_args!("{erasure:?}: {erased:?}, beside {moved:?}"));
    }

    pub(super) async fn check(self, nest: Flock) -> anyhow::Result<()> {
        let all = self.0.borrow().clone();
        for id in all {
            if let Some(address) = nest.stored_state::<String>(&nest.by_id::<Visitor>(id)?).await? {
                ledger::broken("I37", format!("the erased visitor {id} has {address}"));
            }
        }
        Ok(())
    }
}
