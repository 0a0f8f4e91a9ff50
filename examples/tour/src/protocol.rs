//! The messages between the tour and its nests: lines of JSON over the standard input and output of
//! each child process.
//!
//! The tour asks each process directly instead of through the flock. So it learns which birds each
//! process really runs, even if the flock's registry is wrong.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::calls::Action;

/// The first line that a nest sends to the tour, once it has joined the flock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The nest's address, as `host:port`.
    pub address: String,
    /// The port of the nest's live page (its web dashboard).
    pub page_port: u16,
}

/// A request from the tour to a nest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Question {
    /// Matches the reply to this request, because replies can arrive out of order.
    pub id: u64,
    /// What the nest is asked to do.
    pub command: Command,
}

/// What a nest can be asked to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Start or call each of these birds through the nest. The answer is a list of
    /// [`Outcome`](crate::calls::Outcome)s.
    Each {
        /// The birds' names.
        names: Vec<String>,
        /// Whether to start or to call the birds.
        action: Action,
    },
    /// List the names of the birds that run in this process.
    Local,
    /// Look up where these birds run. The answer maps each bird to its nest, and omits unknown
    /// birds.
    Whereis(Vec<String>),
    /// List the nests of the flock, as [`NestSeen`].
    Nests,
    /// Simulate a partition: stop exchanging messages with the named nests.
    Cut(Vec<String>),
    /// End all simulated partitions.
    Heal,
    /// Keep calling these birds at a moderate rate, so that the live page shows traffic. The calls
    /// continue until the nest exits.
    KeepCalling(Vec<String>),
}

/// A nest's reply to one request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The id of the [`Question`] that this reply answers.
    pub id: u64,
    /// The result of the command, whose type depends on the [`Command`].
    pub answer: Value,
}

/// One nest, as another nest sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NestSeen {
    /// The nest's name.
    pub name: String,
    /// Whether the nest is up, so that it can own birds.
    pub up: bool,
    /// Number of birds that the nest owns.
    pub birds: usize,
    /// The nest's share of all birds, from 0 to 1.
    pub share: f64,
}
