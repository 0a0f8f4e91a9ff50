//! The messages and their payloads.

use actix::{Message, Recipient};
use serde::{Deserialize, Serialize};

/// A payload. One enum instead of a type parameter, so that all code is compiled only once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Load {
    Text(String),
    /// Has no `serde_bytes`, as in most applications.
    Bytes(Vec<u8>),
    Orders(Vec<Order>),
}

impl Load {
    pub(super) fn text(bytes: usize) -> Self {
        Self::Text(('a'..='z').cycle().take(bytes).collect())
    }

    pub(super) fn bytes(bytes: usize) -> Self {
        Self::Bytes((0..=u8::MAX).cycle().take(bytes).collect())
    }

    pub(super) fn orders(orders: u32) -> Self {
        Self::Orders((0..orders).map(Order::new).collect())
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Order {
    id: u32,
    customer: Customer,
    lines: Vec<Line>,
    coupon: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Customer {
    name: String,
    is_new: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Line {
    article: u32,
    price: f64,
}

impl Order {
    fn new(id: u32) -> Self {
        let line = |at| Line { article: id * 31 + at, price: f64::from(id + at) * 0.35 };
        Self {
            id,
            customer: Customer { name: format!("customer {id}"), is_new: id.is_multiple_of(3) },
            lines: (0..=id % 4).map(line).collect(),
            coupon: id.is_multiple_of(5).then(|| "spring".to_owned()),
        }
    }
}

/// A call that is answered with itself, or with `None` by a relay whose own call has failed.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Option<Ping>")]
pub(super) struct Ping {
    pub(super) n: u64,
    pub(super) load: Load,
}

/// A cast, which the receiver counts. Without a payload, it is the call that ends a window.
#[derive(Clone, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Note(pub(super) Option<Load>);

/// Asks how many casts all actors of the bird's process have handled.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Arrived;

/// Asks for the id of the bird's process.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u32")]
pub(super) struct Pid;

/// Starts a plain actor on the bird's thread.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Recipients")]
pub(super) struct StartPlainActor;

/// The recipients of one actor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Recipients {
    #[serde(with = "flock_actix::recipient")]
    pub(super) pings: Recipient<Ping>,
    #[serde(with = "flock_actix::recipient")]
    pub(super) notes: Recipient<Note>,
}

/// Starts this many plain actors, which join both [`groups`](super::birds::groups) of that size.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(super) struct StartMembers(pub(super) u64);

/// Adds this many bytes to the state. Returns the id of the bird's process, and the state's size.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "(u32, usize)")]
pub(super) struct Grow(pub(super) usize);
