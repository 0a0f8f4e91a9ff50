//! Kills nests while customers buy, and then compares the seats, the orders and the provider's ledger.

use std::collections::BTreeMap;
use std::io::BufRead as _;
use std::sync::Mutex;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use harness::{Core, Http, Postgres};
use serde_json::{Value, json};
use shop::lists::Revenue;
use shop::order::{Money, OrderRow, Step};
use shop::random_id;
use shop::sandbox::Ledger;
use shop::show::{PROGRAMME, SEATS, Seat};
use uuid::Uuid;

use crate::client::{Client, eventually};
use crate::nests::{ADMIN_KEY, Nests, sandbox};

const BUYERS: usize = 8;
/// Each buyer places this many orders.
const ORDERS: usize = 12;

/// For each order, the steps in which it may end, given the answers that its customer has got.
type Promises = BTreeMap<Uuid, &'static [Step]>;

#[test]
fn seats_match_charges_after_kills_on_postgres() {
    if Postgres::is_installed() {
        let database = Postgres::start().unwrap();
        kill_under_load(Some(database.url()));
    }
}

fn kill_under_load(store: Option<String>) {
    let _core = Core::take();
    let (provider, promises) = (sandbox(), Mutex::new(Promises::new()));
    let nests = Nests::of(3, store, Some(provider.clone()));
    thread::scope(|threads| {
        for buyer in 0..BUYERS {
            let (nests, promises) = (&nests, &promises);
            threads.spawn(move || {
                let client = Client::sign_up(nests, &format!("buyer-{buyer}"));
                for turn in 0..ORDERS {
                    let (order, steps) = buy(nests, &client, buyer, turn);
                    promises.lock().unwrap().insert(order, steps);
                }
            });
        }
        // One nest dies, then another, and then all three.
        for (quarter, count) in [(1, 1), (2, 1), (3, 3)] {
            let done = || promises.lock().unwrap().len();
            eventually(|| (4 * done() >= quarter * BUYERS * ORDERS).then_some(()).context("stuck"));
            nests.kill(count);
            (0..count).for_each(|_| nests.start());
        }
    });
    let promises = promises.into_inner().unwrap();
    let orders = eventually(|| {
        let ledger = provider.ledger().clone();
        audit(&nests, &promises, &ledger)
    });
    let count = |step| orders.values().filter(|order| order.step == step).count();
    let counts = [Step::Paid, Step::Cancelled, Step::SeatsTaken].map(count);
    let refunds = provider.ledger().refunds.len();
    println!("paid, cancelled and refused: {counts:?}; refunds: {refunds}");
    assert!(counts.iter().all(|&count| count >= 3) && refunds > 0, "the load has missed a case");
}

/// Orders a seat in each of two shows. Pairs of buyers want the same seat in the second show.
fn buy(nests: &Nests, client: &Client, buyer: usize, turn: usize) -> (Uuid, &'static [Step]) {
    let own = buyer * ORDERS + turn;
    let contested = if turn.is_multiple_of(3) { buyer / 2 * 2 * ORDERS + turn } else { own };
    assert!(own < usize::from(SEATS));
    let order = client.place(&json!({ (turn % 2).to_string(): [own], "2": [contested] }));
    if client.outcome(order) == Step::SeatsTaken {
        return (order, &[Step::SeatsTaken]);
    }
    let card = ["good", "good", "declined", "slow"][(buyer + turn) % 4];
    client.pay(order, card);
    match card {
        "good" => {
            assert_eq!(client.outcome(order), Step::Paid);
            return (order, &[Step::Paid]);
        }
        // The customer cancels between the charge and its webhook.
        "slow" => eventually(|| {
            let ledger = nests.sandbox.as_ref().unwrap().ledger();
            ledger
                .charges
                .values()
                .find(|charge| charge.order == order)
                .map(drop)
                .context("no charge")
        }),
        _ => {}
    }
    match client.send("DELETE", &format!("orders/{order}"), &Value::Null).0 {
        200 => (order, &[Step::Cancelled]),
        // The webhook was first, or an earlier attempt whose answer was lost.
        409 if card == "slow" => (order, &[Step::Cancelled, Step::Paid]),
        409 => (order, &[Step::Cancelled]),
        status => panic!("cancelling {order}: {status}"),
    }
}

