//! States that other builds have written.

use actix::prelude::*;
use flock_actix::birds::{ById, FromHatching};
use flock_actix::calls::CallError;
use flock_actix::state::{Durable, OldState, Versioned, versioned};
use flock_actix::{Bird, Flock, Hatching, Stored, bird};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::bench::*;
use crate::birds::List;
use crate::log::Log;

/// Adds a point, and returns the state as text.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct Score;

/// Defines one build's version of the species `player`.
macro_rules! build {
    ($bird:ident, $state:ty, |$hatching:ident| $load:expr) => {
        struct $bird(Stored<$state>);

        bird!($bird as "player", durable { Score });

        impl ById for $bird {
            const PREFIX: &str = "player-";
        }

        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl Bird for $bird {
            type Args = u8;

            async fn hatch(_: u8, $hatching: &Hatching) -> anyhow::Result<Self> {
                Ok(Self($load?))
            }
        }

        impl Handler<Score> for $bird {
            type Result = String;

            fn handle(&mut self, _: Score, _: &mut Context<Self>) -> String {
                self.0.write().points += 1;
                format!("{:?}", self.0.read())
            }
        }
    };
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Plain {
    points: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Extended {
    #[serde(default)]
    lives: u8,
    points: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Strict {
    level: u8,
    points: u64,
}

build!(First, Plain, |bird| bird.state());
build!(WithDefault, Extended, |bird| bird.state());
build!(WithoutDefault, Strict, |bird| bird.state());
build!(Upgraded, Strict, |bird| bird.state_with(2, |old| match old {
    Some(old) =>
        Ok(Strict { level: old.version() as u8, points: old.decode::<Plain>()?.points * 10 }),
    None => Ok(Strict::default()),
}));

/// Runs a build on the store for one call.
async fn score<B>(store: &Valve) -> Result<String, CallError>
where
    B: ById<Args = u8> + flock_actix::birds::Hears<Score>,
{
    let nest = Flock::builder("test").store(store.clone()).species::<B>().local().await.unwrap();
    let score = nest.by_id::<B>(1).unwrap().send(Score).deadline(PATIENCE).await;
    nest.leave().await.unwrap();
    score
}

fn is_refused(score: Result<String, CallError>, cause: &str) -> bool {
    matches!(score, Err(CallError::NotHatched { reason }) if reason.contains(cause))
}

#[simulated::test]
async fn a_field_can_be_added_and_a_state_that_cannot_be_read_stays_untouched() {
    let store = Valve::default();
    score::<First>(&store).await.unwrap();
    let row = store.row("player-1").await;
    assert!(is_refused(score::<WithoutDefault>(&store).await, "missing field `level`"));
    assert_eq!(store.row("player-1").await, row);
    assert_eq!(score::<WithDefault>(&store).await.unwrap(), "Extended { lives: 0, points: 2 }");
}

#[simulated::test]
async fn an_upgrade_runs_once_and_an_older_build_never_overwrites_its_result() {
    let store = Valve::default();
    score::<First>(&store).await.unwrap();
    assert_eq!(score::<Upgraded>(&store).await.unwrap(), "Strict { level: 1, points: 11 }");
    let row = store.row("player-1").await;
    assert!(is_refused(score::<First>(&store).await, "has version 2"));
    assert_eq!(store.row("player-1").await, row);
    assert_eq!(score::<Upgraded>(&store).await.unwrap(), "Strict { level: 1, points: 12 }");
}

#[simulated::test]
async fn a_store_without_copies_upgrades_with_a_warning_and_refuses_an_erasure() {
    let log = Log::of(|line| *line.level() <= tracing::Level::WARN).installed();
    let store = Valve::without_capabilities();
    score::<First>(&store).await.unwrap();
    assert_eq!(score::<Upgraded>(&store).await.unwrap(), "Strict { level: 1, points: 11 }");
    assert_eq!(store.memory.receipt_count(), 0);
    log.wait_for("no copy is kept: the store lacks `Capabilities::COPIES`").await;

    let nest = Flock::builder("test").store(store.clone()).local().await.unwrap();
    let erased = nest.erase("player-1").await;
    assert!(
        matches!(erased, Err(flock_actix::requests::RequestError::StoreLacks(_))),
        "{erased:?}"
    );
    assert_eq!(store.row("player-1").await.unwrap().status, flock_actix::store::Status::Live);
}

#[simulated::test]
async fn a_damaged_row_or_one_of_a_later_format_is_refused_until_it_is_deleted() {
    let store = Valve::default();
    for (record, cause) in [(&[1, 2, 3][..], "damaged"), (&[10, 0x80], "has format 10")] {
        assert_eq!(score::<First>(&store).await.unwrap(), "Plain { points: 1 }");
        let mut row = store.row("player-1").await.unwrap();
        row.record = record.to_vec().into();
        store.overwrite(row).await;
        assert!(is_refused(score::<First>(&store).await, cause));
        assert_eq!(store.row("player-1").await.unwrap().record, record);
        let nest = Flock::builder("test").store(store.clone()).local().await.unwrap();
        nest.delete("player-1").await.unwrap();
    }
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Tenfold {
    points: u64,
}

#[versioned]
impl Versioned for Tenfold {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self { points: old.decode::<Plain>()?.points * 10 })
    }
}

build!(AsField, Tenfold, |bird| Stored::from_hatching(bird));
build!(ByHand, Tenfold, |bird| bird.state());
build!(WithFirstState, Tenfold, |bird| bird.state_with(2, |_| Ok(Tenfold { points: 100 })));
build!(Contradicting, Tenfold, |bird| bird.state_with(1, |_| Ok(Tenfold::default())));
build!(Wrapped, Box<Tenfold>, |bird| bird.state());

#[simulated::test]
async fn the_version_of_a_type_holds_however_a_bird_asks_for_its_state() {
    async fn upgrades<B: ById<Args = u8> + flock_actix::birds::Hears<Score>>() {
        let store = Valve::default();
        score::<First>(&store).await.unwrap();
        assert_eq!(score::<B>(&store).await.unwrap(), "Tenfold { points: 11 }");
        assert_eq!(score::<B>(&store).await.unwrap(), "Tenfold { points: 12 }");
        assert!(is_refused(score::<First>(&store).await, "has version 2"));
    }
    upgrades::<AsField>().await;
    upgrades::<ByHand>().await;
    upgrades::<WithFirstState>().await;

    let store = Valve::default();
    assert!(is_refused(score::<Contradicting>(&store).await, "has version 2, not 1"));
    assert!(is_refused(score::<Wrapped>(&store).await, "doesn't apply to the state"));
    assert_eq!(score::<WithFirstState>(&store).await.unwrap(), "Tenfold { points: 101 }");
}

#[simulated::test]
async fn a_state_is_read_and_upgraded_without_its_bird() {
    async fn read<T: DeserializeOwned + 'static, B: Durable>(
        store: &Valve,
    ) -> Result<Option<T>, String> {
        let nest = Flock::builder("test").store(store.clone()).local().await.unwrap();
        let state = nest.stored_state::<T>(&nest.bird::<B>("player-1").unwrap()).await;
        nest.leave().await.unwrap();
        state.map_err(|error| error.to_string())
    }
    let store = Valve::default();
    assert_eq!(read::<Tenfold, First>(&store).await, Ok(None));
    score::<First>(&store).await.unwrap();
    let row = store.row("player-1").await;
    assert_eq!(read::<Tenfold, First>(&store).await, Ok(Some(Tenfold { points: 10 })));
    assert_eq!(store.row("player-1").await, row);
    assert!(read::<Strict, First>(&store).await.unwrap_err().contains("missing field `level`"));
    assert!(read::<Plain, List>(&store).await.unwrap_err().contains("its species is"));

    score::<ByHand>(&store).await.unwrap();
    assert_eq!(read::<Tenfold, First>(&store).await, Ok(Some(Tenfold { points: 11 })));
    assert!(read::<Plain, First>(&store).await.unwrap_err().contains("has version 2"));

    let nest = Flock::builder("test").store(store.clone()).local().await.unwrap();
    nest.delete("player-1").await.unwrap();
    nest.leave().await.unwrap();
    assert_eq!(read::<Tenfold, First>(&store).await, Ok(None));
}
