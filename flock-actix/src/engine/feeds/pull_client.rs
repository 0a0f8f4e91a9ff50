//! This nest's end of a session with another nest's pull server: pulls batches, hands their items
//! to the replicas, and reports the followers that have ended.
//!
//! Both calls can be repeated, so a session outlasts a broken link.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{MessageId, Time, View};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::engine::feeds::pull_server::{LONG_POLL_TIME, PULL_WITHIN};
use crate::engine::feeds::replica::{EndedFollowers, Replica};
use crate::engine::feeds::wire::{self, Batch, Item, PULL, Pull, Session, UNFOLLOW, Unfollow};
use crate::engine::feeds::{Feeds, Peer};

/// The deadline of one call. A pull is a long poll, which the other nest may leave unanswered for a part of that
/// time.
const ANSWER_WITHIN: Duration = LONG_POLL_TIME.saturating_mul(4);

/// The pause before a failed call is repeated, and in which ended followers are collected.
const PAUSE: Duration = Duration::from_millis(20);

/// How many ended followers one call reports.
const UNFOLLOWS_AT_ONCE: usize = 8192;

pub(super) struct PullClient {
    session: Session,
    peer: Mutex<Peer>,
    /// By subscription. `None` once the pull client has ended.
    replicas: Mutex<Option<BTreeMap<u64, Arc<Replica>>>>,
    ended_followers: Arc<EndedFollowers>,
    /// Not a `watch` channel: that wakes its waiters in a random order, so a simulation wouldn't
    /// repeat.
    ending: Notify,
}

impl PullClient {
    pub(super) async fn ended(&self) {
        // Created first, so that it also sees an end between the check and the wait.
        let ending = self.ending.notified();
        if lock(&self.replicas).is_some() {
            ending.await;
        }
    }

    async fn run(self: Arc<Self>, plane: Arc<DataPlane>) {
        tokio::select! {
            biased;
            () = self.ended() => {}
            _ = self.pull(&plane) => {}
            _ = self.report_ended_followers(&plane) => {}
        }
        self.end(&plane);
    }

    async fn pull(&self, plane: &Arc<DataPlane>) -> Option<()> {
        for number in 0.. {
            let batch: Option<Batch> = self.call(plane, PULL, Pull(self.session, number)).await?;
            for (subscription, items) in batch? {
                self.replica(plane, subscription, &items)?.apply(plane, items);
            }
        }
        None
    }

    /// Returns the replica for these items. `None` if the pull client has ended, or the
    /// subscription isn't open.
    fn replica(
        &self,
        plane: &DataPlane,
        subscription: u64,
        items: &[Item],
    ) -> Option<Arc<Replica>> {
        let mut replicas = lock(&self.replicas);
        let replicas = replicas.as_mut()?;
        if let Some(Item::Opened(..)) = items.first() {
            replicas.entry(subscription).or_insert_with(|| {
                Replica::new(plane, subscription, Some(self.session), self.ended_followers.clone())
            });
        }
        match items.last() {
            Some(item) if item.is_last() => replicas.remove(&subscription),
            _ => replicas.get(&subscription).cloned(),
        }
    }

    async fn report_ended_followers(&self, plane: &Arc<DataPlane>) -> Option<()> {
        loop {
            self.ended_followers.notify.notified().await;
            sleep(PAUSE).await;
            for followers in self.ended_followers.take().chunks(UNFOLLOWS_AT_ONCE) {
                let unfollow = Unfollow(followers.to_vec());
                self.call::<_, ()>(plane, UNFOLLOW, unfollow).await?;
            }
        }
    }

    /// Repeats a call until it is answered. `None` if the other nest has given up the session by then.
    async fn call<M: Serialize + DeserializeOwned, R: DeserializeOwned + Send + 'static>(
        &self,
        plane: &Arc<DataPlane>,
        id: MessageId,
        message: M,
    ) -> Option<R> {
        let (body, begun) = (wire::encode(&message).ok()?, plane.now());
        loop {
            match plane.call_service(self.session.0, id, &body, ANSWER_WITHIN).await {
                Ok(answer) => return Some(answer),
                Err(CallError::NotDecodable(_)) => return None,
                Err(_) if plane.now().since(begun) > PULL_WITHIN + LONG_POLL_TIME => return None,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Makes the pull client's followers follow again.
    fn end(self: &Arc<Self>, plane: &Arc<DataPlane>) {
        let Some(replicas) = lock(&self.replicas).take() else { return };
        lock(&Feeds::of(plane).clients.by_session).remove(&self.session);
        self.ending.notify_waiters();
        replicas.values().for_each(|replica| replica.apply(plane, [Item::Closed]));
    }
}

#[derive(Default)]
pub(super) struct PullClients {
    by_session: Mutex<SortedMap<Session, Arc<PullClient>>>,
    /// The ended followers of birds on this nest, which need no pull client.
    pub(super) ended_here: Arc<EndedFollowers>,
}

impl PullClients {
    pub(super) fn open(&self, plane: &Arc<DataPlane>, session: Session) -> Arc<PullClient> {
        let mut clients = lock(&self.by_session);
        if let Some(client) = clients.get(&session) {
            return client.clone();
        }
        let client = Arc::new(PullClient {
            session,
            peer: Mutex::new(Peer::new(session.0, plane.now())),
            replicas: Mutex::new(Some(BTreeMap::new())),
            ended_followers: Arc::default(),
            ending: Notify::new(),
        });
        clients.insert(session, client.clone());
        drop(clients);
        if plane.is_closed() {
            client.end(plane);
        } else {
            plane.spawn(client.clone().run(plane.clone()));
        }
        client
    }

    pub(super) fn sweep(&self, plane: &Arc<DataPlane>, view: &View, now: Time) {
        Feeds::of(plane).publishers.leave(None, &self.ended_here.take());
        self.end(plane, |client| lock(&client.peer).is_gone(view, now));
    }

    pub(super) fn close(&self, plane: &Arc<DataPlane>) {
        self.end(plane, |_| true);
    }

    fn end(&self, plane: &Arc<DataPlane>, which: impl Fn(&PullClient) -> bool) {
        let clients: Vec<_> = lock(&self.by_session).values().cloned().collect();
        clients.iter().filter(|client| which(client)).for_each(|client| client.end(plane));
    }
}
