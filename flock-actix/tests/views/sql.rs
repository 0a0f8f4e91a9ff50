//! Views through SQL: that of `psql`, `sqlite3` and the SQLite library.

use std::time::{Duration, SystemTime};

use flock_actix::views::{ViewKey, ViewRow, view};
use serde::{Deserialize, Serialize};

use crate::shop::*;
use crate::site::{Site, filled, missing, until_reported};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, ViewKey, Serialize, Deserialize)]
pub(crate) enum Stage {
    Paid,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, ViewKey, Serialize, Deserialize)]
struct Seat(u16);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Note {
    text: String,
}

#[derive(Debug, ViewRow, Serialize, Deserialize)]
pub(crate) struct Everything {
    #[key]
    r#select: bool,
    #[key]
    least: i64,
    odd: u64,
    greatest: u128,
    half: f32,
    nan: f64,
    endless: Option<f64>,
    #[key]
    text: String,
    #[key]
    stage: Stage,
    seat: Seat,
    #[key]
    nothing: Option<i32>,
    #[key]
    uuid: uuid::Uuid,
    #[key]
    at: SystemTime,
    never: SystemTime,
    #[key]
    day: chrono::NaiveDate,
    note: Option<Note>,
}

#[view("everything", of = Order)]
pub(crate) fn everything(_: u32, order: &OrderState) -> Everything {
    Everything {
        select: true,
        least: i64::MIN,
        odd: (1 << 53) + 1,
        greatest: u128::MAX,
        half: 0.5,
        nan: f64::NAN,
        endless: Some(f64::NEG_INFINITY),
        text: order.customer.clone(),
        stage: Stage::Paid,
        seat: Seat(12),
        nothing: None,
        uuid: uuid::Uuid::from_u128(0xabc),
        at: SystemTime::UNIX_EPOCH + Duration::new(1_772_409_599, 999_999_999),
        never: SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 60),
        day: chrono::NaiveDate::from_ymd_opt(1969, 7, 20).unwrap(),
        note: Some(Note { text: "a\0".into() }),
    }
}

on!(sqlite, sqlite3, postgres: each_field_is_a_column_of_its_type);
async fn each_field_is_a_column_of_its_type(site: &Site) {
    const TEXT: &str = "'); DROP TABLE flock_birds; --\"\\u0000\0鳥🐦";
    let nest = site.nest(|nest| nest.view::<Everything>()).await;
    place(&nest, 1, TEXT, 0).await;
    let state = OrderState { customer: TEXT.into(), ..OrderState::default() };
    assert_eq!(
        format!("{:?}", filled::<Everything>(&nest).await),
        format!("{:?}", [everything(1, &state)])
    );

    let (text, greatest) = (TEXT.replace('\0', "\u{fffd}"), u128::MAX.to_string());
    let both = |column, value: &str, [postgres, sqlite]: [&str; 2]| {
        (column, format!("{postgres}|{value}"), format!("{sqlite}|{value}"))
    };
    let each =
        |column, postgres: &str, sqlite: &str| (column, postgres.to_owned(), sqlite.to_owned());
    for (column, postgres, sqlite) in [
        both("bird", "order-1", ["text", "text"]),
        each("select", "boolean|t", "integer|1"),
        both("least", "-9223372036854775808", ["bigint", "integer"]),
        both("odd", "9007199254740993", ["numeric", "integer"]),
        both("greatest", &greatest, ["numeric", "text"]),
        both("half", "0.5", ["double precision", "real"]),
        each("nan", "double precision|NaN", "null|"),
        each("endless", "double precision|-Infinity", "real|-Inf"),
        both("text", &text, ["text", "text"]),
        both("stage", "Paid", ["text", "text"]),
        both("seat", "12", ["bigint", "integer"]),
        both("nothing", "", ["bigint", "null"]),
        both("uuid", "00000000-0000-0000-0000-000000000abc", ["uuid", "text"]),
        each(
            "at",
            "timestamp with time zone|2026-03-01 23:59:59.999999+00",
            "text|2026-03-01 23:59:59.999",
        ),
        each(
            "never",
            "timestamp with time zone|9999-12-31 23:59:59.999999+00",
            "text|9999-12-31 23:59:59.999",
        ),
        both("day", "1969-07-20", ["date", "text"]),
        each("note", "jsonb|{\"text\": \"a\u{fffd}\"}", "text|{\"text\":\"a\u{fffd}\"}"),
    ] {
        let (type_of, expected) =
            if let Site::Sqlite(..) = site { ("typeof", sqlite) } else { ("pg_typeof", postgres) };
        assert_eq!(
            site.sql(&format!("SELECT {type_of}(\"{column}\"), \"{column}\" FROM shop_everything")),
            Ok(expected)
        );
    }
    assert_eq!(
        site.sql("SELECT date(at) AS d, sum(seat) FROM shop_everything GROUP BY d").unwrap(),
        "2026-03-01|12"
    );
}

