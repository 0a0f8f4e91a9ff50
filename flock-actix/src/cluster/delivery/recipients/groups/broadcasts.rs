//! Sends broadcasts to all nests, and delivers them to this nest's members.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::base::runtime::lock;
use crate::base::runtime::threads::in_router_lane;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::groups::memberships::Receiver;
use crate::cluster::delivery::recipients::groups::message_types::MessageType;
use crate::cluster::delivery::recipients::groups::questions::all_nests;
use crate::cluster::delivery::recipients::groups::wire::Broadcast;
use crate::cluster::delivery::recipients::wire::{GroupName, Item};
use crate::cluster::delivery::recipients::{lose_cast, new_id, receiver};

/// Held while a broadcast gets its id and enters the queues. So all nests get broadcasts in the order of their ids.
#[derive(Default)]
pub(crate) struct BroadcastOrder(Mutex<()>);

impl BroadcastOrder {
    /// Waits until each broadcast that is in one queue is in all of them.
    pub(super) fn flush(&self) {
        drop(lock(&self.0));
    }
}

pub(crate) fn send(
    plane: &Arc<DataPlane>,
    group: GroupName,
    message_type: MessageType,
    message: Bytes,
) {
    let recipients = &plane.recipients;
    let message_type = recipients.message_types.outgoing(plane, message_type);
    let order = lock(&recipients.broadcast_order.0);
    let broadcast = Arc::new(Broadcast { id: new_id(plane), group, message_type, message });
    let mut full = all_nests(plane);
    full.retain(|nest| {
        let item = || Item::Broadcast(broadcast.clone());
        *nest != plane.name && recipients.peers.send(plane, nest, item()).is_err()
    });
    let receivers = recipients.memberships.accept(&broadcast, plane);
    drop(order);
    for nest in full {
        lose_cast(plane, &format_args!("the queue for the nest {nest} is full"));
    }
    deliver(plane, &broadcast, receivers);
}

pub(crate) fn receive(plane: &Arc<DataPlane>, broadcast: &Arc<Broadcast>) {
    deliver(plane, broadcast, plane.recipients.memberships.accept(broadcast, plane));
}

fn deliver(plane: &Arc<DataPlane>, broadcast: &Broadcast, receivers: Vec<Receiver>) {
    let message = &broadcast.message;
    for receiver in receivers {
        match receiver {
            Receiver::Actor(actor) => {
                in_router_lane(|| receiver::deliver_cast(plane, &*actor, message))
            }
            Receiver::Restarting(bird, method) => method.cast(plane, &bird, message),
            Receiver::Full => lose_cast(plane, &"too many broadcasts wait for a bird that moves"),
        }
    }
}
