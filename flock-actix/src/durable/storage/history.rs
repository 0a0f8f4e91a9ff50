//! Notices that the store has lost commits, as after a failover to a standby that lagged.
//!
//! Such a store loses its newest commits. So the nest keeps its own newest ones as *witnesses*, with
//! the receipts for the outbox messages that it has delivered last, and looks for them. After an interruption
//! it does so before it commits or delivers anything.
//!
//! A loss supersedes all instances on this nest. Even one whose row is intact may have removed an outbox message
//! whose receipt is lost, or handled one that its sender no longer has.
//!
//! A loss is proved by a row with an earlier stamp of the same instance, or by a receipt with a
//! lower number.
//!
//! An *era* is a time in which the store has worked without an interruption. Each lost connection
//! begins a new one. So does each failed operation, unless the failure is due to its rows. In a new
//! era, each instance also checks its row once.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use flock_proto::{BirdName, Event, Time};

use crate::collections::{SortedMap, SortedSet};
use crate::durable::format::receipts::{OUTBOX_RECEIPT_LIFE, OutboxReceipt};
use crate::durable::storage::client::Client;
use crate::durable::storage::clocks::Clocks;
use crate::durable::storage::loader::{Id, Loader};
use crate::runtime::lock;
use crate::runtime::threads::Executor;
use crate::store::{Bounds, MARKER_LIFE, StoreError, StoreErrorKind};

/// A proxy can change servers without any error. So the nest also looks this often, until its
/// witnesses have this age.
const LOOK_EVERY: Duration = Duration::from_secs(2);
const LOOK_FOR: Duration = Duration::from_secs(300);

/// How many witnesses of each kind are kept. One isn't enough, as another nest may write its row.
const MAX_WITNESSES: usize = 16;

/// The size of the witnesses' records, apart from the newest.
const MAX_BYTES: usize = 64 << 10;

pub(crate) struct History {
    client: Arc<Client>,
    loader: Loader<Witnesses>,
    /// The last era in which the nest has looked for its witnesses.
    verified: AtomicU64,
    rollbacks: AtomicU64,
    state: Mutex<State>,
}

#[derive(Clone, Default)]
struct State {
    /// With the sizes of their records. The newest comes first in both lists.
    commits: VecDeque<(Lineage, usize)>,
    deliveries: VecDeque<Delivery>,
    /// The commit that was newest at the last look. On a busy nest, `commits` may hold only commits
    /// from after a loss.
    anchor: Option<Lineage>,
    last_rollback: Option<Time>,
}

/// The commits of one instance that the store has confirmed. There is at least one.
#[derive(Clone)]
pub(crate) struct Lineage {
    pub(super) name: BirdName,
    /// The stamp that the instance has loaded. Version `n` has the stamp `stamps + n`.
    pub(super) base: Option<i64>,
    pub(super) stamps: i64,
    pub(super) committed: u64,
    /// Whether the last commit has left a deletion marker, which is as good as no row.
    pub(super) is_deleted: bool,
    /// A time before the last commit.
    pub(super) at: Time,
    /// How many rollbacks the nest had seen when the instance began.
    pub(super) rollbacks: u64,
}

/// An outbox message whose receipt is committed.
#[derive(Clone)]
pub(crate) struct Delivery {
    pub(crate) to: BirdName,
    pub(crate) outbox: u64,
    pub(crate) number: u64,
    pub(crate) at: Time,
}

/// Asks a loader to look for the witnesses, so that all birds that wait after an outage share one read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Witnesses;

impl Id for Witnesses {
    type Found = ();
    type Owner = History;

    async fn read(history: &History, _: &[Self]) -> Result<SortedMap<Self, ()>, StoreError> {
        history.client.read(|_, _| Box::pin(history.look())).await?;
        Ok(SortedMap::new())
    }
}

impl Delivery {
    /// Whether its receipt can't have expired.
    fn is_remembered(&self, clocks: &Clocks) -> bool {
        clocks.now_after(self.at).since(self.at) < OUTBOX_RECEIPT_LIFE / 4
    }
}

