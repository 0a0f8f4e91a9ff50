//! Transfers that meet no other, each within a pair of jars. Many at once on one nest share commits.

use std::time::Duration;

use flock_actix::transactions::Transact as _;
use flock_actix::{BirdRef, Flock, Hatch, MethodError, Stored, species};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::callers::DEADLINE;
use crate::ledger;

const PAIRS: u64 = 14;

/// For a transfer, and for the check that follows it.
const WITHIN: Duration = Duration::from_millis(DEADLINE / 2);

/// Has the numbers of the transfers that it has taken part in.
#[derive(Hatch)]
pub(super) struct Jar(Stored<Vec<u64>>);

#[species("jar", id = u64)]
impl Jar {
    fn add(&mut self, transfer: u64) {
        self.0.write().push(transfer);
    }

    fn transfers(&self) -> Vec<u64> {
        self.0.read().clone()
    }
}

fn jars(nest: &Flock, pair: u64) -> [BirdRef<Jar>; 2] {
    [2 * pair, 2 * pair + 1].map(|id| nest.by_id(id).expect("the name is valid"))
}

/// Makes one transfer in each pair. Their closures end within a few milliseconds of each other.
pub(super) async fn transfer_in_each(nest: Flock, number: u64) {
    let transfers = (0..PAIRS).map(async |pair| {
        let [first, second] = jars(&nest, pair);
        let transfer = first.transaction("add", number.to_string(), &()).with(&second);
        let transfer = transfer.deadline(WITHIN).run(async |tx| {
            tx.call(first.add(number)).await;
            sleep(Duration::from_millis(pair / 2)).await;
            tx.call(second.add(number)).await;
            Ok::<_, MethodError>(())
        });
        let outcome = transfer.await;
        ledger::note(nest.name(), format_args!("transfer {number} in pair {pair}: {outcome:?}"));
        // Only the last check of a scenario must get an answer.
        let _ = check_pair(&nest, pair, outcome.is_ok().then_some(number)).await;
    });
    join_all(transfers).await;
}

pub(super) async fn check(nest: Flock) -> anyhow::Result<()> {
    join_all((0..PAIRS).map(|pair| check_pair(&nest, pair, None))).await.into_iter().collect()
}

/// Both jars must have the same transfers, and each of them once.
async fn check_pair(nest: &Flock, pair: u64, answered: Option<u64>) -> anyhow::Result<()> {
    let [first, second] = jars(nest, pair);
    let read = first.read_transaction().with(&second).deadline(WITHIN).run(async |tx| {
        Ok::<_, MethodError>([tx.call(first.transfers()).await, tx.call(second.transfers()).await])
    });
    let [first, second] = read.await??;
    let is_once = |number: &u64| first.iter().filter(|other| *other == number).count() == 1;
    if first != second || !first.iter().chain(&answered).all(is_once) {
        ledger::broken(
            "I37",
            format!("pair {pair} has {first:?} and {second:?} after {answered:?}"),
        );
    }
    Ok(())
}
