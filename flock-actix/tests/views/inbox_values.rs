//! The values that SQL writes into the arguments of the inbox's rows.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flock_actix::calls::CallError;
use flock_actix::{Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use crate::inbox::INSERT;
use crate::site::{Site, until_reported};
use crate::waiting::wait_until;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Reading {
    Cents(i64),
    Paid(bool),
    At(SystemTime),
    Took(Duration),
    Latitude(f64),
    Bytes(Vec<u8>),
}

#[derive(Hatch)]
struct Meter(Stored<Vec<Reading>>);

#[species("meter", id = u32)]
impl Meter {
    #[message(inbox)]
    fn note(&mut self, reading: Reading) {
        self.0.write().push(reading);
    }

    #[message(inbox)]
    fn locate(&mut self, latitude: Option<f64>) {
        self.0.write().extend(latitude.map(Reading::Latitude));
    }

    fn readings(&self) -> Vec<Reading> {
        self.0.read().clone()
    }
}

async fn meters(site: &Site) -> Flock {
    site.builder().species::<Meter>().local().await.unwrap()
}

/// Inserts one row for each of these expressions, with the store's own name for `json_object`.
fn note(site: &Site, all_args: &[String]) {
    let rows: Vec<_> = all_args.iter().map(|args| format!("('meter-1', 'note', {args})")).collect();
    let sql = format!("{INSERT} VALUES {}", rows.join(", "));
    let is_postgres = matches!(site, Site::Postgres(_));
    site.sql(&if is_postgres { sql.replace("json_object", "json_build_object") } else { sql })
        .unwrap();
}

fn args(variant: &str, value: &str) -> String {
    format!("json_object('reading', json_object('{variant}', {value}))")
}

async fn until_noted(nest: &Flock, expected: &[Reading]) {
    let readings = async || nest.by_id::<Meter>(1).unwrap().readings().await.unwrap();
    wait_until("all rows have arrived, or one fails", async || {
        readings().await.len() >= expected.len() || !nest.health().problems.is_empty()
    })
    .await;
    assert_eq!(readings().await, expected, "{:?}", nest.health().problems);
}

on!(sqlite, sqlite3, postgres: ordinary_values_arrive_unchanged);
async fn ordinary_values_arrive_unchanged(site: &Site) {
    let nest = meters(site).await;
    let at = Reading::At(UNIX_EPOCH + Duration::from_secs(1_700_000_000));
    let mut cases = vec![
        (args("Cents", "CAST(5.00 AS numeric(10, 2)) * 100.0"), Reading::Cents(500)),
        (args("Cents", "'9007199254740993'"), Reading::Cents(9_007_199_254_740_993)),
        (args("Cents", "CAST(round(4.996 * 100) AS bigint)"), Reading::Cents(500)),
        (args("Paid", "1 < 2"), Reading::Paid(true)),
        (args("Took", "'01:30:00'"), Reading::Took(Duration::from_secs(5400))),
    ];
    let twice = r#"'{"reading": {"Cents": 7}}'"#;
    match site {
        Site::Postgres(_) => cases.extend([
            (format!("to_json({twice}::text)"), Reading::Cents(7)),
            (args("At", "to_timestamp(1700000000)"), at.clone()),
            (args("At", "to_timestamp(1700000000)::text"), at.clone()),
            (args("At", "timestamp '2023-11-14 22:13:20' AT TIME ZONE 'UTC'"), at),
            (args("Took", "interval '1 day 1 s'"), Reading::Took(Duration::from_secs(86_401))),
            (args("Took", "make_interval(secs => 0.5)"), Reading::Took(Duration::from_millis(500))),
            (args("Bytes", "decode('01ff', 'hex')"), Reading::Bytes(vec![1, 255])),
            (args("Latitude", "'Infinity'::float8"), Reading::Latitude(f64::INFINITY)),
        ]),
        _ => cases.extend([
            (format!("json_quote({twice})"), Reading::Cents(7)),
            (r#"json_object('reading', '{"Cents": 8}')"#.into(), Reading::Cents(8)),
            (args("At", "datetime(1700000000, 'unixepoch') || 'Z'"), at),
        ]),
    }
    let (all_args, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    note(site, &all_args);
    until_noted(&nest, &expected).await;
}

on!(sqlite, postgres: floats_arrive_exactly);
async fn floats_arrive_exactly(site: &Site) {
    let nest = meters(site).await;
    let floats = (1..=100).map(|number| f64::from(number).sqrt() * 7.3);
    let in_sql = |float| match site {
        Site::Postgres(_) => format!("{float}::float8"),
        _ => format!("printf('%!.17g', {float:?})"),
    };
    note(site, &floats.clone().map(|float| args("Latitude", &in_sql(float))).collect::<Vec<_>>());
    until_noted(&nest, &floats.map(Reading::Latitude).collect::<Vec<_>>()).await;
}

on!(sqlite, postgres: a_value_that_is_unclear_names_its_argument_and_the_cast);
async fn a_value_that_is_unclear_names_its_argument_and_the_cast(site: &Site) {
    let nest = meters(site).await;
    note(site, &[args("At", "'2023-11-14 22:13:20'")]);
    until_reported(&nest, &["`reading.At`", "AT TIME ZONE", "|| 'Z'` in SQLite"]).await;
}

on!(memory: a_typed_call_becomes_no_row_if_json_would_change_its_float);
async fn a_typed_call_becomes_no_row_if_json_would_change_its_float(site: &Site) {
    let nest = meters(site).await;
    let row = |latitude| nest.by_id::<Meter>(1).unwrap().locate(latitude).into_inbox_row();
    assert_eq!(row(None).unwrap().args, r#"{"latitude":null}"#);
    assert!(matches!(row(Some(f64::NAN)), Err(CallError::NotEncodable(_))));
}