/// Fails while work is under way, and for ever if something was lost or done twice.
fn audit(nests: &Nests, promises: &Promises, ledger: &Ledger) -> Result<BTreeMap<Uuid, OrderRow>> {
    ensure!(ledger.unannounced.is_empty(), "webhooks are under way");
    let admin = Client::with_token(nests, ADMIN_KEY);
    let orders = all_orders(&admin);
    ensure!(orders.keys().eq(promises.keys()), "the list has other orders than were placed");
    let (mut sold, mut net) = (vec![BTreeMap::new(); PROGRAMME.len()], 0);
    for (id, order) in &orders {
        ensure!(promises[id].contains(&order.step), "{id} isn't {:?}: {order:?}", promises[id]);
        net += audit_money(*id, order, ledger).with_context(|| format!("{id}: {order:?}"))?;
        for (&show, seats) in order.seats.iter().filter(|_| order.step == Step::Paid) {
            for &seat in seats {
                ensure!(sold[show].insert(seat, Seat::Sold).is_none(), "{show}/{seat} sold twice");
            }
        }
    }
    for (show, sold) in sold.iter().enumerate() {
        let map = seat_map(nests, show)?;
        ensure!(map == *sold, "show {show} has {map:?}, but {sold:?} were paid");
    }
    let revenue: Revenue =
        serde_json::from_value(admin.expect("GET", "admin/revenue", &Value::Null))?;
    ensure!(revenue.iter().map(|row| row.3).sum::<i64>() == net, "{revenue:?} isn't {net}");
    Ok(orders)
}

/// Returns the cents that the provider has taken for this order, less its refunds.
fn audit_money(id: Uuid, order: &OrderRow, ledger: &Ledger) -> Result<i64> {
    let (mut payments, mut net) = (BTreeMap::new(), 0);
    for (name, charge) in ledger.charges.iter().filter(|(_, charge)| charge.order == id) {
        let refunds = ledger.refunds.iter().filter(|refunded| *refunded == name).count();
        ensure!(refunds <= 1, "{name} was refunded {refunds} times");
        payments.insert(name.clone(), [Money::Kept, Money::Refunded][refunds]);
        net += if refunds == 0 { charge.cents } else { 0 };
    }
    ensure!(payments.len() <= 1 && payments == order.payments, "the provider has {payments:?}");
    let is_paid = order.step == Step::Paid;
    let price: u32 = order.seats.keys().map(|&show| PROGRAMME[show].cents).sum();
    ensure!(net == if is_paid { price } else { 0 }, "the provider has kept {net} cents");
    let mails = ledger.mails.iter().filter(|(_, text)| text.contains(&id.to_string())).count();
    ensure!(mails == usize::from(is_paid), "{mails} mails were sent");
    Ok(net.into())
}

fn all_orders(admin: &Client) -> BTreeMap<Uuid, OrderRow> {
    let (mut orders, mut query) = (BTreeMap::new(), Some(String::new()));
    while let Some(this) = query {
        let (rows, next) = admin.page(&format!("admin/orders{this}"));
        orders.extend(rows.into_iter().map(|row| (row.id, row)));
        query = next.map(|cursor| format!("?after={cursor}"));
    }
    orders
}

fn seat_map(nests: &Nests, show: usize) -> Result<BTreeMap<u8, Seat>> {
    let url = format!("{}/api/shows/{show}/live/{}", nests.url().unwrap(), random_id());
    let line =
        Http::default().get(&url, None)?.into_reader().lines().next().context("no line")??;
    let mut item: Value = serde_json::from_str(line.strip_prefix("data: ").context(line.clone())?)?;
    Ok(serde_json::from_value(item["start"]["snapshot"].take())?)
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: the same scenario on a second store"]
    fn seats_match_charges_after_kills_on_sqlite() {
        kill_under_load(None);
    }
}
