//! `Note`, a bird that keeps its total in a fake database of the user's.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Awake, ById, Ending};
use flock_actix::in_memory::FenceHandle;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::common::{Add, HOUR};
use crate::journal::Journal;

#[derive(Clone, Default)]
pub(crate) struct Db {
    pub(crate) journal: Journal,
    tables: Arc<Mutex<Tables>>,
}

#[derive(Default)]
pub(crate) struct Tables {
    pub(crate) totals: BTreeMap<String, u64>,
    pub(crate) is_down: bool,
    pub(crate) panics: bool,
    saving: usize,
    pub(crate) most_saving: usize,
}

impl Db {
    pub(crate) fn get(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().expect("no panic under the lock")
    }

    pub(crate) fn total(&self, name: &str) -> u64 {
        self.get().totals.get(name).copied().unwrap_or(0)
    }

    /// Waits at the gate "save".
    async fn save(&self, name: &str, total: u64) -> anyhow::Result<()> {
        {
            let mut tables = self.get();
            tables.saving += 1;
            tables.most_saving = tables.most_saving.max(tables.saving);
        }
        self.journal.pass("save").await;
        // Long enough for a next instance that doesn't wait to load the old total.
        tokio::time::sleep(Duration::from_millis(20)).await;
        self.get().saving -= 1;
        let panics = self.get().panics;
        assert!(!panics, "the driver has a bug");
        anyhow::ensure!(!self.get().is_down, "the database is down");
        self.get().totals.insert(name.into(), total);
        self.journal.note(format!("saved {name}"));
        Ok(())
    }
}

pub(crate) async fn notes(
    nests: usize,
    more: impl Fn(Builder) -> Builder + Send + Sync + 'static,
) -> (TestFlock, Db) {
    let db = Db::default();
    let shared = db.clone();
    let describe = move |nest: Builder| {
        more(
            nest.species::<Note>()
                .species::<FreshNote>()
                .species::<FencedNote>()
                .data(shared.clone()),
        )
    };
    (TestFlock::with(nests, describe).await, db)
}

pub(crate) fn note(nest: &Flock, id: u32) -> BirdRef<Note> {
    nest.by_id::<Note>(id).expect("a name")
}

pub(crate) fn fresh_note(nest: &Flock, id: u32) -> BirdRef<FreshNote> {
    nest.by_id::<FreshNote>(id).expect("a name")
}

pub(crate) type Note = AnyNote<PLAIN>;
/// A note that rehatches.
pub(crate) type FreshNote = AnyNote<FRESH>;
pub(crate) type FencedNote = AnyNote<FENCED>;

const PLAIN: u8 = 0;
const FRESH: u8 = 1;
const FENCED: u8 = 2;

pub(crate) struct AnyNote<const KIND: u8> {
    name: String,
    total: u64,
    db: Db,
    awake: Awake,
    fence: FenceHandle,
    /// The bird that `before_idle_end` calls.
    friend: Option<BirdRef<Note>>,
}

/// Makes the bird send itself a [`Crumb`] every millisecond, through its `Addr`.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Feed {
    pub(crate) touches: bool,
}

#[derive(Message)]
#[rtype(result = "()")]
struct Crumb {
    touches: bool,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Befriend(pub(crate) BirdRef<Note>);

bird!(Note as "note" { Add, Feed, Befriend });
bird!(FreshNote as "fresh-note", rehatches { Add });
bird!(FencedNote as "fenced-note", fenced { Add });

macro_rules! species {
    ($species:ty, $prefix:literal) => {
        impl ById for $species {
            const PREFIX: &str = $prefix;
        }

        impl Bird for $species {
            type Args = u32;

            async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
                Self::load(bird)
            }

            fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
                self.call_friend()
            }

            fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
                self.save(why)
            }
        }
    };
}
species!(Note, "note-");
species!(FreshNote, "fresh-");
species!(FencedNote, "fenced-");

impl<const KIND: u8> AnyNote<KIND> {
    fn load(bird: &Hatching) -> anyhow::Result<Self> {
        let (db, name, fence) = (bird.data::<Db>()?.clone(), bird.name().to_string(), bird.fence());
        db.journal.note(format!("hatch {:?} {name}", bird.why()));
        db.journal.note(format!("first fence {name} {:?}", fence.now()));
        Ok(Self { total: db.total(&name), name, db, awake: bird.awake(), fence, friend: None })
    }

    fn call_friend(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        self.db.journal.note(format!("end before_idle_end {}", self.name));
        let (friend, journal) = (self.friend.take(), self.db.journal.clone());
        Box::pin(async move {
            let Some(friend) = friend else { return Ok(()) };
            journal.note("calls its friend");
            journal.pass("friend").await;
            friend.send(Add(10)).deadline(HOUR).await?;
            journal.note("has called its friend");
            Ok(())
        })
    }

    fn save(&self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
        let (db, name, total) = (self.db.clone(), self.name.clone(), self.total);
        db.journal.note(format!("end {why:?} {name}"));
        Box::pin(async move { db.save(&name, total).await })
    }
}

impl<const KIND: u8> Actor for AnyNote<KIND> {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.db.journal.note(format!("last fence {} {:?}", self.name, self.fence.now()));
        self.db.journal.note(format!("stopped {} {}", self.name, self.total));
    }
}

impl<const KIND: u8> Handler<Add> for AnyNote<KIND> {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        if KIND == FRESH && n > 0 {
            self.db.get().totals.insert(self.name.clone(), self.total);
        }
        self.total
    }
}

impl Handler<Feed> for Note {
    type Result = ();

    fn handle(&mut self, Feed { touches }: Feed, ctx: &mut Context<Self>) {
        // An interval or a task of its own would be work, and keep the bird awake.
        let note = ctx.address();
        tokio::spawn(async move {
            while note.connected() {
                tokio::time::sleep(Duration::from_millis(1)).await;
                note.do_send(Crumb { touches });
            }
        });
    }
}

impl Handler<Crumb> for Note {
    type Result = ();

    fn handle(&mut self, Crumb { touches }: Crumb, _: &mut Context<Self>) {
        self.total += 1;
        if touches {
            self.awake.touch();
        }
    }
}

impl Handler<Befriend> for Note {
    type Result = ();

    fn handle(&mut self, Befriend(friend): Befriend, _: &mut Context<Self>) {
        self.friend = Some(friend);
    }
}
