//! Views, their keys and their queries. `till` has the options of `#[view]`.

use std::cmp::Reverse;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use flock_actix::store::StoreError;
use flock_actix::views::{
    AsKey, Cursor, KeyRange, NextKey, Page, Query, View, ViewError, ViewKey, ViewRow, view,
};
use flock_actix::{BirdName, Flock};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::till::{Cents, Line, Till, Total};
use crate::gives;

#[derive(PartialEq, Eq, PartialOrd, Ord, ViewKey)]
enum Stage {
    Open,
    Paid(u8),
    Sent { by: String },
}

#[derive(PartialEq, Eq, PartialOrd, Ord, ViewKey)]
struct Seat {
    row: char,
    number: u8,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ByHand;

impl ViewKey for ByHand {
    fn write_key(&self, _: &mut Vec<u8>) {}
}

implement!(bool, u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize, char, String, BirdName,
    Duration, SystemTime, Option<u8>, Reverse<u8>, Vec<u8>, [u8; 2], (u8,), (u8, u8), (u8, u8, u8),
    (u8, u8, u8, u8), (u8, u8, u8, u8, u8), (u8, u8, u8, u8, u8, u8), Stage, Seat => ViewKey);
#[cfg(feature = "key-types")]
implement!(uuid::Uuid, chrono::DateTime<chrono::Utc>, chrono::DateTime<chrono::FixedOffset>,
    chrono::NaiveDate, jiff::Timestamp, jiff::ZonedDateTime, jiff::civil::Date, time::OffsetDateTime,
    time::UtcDateTime, time::Date => ViewKey);
implement!(String, &String, &str => AsKey<String>);
implement!(std::ops::Range<u8>, std::ops::RangeFull => KeyRange<u8>);
implement!(<Line as ViewRow>::Key => NextKey<Key = String, Rest = (u64, ())>);
implement!(Cursor => Clone, Debug, Display, Eq, FromStr, Into<String>, TryFrom<String>, Serialize,
    DeserializeOwned, Send, Sync);
implement!(Page<u8> => Clone, Debug, Eq, Serialize, Send, Sync);
implement!(Query<Line> => Clone, Debug, Send, Sync);
implement!(ViewError => Clone, Eq, Error, Send, Sync);

#[derive(ViewRow, Serialize, Deserialize)]
struct InList {
    #[key]
    number: u64,
}

#[view("in_list", of = Till)]
fn in_list(_: BirdName, total: &Cents) -> Vec<InList> {
    vec![InList { number: total.0 }]
}

#[derive(ViewRow, Serialize, Deserialize)]
struct InIterator {
    #[key]
    number: u64,
}

#[view("in_iterator", of = Till)]
fn in_iterator(_: u64, total: &Cents) -> impl Iterator<Item = InIterator> {
    (0..total.0).map(|number| InIterator { number })
}

fn queries(flock: &Flock, Page { rows, next, missing, .. }: Page<Line>, cursor: Cursor) {
    let _: &'static str = <Total as View>::NAME;
    let _: (Vec<Line>, &Option<Cursor>, u64) = (rows, &next, missing);
    let all = || -> Query<Line> { flock.view::<Line>() };
    let _: [Query<Line, ()>; 3] =
        [all().key("a").key(1), all().key("a").range(1..=2), all().starts_with("a")];
    let _: Query<Line> = all().rev().partial().after(next).after(cursor);
    gives::<Result<Page<Line>, ViewError>>(all().page(1_usize));
    gives::<Result<Vec<Line>, ViewError>>(all().all());
    gives::<Result<u64, ViewError>>(all().count());
    gives::<Result<(), ViewError>>(all().filled());
}

const fn at_compile_time(query: Query<Line>) -> Query<Line> {
    query.rev().partial()
}

fn errors(error: ViewError, store: StoreError) {
    let _ = [
        ViewError::Unknown("lines"),
        ViewError::BadCursor,
        ViewError::TooManyRows("lines"),
        ViewError::NoStore,
        ViewError::Store(store),
        ViewError::Closed,
    ];
    match error {
        ViewError::Incomplete { view, missing, .. } => {
            let _: (&'static str, u64) = (view, missing);
        }
        ViewError::UnreadableRow { view, bird, why, .. } => {
            let _: (&'static str, BirdName, String) = (view, bird, why);
        }
        _ => {}
    }
}
