//! Carries messages to actors that aren't found by a bird's name: those whose `Recipient` was sent to another nest,
//! and the members of groups. The modules `recipient` and `groups` add the types of the messages.
//!
//! All that one nest sends to another goes through one queue, in batches. A batch is repeated until it is acknowledged,
//! and the receiver skips repeats. So messages keep their order, and outlast a broken link, a freeze and a partition.
//!
//! Queues belong to the *names* of nests, because a nest may return from a partition under a new id.
//!
//! - `wire`: what nests send to each other.
//! - `endpoints`: the traits for the two ends of a call.
//! - `registry`: the recipients that this nest has sent, and the proxies for those that it has received.
//! - `bird_proxies`: the proxies for the recipients that follow a bird.
//! - `groups`: the members of groups, and what nests ask each other about them.
//! - `peer`: the queue and the open calls for one other nest. `peers`: all of these.
//! - `batch`: the items of one call. `sender`: sends the batches of one queue. `receiver`: handles what arrives.
//! - `departures`: which nests are known to have ended.

mod batch;
pub(crate) mod bird_proxies;
mod departures;
pub(crate) mod endpoints;
pub(crate) mod groups;
mod peer;
mod peers;
pub(super) mod receiver;
pub(crate) mod registry;
mod sender;
pub(crate) mod wire;

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{NestId, NestName, Time};

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::bird_proxies::BirdProxies;
use crate::cluster::delivery::recipients::departures::Departures;
use crate::cluster::delivery::recipients::endpoints::Caller;
use crate::cluster::delivery::recipients::groups::broadcasts::BroadcastOrder;

use crate::cluster::delivery::recipients::groups::member_calls::MemberCalls;
use crate::cluster::delivery::recipients::groups::memberships::Memberships;
use crate::cluster::delivery::recipients::groups::message_types::MessageTypes;
use crate::cluster::delivery::recipients::groups::pools::Pools;
use crate::cluster::delivery::recipients::peers::Peers;
use crate::cluster::delivery::recipients::receiver::HandledBatches;
use crate::cluster::delivery::recipients::registry::Registry;
use crate::cluster::delivery::recipients::wire::{Id, Item, Question, Target};
use crate::cluster::transport::LogLimiter;

/// A nest that has acknowledged nothing for this long counts as ended.
const GIVE_UP_AFTER: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct Recipients {
    pub(crate) registry: Registry,
    pub(crate) bird_proxies: BirdProxies,
    pub(crate) memberships: Memberships,
    pub(crate) member_calls: MemberCalls,
    pub(crate) pools: Pools,
    pub(crate) message_types: MessageTypes,
    broadcast_order: BroadcastOrder,
    pub(crate) peers: Peers,
    pub(crate) departures: Departures,
    handled: HandledBatches,
    /// The nest's id when it first needed an [`Id`]. It stays if the nest gets a new id.
    process: OnceLock<NestId>,
    last_number: AtomicU64,
    warnings: LogLimiter,
}

impl Recipients {
    pub(super) fn sweep(&self, plane: &Arc<DataPlane>, now: Time) {
        for (watcher, actor) in self.registry.sweep() {
            self.peers.send_if_known(&watcher, Item::Ended(actor));
        }
        self.memberships.sweep(now);
        self.pools.sweep(now);
        self.peers.sweep(plane, now);
        self.handled.sweep(now);
    }

    pub(super) fn close(&self, plane: &DataPlane) {
        self.registry.close();
        self.bird_proxies.close();
        let count = self.memberships.close() + self.peers.close();
        plane.losses.lose_casts(
            count,
            format_args!("this nest has ended with {count} messages to recipients or groups"),
        );
    }
}

/// Returns an id that is greater than all earlier ones of this process.
pub(crate) fn new_id(plane: &DataPlane) -> Id {
    let Recipients { process, last_number, .. } = &plane.recipients;
    Id(*process.get_or_init(|| plane.me()), last_number.fetch_add(1, Ordering::Relaxed) + 1)
}

/// Sends a message that needs no answer. `nest` may be this nest.
pub(crate) fn cast(plane: &Arc<DataPlane>, nest: &NestName, to: Target, message: Bytes) {
    if *nest == plane.name {
        receiver::on_cast(plane, &to, &message);
    } else if plane.recipients.peers.send(plane, nest, Item::Cast(to, message)).is_err() {
        lose_cast(plane, &format_args!("the queue for the nest {nest} is full"));
    }
}

/// Sends a call. `nest` may be this nest.
pub(crate) fn call(
    plane: &Arc<DataPlane>,
    nest: &NestName,
    question: Question,
    caller: Box<dyn Caller>,
) {
    if *nest == plane.name {
        receiver::on_call(plane, question, caller);
    } else {
        plane.recipients.peers.call(plane, nest, question, caller);
    }
}

pub(crate) fn lose_cast(plane: &DataPlane, why: &dyn Display) {
    plane.losses.lose_casts(1, format_args!("dropped a message to a recipient or a group: {why}"));
}

/// Logs a warning, unless there have been too many.
pub(crate) fn warn(plane: &DataPlane, text: &dyn Display) {
    if let Some(unlogged) = plane.recipients.warnings.allow(plane.now()) {
        tracing::warn!(nest = plane.name.as_str(), unlogged, "{text}");
    }
}
