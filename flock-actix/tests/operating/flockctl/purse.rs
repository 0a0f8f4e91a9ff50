//! One species in three releases. The second upgrades its state badly, and the third does so well.

use std::collections::BTreeMap;

use flock_actix::jobs::{Attempt, AttemptError, Job};
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::{ViewRow, view};
use flock_actix::{BirdRef, Builder, Flock};
use serde::{Deserialize, Serialize};

use crate::fixtures::TOKEN;

/// The cents of each coin, by its name.
pub(super) type Coins = BTreeMap<String, u32>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct First {
    coins: Coins,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Faulty {
    coins: Coins,
    is_upgraded: bool,
}

#[versioned]
impl Versioned for Faulty {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        let coins = old.decode::<First>()?.coins.into_iter().skip(1).collect();
        Ok(Self { coins, is_upgraded: true })
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Correct {
    coins: Coins,
    is_upgraded: bool,
}

#[versioned]
impl Versioned for Correct {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self { coins: old.decode::<First>()?.coins, is_upgraded: true })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Mail;

impl Job for Mail {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

macro_rules! release {
    ($module:ident, $state:ident) => {
        pub(super) mod $module {
            use flock_actix::feeds::{Feed, Publishes};
            use flock_actix::jobs::{Ask, Done};
            use flock_actix::state::StoredMap;
            use flock_actix::{Flock, Hatch, MethodError, Stored, species};

            use super::{Coins, Mail, $state};

            #[derive(Hatch)]
            pub(crate) struct Purse {
                state: Stored<$state>,
                #[hatch(map = "notes")]
                notes: StoredMap<u32, String>,
                _feed: Feed<Self>,
                flock: Flock,
            }

            impl Publishes for Purse {
                type Event = ();
                type Presence = ();
            }

            #[species("purse", id = u32)]
            impl Purse {
                pub(crate) fn put(&mut self, coin: String, cents: u32) -> String {
                    self.state.write().coins.insert(coin.clone(), cents);
                    coin
                }

                pub(crate) fn coins(&self) -> Coins {
                    self.state.read().coins.clone()
                }

                pub(crate) fn note(&mut self, number: u32, text: Option<String>) {
                    match text {
                        Some(text) => self.notes.insert(number, text),
                        None => self.notes.remove(&number),
                    };
                }

                pub(crate) fn notes(&self) -> Vec<String> {
                    self.notes.read().values().cloned().collect()
                }

                pub(crate) fn give(&mut self, to: u32, coin: String) -> Result<(), MethodError> {
                    let message = PurseTakeMessage { coin };
                    Ok(self.state.deliver(&self.flock.by_id::<Self>(to)?, message)?)
                }

                fn take(&mut self, coin: String) -> Result<(), String> {
                    self.state.write().coins.insert(coin.clone(), 1);
                    if coin.starts_with("fake") { Err("it is a fake".into()) } else { Ok(()) }
                }

                pub(crate) fn lend(&mut self, to: u32) -> Result<String, MethodError> {
                    let other = self.flock.by_id::<Self>(to)?;
                    Ok(self.state.ask("lend", other.put("loan".into(), 1))?)
                }

                fn lent(&mut self, _: Done<Ask<Purse, PursePutMessage>>) {}

                pub(crate) fn mail(&mut self) -> Result<String, MethodError> {
                    Ok(self.state.run("mail", Mail)?)
                }

                fn mailed(&mut self, _: Done<Mail>) {
                    self.state.write().coins.insert("stamp".into(), 1);
                }
            }
        }
    };
}

release!(first, First);
release!(faulty, Faulty);
release!(correct, Correct);

#[derive(Debug, PartialEq, Serialize, Deserialize, ViewRow)]
pub(super) struct Coin {
    #[key]
    pub(super) name: String,
}

#[view("coins", of = first::Purse)]
fn coin_rows(_: u32, state: &First) -> Vec<Coin> {
    state.coins.keys().map(|name| Coin { name: name.clone() }).collect()
}

pub(super) fn builder(store: &str, release: &str) -> Builder {
    let nest = Flock::builder("purses").store(store).http("127.0.0.1:0").http_token(TOKEN);
    match release {
        "first" => nest.species::<first::Purse>(),
        "faulty" => nest.species::<faulty::Purse>(),
        _ => nest.species::<correct::Purse>(),
    }
}

pub(super) async fn nest(store: &str, release: &str) -> Flock {
    builder(store, release).local().await.unwrap()
}

/// For a nest of the first release, or one without the species.
pub(super) fn purse(nest: &Flock, id: u32) -> BirdRef<first::Purse> {
    nest.by_id(id).unwrap()
}
