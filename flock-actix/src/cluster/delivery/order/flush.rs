//! Waits until the messages that this nest has sent to another are *settled*: each is in its bird's mailbox, or has
//! reached the owner of its name. Later messages go to that owner, and so stay behind them.
//!
//! The other nest answers once it has passed on what it holds for other owners, and has flushed the nests to which it has
//! forwarded messages. It judges by its own view, so its answer names that view.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{MessageId, Needs, NestId, SpeciesId, Time, View, hash64};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::order::rounds::RoundsByNest;
use crate::cluster::delivery::order::{ASK_AGAIN, LOOK_AGAIN, PATIENCE};
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::answer;
use crate::cluster::transport::interface::DataLink;

/// A call to a nest's service. Its payload is one byte: the number of nests that have flushed in a row.
pub(crate) const FLUSH: MessageId = MessageId::of("flock.flush");

/// A flush follows forwarded messages through this many nests, and then only waits until the next has read them.
const DEPTH: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Flushed {
    /// The messages are in mailboxes.
    InAnyView,
    /// They are settled by the view with this fingerprint.
    InView(u64),
    NotYet,
}

impl Flushed {
    fn holds_for(self, view: &View) -> bool {
        self == Self::InAnyView || self == Self::InView(view.fingerprint().0)
    }

    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::InAnyView, both) | (both, Self::InAnyView) => both,
            _ if self == other => self,
            _ => Self::NotYet,
        }
    }
}

#[derive(Default)]
pub(crate) struct Flushes {
    /// The nests to which this one has forwarded messages that may be unsettled: how many, and when the last.
    forwards: Mutex<SortedMap<NestId, (u64, Time)>>,
    /// For each depth, the nests that wait for the next run. `None` while nothing runs.
    askers: Mutex<[Option<Vec<ReplyTo>>; DEPTH]>,
    shared: RoundsByNest<()>,
}

impl Flushes {
    pub(crate) fn note_forward(&self, to: NestId, now: Time) {
        let mut forwards = lock(&self.forwards);
        let (count, at) = forwards.entry(to).or_default();
        (*count, *at) = (*count + 1, now);
    }

    pub(crate) fn sweep(&self, now: Time) {
        lock(&self.forwards).retain(|_, (_, at)| now < *at + PATIENCE);
        self.shared.sweep();
    }

    /// The replies hold the data plane.
    pub(crate) fn close(&self) {
        let askers = std::mem::take(&mut *lock(&self.askers));
        drop(askers);
    }
}

impl DataPlane {
    /// Waits until `nest` has read all that this nest has sent it. Returns `false` if that takes too long.
    pub(crate) async fn confirm_links(self: &Arc<Self>, nest: NestId, within: Duration) -> bool {
        self.confirm(self.links_to(nest, None), within).await
    }

    pub(super) async fn confirm(
        self: &Arc<Self>,
        links: Vec<Arc<dyn DataLink>>,
        within: Duration,
    ) -> bool {
        let links = links.into_iter().filter(|link| !link.is_acknowledged());
        let pings: Vec<_> = links.map(|link| self.begin_ping(link, within)).collect();
        let mut is_confirmed = true;
        for ping in pings {
            is_confirmed &= poll_fn(|cx| ping.poll(cx)).await.is_ok();
        }
        is_confirmed
    }

    /// Waits until all that this nest has sent to `nest` is settled by this nest's view.
    pub(super) async fn flush_in_own_view(self: &Arc<Self>, nest: NestId) {
        while !self.is_closed() && !self.flush(nest, 0).await.holds_for(&self.view()) {
            sleep(ASK_AGAIN).await;
        }
    }

    /// Like [`Self::flush_in_own_view`], for the queues of single birds. Thousands of these may wait at a time, so they
    /// share their questions.
    pub(super) async fn join_flush(self: &Arc<Self>, nest: NestId) {
        self.flushes.shared.join(nest, self.flush_in_own_view(nest)).await;
    }

    /// `depth` is the number of flushes that wait for this one.
    async fn flush(self: &Arc<Self>, nest: NestId, depth: usize) -> Flushed {
        if depth < DEPTH
            && self.is_other_member(nest)
            && let Some(flushed) =
                self.while_member(nest, self.ask_to_flush(nest, depth as u8)).await
        {
            return flushed;
        }
        // A nest leaves only when it has passed all its messages on.
        if self.confirm_links(nest, PATIENCE).await { Flushed::InAnyView } else { Flushed::NotYet }
    }

