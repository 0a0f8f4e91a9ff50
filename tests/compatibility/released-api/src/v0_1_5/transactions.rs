//! Transactions.

use std::error::Error;
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use flock_actix::transactions::{Transact, Transaction, TransactionBuilder, TransactionRefusal};
use flock_actix::{BirdRef, CallError, Durable, Hears, Outgoing, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::jar::{Jar, JarCalls as _};
use crate::gives;

implement!(Transaction, TransactionBuilder => Debug, Send, Sync);
implement!(TransactionRefusal => Clone, Eq, Error, Hash, Serialize, DeserializeOwned, Into<CallError>, Send, Sync);

const _: fn(TransactionBuilder, Duration) -> TransactionBuilder = TransactionBuilder::deadline;
const _: fn(TransactionBuilder) -> TransactionBuilder = TransactionBuilder::wait_when_full;
const _: fn(TransactionRefusal) -> CallError = CallError::Transaction;

/// A user's generic code has only the released bounds.
fn name_any<A: Durable, B: Durable>(home: &BirdRef<A>, all: Vec<BirdRef<B>>) -> TransactionBuilder {
    let _: TransactionBuilder = home.read_transaction().with::<B>(&all[0]).with_all(all.first());
    Transact::transaction(home, "name", [1_u8], "an unsized request").with_all(&all)
}

async fn run_any<F, T, E>(
    transaction: TransactionBuilder,
    body: impl FnOnce(Transaction) -> F + Clone,
) -> Result<Result<T, E>, CallError>
where
    F: Future<Output = Result<T, E>>,
    T: Serialize + DeserializeOwned,
    E: Serialize + DeserializeOwned,
{
    transaction.run::<F, T, E>(body).await
}

async fn call_any<B: Hears<M> + Durable, M: Wire>(
    tx: &Transaction,
    call: Outgoing<B, M>,
) -> M::Result {
    tx.call::<B, M>(call).await
}

fn futures(jar: &BirdRef<Jar>, tx: &Transaction) {
    gives::<()>(tx.abandon());
    let transaction = jar.transaction("put", "key", &1);
    gives::<Result<Result<i64, String>, CallError>>(
        transaction.run(async |tx| tx.call(jar.put(1)).await),
    );
}

fn refusals() {
    use TransactionRefusal::*;

    let _ = [
        Abandoned,
        Nested,
        UnawaitedCall,
        TooManyBirds,
        TooManyCalls,
        TooLarge,
        TooSlow,
        KeyTooOld,
    ];
    let _: [fn(Box<str>) -> TransactionRefusal; _] = [
        NotNamed,
        PlainCall,
        OtherFlock,
        NotAMethod,
        IgnoredError,
        Stopped,
        Deleted,
        ReadOnly,
        OldNest,
        StoreLacks,
    ];
}
