//! The birds of the manual's recipes, in two releases. The second renames a column.

use flock_actix::store::StoreSource;
use flock_actix::{BirdRef, Builder, Flock};
use futures_util::{StreamExt as _, stream};
use harness::Postgres;
use serde::{Deserialize, Serialize};

use crate::common::PATIENCE;
use crate::fixtures::TOKEN;
pub(super) use crate::flockctl::users::first::{User, UserCalls};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Address {
    pub(super) city: String,
    pub(super) floor: u8,
}

macro_rules! release {
    ($module:ident $(, #[$on_cents:meta])?) => {
        pub(super) mod $module {
            use flock_actix::views::Table;
            use flock_actix::feeds::{Feed, Publishes};
            use flock_actix::state::StoredMap;
            use flock_actix::{Hatch, Stored, species};
            use serde::{Deserialize, Serialize};

            use super::Address;

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, Table)]
            #[table("users", of = User)]
            pub(crate) struct Profile {
                pub(crate) name: String,
                pub(crate) tenant: String,
                pub(crate) country: Option<String>,
                $(#[$on_cents])?
                pub(crate) cents: i64,
                pub(crate) last_seen: i64,
                pub(crate) visits: i64,
            }

            #[derive(Hatch)]
            pub(crate) struct User {
                state: Stored<Profile>,
                #[hatch(map = "addresses")]
                addresses: StoredMap<String, Address>,
                _feed: Feed<Self>,
            }

            impl Publishes for User {
                type Event = ();
                type Presence = ();
            }

            #[species("user", id = u32)]
            impl User {
                pub(crate) fn sign_up(&mut self, profile: Profile) {
                    *self.state.write() = profile;
                    self.addresses.insert("home".into(), Address { city: "Pairs".into(), floor: 2 });
                }

                pub(crate) fn profile(&self) -> Profile {
                    self.state.read().clone()
                }

                pub(crate) fn home(&self) -> Option<Address> {
                    self.addresses.read().get("home").cloned()
                }

                pub(crate) fn visit(&mut self) {
                    self.state.write().visits += 1;
                }

                #[message(inbox)]
                pub(crate) fn raise(&mut self, cents: i64) -> Result<i64, String> {
                    self.state.write().cents += cents;
                    Some(self.state.read().cents).filter(|sum| *sum >= 0).ok_or("too low".into())
                }

                #[message(inbox)]
                pub(crate) fn expire(&mut self, before: i64) {
                    if self.state.read().last_seen < before {
                        self.state.delete();
                    }
                }
            }
        }
    };
}

release!(first);
release!(renamed, #[table(name = price)]);

pub(super) fn without_species(store: impl Into<StoreSource>) -> Builder {
    Flock::builder("shop").store(store).http("127.0.0.1:0").http_token(TOKEN)
}

pub(super) fn builder(store: impl Into<StoreSource>) -> Builder {
    without_species(store).species::<User>()
}

/// A nest with the users from 0 to `users`.
pub(super) async fn shop(store: impl Into<StoreSource>, users: u32) -> Flock {
    let nest = builder(store).local().await.unwrap();
    nest.view::<first::ProfileRow>().filled().await.unwrap();
    sign_up(&nest, 0..users).await;
    nest
}

/// Users with an even id belong to `acme`. Each pays 100 cents, and was last seen in the year 2020 plus its id.
pub(super) async fn sign_up(nest: &Flock, ids: std::ops::Range<u32>) {
    let sign_up = async |id: u32| {
        let profile = first::Profile {
            name: "Adda".into(),
            tenant: if id.is_multiple_of(2) { "acme" } else { "other" }.into(),
            cents: 100,
            last_seen: 2020 + i64::from(id),
            ..first::Profile::default()
        };
        user(nest, id).sign_up(profile).deadline(PATIENCE).await.unwrap();
    };
    stream::iter(ids).for_each_concurrent(64, sign_up).await;
}

pub(super) fn user(nest: &Flock, id: u32) -> BirdRef<User> {
    nest.by_id(id).unwrap()
}

pub(super) async fn profile(nest: &Flock, id: u32) -> first::Profile {
    user(nest, id).profile().deadline(PATIENCE).await.unwrap()
}

/// The id and the cents of each row of the table.
pub(super) async fn prices(nest: &Flock) -> Vec<(u32, i64)> {
    let rows = nest.view::<first::ProfileRow>().page(1000).await.unwrap().rows;
    rows.into_iter().map(|row| (row.id, row.cents)).collect()
}

/// The SQL side of a store.
pub(super) struct Database<'a> {
    pub(super) store: &'a str,
    pub(super) server: Option<&'a Postgres>,
}

impl Database<'_> {
    pub(super) fn sqlite(&self) -> Option<rusqlite::Connection> {
        Some(rusqlite::Connection::open(self.store.strip_prefix("sqlite:")?).unwrap())
    }

    pub(super) fn execute(&self, sql: &str) {
        match self.sqlite() {
            Some(file) => file.execute_batch(sql).unwrap(),
            None => drop(self.server.unwrap().query(sql).unwrap()),
        }
    }

    pub(super) fn number(&self, sql: &str) -> anyhow::Result<i64> {
        Ok(match self.sqlite() {
            Some(file) => file.query_row(sql, [], |row| row.get(0))?,
            None => self.server.unwrap().query(sql)?.parse()?,
        })
    }
}
