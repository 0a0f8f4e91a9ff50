//! Values that JSON would change or refuse, and types that get no column of their own.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use flock_actix::views::{ViewKey, ViewRow, view};
use serde::{Deserialize, Serialize};

use crate::log::Log;
use crate::migrations::refusal;
use crate::shop::*;
use crate::site::{Site, filled};

pub(crate) static WARNINGS: LazyLock<Log> =
    LazyLock::new(|| Log::of(|line| *line.level() <= tracing::Level::WARN).installed());

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Share(f32);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Part {
    Named { id: u128, share: Option<Share> },
    Pair(i128, f32),
    Map(BTreeMap<u128, (u128, f32)>),
}

#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
struct Numbers {
    #[key]
    ids: Vec<u128>,
    signed: [i128; 3],
    tenth: f32,
    maybe: Option<f32>,
    endless: f32,
    parts: Vec<Part>,
}

const HUGE: u128 = 1 << 64;

#[view("numbers", of = Order)]
fn numbers(_: u32, _: &OrderState) -> Numbers {
    Numbers {
        ids: vec![7, HUGE - 1, HUGE, u128::MAX],
        signed: [-7, 7, i128::MIN],
        tenth: 0.1,
        maybe: Some(19.99),
        endless: f32::INFINITY,
        parts: vec![
            Part::Named { id: HUGE, share: Some(Share(0.1)) },
            Part::Pair(1 << 64, 0.2),
            Part::Map([(HUGE, (HUGE, 0.3))].into()),
        ],
    }
}

on!(sqlite, sqlite3, postgres: numbers_keep_their_digits_in_sql);
async fn numbers_keep_their_digits_in_sql(site: &Site) {
    let nest = site.nest(|nest| nest.view::<Numbers>()).await;
    place(&nest, 1, "ada", 0).await;
    assert_eq!(filled::<Numbers>(&nest).await, [numbers(1, &OrderState::default())]);
    let column =
        |name| site.sql(&format!("SELECT {name} FROM shop_numbers")).unwrap().replace(' ', "");
    assert_eq!(column("ids"), format!(r#"[7,{},"{HUGE}","{}"]"#, u64::MAX, u128::MAX));
    assert_eq!(column("signed"), format!(r#"[-7,7,"{}"]"#, i128::MIN));
    let parts = [
        r#"{"Named":{"id":"H","share":0.1}}"#,
        r#"{"Pair":["H",0.2]}"#,
        r#"{"Map":{"H":["H",0.3]}}"#,
    ];
    assert_eq!(column("parts"), format!("[{}]", parts.join(",").replace('H', &HUGE.to_string())));
    let found =
        "SELECT bird FROM shop_numbers WHERE tenth = 0.1 AND maybe = 19.99 AND endless > 1e300";
    assert_eq!(site.sql(found).unwrap(), "order-1");
}

#[derive(Default, Serialize, Deserialize)]
struct Wrapped(jiff_0_2::Timestamp);

#[derive(Default, ViewRow, Serialize, Deserialize)]
struct Times {
    old: jiff_0_2::Timestamp,
    maybe: Option<jiff_0_2::civil::Date>,
    naive: chrono::NaiveDateTime,
    known: chrono::DateTime<chrono::Utc>,
    list: Vec<jiff_0_2::Timestamp>,
    wrapped: Wrapped,
}

#[view("times", of = Order)]
fn times(_: u32, _: &OrderState) -> Times {
    Times::default()
}

/// The fields that a nest names when it refuses to start.
pub(crate) fn refused_fields(error: &str) -> Vec<&str> {
    error.split("The field `").skip(1).filter_map(|rest| rest.split('`').next()).collect()
}

on!(memory: a_nest_refuses_a_time_that_gets_no_column);
async fn a_nest_refuses_a_time_that_gets_no_column(site: &Site) {
    let error = refusal(site.builder().species::<Order>().view::<Times>()).await;
    assert_eq!(refused_fields(&error), ["old", "maybe", "naive", "wrapped"]);
    assert!(error.contains("times") && error.contains("of jiff 1 (not 0.2)"), "{error}");
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
enum Status {
    #[default]
    Paid,
    Open,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, ViewKey, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Speed {
    #[default]
    NextDay,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
enum Refund {
    #[default]
    None,
    Part(u8),
}

#[derive(Debug, Default, PartialEq, ViewRow, Serialize, Deserialize)]
struct Enums {
    plain: Status,
    maybe: Option<Status>,
    with_fields: Refund,
    list: Vec<Status>,
    #[view_row(as = Speed)]
    key: Speed,
    #[view_row(json)]
    kept: Status,
    #[view_row(text)]
    status: Status,
    #[view_row(text)]
    absent: Option<Status>,
    #[key]
    #[view_row(text)]
    renamed: Speed,
    #[view_row(text)]
    refund: Refund,
}

#[view("enums", of = Order)]
fn enums(_: u32, _: &OrderState) -> Enums {
    Enums { refund: Refund::Part(5), ..Enums::default() }
}

on!(sqlite, postgres: an_enum_is_text_if_it_asks_and_otherwise_json);
async fn an_enum_is_text_if_it_asks_and_otherwise_json(site: &Site) {
    let nest = site.nest(|nest| nest.view::<Enums>()).await;
    place(&nest, 1, "ada", 0).await;
    assert_eq!(filled::<Enums>(&nest).await, [enums(1, &OrderState::default())]);
    let texts = "SELECT status, key, renamed, refund FROM shop_enums
                 WHERE status = 'Paid' AND absent IS NULL";
    assert_eq!(site.sql(texts).unwrap(), r#"Paid|NextDay|next_day|{"Part":5}"#);
    if let Site::Postgres(_) = site {
        let types = "SELECT pg_typeof(plain), pg_typeof(kept), pg_typeof(status) FROM shop_enums";
        assert_eq!(site.sql(types).unwrap(), "jsonb|jsonb|text");
    }
}
