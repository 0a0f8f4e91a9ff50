//! Tests of feeds, presence and topics, with several nests in one process.
//!
//! - `birds`, `bench`: the birds of these tests, and the helpers that place and read them.
//! - `order`: snapshots and events. `commits`: the events of durable birds.
//! - `recovery`: crashes, moves, kills, partitions and stops. `panics`: messages that panic when repeated.
//! - `limits`: slow followers, and too many. `refusals`: followers whose snapshot is an `Err`.
//! - `presence`: who is there. `actors`: followers that are actors or birds. `topics`: `Topic`.
//! - `absence`: the users whom a bird expects.
//! - `browsers`: server-sent events, and errors as statuses. `other_builds`: callers that disagree with the bird.
//! - `guide`: the code that the manual quotes, also behind nginx.

mod absence;
mod actors;
mod bench;
mod birds;
mod browsers;
mod commits;
mod guide;
mod limits;
mod order;
mod other_builds;
mod panics;
mod presence;
mod recovery;
mod refusals;
mod topics;
#[path = "../common/waiting.rs"]
mod waiting;
