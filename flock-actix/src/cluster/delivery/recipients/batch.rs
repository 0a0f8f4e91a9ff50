//! The items that go to another nest in one call, from their first attempt to their acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, NestName, Via};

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
    /// The incarnation that it was first sent to, and the bytes that each repeat has, too.
    encoded: Option<(NestId, Vec<u8>)>,
    /// The attempt whose outcome nobody has looked at yet.
    pub(super) attempt: Option<Attempt>,
}

pub(super) struct Attempt {
    pub(super) to: Destination,
    pub(super) ack: Arc<Completion<Ack>>,
}

/// The newest member of a name.
#[derive(Clone, Copy)]
pub(super) struct Destination {
    pub(super) id: NestId,
    pub(super) via: Via,
}

impl Destination {
    pub(super) fn named(plane: &DataPlane, name: &NestName) -> Option<Self> {
        let view = plane.members.load();
        let newest = view.members().iter().rfind(|member| member.name == *name)?;
        Some(Self { id: newest.id, via: newest.via })
    }
}

impl Batch {
    pub(super) const fn new(items: Vec<Item>) -> Self {
        Self { items, encoded: None, attempt: None }
    }

    pub(super) fn send(&mut self, plane: &Arc<DataPlane>, name: &NestName, to: Destination) {
        let (_, body) = self.encoded.get_or_insert_with(|| {
            let from = plane.name.clone();
            let batch = new_id(plane);
            let head = Head { from, to: name.clone(), batch, first_receiver: to.id };
            (to.id, wire::encode_batch(&head, &self.items))
        });
        let within = ACK_WITHIN + Duration::from_secs(body.len() as u64 / SLOWEST_LINK);
        self.attempt =
            Some(Attempt { to, ack: plane.begin_service_call(to.id, BATCH, body, within) });
    }

    /// Whether no other process than `nest` can have handled the batch.
    pub(super) fn was_only_sent_to(&self, nest: NestId) -> bool {
        self.encoded.as_ref().is_none_or(|(first, _)| *first == nest)
    }
}
