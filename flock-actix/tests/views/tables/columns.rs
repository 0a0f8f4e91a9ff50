//! Fields that SQL would misread: the refusal of each, and the column that its remedy gives.

use std::fmt;
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flock_actix::prelude::*;
use flock_actix::views::{Table, ViewKey, ViewRow, view};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::migrations::refusal;
use crate::site::{Site, filled};
use crate::tables::columns::chosen::ItemCalls as _;
use crate::tables::columns::kept::ItemCalls as _;
use crate::tables::nest;
use crate::values::refused_fields;

/// Has the serde traits of `rust_decimal` and `bigdecimal`: it writes a text, and asks for any value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Decimal(String);

impl<'de> Deserialize<'de> for Decimal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Digits)
    }
}

struct Digits;

impl Visitor<'_> for Digits {
    type Value = Decimal;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("digits")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Decimal, E> {
        text.parse::<f64>().map(|_| Decimal(text.into())).map_err(E::custom)
    }
}

/// Writes a list as one text.
mod joined {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(words: &[String], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&words.join(" "))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<String>, D::Error> {
        Ok(String::deserialize(from)?.split_whitespace().map(String::from).collect())
    }
}

#[derive(Serialize, Deserialize)]
struct Wrapped<T>(T);

#[derive(Serialize, Deserialize)]
struct Chain(Option<Box<Chain>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, ViewKey, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Speed {
    #[serde(alias = "NextDay")]
    NextDay,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, ViewKey, Serialize, Deserialize)]
enum Size {
    #[serde(alias = "big")]
    Large,
}

/// A build of the species `item`, from the choices for its id, its map's key and its fields.
macro_rules! build {
    ($build:ident, [$($options:tt)*], [$($of_offers:tt)*],
        price($($price:tt)*) rebate($($rebate:tt)*) cents($($cents:tt)*) stock($($stock:tt)*)
        weight($($weight:tt)*) is_new($($is_new:tt)*) title($($title:tt)*) maker($($maker:tt)*)
        listed($($listed:tt)*) tags($($tags:tt)*) speed($($speed:tt)*)) => {
        #[allow(dead_code, reason = "not every build is called")]
        mod $build {
            use super::*;

            #[derive(Serialize, Deserialize, Table)]
            #[table("items", of = Item, order_by(), $($options)*)]
            pub(super) struct State {
                #[table($($price)*)] price: Decimal,
                #[table($($rebate)*)] rebate: Option<Decimal>,
                #[table($($cents)*)] cents: Option<Wrapped<i64>>,
                #[table($($stock)*)] stock: NonZeroU32,
                #[table($($weight)*)] weight: Wrapped<f32>,
                #[table($($is_new)*)] is_new: Wrapped<bool>,
                #[table($($title)*)] title: Box<str>,
                #[table($($maker)*)] maker: Wrapped<Uuid>,
                #[table($($listed)*)] listed: Wrapped<SystemTime>,
                #[table($($tags)*)] #[serde(with = "joined")] tags: Vec<String>,
                #[table($($speed)*)] speed: Speed,
                size: Size,
                any: serde_json::Value,
                chain: Chain,
                prices: Vec<Decimal>,
            }

            #[derive(Serialize, Deserialize, Table)]
            #[table("offers", of = Item, map, order_by(), $($options)*)]
            #[table($($of_offers)*)]
            pub(super) struct Offer {
                pub(super) units: u32,
            }

            #[derive(Hatch)]
            pub(super) struct Item(Stored<Option<State>>, StoredMap<Decimal, Offer>);

            #[species("item", id = NonZeroU32)]
            impl Item {
                pub(super) fn offer(&mut self, price: String, stock: u32) {
                    self.1.insert(Decimal(price.chars().take(9).collect()), Offer { units: stock });
                    *self.0.write() = Some(State {
                        price: Decimal(price),
                        rebate: None,
                        cents: (stock > 9).then_some(Wrapped(stock.into())),
                        stock: NonZeroU32::new(stock).unwrap(),
                        weight: Wrapped(0.1),
                        is_new: Wrapped(true),
                        title: "tea".into(),
                        maker: Wrapped(Uuid::from_u128(0xabc)),
                        listed: Wrapped(UNIX_EPOCH + Duration::from_secs(86_400)),
                        tags: vec!["hot".into(), "green".into()],
                        speed: Speed::NextDay,
                        size: Size::Large,
                        any: 1.into(),
                        chain: Chain(None),
                        prices: Vec::new(),
                    });
                }
            }
        }
    };
}

