//! A keyed call is repeated after a release.

use std::collections::BTreeMap;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::calls::CallError;
use flock_actix::store::Store;
use flock_actix::transactions::Transact;
use flock_actix::{Bird, Hatch, Hatching, Stored, bird, species};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::deploys::Deploys;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Receipt {
    total: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct WiderReceipt {
    total: u64,
    tax: Option<u64>,
}

fn add(total: &mut Stored<u64>, cents: u64) -> u64 {
    *total.write() += cents;
    *total.read()
}

#[derive(Hatch)]
struct First(Stored<u64>);

#[species("till", id = u32)]
impl First {
    fn pay(&mut self, cents: u64) -> Receipt {
        Receipt { total: add(&mut self.0, cents) }
    }
}

#[derive(Hatch)]
struct Wider(Stored<u64>);

#[species("till", id = u32)]
impl Wider {
    fn pay(&mut self, cents: u64, tip: Option<u64>, #[serde(default)] fee: u64) -> WiderReceipt {
        WiderReceipt { total: add(&mut self.0, cents + tip.unwrap_or(0) + fee), tax: Some(0) }
    }
}

#[derive(Hatch)]
struct Renamed(Stored<u64>);

#[species("till", id = u32)]
impl Renamed {
    #[message(alias = "Pay")]
    fn charge(&mut self, cents: u64, tip: Option<u64>) -> Receipt {
        Receipt { total: add(&mut self.0, cents + tip.unwrap_or(0)) }
    }

    fn refund(&self, _cents: u64) -> Receipt {
        Receipt { total: 0 }
    }
}

#[derive(Hatch)]
struct Retyped(Stored<u64>);

#[species("till", id = u32)]
impl Retyped {
    fn pay(&mut self, cents: u64) -> String {
        add(&mut self.0, cents).to_string()
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Receipt")]
struct Charge {
    cents: u64,
}

struct ByHand(Stored<u64>);

bird!(ByHand as "checkout" formerly "till", durable { Charge as "Charge" alias "Pay" });

impl Actor for ByHand {
    type Context = Context<Self>;
}

impl ById for ByHand {
    const PREFIX: &str = "till-";
}

impl Bird for ByHand {
    type Args = u32;

    async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl Handler<Charge> for ByHand {
    type Result = MessageResult<Charge>;

    fn handle(&mut self, Charge { cents }: Charge, _: &mut Context<Self>) -> Self::Result {
        MessageResult(Receipt { total: add(&mut self.0, cents) })
    }
}

macro_rules! till {
    ($flock:ident, $build:ty) => {
        $flock.nest().by_id::<$build>(1).unwrap()
    };
}

const PAID_ONCE: Result<Receipt, CallError> = Ok(Receipt { total: 500 });

/// The first build has taken 500 cents with the key "a", and `B` runs now.
async fn paid_before<B: Bird>() -> Deploys {
    let mut flock = Deploys::of::<First>().await;
    assert_eq!(till!(flock, First).pay(500).once("a").await, PAID_ONCE);
    flock.deploy::<B>().await;
    flock
}

#[simulated::test]
async fn a_retry_gets_the_first_answer_after_message_and_answer_have_gained_fields() {
    let mut flock = paid_before::<Wider>().await;
    let answer = till!(flock, Wider).pay(500, None, 0).once("a").await;
    assert_eq!(answer, Ok(WiderReceipt { total: 500, tax: None }));

    // A client of the old build repeats what one of the new build has sent.
    till!(flock, Wider).pay(1, None, 0).once("b").await.unwrap();
    assert_eq!(till!(flock, First).pay(1).once("b").await, Ok(Receipt { total: 501 }));

    flock.deploy::<First>().await;
    assert_eq!(till!(flock, First).pay(500).once("a").await, PAID_ONCE);
    assert_eq!(till!(flock, First).pay(1).once("b").await, Ok(Receipt { total: 501 }));
    assert_eq!(till!(flock, First).pay(0).await, Ok(Receipt { total: 501 }));
}

#[simulated::test]
async fn a_retry_gets_the_first_answer_under_each_name_of_its_message() {
    let mut flock = paid_before::<Renamed>().await;
    assert_eq!(till!(flock, Renamed).charge(500, None).once("a").await, PAID_ONCE);
    till!(flock, Renamed).charge(1, None).once("b").await.unwrap();
    assert_eq!(till!(flock, First).pay(1).once("b").await, Ok(Receipt { total: 501 }));

    flock.deploy::<ByHand>().await;
    assert_eq!(till!(flock, ByHand).send(Charge { cents: 500 }).once("a").await, PAID_ONCE);
}

#[simulated::test]
async fn a_retry_is_recognised_after_its_bird_was_stopped_or_deleted() {
    let flock = paid_before::<Renamed>().await;
    till!(flock, Renamed).charge(0, None).await.unwrap();
    flock.nest().stop("till-1").await.unwrap();
    assert_eq!(till!(flock, Renamed).charge(500, None).once("a").await, PAID_ONCE);
    flock.nest().delete("till-1").await.unwrap();
    assert_eq!(till!(flock, Renamed).charge(500, None).once("a").await, PAID_ONCE);
}

#[simulated::test]
async fn another_value_or_message_is_still_refused_and_no_new_key_is_advised_for_a_retry() {
    let flock = paid_before::<Renamed>().await;
    let till = till!(flock, Renamed);
    assert_eq!(till.charge(501, None).once("a").await, Err(CallError::KeyReused));
    assert_eq!(till.charge(500, Some(1)).once("a").await, Err(CallError::KeyReused));
    let error = till.refund(500).once("a").await.unwrap_err().to_string();
    assert!(error.contains("a new key would repeat its effect"), "{error}");
}

#[simulated::test]
async fn a_stored_answer_of_another_type_stays_and_its_call_has_no_second_effect() {
    let mut flock = paid_before::<Retyped>().await;
    let answer = till!(flock, Retyped).pay(500).once("a").await;
    assert!(matches!(answer, Err(CallError::NotDecodable(_))), "{answer:?}");
    assert_eq!(till!(flock, Retyped).pay(0).await.as_deref(), Ok("500"));
    flock.deploy::<First>().await;
    assert_eq!(till!(flock, First).pay(500).once("a").await, PAID_ONCE);
}

#[simulated::test]
async fn a_retry_is_recognised_after_the_rollback_of_a_new_name_until_its_bird_is_erased() {
    let mut flock = Deploys::of::<Renamed>().await;
    assert_eq!(till!(flock, Renamed).charge(500, None).once("a").await, PAID_ONCE);
    flock.deploy::<First>().await;
    assert_eq!(till!(flock, First).pay(500).once("a").await, PAID_ONCE);
    assert_eq!(till!(flock, First).pay(501).once("a").await, Err(CallError::KeyReused));
    flock.nest().erase("till-1").await.unwrap();
    assert_eq!(till!(flock, First).pay(500).once("a").await, Err(CallError::Erased));
}

#[simulated::test]
async fn an_old_nest_recognises_the_retry_of_a_call_that_it_got_from_a_new_one() {
    let flock = Deploys::of::<First>().await;
    till!(flock, Wider).pay(500, None, 0).once("a").await.unwrap();
    assert_eq!(till!(flock, First).pay(500).once("a").await, PAID_ONCE);
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    article: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
enum Speed {
    #[default]
    Usual,
    Express,
}

#[derive(Clone, Serialize, Deserialize)]
struct WiderLine {
    article: String,
    #[serde(default = "one")]
    count: u32,
    #[serde(default)]
    speed: Speed,
    limit: Option<u32>,
}

const fn one() -> u32 {
    1
}

#[derive(Hatch)]
struct Cart(Stored<u64>);

#[species("cart")]
impl Cart {
    fn order(&mut self, lines: Vec<Line>) -> u64 {
        add(&mut self.0, lines.len() as u64)
    }

    fn bump(&mut self) -> u64 {
        add(&mut self.0, 1)
    }
}

#[derive(Hatch)]
struct WiderCart(Stored<u64>);

type Notes = BTreeMap<String, Option<u8>>;

#[species("cart")]
impl WiderCart {
    fn order(&mut self, lines: Vec<WiderLine>, #[serde(default)] notes: Notes) -> u64 {
        add(&mut self.0, (lines.len() + notes.len()) as u64)
    }

    fn bump(&mut self, #[serde(default = "one")] by: u32) -> u64 {
        add(&mut self.0, by.into())
    }
}

fn wider_line(article: &str) -> WiderLine {
    WiderLine { article: article.into(), count: 1, speed: Speed::Usual, limit: None }
}

#[simulated::test]
async fn a_field_at_any_default_does_not_count_in_either_direction_also_in_a_large_message() {
    let article = "x".repeat(100_000);
    let old = async |flock: &Deploys, key: &str| {
        let cart = flock.nest().bird::<Cart>("cart").unwrap();
        let order = cart.order(vec![Line { article: article.clone() }; 3]);
        [order.once(key).await, cart.bump().once(key.repeat(2)).await]
    };
    let new = async |flock: &Deploys, key: &str| {
        let cart = flock.nest().bird::<WiderCart>("cart").unwrap();
        let order = cart.order(vec![wider_line(&article); 3], Notes::new());
        [order.once(key).await, cart.bump(1).once(key.repeat(2)).await]
    };
    let mut flock = Deploys::of::<Cart>().await;
    flock.nest().start::<Cart>("cart", ()).await.unwrap();
    assert_eq!(old(&flock, "a").await, [Ok(3), Ok(4)]);
    flock.deploy::<WiderCart>().await;
    assert_eq!(new(&flock, "a").await, [Ok(3), Ok(4)]);
    assert_eq!(new(&flock, "b").await, [Ok(7), Ok(8)]);
    flock.deploy::<Cart>().await;
    assert_eq!(old(&flock, "b").await, [Ok(7), Ok(8)]);
    // Without a bird, the caller's nest compares.
    flock.nest().stop("cart").await.unwrap();
    assert_eq!(old(&flock, "b").await, [Ok(7), Ok(8)]);
}

#[simulated::test]
async fn a_value_that_is_not_the_default_counts_even_if_it_is_empty() {
    let flock = Deploys::of::<WiderCart>().await;
    let cart = flock.nest().start::<WiderCart>("cart", ()).await.unwrap();
    let pen = || wider_line("pen");
    let order = |line, note: &str| cart.order(vec![line], [(note.into(), None)].into()).once("a");
    assert_eq!(order(pen(), "gift").await, Ok(2));
    for other in [
        order(WiderLine { count: 0, ..pen() }, "gift"),
        order(WiderLine { limit: Some(0), ..pen() }, "gift"),
        order(WiderLine { speed: Speed::Express, ..pen() }, "gift"),
        order(pen(), "fragile"),
    ] {
        assert_eq!(other.await, Err(CallError::KeyReused));
    }
}

#[simulated::test]
async fn an_old_nest_recognises_the_repeat_of_a_transaction_whose_request_has_gained_empty_fields()
{
    let flock = Deploys::of::<First>().await;
    let till = till!(flock, First);
    let pay = async |key: &str, request: serde_json::Value| {
        let paid = till.transaction("pay", key, &request).run(async |tx| {
            let total = tx.call(till.pay(500)).await.total;
            if key == "declined" { Err(total) } else { Ok(total) }
        });
        paid.await
    };
    for (key, answer) in [("paid", Ok(500)), ("declined", Err(1000))] {
        let first = json!({"lines": [{"n": 1, "note": null}], "tip": null, "fee": 0});
        assert_eq!(pay(key, first).await, Ok(answer));
        assert_eq!(pay(key, json!({"lines": [{"n": 1}]})).await, Ok(answer));
        assert_eq!(pay(key, json!({"lines": [{"n": 1}], "fee": 0})).await, Ok(answer));
        for other in [
            json!({"lines": [{"n": 2}]}),
            json!({"lines": [{"n": 1}], "tip": 0}),
            json!({"lines": [{"n": 1}], "gift": null}),
        ] {
            assert_eq!(pay(key, other).await, Err(CallError::KeyReused));
        }
    }
}

#[simulated::test]
async fn the_short_form_of_a_transaction_has_its_stored_form() {
    let flock = Deploys::of::<First>().await;
    let till = till!(flock, First);
    let transaction = till.transaction("pay", "a", &json!({"n": 1, "tip": null}));
    transaction.run(async |tx| Ok::<_, ()>(tx.call(till.pay(1)).await)).await.unwrap().unwrap();
    let hash = 0x7918_e241_3953_8deb_ba0b_1349_0bce_2110_u128.to_le_bytes();
    let wanted = [(till.name().clone(), [&b"k\xff\0short"[..], &hash].concat().into())];
    let stored = flock.flock.store().receipts("test", &wanted).await.unwrap().remove(0).unwrap();
    let number = |at: usize| u64::from_le_bytes(stored[at..at + 8].try_into().unwrap());
    assert_eq!((stored.len(), &stored[8..10]), (26, &[21, 1][..]));
    // Both digests include the transaction's name, which cancels out.
    assert_eq!(number(0) ^ number(10), 0x815c_7fc6_03b5_bea0);
    assert_eq!(number(18), 0x2fad_c1c8_9734_a038);
}
