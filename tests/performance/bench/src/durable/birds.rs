//! The birds of the bench. Their states are made of structs, as those of applications are.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::reminders::Reminder;
use flock_actix::state::StoredMap;
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::item::Item;

/// So many items have 1 KiB.
const ITEMS: u64 = 14;

/// No reminder becomes due during a run.
const REMIND_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

/// Adds one to the count, and returns it.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Add;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Get;

#[derive(Serialize, Deserialize)]
struct State {
    count: u64,
    items: Vec<Item>,
}

impl State {
    const fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

impl Default for State {
    fn default() -> Self {
        Self { count: 0, items: (0..ITEMS).map(Item::new).collect() }
    }
}

/// A durable bird with a state of 1 KiB.
pub(super) struct Durable(Stored<State>);

bird!(Durable as "durable", durable { Add });

impl Actor for Durable {
    type Context = Context<Self>;
}

impl Bird for Durable {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl ById for Durable {
    const PREFIX: &str = "durable-";
}

impl Handler<Add> for Durable {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.0.write().add()
    }
}

/// The same bird without a store.
pub(super) struct Volatile(State);

bird!(Volatile as "volatile" { Add });

impl Actor for Volatile {
    type Context = Context<Self>;
}

impl Bird for Volatile {
    type Args = u64;

    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(State::default()))
    }
}

impl ById for Volatile {
    const PREFIX: &str = "volatile-";
}

impl Handler<Add> for Volatile {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.0.add()
    }
}

/// A durable bird with a list of items and a map. It begins with one item. Each [`Add`] changes the next.
pub(super) struct List {
    items: Stored<Vec<Item>>,
    past: StoredMap<u64, Item>,
    next: usize,
}

/// Replaces the items. Each title gets `noise` random characters.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Fill {
    pub(super) items: u64,
    pub(super) noise: u64,
}

/// Adds this many entries to the map.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Insert(pub(super) u64);

bird!(List as "list", durable { Add, Fill, Insert });

impl Actor for List {
    type Context = Context<Self>;
}

impl Bird for List {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { items: bird.state()?, past: bird.map()?, next: 0 })
    }
}

impl ById for List {
    const PREFIX: &str = "list-";
}

impl Handler<Add> for List {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        let mut items = self.items.write();
        if items.is_empty() {
            items.push(Item::new(0));
        }
        self.next = (self.next + 1) % items.len();
        items[self.next].price += 1;
        items[self.next].price.into()
    }
}

impl Handler<Fill> for List {
    type Result = ();

    fn handle(&mut self, Fill { items, noise }: Fill, _: &mut Context<Self>) {
        let random = RandomState::new();
        let item = |id| {
            let mut item = Item::new(id);
            item.title.extend(
                (0..noise).map(|at| char::from(33 + (random.hash_one((id, at)) % 94) as u8)),
            );
            item
        };
        *self.items.write() = (0..items).map(item).collect();
    }
}

impl Handler<Insert> for List {
    type Result = ();

    fn handle(&mut self, Insert(count): Insert, _: &mut Context<Self>) {
        let first = self.past.read().len() as u64;
        for id in (first..).take(count as usize) {
            self.past.insert(id, Item::new(id));
        }
    }
}

/// A durable bird that sets a reminder. Its state is small, so that ten million fit on a disk.
pub(super) struct Sleeper(Stored<u64>);

bird!(Sleeper as "sleeper", durable { Add, Get, Reminder });

impl Actor for Sleeper {
    type Context = Context<Self>;
}

impl Bird for Sleeper {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl ById for Sleeper {
    const PREFIX: &str = "sleeper-";
}

impl Handler<Add> for Sleeper {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.0.remind("reset", REMIND_AFTER).expect("the species hears reminders");
        let mut count = self.0.write();
        *count += 1;
        *count
    }
}

impl Handler<Get> for Sleeper {
    type Result = u64;

    fn handle(&mut self, _: Get, _: &mut Context<Self>) -> u64 {
        *self.0.read()
    }
}

impl Handler<Reminder> for Sleeper {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {
        *self.0.write() = 0;
    }
}
