//! A nest with orders, with or without their view, and its callers.

use std::cell::Cell;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{CONNECTIONS, PAGE, key, page_start};
use crate::calls::meter::median;
use crate::durable::child::{Child, p99_ms};
use crate::item::Item;

pub(super) const PLAIN: &str = "orders-under-test";
pub(super) const WITH_VIEW: &str = "view-under-test";

pub(super) type Nest = Child<Order>;

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Changes so many birds in turn, each at least once. Gives the changes per second.
    Change(Change, u32, Duration),
    /// Gives the median time of these pages, in milliseconds.
    ReadPages(Range<u32>),
    /// These two give the p99 of a write, in milliseconds.
    TimeOtherCalls(Duration),
    TimeOtherCallsUntilFilled,
    /// Gives the seconds until the view is complete.
    TimeFill,
    Leave,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Change {
    /// Leaves the row as it is.
    Visit,
    Move,
}

#[derive(Serialize, Deserialize)]
struct State {
    item: Item,
    moves: u32,
    visits: u64,
}

impl Default for State {
    fn default() -> Self {
        Self { item: Item::new(0), moves: 0, visits: 0 }
    }
}

#[derive(Hatch)]
struct Sale(Stored<State>);

#[species("order", id = u32)]
impl Sale {
    pub(super) fn change(&mut self, change: Change) {
        match change {
            Change::Visit => self.0.write().visits += 1,
            Change::Move => self.0.write().moves += 1,
        }
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(super) struct Listed {
    #[key]
    pub(super) due: i64,
    pub(super) id: i64,
    pub(super) title: String,
    pub(super) price: i64,
}

#[view("orders", of = Sale)]
fn listed(id: u32, State { item, moves, .. }: &State) -> Listed {
    Listed {
        due: key(id, *moves),
        id: id.into(),
        title: item.title.clone(),
        price: item.price.into(),
    }
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    match word {
        PLAIN => Some(Nest::serve(|nest| nest.species::<Sale>(), execute)),
        WITH_VIEW => Some(Nest::serve(|nest| nest.species::<Sale>().view::<Listed>(), execute)),
        _ => None,
    }
}

async fn execute(flock: &Flock, order: Order) -> Result<Value> {
    let (begun, other) =
        (Instant::now(), async || Ok(flock.by_id::<Sale>(0)?.change(Change::Visit).await?));
    Ok(match order {
        Order::Change(change, birds, span) => {
            let next = Cell::new(0);
            let caller = async |_| {
                while next.get() < birds || begun.elapsed() < span {
                    flock
                        .by_id::<Sale>(next.replace(next.get() + 1) % birds)?
                        .change(change)
                        .await?;
                }
                anyhow::Ok(())
            };
            try_join_all((0..CONNECTIONS[CONNECTIONS.len() - 1]).map(caller)).await?;
            json!(f64::from(next.get()) / begun.elapsed().as_secs_f64())
        }
        Order::ReadPages(pages) => {
            let mut times = Vec::new();
            for number in pages {
                let sent = Instant::now();
                let page = flock.view::<Listed>().range(page_start(number)..).page(PAGE).await?;
                times.push(sent.elapsed().as_secs_f64() * 1e3);
                ensure!(page.rows.len() == PAGE, "a page is short");
            }
            json!(median(times.into_iter()))
        }
        Order::TimeOtherCalls(span) => json!(p99_ms(|| begun.elapsed() < span, other).await?),
        Order::TimeOtherCallsUntilFilled => {
            let filled = actix::spawn(flock.view::<Listed>().filled());
            let p99 = p99_ms(|| !filled.is_finished(), other).await?;
            filled.await?.map(|()| json!(p99))?
        }
        Order::TimeFill => {
            flock.view::<Listed>().filled().await?;
            json!(begun.elapsed().as_secs_f64())
        }
        Order::Leave => flock.leave().await.map(|_| Value::Null)?,
    })
}