impl Lineage {
    /// Whether a row with this stamp is older than the last commit. A foreign stamp proves nothing.
    fn is_lost(&self, stamp: Option<i64>, now: Time) -> bool {
        let Some(stamp) = stamp else {
            return !self.is_deleted && now.since(self.at) < MARKER_LIFE / 2;
        };
        let version = stamp.wrapping_sub(self.stamps).cast_unsigned();
        version != self.committed && (version < self.committed || Some(stamp) == self.base)
    }
}

impl History {
    pub(super) fn new(client: Arc<Client>) -> Arc<Self> {
        Arc::new(Self {
            loader: Loader::new(&client.clocks),
            client,
            verified: AtomicU64::new(0),
            rollbacks: AtomicU64::new(0),
            state: Mutex::default(),
        })
    }

    pub(super) fn start(self: &Arc<Self>, on: &Executor) {
        on.spawn(Self::watch(Arc::downgrade(self)));
        Loader::start(self, |history| &history.loader, on);
    }

    pub(crate) fn close(&self) {
        self.loader.close();
    }

    /// How often this nest has seen the store go back.
    pub(crate) fn rollbacks(&self) -> u64 {
        self.rollbacks.load(SeqCst)
    }

    pub(crate) fn last_rollback(&self) -> Option<Time> {
        lock(&self.state).last_rollback
    }

    pub(super) fn note_commit(&self, lineage: Lineage, bytes: usize) {
        let commits = &mut lock(&self.state).commits;
        let mut sum = 0;
        commits.retain(|(kept, _)| (kept.stamps, &kept.name) != (lineage.stamps, &lineage.name));
        commits.retain(|(_, bytes)| {
            sum += bytes;
            sum <= MAX_BYTES
        });
        commits.push_front((lineage, bytes));
        commits.truncate(MAX_WITNESSES);
    }

    pub(crate) fn note_delivery(&self, delivery: Delivery) {
        let deliveries = &mut lock(&self.state).deliveries;
        deliveries.retain(|kept| (kept.outbox, &kept.to) != (delivery.outbox, &delivery.to));
        deliveries.push_front(delivery);
        deliveries.truncate(MAX_WITNESSES);
    }

    /// The number of the last message that this nest has delivered from `outbox` to `to`, if it
    /// still keeps that delivery as a witness.
    pub(crate) fn last_delivered(&self, outbox: u64, to: &BirdName) -> Option<u64> {
        let deliveries = &lock(&self.state).deliveries;
        let last =
            deliveries.iter().find(|delivery| (delivery.outbox, &delivery.to) == (outbox, to))?;
        last.is_remembered(&self.client.clocks).then_some(last.number)
    }

    /// Compares commits with the stamp of a row that was read after them.
    pub(crate) fn compare(&self, lineage: &Lineage, stamp: Option<i64>) {
        if lineage.is_lost(stamp, self.client.clocks.now_after(lineage.at)) {
            self.note_rollback(&lineage.name, lineage.rollbacks);
        }
    }

    /// Does nothing if the nest has seen more than `known` rollbacks, as this loss is part of those.
    pub(crate) fn note_rollback(&self, bird: &BirdName, known: u64) {
        let mut state = lock(&self.state);
        if self.rollbacks.compare_exchange(known, known + 1, SeqCst, SeqCst).is_ok() {
            *state = State { last_rollback: Some(self.client.clocks.now()), ..State::default() };
            self.client.begin_era();
            self.client.trust.begin_epoch();
            drop(state);
            (self.client.report)(Event::StoreWentBack { bird: bird.clone() });
        }
    }

    /// Whether the store was interrupted since the nest last looked for its witnesses.
    pub(crate) fn is_in_question(&self) -> bool {
        self.verified.load(SeqCst) != self.client.era()
    }

    /// Looks for the witnesses if the store was interrupted.
    pub(crate) async fn verify(&self) -> Result<(), StoreError> {
        if self.is_in_question() && self.newest_witness().is_some() {
            self.loader.load(Witnesses).await.map(drop)
        } else {
            Ok(())
        }
    }

