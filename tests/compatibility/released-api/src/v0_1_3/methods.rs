//! The macros with all their options, and the names and bytes that they give to messages.

use actix::prelude::{Context, Handler, Message, ResponseFuture, Running};
use flock_actix::birds::{Awake, Bird, BirdName, ById, Ending, FromHatching, HatchWhy, Hatching};
use flock_actix::calls::Outgoing;
use flock_actix::in_memory::{Checkpoints, FenceHandle, Migrate, SnapshotError};
use flock_actix::jobs::JobError;
use flock_actix::nests::NestName;
use flock_actix::prelude::*;
use flock_actix::reminders::Reminders;
use flock_actix::state::{Durable, Undelivered, Versioned};
use flock_actix::{
    CheckpointError, FollowError, NameError, OutboxError, PublishError, RequestError, bird,
    from_flock_errors,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::till::Cents;
use crate::birds::Add;
use crate::is;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Wipe;

/// A user's own type of field.
struct Handle;

impl FromHatching for Handle {
    fn from_hatching(_: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

#[derive(Hatch)]
struct Board {
    #[hatch(id)]
    id: u32,
    state: Stored<u64>,
    cards: StoredMap<u64, String>,
    #[hatch(map = "tags")]
    tags: StoredMap<String, bool>,
    feed: Feed<Self>,
    #[hatch(data)]
    data: String,
    #[hatch(default)]
    cache: Vec<u8>,
    handle: Handle,
}

implement!(Awake, BirdName, Checkpoints, Clock, FenceHandle, Flock, HatchWhy, NestName, Reminders => FromHatching);
implement!(Board => Durable, Hatch);

impl Publishes for Board {
    type Event = ();
    type Presence = ();
}

#[derive(Debug, Serialize, Deserialize)]
enum BoardError {
    Flock(MethodError),
}

from_flock_errors!(BoardError::Flock);

implement!(BoardError, MethodError => From<CallError>, From<CheckpointError>, From<FollowError>,
    From<JobError>, From<MethodError>, From<NameError>, From<OutboxError>, From<PublishError>,
    From<RequestError>);
#[cfg(feature = "cron")]
implement!(BoardError, MethodError => From<flock_actix::reminders::CronError>);
implement!(MethodError => Clone, Eq, std::hash::Hash, std::error::Error, Serialize, DeserializeOwned,
    From<String>, From<&'static str>, From<anyhow::Error>, Send, Sync);

#[species("board", formerly = "wall", formerly = "panel", id = u32, prefix = "wall/", fenced,
    handlers(Wipe as "wipe" alias "clear" alias "clean"))]
impl Board {
    const NEST_LABELS: &[&str] = &["east"];
    const SHOWS_STATE: bool = false;
    const DROPPED_FIELDS: &[&str] = &["colour"];
    const REFUSES_RENAMES: bool = false;

    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        Self::fill(id, bird)
    }

    fn started(&mut self, _: &mut Context<Self>) {}

    fn stopping(&mut self, _: &mut Context<Self>) -> Running {
        Running::Stop
    }

    fn stopped(&mut self, _: &mut Context<Self>) {}

    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {}

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn no_message() {}

    pub(crate) fn add_card(
        &mut self,
        #[serde(rename = "title", alias = "name")] _text: String,
        #[serde(default)] _rank: u8,
        _ctx: &mut Context<Self>,
    ) -> Result<u64, BoardError> {
        Ok(0)
    }

    fn count(&self) -> usize {
        0
    }

    #[message(name = "pin.v2", alias = "Pin", type = Pin, derive(Clone, Debug), transparent)]
    pub(crate) fn pin(&mut self, _card: u64) {}

    fn add(&mut self, #[message] _add: Add) -> u64 {
        0
    }

    fn reminded(&mut self, _: Reminder) {}

    #[message(name = "due")]
    fn due(&mut self, _: Due<u64>) -> Result<(), BoardError> {
        Ok(())
    }

    fn returned(&mut self, _: Undelivered<Pin>) -> anyhow::Result<()> {
        Ok(())
    }
}

impl Handler<Wipe> for Board {
    type Result = ();

    fn handle(&mut self, Wipe: Wipe, _: &mut Context<Self>) {}
}

#[derive(Hatch)]
struct Cache(#[hatch(args)] u8);

#[species("cache", args = u8, in_memory, migrates)]
impl Cache {}

impl Migrate for Cache {
    type Snapshot = ();

    fn snapshot(&mut self) {}

    fn restore(args: u8, _: Result<(), SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(args))
    }
}

#[derive(Hatch)]
struct Mirror;

#[species("mirror", id = String, in_memory, rehatches)]
impl Mirror {}

/// The new forms of `bird!`.
struct Plain;

bird!(Plain as "plain" formerly "simple" formerly "bare", durable { Wipe as "wipe" alias "clear" });

impl actix::Actor for Plain {
    type Context = Context<Self>;
}

impl Bird for Plain {
    type Args = ();

    const DROPPED_FIELDS: &'static [&'static str] = &["colour"];
    const REFUSES_RENAMES: bool = true;

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let _: StoredMap<u64, String> = bird.named_map::<u64, String>("cards")?;
        let _: std::time::SystemTime = is::<Clock>(bird.clock()).now();
        Ok(Self)
    }
}

impl Handler<Wipe> for Plain {
    type Result = ();

    fn handle(&mut self, Wipe: Wipe, _: &mut Context<Self>) {}
}

fn calls(board: &BirdRef<Board>) {
    let _call: Outgoing<Board, BoardAddCardMessage> = BoardCalls::add_card(board, String::new(), 1);
    let _call: Outgoing<Board, BoardCountMessage> = BoardPrivateCalls::count(board);
    let _: (Outgoing<Board, Pin>, Outgoing<Board, Add>) = (board.pin(1), board.add(Add(1)));
    let _: u32 = <Cents as Versioned>::VERSION;
    implement!(Pin => Clone, std::fmt::Debug);
}

#[test]
fn the_macros_give_species_and_messages_their_released_names() {
    fn names<B: Bird>() -> Vec<&'static str> {
        let all = B::HANDLERS.iter().map(|it| it.name());
        let mut own: Vec<_> = all.filter(|it| !it.starts_with("flock.")).collect();
        own.sort_unstable();
        own
    }
    let of_board = "Add AddCard Count Pin Reminder Undelivered<Pin> clean clear due pin.v2 wipe";
    assert_eq!(names::<Board>().join(" "), of_board);
    assert_eq!(names::<Plain>(), ["clear", "wipe"]);
    assert_eq!([species_of::<Board>(), species_of::<Plain>()], ["wall", "simple"]);
    assert_eq!([Board::PREFIX, Mirror::PREFIX], ["wall/", "mirror-"]);
    assert_eq!([Board::REFUSES_RENAMES, Cache::REFUSES_RENAMES], [false, true]);
}

fn species_of<B: Bird>() -> &'static str {
    B::SPECIES
}

#[test]
fn the_macros_give_messages_their_released_shapes() {
    let add: BoardAddCardMessage = serde_json::from_value(json!({ "name": "tea" })).unwrap();
    assert_eq!(json!(add), json!({ "title": "tea", "rank": 0 }));
    assert_eq!(json!(BoardCountMessage {}), json!(null));
    assert_eq!(json!(serde_json::from_value::<Pin>(json!(7)).unwrap()), 7);
    assert_eq!(json!(MethodError::from("no")), "no");
}
