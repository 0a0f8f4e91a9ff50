//! Durable species with all that the live page can show of them.

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{Bird, Builder, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::common::Boom;
use crate::fixtures::watched;

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Put(pub(crate) String);

/// Makes a cart send its last item to the vault of this id.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Ship(pub(crate) u8);

#[derive(Default, Serialize, Deserialize)]
struct Summary {
    last: String,
    items: u64,
}

pub(crate) struct Cart {
    summary: Stored<Summary>,
    items: StoredMap<u64, String>,
    flock: Flock,
}

/// Hides its state. The vault with id 0 never hatches.
pub(crate) struct Vault(Stored<String>);

bird!(Cart as "cart", durable { Put, Ship, Boom, Undelivered<Put> });
bird!(Vault as "vault", durable { Put });

pub(crate) fn shop(nest: Builder) -> Builder {
    watched(nest).species::<Cart>().app_version("2.7.1")
}

impl Actor for Cart {
    type Context = Context<Self>;
}

impl ById for Cart {
    const PREFIX: &str = "cart-";
}

impl Bird for Cart {
    type Args = u8;

    async fn hatch(_: u8, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { summary: bird.state()?, items: bird.map()?, flock: bird.flock() })
    }
}

impl Handler<Put> for Cart {
    type Result = ();

    fn handle(&mut self, Put(item): Put, _: &mut Context<Self>) {
        let items = self.summary.read().items + 1;
        self.items.insert(items, item.clone());
        *self.summary.write() = Summary { last: item, items };
    }
}

impl Handler<Ship> for Cart {
    type Result = ();

    fn handle(&mut self, Ship(vault): Ship, _: &mut Context<Self>) {
        let (to, item) =
            (self.flock.by_id::<Vault>(vault).unwrap(), self.summary.read().last.clone());
        self.summary.send(&to, Put(item)).unwrap();
    }
}

impl Handler<Undelivered<Put>> for Cart {
    type Result = ();

    fn handle(&mut self, _: Undelivered<Put>, _: &mut Context<Self>) {}
}

impl Handler<Boom> for Cart {
    type Result = ();

    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("the cart tips over")
    }
}

impl Actor for Vault {
    type Context = Context<Self>;
}

impl ById for Vault {
    const PREFIX: &str = "vault-";
}

impl Bird for Vault {
    type Args = u8;
    const SHOWS_STATE: bool = false;

    async fn hatch(id: u8, bird: &Hatching) -> anyhow::Result<Self> {
        if id == 0 {
            std::future::pending::<()>().await;
        }
        Ok(Self(bird.state()?))
    }
}

impl Handler<Put> for Vault {
    type Result = ();

    fn handle(&mut self, Put(secret): Put, _: &mut Context<Self>) {
        *self.0.write() = secret;
    }
}