    /// Looks for the witnesses if they are too old for the regular looks. A restore undoes these commits first.
    pub(super) async fn look_for_old_witnesses(&self) {
        if self.newest_witness().is_some_and(|at| self.client.clocks.now().since(at) >= LOOK_FOR) {
            // A failure is reported as an outage.
            let _ = self.loader.load(Witnesses).await;
        }
    }

    fn newest_witness(&self) -> Option<Time> {
        let state = lock(&self.state);
        state
            .commits
            .front()
            .map(|(lineage, _)| lineage.at)
            .max(state.deliveries.front().map(|delivery| delivery.at))
    }

    /// Looks for the witnesses. Call this within [`Client::run_with`].
    pub(super) async fn look(&self) -> Result<(), StoreError> {
        let era = self.client.era();
        match self.read_witnesses().await {
            // A damaged witness must not stop the commits of other birds.
            Err(error) if error.kind() == StoreErrorKind::Corrupt => {
                let mut state = lock(&self.state);
                *state = State { last_rollback: state.last_rollback, ..State::default() };
            }
            read => read?,
        }
        self.verified.store(era, SeqCst);
        Ok(())
    }

    async fn read_witnesses(&self) -> Result<(), StoreError> {
        let Client { store, flock, .. } = &*self.client;
        let known = self.rollbacks();
        let State { commits, mut deliveries, anchor, .. } = lock(&self.state).clone();
        let commits: Vec<_> =
            commits.into_iter().map(|(lineage, _)| lineage).chain(anchor).collect();
        if !commits.is_empty() {
            let names: SortedSet<_> = commits.iter().map(|lineage| lineage.name.clone()).collect();
            let rows = store.preview(flock, &Vec::from_iter(names), Bounds::new(0, 0)).await?;
            lock(&self.state).anchor = commits.first().cloned();
            for lineage in &commits {
                let row =
                    rows.iter().map(|preview| &preview.row).find(|row| row.name == lineage.name);
                self.compare(lineage, row.map(|row| row.stamp));
            }
        }
        deliveries.retain(|delivery| delivery.is_remembered(&self.client.clocks));
        if !deliveries.is_empty() {
            let keys = deliveries
                .iter()
                .map(|delivery| (delivery.to.clone(), OutboxReceipt::key(delivery.outbox)));
            let receipts = store.receipts(flock, &keys.collect::<Vec<_>>()).await?;
            for (delivery, receipt) in deliveries.iter().zip(receipts) {
                if OutboxReceipt::decode(receipt.as_ref())
                    .is_ok_and(|receipt| receipt.number < delivery.number)
                    && delivery.is_remembered(&self.client.clocks)
                {
                    self.note_rollback(&delivery.to, known);
                }
            }
        }
        Ok(())
    }

    /// Looks for the witnesses from time to time, until the nest shuts down.
    async fn watch(history: Weak<Self>) {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let Some(history) = history.upgrade().filter(|history| !history.loader.is_closed())
            else {
                return;
            };
            let now = history.client.clocks.now();
            let is_due = |at| now.since(at) < LOOK_FOR || history.is_in_question();
            if history.newest_witness().is_some_and(is_due) {
                // A failure is reported as an outage, and the next round tries again.
                let _ = history.loader.load(Witnesses).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::storage::history::*;

    #[test]
    fn only_an_earlier_stamp_or_a_row_that_cannot_have_expired_proves_a_loss() {
        let name = BirdName::new("robin").expect("a name");
        let at = Time::default();
        let lineage = Lineage {
            name,
            base: Some(7),
            stamps: 100,
            committed: 3,
            is_deleted: false,
            at,
            rollbacks: 0,
        };
        let is_lost = [7, 102, 103, 104, 8].map(|stamp| lineage.is_lost(Some(stamp), at));
        assert_eq!(is_lost, [true, true, false, false, false]);
        assert!(lineage.is_lost(None, at) && !lineage.is_lost(None, at + MARKER_LIFE));
    }
}
