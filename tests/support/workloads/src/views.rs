//! The views of clerks and tenants, and how a nest queries them.

use flock_actix::birds::BirdName;
use flock_actix::views::{View, ViewError, ViewRow, view};
use flock_actix::{Builder, Flock};
use serde::{Deserialize, Serialize};

use crate::clerks::{Clerk, State};
use crate::queries::{Found, LAST_TURNS, Row, Subject};
use crate::tenants::Tenant;

#[derive(ViewRow, Serialize, Deserialize)]
struct Turn {
    #[key]
    clerk: String,
    #[key]
    place: u64,
    number: u64,
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Entry {
    #[key]
    clerk: String,
    #[key]
    value: u64,
    #[key]
    key: u64,
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Rent {
    #[key]
    tenant: String,
    #[key]
    place: u64,
    number: u64,
}

#[view("turns", of = Clerk)]
fn turns(clerk: &BirdName, state: &State) -> impl Iterator<Item = Turn> {
    let last = state.list.iter().enumerate().rev().take(LAST_TURNS);
    last.map(|(place, &number)| Turn { clerk: clerk.to_string(), place: place as u64, number })
}

#[view("entries", of = Clerk, map = "file")]
fn entries(clerk: &BirdName, key: &str, value: &u64) -> Option<Entry> {
    Some(Entry { clerk: clerk.to_string(), value: *value, key: key.parse().ok()? })
}

#[view("rents", of = Tenant)]
fn rents(tenant: &BirdName, list: &[u64]) -> impl Iterator<Item = Rent> {
    (0..).zip(list).map(|(place, &number)| Rent { tenant: tenant.to_string(), place, number })
}

pub fn add_to(nest: Builder) -> Builder {
    nest.view::<Turn>().view::<Entry>().view::<Rent>()
}

/// Reads the rows of one bird, or of all.
pub async fn query(flock: &Flock, subject: Subject, bird: Option<String>) -> Found {
    match subject {
        Subject::Turns => read(flock, bird, |row: Turn| (row.clerk, row.place, row.number)).await,
        Subject::Entries => read(flock, bird, |row: Entry| (row.clerk, row.value, row.key)).await,
        Subject::Rents => read(flock, bird, |row: Rent| (row.tenant, row.place, row.number)).await,
    }
}

async fn read<V, Rest>(flock: &Flock, bird: Option<String>, plain: fn(V) -> Row) -> Found
where
    V: View<Key = (String, Rest)>,
{
    let rows = match bird {
        Some(bird) => flock.view::<V>().key(bird).all().await,
        None => flock.view::<V>().all().await,
    };
    match rows {
        Ok(rows) => Found::Rows(rows.into_iter().map(plain).collect()),
        Err(ViewError::Incomplete { .. }) => Found::Incomplete,
        Err(ViewError::Store(_) | ViewError::Closed) => Found::Unavailable,
        Err(error) => Found::Wrong(error.to_string()),
    }
}
