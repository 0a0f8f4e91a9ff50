//! `Room`, an `OnDemand` bird with a fake database. Tests of placement, idle timeouts and reminders
//! share it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Awake, Gone, KeepAwake, OnDemand};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::testing::TestFlock;
use flock_actix::turmoil;
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::common::{Add, Retire, wait_until};

pub(crate) const SOON: Duration = Duration::from_millis(40);
pub(crate) const NEVER: Duration = Duration::MAX;
pub(crate) const SETS_A_REMINDER: u32 = 9000;

/// What the rooms of one test share.
#[derive(Clone, Default)]
pub(crate) struct Store(Arc<Mutex<Stored>>);

#[derive(Default)]
pub(crate) struct Stored {
    pub(crate) totals: BTreeMap<u32, u64>,
    pub(crate) hatches: usize,
    pub(crate) is_down: bool,
    /// While this is set, a room that saves its state can't finish saving.
    pub(crate) is_slow: bool,
    pub(crate) saves_begun: usize,
    pub(crate) fired: Vec<String>,
    pub(crate) crashes_left: u32,
    /// The handles of each room's latest instance.
    pub(crate) handles: BTreeMap<u32, (Reminders, Awake)>,
}

impl Store {
    pub(crate) fn get(&self) -> MutexGuard<'_, Stored> {
        self.0.lock().expect("no panic under the lock")
    }

    pub(crate) async fn until(&self, holds: impl Fn(&Stored) -> bool) {
        wait_until("the store reaches the state", async || holds(&self.get())).await;
    }

    pub(crate) fn keep_awake(&self, room: u32) -> KeepAwake {
        self.get().handles[&room].1.keep()
    }

    pub(crate) fn nest(&self, nest: Builder) -> Builder {
        nest.species::<Room>().data(self.clone())
    }
}

pub(crate) async fn rooms(nests: usize, idle: Duration) -> (TestFlock, Store) {
    let store = Store::default();
    let shared = store.clone();
    (TestFlock::with(nests, move |nest| shared.nest(nest).idle_after::<Room>(idle)).await, store)
}

pub(crate) fn room(nest: &Flock, id: u32) -> BirdRef<Room> {
    nest.bird(&format!("room-{id}")).expect("a name")
}

pub(crate) struct Room {
    id: u32,
    total: u64,
    store: Store,
    reminders: Reminders,
}

impl Actor for Room {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if self.id == 410 {
            ctx.wait(tokio::time::sleep(SOON).into_actor(self).map(|(), _, ctx| ctx.stop()));
        }
    }
}

impl Bird for Room {
    type Args = u32;

    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id != 404, Gone);
        let total = {
            let mut stored = bird.data::<Store>()?.get();
            anyhow::ensure!(!stored.is_down, "the store is down");
            stored.hatches += 1;
            stored.totals.get(&id).copied().unwrap_or(0)
        };
        if id == SETS_A_REMINDER {
            let tomorrow = turmoil::now() + Duration::from_secs(86_400);
            bird.reminders().remind(id.to_string(), tomorrow).await?;
        }
        Self::restore(id, Ok(total), bird)
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        let (id, total, store) = (self.id, self.total, self.store.clone());
        store.get().saves_begun += 1;
        Box::pin(async move {
            store.until(|state| !state.is_slow).await;
            anyhow::ensure!(!store.get().is_down, "the store is down");
            store.get().totals.insert(id, total);
            Ok(())
        })
    }
}

impl OnDemand for Room {
    fn args(name: &str) -> Option<u32> {
        assert_ne!(name, "room-panic");
        name.strip_prefix("room-")?.parse().ok()
    }
}

impl Migrate for Room {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.total
    }

    fn restore(
        id: u32,
        total: Result<u64, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        let store = bird.data::<Store>()?.clone();
        store.get().handles.insert(id, (bird.reminders(), bird.awake()));
        Ok(Self { id, total: total?, store, reminders: bird.reminders() })
    }

    fn merge(&mut self, other: u64) {
        self.total += other;
    }
}

bird!(Room as "room", migrates { Add, Retire, Work, RemindIn, Reminder });

/// A call that stays pending until the test releases it. The test does that by inserting the key 0
/// into the `Store`'s `totals`.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Work;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct RemindIn(pub(crate) Duration);

impl Handler<Add> for Room {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

impl Handler<Retire> for Room {
    type Result = ();
    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

impl Handler<Work> for Room {
    type Result = ResponseFuture<()>;
    fn handle(&mut self, _: Work, _: &mut Context<Self>) -> Self::Result {
        let store = self.store.clone();
        Box::pin(async move { store.until(|state| state.totals.contains_key(&0)).await })
    }
}

impl Handler<RemindIn> for Room {
    type Result = ResponseFuture<()>;
    fn handle(&mut self, RemindIn(time): RemindIn, _: &mut Context<Self>) -> Self::Result {
        let set = self.reminders.remind(self.id.to_string(), turmoil::now() + time);
        Box::pin(async { set.await.expect("the reminder is set") })
    }
}

impl Handler<Reminder> for Room {
    type Result = ();
    fn handle(&mut self, reminder: Reminder, _: &mut Context<Self>) {
        let crashes = std::mem::take(&mut self.store.get().crashes_left);
        assert_eq!(crashes, 0, "a planned crash");
        self.store.get().fired.push(reminder.name);
    }
}
