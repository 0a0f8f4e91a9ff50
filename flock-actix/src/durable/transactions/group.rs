//! The writes of one round, while the committer has them. They share a batch with those of other birds.

use std::sync::{Arc, Mutex};

use flock_proto::{BirdName, Time};
use tokio::sync::oneshot;

use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::lock;
use crate::durable::storage::Storage;
use crate::durable::storage::client::RETRY_WINDOW;
use crate::durable::storage::held_up::IsolationCause;
use crate::durable::storage::pending_commit::PendingCommit;
use crate::durable::storage::queues::{Lane, QueuePosition};
use crate::durable::storage::rollback_detector::ConfirmedCommits;
use crate::durable::transactions::limits::SEND_WITHIN;
use crate::durable::transactions::wire::Verdict;
use crate::store::{StoreError, StoreErrorKind, Write};

struct Group {
    storage: Arc<Storage>,
    names: Arc<[BirdName]>,
    writes: Vec<Write>,
    /// A time before the birds have handed over the writes.
    since: Time,
    /// How many rollbacks of the store this nest had seen.
    rollbacks: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    coordinator: Option<oneshot::Sender<Outcome>>,
    /// Whether a commit has ended with an unknown outcome.
    is_in_doubt: bool,
    failed_alone: Option<u32>,
    suspects: Vec<BirdName>,
}

pub(super) struct Outcome {
    /// After `NotStored` or a refusal the writes can never land, and after `OutcomeUnknown` they may.
    pub(super) result: Result<(), CallError>,
    /// The birds whose rows may have blocked the commit.
    pub(super) suspects: Vec<BirdName>,
}

impl Outcome {
    /// A bird whose row may have blocked the commit gets `Unknown`, so it must rewrite that row before it answers
    /// anybody. The transactions of all nests then wait for this bird before they acquire others.
    pub(super) fn verdict_for(&self, bird: &BirdName) -> Verdict {
        match self.result {
            Ok(()) => Verdict::Committed,
            Err(CallError::NotStored { .. }) if !self.suspects.contains(bird) => Verdict::Aborted,
            Err(CallError::Transaction(_)) => Verdict::Aborted,
            Err(_) => Verdict::Unknown,
        }
    }
}

/// Commits all writes or none.
pub(super) async fn commit(
    storage: &Arc<Storage>,
    names: Arc<[BirdName]>,
    writes: Vec<Write>,
    since: Time,
    position: QueuePosition,
) -> Outcome {
    let (to, outcome) = oneshot::channel();
    let state = Mutex::new(State { coordinator: Some(to), ..State::default() });
    let rollbacks = storage.rollback_detector.rollbacks();
    let group = Group { storage: storage.clone(), names, writes, since, rollbacks, state };
    storage.committer.enqueue(Arc::new(group), position);
    outcome
        .await
        .unwrap_or(Outcome { result: Err(CallError::OutcomeUnknown), suspects: Vec::new() })
}

impl Group {
    fn end(&self, result: Result<(), CallError>) {
        let mut state = lock(&self.state);
        if let Some(coordinator) = state.coordinator.take() {
            let _ =
                coordinator.send(Outcome { result, suspects: std::mem::take(&mut state.suspects) });
        }
    }

    fn note_error(&self, error: &StoreError) {
        lock(&self.state).is_in_doubt |= error.kind() == StoreErrorKind::OutcomeUnknown;
    }

    fn give_up(&self, reason: String) {
        let is_in_doubt = lock(&self.state).is_in_doubt;
        self.end(Err(if is_in_doubt {
            CallError::OutcomeUnknown
        } else {
            CallError::NotStored { reason }
        }));
    }

    fn is_older_than(&self, age: std::time::Duration) -> bool {
        self.storage.clocks.now().since(self.since) >= age && !planted(Bug::LateGroups)
    }
}

impl PendingCommit for Group {
    fn names(&self) -> &[BirdName] {
        &self.names
    }

    fn begin_commit(self: Arc<Self>, batch: &mut Vec<Write>) {
        if let Some(why) = self.reason_to_abort() {
            return self.give_up(why.into());
        }
        let group = (!planted(Bug::SplitGroups)).then_some(batch.len() as u64);
        batch.extend(self.writes.iter().map(|write| Write { group, ..write.clone() }));
    }

    fn waits_since(&self) -> Option<Time> {
        Some(self.since)
    }

    fn reason_to_abort(&self) -> Option<&'static str> {
        if self.rollbacks != self.storage.rollback_detector.rollbacks() {
            return Some("the store has lost commits that it had confirmed");
        }
        self.is_older_than(SEND_WITHIN).then_some("the store was too slow for a transaction")
    }

    fn on_committed(self: Arc<Self>, accepted: &[bool]) {
        match (accepted.contains(&true), accepted.contains(&false)) {
            (_, false) => self.end(Ok(())),
            (false, true) => self.give_up("another instance has changed one of the birds".into()),
            (true, true) => {
                tracing::error!(
                    birds = ?self.names,
                    "the store has applied only a part of a transaction; repair these birds, and make \
                     `Store::commit` obey `Write::group`"
                );
                self.end(Err(CallError::OutcomeUnknown));
            }
        }
    }

    fn requeue(self: Arc<Self>, error: Option<&StoreError>, position: QueuePosition) {
        if let Some(error) = error {
            self.note_error(error);
            if self.is_older_than(RETRY_WINDOW) {
                return self.give_up(error.to_string());
            }
        }
        self.storage.committer.enqueue(self.clone(), position);
    }

    fn isolate(self: Arc<Self>, cause: IsolationCause) {
        let IsolationCause::Error(error) = cause else {
            return self.requeue(None, QueuePosition::Last(Lane::Isolated));
        };
        if error.forbids_views && !lock(&self.state).is_in_doubt {
            return self.end(Err(TransactionRefusal::StoreLacks(error.to_string().into()).into()));
        }
        // The other birds must not wait for a locked row.
        let named = error.culprits().filter(|birds| !birds.is_empty());
        lock(&self.state).suspects = named.unwrap_or(&self.names).to_vec();
        self.note_error(&error);
        self.give_up(error.to_string());
    }

    fn fails_alone(&self, successes: u32) -> bool {
        lock(&self.state).failed_alone.replace(successes).is_some_and(|before| before != successes)
    }

    fn abandon(self: Arc<Self>) {
        self.end(Err(CallError::OutcomeUnknown));
    }

    /// Each bird's own nest remembers the write, to notice if the store loses it.
    fn confirmed_commits(&self) -> Option<ConfirmedCommits> {
        None
    }
}
