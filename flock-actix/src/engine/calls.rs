//! Calls to birds, from `BirdRef::send` to the answer.
//!
//! Uses `bird` (which messages a species accepts) and `delivery` (which carries the messages).
//!
//! - `bird_ref`: a reference to a bird.
//! - `request`: a call, from `BirdRef::send` to its outcome. `underway`, `callee`: the parts without its types.
//! - `try_send`: a cast that returns its message if there is no room.
//! - `recipient`: a reference to a bird of any species that accepts a certain message. `untyped_bird`: a decoded one.
//! - `follow`: begins to follow a bird. `following`: the stream of a follower.
//! - `restriction`: refuses a call to a durable bird from the body of a transaction.
//! - `deferred_casts`: makes the casts of durable turns and transactions wait for their commit. `send_queue`: where they wait.
//! - `interception`: hands the messages of a socket's command to that socket.
//! - `measurement`: records calls for metrics and traces.
//! - `router`: the `Router`, an actor that calls birds for other actors, and its messages.

pub(crate) mod bird_ref;
pub(crate) mod callee;
pub(crate) mod deferred_casts;
pub(crate) mod follow;
pub(crate) mod following;
pub(crate) mod interception;
pub(crate) mod measurement;
pub(crate) mod recipient;
pub(crate) mod request;
pub(crate) mod restriction;
pub(crate) mod router;
pub(crate) mod send_queue;
pub(crate) mod try_send;
pub(crate) mod underway;
mod untyped_bird;

/// How often Flock sends a message whose handler panics, if it repeats that message at all.
pub(crate) const ATTEMPTS_THAT_CRASH: u32 = 3;
