//! Orders with a state and two maps, and a view of each.

use flock_actix::birds::BirdName;
use flock_actix::state::StoredMap;
use flock_actix::store::{StoreSource, Write};
use flock_actix::views::{ViewRow, view};
use flock_actix::{BirdRef, Builder, Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OrderState {
    pub(crate) customer: String,
    pub(crate) cents: i64,
    pub(crate) visits: u32,
}

#[derive(Hatch)]
pub(crate) struct Order {
    state: Stored<OrderState>,
    lines: StoredMap<u32, i64>,
    #[hatch(map = "tags")]
    tags: StoredMap<String, bool>,
}

#[species("order", id = u32)]
impl Order {
    pub(crate) fn place(&mut self, customer: String, cents: i64) {
        *self.state.write() = OrderState { customer, cents, visits: 0 };
    }

    pub(crate) fn cents(&self) -> i64 {
        self.state.read().cents
    }

    /// Changes the state, but no row.
    pub(crate) fn visit(&mut self) {
        self.state.write().visits += 1;
    }

    /// Sets or removes these lines.
    pub(crate) fn set_lines(&mut self, numbers: std::ops::Range<u32>, cents: Option<i64>) {
        for number in numbers {
            match cents {
                Some(cents) => self.lines.insert(number, cents),
                None => self.lines.remove(&number),
            };
        }
    }

    pub(crate) fn keep_one_line(&mut self, number: u32) {
        self.lines.clear();
        self.lines.insert(number, 1);
    }

    pub(crate) fn tag(&mut self, tag: String) {
        self.tags.insert(tag, true);
    }

    pub(crate) fn change_and_fail(&mut self) -> Result<(), String> {
        self.state.write().cents += 1;
        self.keep_one_line(99);
        Err("no".into())
    }

    pub(crate) fn cancel(&mut self) {
        self.state.write().cents = 0;
        self.state.delete();
    }
}

#[derive(Clone, Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct ByCustomer {
    #[key]
    pub(crate) customer: String,
    #[key]
    pub(crate) cents: i64,
    pub(crate) id: u32,
}

#[view("orders", of = Order)]
fn by_customer(id: u32, order: &OrderState) -> Vec<ByCustomer> {
    assert!(order.customer != "poison", "it's \0 poison");
    let row = |customer: &str| ByCustomer { customer: customer.into(), cents: order.cents, id };
    order.customer.split_terminator('&').map(row).collect()
}

#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct Line {
    #[key]
    pub(crate) id: u32,
    #[key]
    pub(crate) number: u32,
    pub(crate) cents: i64,
}

#[view("lines", of = Order)]
fn lines(id: u32, number: &u32, cents: &i64) -> Option<Line> {
    assert!(*cents >= 0, "a negative line");
    (*cents > 0).then_some(Line { id, number: *number, cents: *cents })
}

#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct Tag {
    #[key]
    pub(crate) tag: String,
    pub(crate) order: BirdName,
}

#[view("tags", of = Order, map = "tags")]
fn tags(order: &BirdName, tag: &str, _: &bool) -> impl Iterator<Item = Tag> {
    tag.split(' ').map(|tag| Tag { tag: tag.into(), order: order.clone() })
}

/// The view `orders` of a later build, with other columns.
#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct InEuros {
    #[key]
    pub(crate) euros: i64,
}

#[view("orders", of = Order)]
fn in_euros(_: u32, order: &OrderState) -> InEuros {
    InEuros { euros: order.cents / 100 }
}

pub(crate) fn all_views(nest: Builder) -> Builder {
    nest.view::<ByCustomer>().view::<Line>().view::<Tag>()
}

pub(crate) fn no_views(nest: Builder) -> Builder {
    nest
}

pub(crate) fn order(nest: &Flock, id: u32) -> BirdRef<Order> {
    nest.by_id(id).unwrap()
}

pub(crate) async fn place(nest: &Flock, id: u32, customer: &str, cents: i64) {
    order(nest, id).place(customer.into(), cents).deadline(PATIENCE).await.unwrap();
}

/// Places these orders of Ada's, each for as many cents as its id.
pub(crate) async fn place_all(nest: &Flock, ids: std::ops::Range<u32>) {
    let place =
        async |id: u32| order(nest, id).place("ada".into(), id.into()).deadline(PATIENCE).await;
    try_join_all(ids.map(place)).await.unwrap();
}

pub(crate) fn ids(rows: &[ByCustomer]) -> Vec<u32> {
    rows.iter().map(|row| row.id).collect()
}

/// Gives the flock `shop` these orders, as sleeping copies of order 0. That is faster than placing them.
#[allow(dead_code, reason = "only the tests for operators need so many")]
pub(crate) async fn copy_order(store: impl Into<StoreSource>, ids: std::ops::Range<u32>) {
    let store = store.into().into_store().unwrap();
    store.open().await.unwrap();
    let name = |id: u32| BirdName::new(&format!("order-{id}")).unwrap();
    let first = store.load("shop", &[name(0)]).await.unwrap().remove(0);
    let copy = |id| {
        let mut row = first.clone();
        row.name = name(id);
        Write::new(None, row)
    };
    store.commit("shop", &ids.map(copy).collect::<Vec<_>>()).await.unwrap();
}