build!(unchosen, [], [],
    price() rebate() cents() stock() weight() is_new() title() maker() listed() tags() speed());
build!(unchosen_key, [id(text)], [],
    price(json) rebate(json) cents() stock() weight() is_new() title(json) maker(json)
    listed(json) tags(json) speed(as = Speed));
build!(kept, [id(text)], [key(text)],
    price(json) rebate(json) cents() stock() weight() is_new() title(json) maker(json)
    listed(json) tags(json) speed(as = Speed));
build!(chosen, [id(as = u32)], [key(decimal)],
    price(decimal) rebate(decimal) cents(as = i64) stock(as = u32) weight(as = f32) is_new(as = bool)
    title(text) maker(as = Uuid) listed(as = SystemTime) tags(text) speed(text));

async fn offer(nest: &Flock, id: u32, price: &str) -> Result<(), CallError> {
    let item = nest.by_id::<chosen::Item>(NonZeroU32::new(id).unwrap()).unwrap();
    item.offer(price.into(), id).await
}

on!(memory: a_nest_refuses_each_field_that_sql_would_misread_and_names_its_remedy);
async fn a_nest_refuses_each_field_that_sql_would_misread_and_names_its_remedy(site: &Site) {
    let error = refusal(site.builder().species::<unchosen::Item>()).await;
    let expected = [
        ("id", "`id(as = u32)`"),
        ("price", "`#[table(decimal)]`"),
        ("rebate", "`#[table(decimal)]`"),
        ("title", "`#[table(text)]`"),
        ("maker", "`as = Type` if it wraps a time or a UUID"),
        ("listed", "`#[table(as = SystemTime)]`"),
        ("tags", "`#[table(text)]`"),
        ("speed", "has \"NextDay\" in SQL where serde writes \"next_day\""),
    ];
    assert_eq!(refused_fields(&error), expected.map(|(field, _)| field));
    for (complaint, (_, remedy)) in error.split("The field ").skip(1).zip(expected) {
        assert!(complaint.contains(remedy), "{complaint}");
    }
    let error = refusal(site.builder().species::<unchosen_key::Item>()).await;
    assert!(error.contains("offers") && error.contains("`key(decimal)`"), "{error}");
    assert!(site.builder().species::<unchosen::Item>().check().await.is_err());
}

on!(sqlite, postgres: a_table_can_keep_the_columns_and_rows_that_it_had_without_a_choice);
async fn a_table_can_keep_the_columns_and_rows_that_it_had_without_a_choice(site: &Site) {
    // A query needs no nest with the table, and finds the rows only if both builds have the same id.
    let old = nest::<kept::Item>(site).await;
    old.by_id::<kept::Item>(NonZeroU32::MIN).unwrap().offer("9.99".into(), 1).await.unwrap();
    assert_eq!(filled::<unchosen::StateRow>(&old).await.len(), 1);
    assert_eq!(filled::<unchosen::OfferRow>(&old).await.len(), 1);
    old.leave().await.unwrap();
    let columns = "SELECT id, price, title, speed FROM shop_items";
    let as_released = if let Site::Postgres(_) = site {
        r#"1|"9.99"|"tea"|NextDay"#
    } else {
        "1|9.99|tea|NextDay"
    };
    assert_eq!(site.sql(columns).unwrap(), as_released);

    let new = nest::<chosen::Item>(site).await;
    site.until_sql(columns, "1|9.99|tea|next_day").await;
    new.leave().await.unwrap();
    let _rolled_back = nest::<kept::Item>(site).await;
    site.until_sql(columns, as_released).await;
}

