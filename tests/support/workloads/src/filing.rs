//! What a clerk does in a turn, and what its caller is told. The nests and the audit share this.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use serde::{Deserialize, Serialize};

use crate::list::View;

/// The ids of the clerks. Other birds with lists have lower numbers.
pub const CLERKS: Range<usize> = 48..60;

/// The unnamed map, and two named ones.
pub const MAPS: usize = 3;

/// Few, so that one turn often changes an entry twice.
const KEYS: u8 = 6;

/// How long after a filing is made its steps may fail on purpose. A step fails once on each nest,
/// and its backoff doubles each time. Without this limit, the backoff could exceed the test's timeout.
const FAILS_FOR: Duration = Duration::from_secs(20);

pub type Map = BTreeMap<String, u64>;

/// A call to a clerk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Filing {
    /// Also the key of the call, if it has one.
    pub id: u64,
    pub clerk: usize,
    pub is_keyed: bool,
    pub ending: Ending,
    /// Whether each later step returns `Err` when a nest first takes it, for `FAILS_FOR`.
    pub fails_at_first: bool,
    pub made: SystemTime,
}

/// How the call's turn ends, after it has made all its changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    Ok,
    Err,
    FullOutbox,
    LargeState,
    LongKey,
}

/// The turns that a filing causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Called,
    Reminded,
    /// The neighbour has got the message of `send`.
    Received,
    /// That message has come back instead.
    Returned,
    /// The neighbour has got the message of `deliver`.
    Delivered,
}

pub enum Edit {
    Insert,
    /// Through `get_mut`.
    Add,
    Remove,
    Clear,
}

/// All that a clerk had when a turn began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Glance {
    pub list: View,
    maps: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Ok(Glance),
    Err(Glance),
    /// The turn has exceeded a limit, and was undone without an answer.
    OverLimit,
    /// The error says that nothing has changed.
    Refused(String),
    /// No fault explains the error.
    Wrong(String),
    Unknown(String),
}

/// What a clerk has stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Files {
    /// The [number](Step::number) of each turn.
    pub list: Vec<u64>,
    pub maps: [Map; MAPS],
}

impl Filing {
    pub fn random(id: u64, made: SystemTime, random: &mut Xoshiro256PlusPlus) -> Self {
        let failure = Ending::FAILURES.get(random.random_range(0..7));
        // The first clerk is busy. The others have time to go idle, and then read their maps again.
        let clerk = if random.random() { CLERKS.start } else { random.random_range(CLERKS) };
        Self {
            id,
            clerk,
            is_keyed: random.random(),
            ending: failure.copied().unwrap_or(Ending::Ok),
            fails_at_first: random.random_ratio(1, 3),
            made,
        }
    }

    pub fn may_fail(&self, now: SystemTime) -> bool {
        self.fails_at_first && now < self.made + FAILS_FOR
    }
}

impl Ending {
    pub const FAILURES: [Self; 4] = [Self::Err, Self::FullOutbox, Self::LargeState, Self::LongKey];
}

impl Step {
    /// Tells this step of a filing from all other turns. The last digit is the step.
    pub const fn number(self, filing: u64) -> u64 {
        filing * 10 + self as u64
    }

    /// The filings of which a list has this step.
    pub fn filings(self, list: &[u64]) -> impl Iterator<Item = u64> {
        list.iter().filter(move |number| *number % 10 == self as u64).map(|number| number / 10)
    }
}

impl Glance {
    pub fn new(list: View, maps: [&Map; MAPS]) -> Self {
        Self { list, maps: BuildHasherDefault::<DefaultHasher>::new().hash_one(maps) }
    }
}

/// The clerk that gets this one's messages.
pub const fn neighbour(clerk: usize) -> usize {
    if clerk + 1 == CLERKS.end { CLERKS.start } else { clerk + 1 }
}

/// What the turn with this number does to which map and key.
pub fn edits(number: u64) -> [(Edit, usize, String); 8] {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(number);
    std::array::from_fn(|_| {
        let edit = match random.random_range(0..25) {
            0 => Edit::Clear,
            1..6 => Edit::Remove,
            6..15 => Edit::Add,
            _ => Edit::Insert,
        };
        (edit, random.random_range(0..MAPS), random.random_range(0..KEYS).to_string())
    })
}
