//! This nest's end of a session with another nest's outlet: pulls batches, hands their items to the
//! mirrors, and reports the followers that have ended.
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

use crate::delivery::DataPlane;
use crate::error::CallError;
use crate::feeds::mirror::{EndedFollowers, Mirror};
use crate::feeds::outlet::{HOLD_FOR, PULL_WITHIN};
use crate::feeds::wire::{self, Batch, Item, PULL, Pull, Session, UNFOLLOW, Unfollow};
use crate::feeds::{Feeds, Partner};
use crate::runtime::lock;

/// The deadline of one call. The other nest holds a pull for a part of that time.
const ANSWER_WITHIN: Duration = HOLD_FOR.saturating_mul(4);

/// The pause before a failed call is repeated, and in which ended followers are collected.
const PAUSE: Duration = Duration::from_millis(20);

/// How many ended followers one call reports.
const UNFOLLOWS_AT_ONCE: usize = 8192;

pub(super) struct Line {
    session: Session,
    partner: Mutex<Partner>,
    /// By tap. `None` once the line has ended.
    mirrors: Mutex<Option<BTreeMap<u64, Arc<Mirror>>>>,
    ended_followers: Arc<EndedFollowers>,
    /// Not a `watch` channel: that wakes its waiters in a random order, so a simulation wouldn't
    /// repeat.
    ending: Notify,
}

impl Line {
    pub(super) async fn ended(&self) {
        // Created first, so that it also sees an end between the check and the wait.
        let ending = self.ending.notified();
        if lock(&self.mirrors).is_some() {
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
            for (tap, items) in batch? {
                self.mirror(plane, tap, &items)?.apply(plane, items);
            }
        }
        None
    }

    /// Returns the mirror for these items. `None` if the line has ended, or the tap isn't open.
    fn mirror(&self, plane: &DataPlane, tap: u64, items: &[Item]) -> Option<Arc<Mirror>> {
        let mut mirrors = lock(&self.mirrors);
        let mirrors = mirrors.as_mut()?;
        if let Some(Item::Opened(..)) = items.first() {
            mirrors
                .entry(tap)
                .or_insert_with(|| Mirror::new(plane, tap, self.ended_followers.clone()));
        }
        match items.last() {
            Some(item) if item.is_last() => mirrors.remove(&tap),
            _ => mirrors.get(&tap).cloned(),
        }
    }

    async fn report_ended_followers(&self, plane: &Arc<DataPlane>) -> Option<()> {
        loop {
            self.ended_followers.news.notified().await;
            sleep(PAUSE).await;
            for followers in self.ended_followers.take().chunks(UNFOLLOWS_AT_ONCE) {
                let unfollow = Unfollow(self.session, followers.to_vec());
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
                Err(_) if plane.now().since(begun) > PULL_WITHIN + HOLD_FOR => return None,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Makes the line's followers follow again.
    fn end(self: &Arc<Self>, plane: &Arc<DataPlane>) {
        let Some(mirrors) = lock(&self.mirrors).take() else { return };
        lock(&Feeds::of(plane).lines.by_session).remove(&self.session);
        self.ending.notify_waiters();
        mirrors.values().for_each(|mirror| mirror.apply(plane, [Item::Closed]));
    }
}

/// The lines of this nest.
#[derive(Default)]
pub(super) struct Lines {
    by_session: Mutex<BTreeMap<Session, Arc<Line>>>,
    /// The ended followers of birds on this nest, which need no line.
    pub(super) ended_here: Arc<EndedFollowers>,
}

impl Lines {
    /// Returns the line for this session, which begins to pull if it is new.
    pub(super) fn open(&self, plane: &Arc<DataPlane>, session: Session) -> Arc<Line> {
        let mut lines = lock(&self.by_session);
        if let Some(line) = lines.get(&session) {
            return line.clone();
        }
        let line = Arc::new(Line {
            session,
            partner: Mutex::new(Partner::new(session.0, plane.now())),
            mirrors: Mutex::new(Some(BTreeMap::new())),
            ended_followers: Arc::default(),
            ending: Notify::new(),
        });
        lines.insert(session, line.clone());
        drop(lines);
        match plane.is_closed() {
            true => line.end(plane),
            false => plane.spawn(line.clone().run(plane.clone())),
        }
        line
    }

    pub(super) fn sweep(&self, plane: &Arc<DataPlane>, view: &View, now: Time) {
        Feeds::of(plane).sources.leave(None, &self.ended_here.take());
        self.end(plane, |line| lock(&line.partner).is_gone(view, now));
    }

    pub(super) fn close(&self, plane: &Arc<DataPlane>) {
        self.end(plane, |_| true);
    }

    fn end(&self, plane: &Arc<DataPlane>, which: impl Fn(&Line) -> bool) {
        let lines: Vec<_> = lock(&self.by_session).values().cloned().collect();
        lines.iter().filter(|line| which(line)).for_each(|line| line.end(plane));
    }
}
