//! Durable birds whose state is a list of structs, on PostgreSQL. The nest runs in this process, and
//! its callers on a thread of their own.
//!
//! - `change`: the bench `change`, which measures what a change in a large state costs.
//! - `memory`: the bench `memory`, which calls far more birds than the nest's budget holds.

pub(super) mod change;
pub(super) mod memory;

use std::ops::Range;
use std::time::{Duration, Instant};

use actix::prelude::*;
use anyhow::Result;
use flock_actix::birds::ById;
use flock_actix::state::StoredMap;
use flock_actix::{Bird, Builder, Flock, Hatching, Stored, bird};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use crate::durable::database::Database;
use crate::item::Item;

fn items(count: u64) -> Vec<Item> {
    (0..count).map(Item::new).collect()
}

struct List {
    items: Stored<Vec<Item>>,
    _past: StoredMap<u64, Item>,
}

#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "u32")]
enum Edit {
    Fill(u64),
    RaisePrice,
}

bird!(List as "list", durable { Edit });

impl Actor for List {
    type Context = Context<Self>;
}

impl ById for List {
    const PREFIX: &str = "list-";
}

impl Bird for List {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> Result<Self> {
        Ok(Self { items: bird.state()?, _past: bird.map()? })
    }
}

impl Handler<Edit> for List {
    type Result = u32;

    fn handle(&mut self, edit: Edit, _: &mut Context<Self>) -> u32 {
        match edit {
            Edit::Fill(count) => *self.items.write() = items(count),
            Edit::RaisePrice => self.items.write()[0].price += 1,
        }
        self.items.read()[0].price
    }
}

fn nest(database: &Database) -> Builder {
    Flock::builder("lists").kill_on_drop().store(database.url()).species::<List>()
}

/// Makes one call for each of the `numbers`, to the list with the id `id_of(number)`. Each caller
/// waits for its answer before it makes its next call.
async fn call(
    flock: &Flock,
    (numbers, callers): (Range<u64>, u64),
    id_of: fn(u64) -> u64,
    edit: Edit,
) -> Result<Duration> {
    let begun = Instant::now();
    let tasks = (0..callers).map(|caller| {
        let own = (numbers.start + caller..numbers.end).step_by(callers as usize);
        let flock = flock.clone();
        actix::spawn(async move {
            for id in own.map(id_of) {
                flock.by_id::<List>(id)?.send(edit).deadline(Duration::from_secs(60)).await?;
            }
            anyhow::Ok(())
        })
    });
    try_join_all(tasks).await?.into_iter().collect::<Result<()>>()?;
    Ok(begun.elapsed())
}
