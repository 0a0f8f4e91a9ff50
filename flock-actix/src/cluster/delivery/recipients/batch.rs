//! The items that go to another nest in one call, from their first attempt to their acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, NestName, Time};

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::pending_calls::Completion;
use crate::cluster::delivery::recipients::new_id;
use crate::cluster::delivery::recipients::wire::{self, Ack, BATCH, Head, Item};

const ACK_WITHIN: Duration = Duration::from_secs(5);

/// The lowest expected throughput, in bytes per second. A large batch gets the time that it needs at this rate, or
/// each repeat would be late, too.
const SLOWEST_LINK: u64 = 128 << 10;

pub(super) struct Batch {
    pub(super) items: Vec<Item>,
    /// The index of each item that has a deadline, with that deadline.
    deadlines: Vec<(usize, Time)>,
    /// The head that each repeat has, too.
    head: Option<Head>,
    /// The attempt whose outcome nobody has looked at yet.
    pub(super) attempt: Option<Arc<Completion<Ack>>>,
}

pub(super) fn newest_member(plane: &DataPlane, name: &NestName) -> Option<NestId> {
    plane
        .members
        .load()
        .members()
        .iter()
        .rfind(|member| member.name == *name)
        .map(|member| member.id)
}

impl Batch {
    pub(super) const fn new(items: Vec<Item>, deadlines: Vec<(usize, Time)>) -> Self {
        Self { items, deadlines, head: None, attempt: None }
    }

    pub(super) fn send(&mut self, plane: &Arc<DataPlane>, name: &NestName, to: NestId) {
        let head = self.head.get_or_insert_with(|| {
            let from = plane.name.clone();
            let batch = new_id(plane);
            Head { from, to: name.clone(), batch, first_receiver: to }
        });
        for &(index, deadline) in &self.deadlines {
            if let Some(within) = self.items[index].within_mut() {
                *within = deadline.since(plane.now());
            }
        }
        let body = wire::encode_batch(head, &self.items);
        let within = ACK_WITHIN + Duration::from_secs(body.len() as u64 / SLOWEST_LINK);
        self.attempt = Some(plane.begin_service_call(to, BATCH, &body, within));
    }
}
