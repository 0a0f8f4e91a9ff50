//! Lets `try_send` refuse a cast before the mailbox of a bird on another nest is full.
//!
//! That nest tells the sender's nest when the mailbox is nearly full. No link is held up for it, so messages to other
//! birds go on.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{MessageId, NestId, Time};

use crate::base::collections::{SortedMap, SortedSet};
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::send::DeliveryPath;

/// A call to a nest's service, with the hash of a bird's name. The answer says whether its mailbox is nearly full.
pub(super) const IS_CROWDED: MessageId = MessageId::of("flock.is_crowded");

/// A call to a nest's service, with the hash of a bird's name. It says that the bird's mailbox is nearly full.
pub(super) const CROWDED: MessageId = MessageId::of("flock.crowded");

const ASK_EVERY: Duration = Duration::from_millis(50);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The most birds that are remembered on either side.
const MAX_BIRDS: usize = 1024;

#[derive(Default)]
pub(crate) struct Congestion {
    /// The birds on other nests that take no casts from `try_send`.
    crowded: Mutex<SortedSet<u64>>,
    /// When this nest has last told a sender about one of its own birds.
    reported: Mutex<SortedMap<(u64, NestId), Time>>,
}

impl DataPlane {
    /// Whether a further cast to this bird might be dropped on its nest.
    pub(crate) fn is_congested(&self, hash: u64, path: &DeliveryPath<'_>) -> bool {
        // What is on its way must fit into the quarter of the mailbox that is left, where messages take more room.
        let is_far_ahead =
            path.link().is_some_and(|link| link.backlog() > self.settings.messages.mailbox / 16);
        is_far_ahead || lock(&self.congestion.crowded).contains(&hash)
    }

    /// Like [`Self::is_congested`], for a cast that waits for a commit behind this many bytes. Its sender wouldn't
    /// learn that a mailbox on this nest refuses it, so the rules for another nest apply there, too.
    pub(crate) fn will_be_congested(
        &self,
        hash: u64,
        path: &DeliveryPath<'_>,
        ahead: usize,
    ) -> bool {
        let budget = &self.settings.messages;
        let is_crowded = matches!(path, DeliveryPath::Inbox(entry)
            if entry.with(|state| budget.is_crowded(state.inbox.bytes())));
        is_crowded || ahead > budget.mailbox / 16 || self.is_congested(hash, path)
    }

    #[cold]
    pub(super) fn report_crowded(self: &Arc<Self>, hash: u64, sender: NestId) {
        let (mut reported, now) = (lock(&self.congestion.reported), self.now());
        if reported.get(&(hash, sender)).is_some_and(|at| now < *at + ASK_EVERY) {
            return;
        }
        reported.retain(|_, at| now < *at + ASK_EVERY);
        if reported.len() < MAX_BIRDS {
            reported.insert((hash, sender), now);
            drop(reported);
            self.begin_service_call::<()>(sender, CROWDED, &hash.to_le_bytes(), ANSWER_WITHIN);
        }
    }

    /// Refuses casts to the bird until `nest` says that it has room again.
    pub(super) fn on_crowded(self: &Arc<Self>, hash: u64, nest: NestId) {
        let mut crowded = lock(&self.congestion.crowded);
        if crowded.len() >= MAX_BIRDS || !crowded.insert(hash) {
            return;
        }
        drop(crowded);
        let plane = self.clone();
        self.spawn(async move {
            let body = hash.to_le_bytes();
            while plane.call_service(nest, IS_CROWDED, &body, ANSWER_WITHIN).await == Ok(true) {
                tokio::time::sleep(ASK_EVERY).await;
            }
            lock(&plane.congestion.crowded).remove(&hash);
        });
    }

    pub(super) fn is_crowded(&self, hash: u64) -> bool {
        let entry = self.table.name_of(hash).and_then(|name| self.table.find(name.as_str(), hash));
        entry.is_some_and(|entry| {
            self.settings.messages.is_crowded(entry.with(|state| state.inbox.bytes()))
        })
    }
}
