//! The lists of numbers that birds keep, as callers and followers see them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use actix::Message;
use serde::{Deserialize, Serialize};

/// Asks a bird for its list.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u64>")]
pub struct Whole;

/// A list as an answer has seen it. Whole lists would make the history quadratic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct View {
    pub length: usize,
    digest: u64,
}

impl View {
    pub fn of(list: &[u64]) -> Self {
        list.iter().fold(Self::default(), |view, number| view.then(*number))
    }

    /// The view of the same list with one more number.
    pub fn then(self, number: u64) -> Self {
        // `new` has fixed keys, so all processes of one build agree.
        let mut hasher = DefaultHasher::new();
        (self.digest, number).hash(&mut hasher);
        Self { length: self.length + 1, digest: hasher.finish() }
    }
}

/// The list that a follower had after a snapshot or an event.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Sighting {
    pub bird: usize,
    pub view: View,
    pub is_event: bool,
}
