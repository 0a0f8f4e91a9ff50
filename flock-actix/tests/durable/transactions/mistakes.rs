//! Each mistake is refused, and changes nothing.

use flock_actix::calls::{Call, Chirp};
use flock_actix::prelude::*;
use flock_actix::transactions::TransactionRefusal::*;
use flock_actix::transactions::{Transact as _, Transaction};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;

use crate::bench::*;
use crate::transactions::purse::*;

type Mistake = for<'a> fn(&'a Transaction, &'a [BirdRef<Purse>; 3]) -> LocalBoxFuture<'a, ()>;

#[simulated::test]
async fn a_mistake_in_the_body_undoes_all_and_leaves_the_key_unused() {
    let (flock, _) = town(2).await;
    let all = purses(flock.nest(0), [1, 2, 3]);
    let [a, b, _] = &all;
    let mistakes: [(_, Mistake); _] = [
        (NotAMethod("flock.chirp".into()), |tx, [a, ..]| tx.call(a.send(Chirp)).boxed_local()),
        (PlainCall("purse-1".into()), |_, [a, ..]| a.coins().map(drop).boxed_local()),
        (PlainCall("purse-3".into()), |_, [.., c]| c.add(1).once("key").map(drop).boxed_local()),
        (PlainCall("purse-3".into()), |_, [.., c]| {
            async { c.do_send(PurseAddMessage { coins: 1 }) }.boxed_local()
        }),
        (PlainCall("purse-3".into()), |_, [.., c]| {
            async { drop(Call::new(c, Chirp)) }.boxed_local()
        }),
        (Nested, |_, [_, b, c]| pay("inner", b, c, 1).map(drop).boxed_local()),
        (Abandoned, |tx, _| tx.abandon().boxed_local()),
        (Stopped("purse-1".into()), |tx, [a, ..]| tx.call(a.halt()).boxed_local()),
        (IgnoredError("purse-2".into()), |tx, [_, b, _]| {
            tx.call(b.add(-2 * CREDIT)).map(drop).boxed_local()
        }),
        (Deleted("purse-1".into()), |tx, [a, ..]| {
            tx.call(a.close()).then(|_| tx.call(a.add(1))).map(drop).boxed_local()
        }),
        (TooLarge, |tx, [a, ..]| tx.call(a.scribble(90)).boxed_local()),
        (TooLarge, |tx, [a, b, _]| {
            tx.call(a.scribble(45)).then(|()| tx.call(b.scribble(45))).boxed_local()
        }),
        (TooManyCalls, |tx, [a, ..]| {
            futures_util::future::join_all((0..1024).map(|_| tx.call(a.coins())))
                .map(drop)
                .boxed_local()
        }),
    ];
    for (refusal, mistake) in mistakes {
        let refused = a.transaction("test", "key", &()).with(b).run(async |tx| {
            tx.call(a.add(1)).await?;
            mistake(&tx, &all).await;
            Outcome::Ok(())
        });
        assert_eq!(refused.await, Err(refusal.into()));
        assert_eq!(coins_of(all.each_ref()).await, [0; 3]);
    }
    assert_eq!(pay("key", a, b, 1).await, Ok(Ok(-1)));
}

#[simulated::test]
async fn a_write_without_a_key_too_many_birds_and_a_store_without_groups_are_refused() {
    let store = Valve::without_capabilities();
    let bench = Bench::with(1, move |nest| nest.store(store.clone()).species::<Numbers>()).await;
    let all = Vec::from_iter((0..129).map(|id| bench.nest(0).by_id::<Numbers>(id).unwrap()));
    let first = &all[0];
    let draw = async |tx: Transaction| Outcome::Ok(tx.call(first.draw()).await);
    assert_eq!(first.read_transaction().run(draw).await, Err(ReadOnly("numbers-0".into()).into()));
    assert_eq!(
        first.transaction("test", "key", &()).with_all(&all).run(draw).await,
        Err(TooManyBirds.into())
    );
    assert_eq!(first.transaction("test", "", &()).run(draw).await, Err(CallError::BadKey));
    let lacks = first.transaction("test", "key", &()).run(draw).await;
    assert!(matches!(lacks, Err(CallError::Transaction(StoreLacks(_)))), "{lacks:?}");
    assert_eq!(first.draw().await, Ok(1));
}