on!(sqlite, sqlite3, postgres: a_chosen_column_compares_as_its_values_do);
async fn a_chosen_column_compares_as_its_values_do(site: &Site) {
    let nest = nest::<chosen::Item>(site).await;
    for (id, price) in [(9, "9.99"), (10, "25.00"), (11, "120.50"), (12, "-1E+30")] {
        offer(&nest, id, price).await.unwrap();
    }
    filled::<chosen::StateRow>(&nest).await;
    let ids =
        |tail: &str| site.sql(&format!("SELECT id FROM shop_{tail}")).unwrap().replace('\n', " ");
    assert_eq!(ids("items ORDER BY price"), "12 9 10 11");
    assert_eq!(ids("offers ORDER BY key"), "12 9 10 11");
    assert_eq!(ids("items ORDER BY id"), "9 10 11 12");
    assert_eq!(ids("items WHERE price > '100'"), "11");
    assert_eq!(ids("items WHERE price > 100"), "11");
    assert_eq!(ids("items WHERE price = '25.0' AND price / 2 = 12.5"), "10");
    assert_eq!(ids("items WHERE cents IS NULL AND rebate IS NULL"), "9");
    assert_eq!(ids("items WHERE stock > '11' AND cents + 1 = 13"), "12");
    let others = "items WHERE stock = 9 AND weight = 0.1 AND is_new AND title = 'tea'
                  AND maker = '00000000-0000-0000-0000-000000000abc' AND date(listed) = '1970-01-02'
                  AND tags = 'hot green' AND speed = 'next_day'";
    assert_eq!(ids(others), "9");
    let stored =
        "SELECT DISTINCT columns ->> 'price:dec' FROM flock_view_rows WHERE name = 'item-10'
                  AND columns ->> 'price:dec' IS NOT NULL";
    assert_eq!(site.sql(stored).unwrap(), "25.00");
    if let Site::Postgres(_) = site {
        assert_eq!(
            site.sql("SELECT sum(price) FROM shop_items WHERE price > 0").unwrap(),
            "155.49"
        );
        let types =
            "SELECT DISTINCT pg_typeof(price), pg_typeof(stock), pg_typeof(maker) FROM shop_items";
        assert_eq!(site.sql(types).unwrap(), "numeric|bigint|uuid");
    }
}

on!(sqlite, postgres: a_value_that_sql_could_not_read_as_a_decimal_undoes_its_turn);
async fn a_value_that_sql_could_not_read_as_a_decimal_undoes_its_turn(site: &Site) {
    let nest = nest::<chosen::Item>(site).await;
    let longest = format!("-.{}e-1000", "9".repeat(1000));
    for (id, price) in (1..).zip([&longest, "+5.", "1e1000"]) {
        offer(&nest, id, price).await.unwrap();
    }
    for price in ["NaN", "inf", "1e-99999", "1e1001", &"9".repeat(1001)] {
        let error = offer(&nest, 1, price).await.unwrap_err().to_string();
        assert!(error.contains("price") && error.contains("`decimal` needs"), "{error}");
    }
    site.until_sql("SELECT count(price) FROM shop_items", "3").await;
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Stock {
    #[view_row(as = u8)]
    units: Wrapped<u32>,
    #[view_row(decimal)]
    half: f64,
}

#[view("stocks", of = chosen::Item, index(units))]
fn stocks(_: NonZeroU32, _: &Decimal, offer: &chosen::Offer) -> Stock {
    Stock { units: Wrapped(offer.units), half: f64::from(offer.units) / 2.0 }
}

on!(sqlite, postgres: a_view_chooses_its_columns_and_fails_for_a_value_beyond_them);
async fn a_view_chooses_its_columns_and_fails_for_a_value_beyond_them(site: &Site) {
    let nest = site.builder().species::<chosen::Item>().view::<Stock>().local().await.unwrap();
    offer(&nest, 255, "1").await.unwrap();
    let error = offer(&nest, 256, "1").await.unwrap_err().to_string();
    assert!(error.contains("units") && error.contains("after `as`"), "{error}");
    site.until_sql("SELECT units + 1, half FROM shop_stocks", "256|127.5").await;
}
