//! The rows of a state, of maps and of a log, in Rust and in SQL.

use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::site::{Site, filled};
use crate::tables::{as_json, nest};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Status {
    #[default]
    Open,
}

#[derive(Default, Serialize, Deserialize, Table)]
#[table("orders", of = Order, index(customer))]
#[table(list(ByCustomer = (customer, cents)))]
#[table(list(OrdersByCents = cents))]
struct OrderState {
    cents: i64,
    customer: String,
    note: String,
    #[table(text)]
    status: Status,
    #[table(skip)]
    card: String,
}

#[derive(Serialize, Deserialize, Table)]
#[table("lines", of = Order, map)]
#[table("gifts", of = Order, map = "gifts", row = Gift, id = of_order, key = id, order_by(units))]
#[table("history", of = Order, log = "history", row = Step, position = step)]
struct Line {
    units: u32,
}

type Lines = StoredMap<String, Line>;

#[derive(Hatch)]
struct Order {
    #[hatch(id)]
    _id: u32,
    _clock: Clock,
    #[hatch(map = "gifts")]
    gifts: StoredMap<u8, Line>,
    lines: Lines,
    #[hatch(log = "history")]
    history: StoredLog<Line>,
    state: Stored<Option<OrderState>>,
}

#[species("order", id = u32)]
impl Order {
    fn set(&mut self, state: Option<OrderState>) {
        *self.state.write() = state;
    }

    fn add(&mut self, item: String, units: u32) {
        self.lines.insert(item, Line { units });
        self.history.push(Line { units });
    }

    fn remove(&mut self, item: String) {
        self.lines.remove(&item);
    }

    fn give(&mut self, gift: u8, units: u32) {
        self.gifts.insert(gift, Line { units });
    }
}

fn order(nest: &Flock, id: u32) -> BirdRef<Order> {
    nest.by_id(id).unwrap()
}

async fn place(nest: &Flock, id: u32, customer: &str, cents: i64) {
    let card = "4242".into();
    let state = OrderState { customer: customer.into(), cents, card, ..OrderState::default() };
    order(nest, id).set(Some(state)).await.unwrap();
}

#[simulated::test]
async fn a_table_is_sorted_by_id_and_each_list_by_its_columns() {
    let flock = TestFlock::with(2, |nest| nest.species::<Order>()).await;
    for (id, customer, cents) in [(10, "ada", 5), (9, "ada", 7), (2, "bob", 6), (1, "ada", 3)] {
        place(flock.nest(0), id, customer, cents).await;
    }
    let nest = flock.nest(1);
    assert!(filled::<OrderStateRow>(nest).await.iter().map(|row| row.id).eq([1, 2, 9, 10]));
    assert!(filled::<OrdersByCents>(nest).await.iter().map(|row| row.id).eq([1, 10, 2, 9]));

    let of_ada = nest.view::<ByCustomer>().key("ada").rev();
    let first = of_ada.clone().page(2).await.unwrap();
    assert!(first.rows.iter().map(|row| row.id).eq([9, 10]));
    let rest = of_ada.after(first.next).all().await.unwrap();
    let flat = json!([{"id": 1, "cents": 3, "customer": "ada", "note": "", "status": "Open"}]);
    assert_eq!(json!(rest), flat);
}

on!(sqlite, postgres: sql_has_the_id_and_the_fields_of_each_state_that_is_some);
async fn sql_has_the_id_and_the_fields_of_each_state_that_is_some(site: &Site) {
    let nest = nest::<Order>(site).await;
    place(&nest, 1, "ada", 5).await;
    place(&nest, 2, "bob", 6).await;
    order(&nest, 2).set(None).await.unwrap();
    site.until_sql("SELECT * FROM shop_orders", "order-1|1|5|ada||Open").await;
    let of_lists = "SELECT id FROM shop_orders_by_customer JOIN shop_orders_by_cents USING (id)";
    site.until_sql(of_lists, "1").await;
    let names = match site {
        Site::Postgres(_) => "pg_indexes WHERE indexname",
        _ => "sqlite_schema WHERE name",
    };
    let indexes = format!("SELECT count(*) FROM {names} LIKE 'flock_view_rows_by_customer%'");
    site.until_sql(&indexes, "1").await;
}

on!(sqlite, postgres: entries_have_their_keys_and_items_their_positions);
async fn entries_have_their_keys_and_items_their_positions(site: &Site) {
    let nest = nest::<Order>(site).await;
    let bird = order(&nest, 7);
    bird.add("tea".into(), 2).await.unwrap();
    bird.add("jam".into(), 3).await.unwrap();
    bird.remove("tea".into()).await.unwrap();
    assert_eq!(filled::<LineRow>(&nest).await, [LineRow { id: 7, key: "jam".into(), units: 3 }]);
    assert_eq!(nest.view::<LineRow>().key(7).key("jam").count().await, Ok(1));
    site.until_sql("SELECT id, step, units FROM shop_history ORDER BY step", "7|0|2\n7|1|3").await;
}

on!(sqlite: a_table_with_its_own_order_stores_each_row_once);
async fn a_table_with_its_own_order_stores_each_row_once(site: &Site) {
    let nest = nest::<Order>(site).await;
    order(&nest, 7).give(1, 9).await.unwrap();
    order(&nest, 7).give(2, 4).await.unwrap();
    let gifts = json!([{"of_order": 7, "id": 2, "units": 4}, {"of_order": 7, "id": 1, "units": 9}]);
    assert_eq!(as_json::<Gift>(&nest).await, gifts);
    assert_eq!(site.sql("SELECT count(*) FROM flock_view_rows").unwrap(), "2");
}

on!(memory: a_nest_without_the_species_queries_a_list);
async fn a_nest_without_the_species_queries_a_list(site: &Site) {
    let back = nest::<Order>(site).await;
    place(&back, 1, "ada", 5).await;
    let front = site.builder().local().await.unwrap();
    assert_eq!(filled::<ByCustomer>(&front).await.len(), 1);
}

on!(memory: a_row_that_is_too_large_undoes_its_turn_and_names_the_field_to_skip);
async fn a_row_that_is_too_large_undoes_its_turn_and_names_the_field_to_skip(site: &Site) {
    let nest = nest::<Order>(site).await;
    let large = "x".repeat(9000);
    let skipped = OrderState { cents: 1, card: large.clone(), ..OrderState::default() };
    order(&nest, 1).set(Some(skipped)).await.unwrap();

    let shown = OrderState { cents: 2, note: large, ..OrderState::default() };
    let error = order(&nest, 1).set(Some(shown)).await.unwrap_err().to_string();
    assert!(error.contains("`note`") && error.contains("`#[table(skip)]`"), "{error}");
    assert_eq!(filled::<OrderStateRow>(&nest).await[0].cents, 1);
}

on!(memory: equal_rows_of_a_list_are_sorted_by_id);
async fn equal_rows_of_a_list_are_sorted_by_id(site: &Site) {
    let nest = nest::<Order>(site).await;
    for id in 0..12 {
        place(&nest, id, "ada", 5).await;
    }
    assert!(filled::<ByCustomer>(&nest).await.iter().map(|row| row.id).eq(0..12));
}
