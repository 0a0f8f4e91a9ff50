//! Today's examples open the stores that earlier releases have written. Each release has a module here, and a file in
//! the folder `fixtures`. Keep them all, also when another release is pinned.

#[path = "../../../../examples/chat/src/assistant.rs"]
mod assistant;
#[path = "../../../../examples/bank/src/account.rs"]
pub(crate) mod bank;
#[path = "../../../../examples/bank/src/book.rs"]
mod book;
#[path = "../../../../examples/chat/src/room.rs"]
mod chat;
#[path = "../../../../examples/bank/src/ledger.rs"]
mod ledger;
#[path = "../../../../examples/chat/src/model.rs"]
mod model;
#[allow(unreachable_pub, reason = "the starter doesn't use the workspace's lints")]
#[path = "../../../../examples/starter/src/room.rs"]
mod starter;
#[path = "../../../../examples/ticker/src/store.rs"]
mod ticker;

mod v0_1_2;
mod v0_1_3;
mod v0_1_4;
mod v0_1_5;
mod v0_1_6;
mod v0_1_7;

use flock_actix::Flock;
use flock_actix::logs::LogReader;
use harness::PATIENCE;
use serde_json::{Value, json};

// The bank's modules know it by this name.
use self::bank as account;
use self::chat::RoomCalls as _;

/// The lines of the chat's lobby, once it has hatched.
async fn chat_lines(nest: &Flock) -> Value {
    let room = nest.bird::<chat::Room>("room/lobby").unwrap();
    room.enter().deadline(PATIENCE).await.unwrap();
    json!(LogReader::<chat::Line>::new(&room, "lines").from(0, 9).await.unwrap().items)
}