on!(sqlite, sqlite3, postgres: sql_fails_while_birds_are_missing_unless_it_accepts_a_part);
async fn sql_fails_while_birds_are_missing_unless_it_accepts_a_part(site: &Site) {
    let nest = site.nest(all_views).await;
    place_all(&nest, 1..4).await;
    site.sql(
        "CREATE TABLE people (name text, city text); INSERT INTO people VALUES ('ada', 'London')",
    )
    .unwrap();
    let report = |view| {
        site.sql(&format!(
            "SELECT city, sum(cents) FROM people LEFT JOIN {view} ON name = customer GROUP BY city"
        ))
    };
    assert_eq!(report("shop_orders").unwrap(), "London|6");
    nest.leave().await.unwrap();

    // As a build that knows nothing of views would write.
    site.sql("UPDATE flock_birds SET stamp = 1, status = CASE name WHEN 'order-3' THEN 'deleted' ELSE status END").unwrap();
    for failed in [
        report("shop_orders"),
        site.sql("SELECT count(*) FROM shop_lines"),
        site.sql("SELECT * FROM shop_orders WHERE cents = 77"),
        site.sql("SELECT * FROM people LEFT JOIN shop_tags ON name = tag"),
        site.sql(
            "SELECT * FROM people WHERE NOT EXISTS (SELECT 1 FROM shop_tags WHERE tag = name)",
        ),
    ] {
        assert!(
            failed.as_ref().is_err_and(|error| error.contains("is incomplete; missing birds: 2")),
            "{failed:?}"
        );
    }
    assert_eq!(report("shop_orders_partial").unwrap(), "London|3");
    assert_eq!(
        site.sql("SELECT * FROM flock_view_status WHERE name = 'orders'").unwrap(),
        "shop|orders|2"
    );
}

on!(sqlite, sqlite3, postgres: a_view_of_the_application_is_never_replaced);
async fn a_view_of_the_application_is_never_replaced(site: &Site) {
    site.sql("CREATE VIEW shop_orders AS SELECT 'mine' AS bird").unwrap();
    let nest = site.nest(all_views).await;
    place(&nest, 1, "ada", 5).await;
    until_reported(&nest, &["shop_orders is the name of another"]).await;
    assert_eq!(
        (ids(&filled(&nest).await), site.sql("SELECT * FROM shop_orders")),
        (vec![1], Ok("mine".into()))
    );
    site.sql("DROP VIEW shop_orders").unwrap();
    site.until_sql("SELECT bird FROM shop_orders", "order-1").await;
}

on!(sqlite, sqlite3: a_trigger_of_the_application_keeps_running);
async fn a_trigger_of_the_application_keeps_running(site: &Site) {
    let nest = site.nest(all_views).await;
    place(&nest, 1, "ada", 5).await;
    site.sql("CREATE TABLE audit (name); CREATE TRIGGER log AFTER INSERT ON flock_birds BEGIN INSERT INTO audit VALUES (NEW.name); END").unwrap();
    place(&nest, 2, "ada", 5).await;
    assert_eq!(
        (missing::<Line>(&nest).await, site.sql("SELECT * FROM audit")),
        (0, Ok("order-2".into()))
    );
}

on!(sqlite: commits_run_none_of_flocks_own_triggers_and_still_remove_copies);
async fn commits_run_none_of_flocks_own_triggers_and_still_remove_copies(site: &Site) {
    let nest = site.nest(all_views).await;
    place_all(&nest, 1..3).await;
    site.sql(
        "CREATE TABLE runs (name); DROP TRIGGER flock_view_update;
         CREATE TRIGGER flock_view_update AFTER UPDATE ON flock_birds BEGIN INSERT INTO runs VALUES (NEW.name); END;
         INSERT INTO flock_receipts SELECT flock, name, CAST('copy' AS BLOB), 1 << 62, x'' FROM flock_birds",
    )
    .unwrap();
    place(&nest, 1, "bob", 5).await;
    order(&nest, 2).cancel().await.unwrap();
    assert_eq!(site.sql("SELECT count(*) FROM runs").unwrap(), "0");
    let copies = "SELECT name FROM flock_receipts WHERE key = CAST('copy' AS BLOB)";
    assert_eq!(site.sql(copies).unwrap(), "order-1");

    // A new trigger of the application runs without waiting for the next commit of a bird.
    site.sql("CREATE TRIGGER log AFTER DELETE ON flock_nests BEGIN INSERT INTO runs VALUES ('left'); END").unwrap();
    nest.leave().await.unwrap();
    assert_eq!(site.sql("SELECT * FROM runs").unwrap(), "left");
}

on!(sqlite, sqlite3, postgres: a_bird_that_is_deleted_by_hand_leaves_no_rows);
async fn a_bird_that_is_deleted_by_hand_leaves_no_rows(site: &Site) {
    let nest = site.nest(all_views).await;
    place_all(&nest, 1..3).await;
    nest.leave().await.unwrap();
    site.sql("DELETE FROM flock_birds WHERE name = 'order-1'").unwrap();
    assert_eq!(site.sql("SELECT bird FROM shop_orders").unwrap(), "order-2");
    if let Site::Postgres(_) = site {
        site.sql("ALTER SCHEMA public RENAME TO old; TRUNCATE old.flock_birds").unwrap();
        assert_eq!(site.sql("SELECT count(*) FROM old.shop_orders").unwrap(), "0");
    }
}
