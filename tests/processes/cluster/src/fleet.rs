//! A fleet of nests on default settings, in which an outside tally follows each message.
//!
//! - `nest_program`: what runs in a nest's process. It uses only what the manual shows.
//! - `device`, `biller`: the birds. `habits`: how a device leaves work for later.
//! - `meters`: birds of which there are two builds, and the readings that they count.
//! - `sender`: sends numbered messages to them, in every way.
//! - `tally`: the file in which all processes note what they handle, and its check.
//!
//! The tests are in `tests/fleet`.

mod biller;
mod device;
mod habits;
pub mod meters;
pub mod nest_program;
mod sender;
pub mod tally;

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The first devices are members of a group, and get half of all messages.
pub const BUSY_DEVICES: u32 = 16;

/// A way of sending. Each has its own numbers and its own order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Way {
    /// `BirdRef::do_send`.
    Cast,
    /// `BirdRef::try_send`.
    TrySend,
    /// `BirdRef::send`.
    Call,
    /// A `Cast` through the router.
    RouterCast,
    /// A `Call` through the router.
    RouterCall,
    /// actix's `Recipient`, made from a `BirdRef`.
    Recipient,
    /// A `BirdRecipient`.
    BirdRecipient,
    /// A group's `broadcast`, to the busy devices.
    Broadcast,
    /// A group's `call_one`.
    CallOne,
    /// A cast that its device passes on to another.
    Passed,
    /// A cast that its device passes on to a plain actor on the sender's nest.
    Echo,
    /// A cast whose device notes it a little later, by one of the habits of actix programs.
    Deferred,
    /// A cast that waits in the state of a biller until a timer or its `stopped` flushes that.
    Buffered,
}

impl Way {
    /// All ways.
    pub const ALL: [Self; 13] = [
        Self::Cast,
        Self::TrySend,
        Self::Call,
        Self::RouterCast,
        Self::RouterCall,
        Self::Recipient,
        Self::BirdRecipient,
        Self::Broadcast,
        Self::CallOne,
        Self::Passed,
        Self::Echo,
        Self::Deferred,
        Self::Buffered,
    ];

    /// The ways in which one message goes straight to one named bird.
    pub const DIRECT: &[Self] = Self::ALL.split_at(7).0;
}

/// What the test tells a nest. The nest answers each order with a [`Report`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Order {
    /// Waits until the flock has this many nests.
    AwaitNests(usize),
    /// Calls each device once.
    WakeDevices,
    /// From now on sends a steady flow in these ways, and in no others.
    Flow(Vec<Way>),
    /// Sends messages in one go, in each of the ways that flow.
    Burst {
        /// How many in each way.
        count: u32,
        /// The size of each.
        bytes: usize,
    },
    /// From now on sends a steady flow of readings to the meters.
    FeedMeters,
    /// Sends each meter one reading as a call, and reports the sum of their counts.
    CountReadings,
    /// Does nothing, apart from the report.
    Report,
    /// Ends the flows, and waits for the answers and echoes.
    Rest,
    /// Leaves the flock, and ends the process.
    Leave,
}

/// What a nest has done so far.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// How many messages it has sent in each way.
    pub sent: Vec<(Way, u32)>,
    /// The way, the number and the error of each message that was refused or got no answer.
    pub failed: Vec<(Way, u32, String)>,
    /// The casts that the nest has counted as lost.
    pub lost_casts: u64,
    /// What it has sent to the meters, and heard from them.
    pub meters: meters::Totals,
    /// How many birds have hatched on the nest.
    pub hatches: u64,
    /// How often it has suspected a peer.
    pub suspicions: u64,
    /// The longest step of its control thread.
    pub longest_step: Duration,
    /// The CPU time of its process.
    pub cpu: Duration,
}
