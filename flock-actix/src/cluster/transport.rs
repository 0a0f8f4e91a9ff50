//! Links: the connections between nests, and the frames that are sent over them. Uses `runtime`,
//! `security` and `directory`, and calls the layers above through the traits in `interface`.
//!
//! Two nests have one control link, which either of them may dial. It ends with its connection. Each nest also dials
//! data links for its own calls. A data link outlasts its connections, and so loses no frame while both nests are
//! members.
//!
//! - `links`: all links of this nest. `link`: a single link, control or data. `link_choice`:
//!   which link a call uses. `link_table`: the data links that this nest has dialled.
//! - `dial`, `accept`: outgoing and incoming connections. `dial_failure`: why a dial failed.
//!   `half_open`: limits for connections that haven't completed the handshake.
//! - `handshake`: a new connection, and its encryption. `hello`: the frames with which two nests
//!   introduce themselves. `admission`: whether a peer is admitted. `store_check`: whether it has
//!   the same store. `name_check`: whether it may have its name. `version_check`: refuses other wire versions.
//!   `user_check`: refuses the machine's other users.
//! - `send_buffer`: appends frames to a link, and writes them in batches. `reader`: dispatches
//!   received frames. `frame`: splits a byte stream into frames. `send_times`: when each frame was sent.
//! - `resume`: gives a data link a new connection when one breaks. `acks`: tells the peer what has arrived.
//!   `tunnel`: a connection through a third nest. `keep_alive`: notices dead connections.
//! - `config`: the settings. `log_limiter`: a rate limit for log messages and events. `partition`:
//!   network partitions for tests.

mod accept;
mod acks;
mod admission;
mod config;
mod dial;
mod dial_failure;
pub(crate) mod frame;
mod half_open;
mod handshake;
pub(crate) mod hello;
pub(crate) mod interface;
mod keep_alive;
mod link;
mod link_choice;
mod link_table;
mod links;
mod log_limiter;
mod name_check;
mod partition;
mod reader;
mod resume;
mod send_buffer;
mod send_times;
mod store_check;
#[cfg(test)]
mod tests;
mod tunnel;
mod user_check;
mod version_check;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
pub(crate) use crate::cluster::transport::config::LinkConfig;
pub(crate) use crate::cluster::transport::hello::Identity;
pub(crate) use crate::cluster::transport::links::Links;
pub(crate) use crate::cluster::transport::log_limiter::LogLimiter;
pub(crate) use crate::cluster::transport::user_check::UserCheck;

/// Counters of frames that were dropped and connections that were refused.
#[derive(Debug, Default)]
pub(crate) struct LinkCounts {
    /// Frames that were skipped, because their kind or version is unknown.
    pub(crate) skipped: AtomicU64,
    /// Connections that were closed because the peer violated the protocol.
    pub(crate) bad: AtomicU64,
    /// Handshakes that this nest refused, by reason.
    pub(crate) refusals: Mutex<SortedMap<&'static str, u64>>,
    /// Unauthenticated connections that were closed because there were too many.
    pub(crate) too_many_handshakes: AtomicU64,
}

impl LinkCounts {
    pub(crate) fn read(&self) -> [u64; 4] {
        let [skipped, bad, too_many_handshakes] =
            [&self.skipped, &self.bad, &self.too_many_handshakes]
                .map(|n| n.load(Ordering::Relaxed));
        [skipped, bad, self.refused(), too_many_handshakes]
    }

    fn refused(&self) -> u64 {
        lock(&self.refusals).values().sum()
    }

    fn count_refusal(&self, reason: &'static str) {
        *lock(&self.refusals).entry(reason).or_default() += 1;
    }
}

pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
