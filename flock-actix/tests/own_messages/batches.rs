//! actix handles only some messages of a mailbox in one poll. An ending bird still handles them all.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::common::*;
use crate::own_messages::reports;

const ROWS: u32 = 5000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Begins {
    /// In `will_end`, so that the end surely finds the rows in the mailbox.
    AtTheEnd,
    /// In a future that ends while the bird waits for its work.
    InWork,
    AtOnce,
}

#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Import {
    rows: u32,
    as_chain: bool,
    begins: Begins,
}

#[derive(Message)]
#[rtype(result = "()")]
struct Row {
    further: u32,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u32")]
struct Imported;

/// The rows that the bird had imported when it last saved.
type Saved = Arc<watch::Sender<u32>>;

macro_rules! importer {
    ($name:ident) => {
        struct $name {
            rows: u32,
            at_the_end: Option<Import>,
            saved: Saved,
        }

        impl $name {
            fn send_rows(import: Import, ctx: &mut Context<Self>) {
                let Import { rows, as_chain, .. } = import;
                let (times, further) = if as_chain { (1, rows - 1) } else { (rows, 0) };
                (0..times).for_each(|_| ctx.address().do_send(Row { further }));
            }
        }

        impl Actor for $name {
            type Context = Context<Self>;
        }

        impl Bird for $name {
            type Args = ();

            async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
                Self::restore((), Ok(0), bird)
            }

            fn will_end(&mut self, _: Ending, ctx: &mut Context<Self>) {
                self.at_the_end.take().into_iter().for_each(|import| Self::send_rows(import, ctx));
            }

            fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
                self.saved.send_replace(self.rows);
                Box::pin(async { Ok(()) })
            }
        }

        impl Migrate for $name {
            type Snapshot = u32;

            fn snapshot(&mut self) -> u32 {
                self.rows
            }

            fn restore(
                (): (),
                rows: Result<u32, SnapshotError>,
                bird: &Hatching,
            ) -> anyhow::Result<Self> {
                let saved = bird.data::<Saved>()?.clone();
                Ok(Self { rows: rows?, at_the_end: None, saved })
            }
        }

        impl Handler<Import> for $name {
            type Result = ();

            fn handle(&mut self, import: Import, ctx: &mut Context<Self>) {
                match import.begins {
                    Begins::AtTheEnd => self.at_the_end = Some(import),
                    Begins::InWork => {
                        let later = Duration::from_secs(1);
                        ctx.run_later(later, move |_, ctx| Self::send_rows(import, ctx));
                    }
                    Begins::AtOnce => Self::send_rows(import, ctx),
                }
            }
        }

        impl Handler<Row> for $name {
            type Result = ();

            fn handle(&mut self, row: Row, ctx: &mut Context<Self>) {
                self.rows += 1;
                if let Some(further) = row.further.checked_sub(1) {
                    ctx.address().do_send(Row { further });
                }
            }
        }

        impl Handler<Imported> for $name {
            type Result = u32;

            fn handle(&mut self, _: Imported, _: &mut Context<Self>) -> u32 {
                self.rows
            }
        }
    };
}

importer!(Plain);
importer!(Scoped);
bird!(Plain as "plain", migrates { Import, Imported });
bird!(Scoped as "scoped", migrates, scoped { Import, Imported });

/// Checks that all rows are imported before each of these ends.
macro_rules! check_ends {
    ($species:ident, $import:expr, $ends:expr) => {
        for (nests, stops) in $ends {
            let saved = Saved::default();
            let shared = saved.clone();
            let flock =
                TestFlock::with(nests, move |nest| nest.species::<$species>().data(shared.clone()))
                    .await;
            let (name, _) = start_on::<$species>(&flock, 0, || ()).await;
            let bird = flock.nest(nests - 1).bird::<$species>(&name).unwrap();
            let events = flock.nest(0).events();
            bird.send($import).await.unwrap();
            if stops {
                flock.nest(0).stop(&name).await.unwrap();
            }
            flock.nest(0).leave().await.unwrap();
            let rows = if nests > 1 { bird.send(Imported).await.unwrap() } else { *saved.borrow() };
            let case = (stringify!($species), $import, nests, stops);
            assert_eq!((rows, reports(events).await), (ROWS, vec![]), "{case:?}");
        }
    };
}

/// How many nests there are, and whether the bird is stopped before its nest leaves.
const MOVE: (usize, bool) = (2, false);
const STOP: (usize, bool) = (1, true);
const LAST_LEAVE: (usize, bool) = (1, false);

#[simulated::test(virtual_only)]
async fn every_end_waits_for_more_messages_than_one_poll_handles() {
    for as_chain in [false, true] {
        let import = Import { rows: ROWS, as_chain, begins: Begins::AtTheEnd };
        check_ends!(Plain, import, [MOVE, STOP, LAST_LEAVE]);
        check_ends!(Scoped, import, [MOVE, STOP, LAST_LEAVE]);
    }
}

#[simulated::test(virtual_only)]
async fn a_scoped_bird_handles_the_messages_that_its_last_work_has_sent() {
    for as_chain in [false, true] {
        let import = Import { rows: ROWS, as_chain, begins: Begins::InWork };
        check_ends!(Scoped, import, [MOVE, LAST_LEAVE]);
    }
}

/// Virtual time would stand still while the bird has messages.
#[tokio::test]
async fn an_idle_bird_handles_its_messages_and_then_sleeps() {
    // A busy thread of tokio looks at its timers only after dozens of polls, and the idle timer needs five ticks.
    const MANY: u32 = 200_000;
    for as_chain in [false, true] {
        let saved = Saved::default();
        let mut saves = saved.subscribe();
        let flock = TestFlock::with(1, move |nest| {
            nest.species::<Plain>()
                .idle_after::<Plain>(Duration::from_millis(4))
                .data(saved.clone())
        })
        .await;
        let events = flock.nest(0).events();
        let bird = flock.nest(0).start::<Plain>("importer", ()).await.unwrap();
        bird.send(Import { rows: MANY, as_chain, begins: Begins::AtOnce }).await.unwrap();
        let saved = timeout(Duration::from_secs(30), saves.wait_for(|rows| *rows > 0));
        let rows = *saved.await.expect("it sleeps").unwrap();
        flock.nest(0).leave().await.unwrap();
        assert_eq!((rows, reports(events).await), (MANY, vec![]));
    }
}