    /// The question follows the messages over each link that may still have some.
    async fn ask_to_flush(self: &Arc<Self>, nest: NestId, depth: u8) -> Flushed {
        let busy = self.links_to(nest, None).into_iter().filter(|link| !link.is_acknowledged());
        let mut questions: Vec<_> =
            busy.map(|link| self.begin_call_over(link, FLUSH, &[depth], PATIENCE)).collect();
        if questions.is_empty() {
            questions.push(self.begin_service_call(nest, FLUSH, &[depth], PATIENCE));
        }
        let mut flushed = Flushed::InAnyView;
        for question in questions {
            flushed = flushed.and(poll_fn(|cx| question.poll(cx)).await.unwrap_or(Flushed::NotYet));
        }
        flushed
    }

    /// One run answers all nests that have asked before it began.
    pub(crate) fn on_flush(self: &Arc<Self>, body: &[u8], reply: ReplyTo) {
        let depth = usize::from(body.first().copied().unwrap_or(0)).min(DEPTH - 1);
        let mut askers = lock(&self.flushes.askers);
        let is_running = askers[depth].is_some();
        askers[depth].get_or_insert_default().push(reply);
        drop(askers);
        if is_running {
            return;
        }
        let plane = self.clone();
        self.spawn(async move {
            let next = || {
                let mut askers = lock(&plane.flushes.askers);
                let waiting = askers[depth].take().filter(|waiting| !waiting.is_empty())?;
                askers[depth] = Some(Vec::new());
                Some(waiting)
            };
            while let Some(askers) = next() {
                let flushed = plane.settle_messages(depth).await;
                askers.into_iter().for_each(|reply| answer(reply, &flushed));
            }
        });
    }

    async fn settle_messages(self: &Arc<Self>, depth: usize) -> Flushed {
        let (view, until) = (self.view(), self.now() + PATIENCE);
        let mut held = self.paced(|| self.held_names()).await;
        let mut flushed = Flushed::InView(view.fingerprint().0);
        if held.is_empty() && lock(&self.flushes.forwards).is_empty() {
            flushed = Flushed::InAnyView;
        }
        let is_unsettled = |(name, species): &(Arc<str>, SpeciesId)| {
            view.owner_for(hash64(name), Needs::of(*species)) != Some(view.me())
                || self.queues.has_batch_for_other(name, view.me())
        };
        held.retain(is_unsettled);
        while !held.is_empty() {
            if self.now() >= until
                || self.view().fingerprint() != view.fingerprint()
                || self.is_closed()
            {
                return Flushed::NotYet;
            }
            sleep(LOOK_AGAIN).await;
            self.paced(|| held.retain(|(name, _)| self.holds(name))).await;
        }
        let forwards: Vec<_> =
            lock(&self.flushes.forwards).iter().map(|(nest, last)| (*nest, *last)).collect();
        let has_forwarded = !forwards.is_empty();
        let answers = join_all(forwards.iter().map(|(nest, _)| self.flush(*nest, depth + 1))).await;
        for ((nest, last), there) in forwards.into_iter().zip(answers) {
            if there == Flushed::InAnyView && depth + 1 < DEPTH {
                lock(&self.flushes.forwards)
                    .retain(|other, since| (*other, *since) != (nest, last));
            }
            flushed = flushed.and(there);
        }
        // Forwarded messages may have come back meanwhile.
        if has_forwarded && self.paced(|| self.held_names().iter().any(is_unsettled)).await {
            Flushed::NotYet
        } else {
            flushed
        }
    }

    /// The birds for which this nest holds messages outside of a mailbox. An entry's messages may move to a queue at
    /// any moment, so the entries come first.
    pub(super) fn held_names(&self) -> Vec<(Arc<str>, SpeciesId)> {
        let entries = self.inactive_entries.entries().into_iter();
        let held =
            entries.filter_map(|entry| Some((entry.name.as_str().into(), entry.held_species()?)));
        let mut names: Vec<_> = held.collect();
        names.extend(self.queues.passing());
        names
    }

    pub(super) fn holds(&self, name: &str) -> bool {
        self.table.find(name, hash64(name)).is_some_and(|entry| entry.held_species().is_some())
            || self.queues.has_passing(name)
    }
}
