//! The followers of one process, for Flock and for the baseline. Each checks that it gets every
//! event once and in order.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use flock_actix::feeds::{Follow, Following};
use tokio::sync::{Notify, broadcast};

use super::birds::{Event, Snapshot};

/// What all followers of a process have seen.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) deliveries: Counter,
    /// Followers that have got a snapshot from a second process.
    pub(super) recovered: Counter,
    fault: RefCell<Option<anyhow::Error>>,
    has_fault: Notify,
}

#[derive(Default)]
pub(super) struct Counter {
    count: Cell<u64>,
    goal: Cell<u64>,
    reached: Notify,
}

impl Counter {
    fn add_one(&self) {
        self.count.set(self.count.get() + 1);
        if self.count.get() == self.goal.get() {
            self.reached.notify_one();
        }
    }
}

impl Tally {
    /// Waits until the counter has grown by `more` since the previous wait. Fails as soon as a
    /// follower fails.
    pub(super) async fn wait(&self, counter: &Counter, more: u64) -> Result<()> {
        counter.goal.set(counter.goal.get() + more);
        while counter.count.get() < counter.goal.get() && self.fault.borrow().is_none() {
            tokio::select! {
                () = counter.reached.notified() => {}
                () = self.has_fault.notified() => {}
            }
        }
        self.fault.take().map_or(Ok(()), Err)
    }
}

/// A follower, whose events come from `S`.
pub(super) struct Follower<S> {
    source: S,
    last: u64,
}

pub(super) trait Source: 'static {
    /// Takes one item, and returns it if it is an event.
    async fn take(&mut self, last: &mut u64, tally: &Tally) -> Result<Option<Arc<Event>>>;
}

impl<S: Source> Follower<S> {
    pub(super) const fn new(source: S) -> Self {
        Self { source, last: 0 }
    }

    /// Takes items until this many events have come.
    pub(super) async fn read(&mut self, events: u64, tally: &Tally) -> Result<()> {
        let mut read = 0;
        while read < events {
            if let Some(event) = self.source.take(&mut self.last, tally).await? {
                ensure!(event.number == self.last + 1, "{} follows {}", event.number, self.last);
                self.last = event.number;
                read += 1;
                tally.deliveries.add_one();
            }
        }
        Ok(())
    }

    /// Reads all further events in a task of its own, as a connection's handler does.
    pub(super) fn spawn(mut self, tally: Rc<Tally>) {
        actix::spawn(async move {
            tally.fault.replace(self.read(u64::MAX, &tally).await.err());
            tally.has_fault.notify_one();
        });
    }
}

impl Source for broadcast::Receiver<Arc<Event>> {
    async fn take(&mut self, _: &mut u64, _: &Tally) -> Result<Option<Arc<Event>>> {
        Ok(Some(self.recv().await?))
    }
}

pub(super) struct OfBird {
    following: Following<Snapshot, Event, u32>,
    /// The process that gave the first snapshot, until another one gives one.
    first: Option<u32>,
}

impl OfBird {
    /// Takes the first snapshot.
    pub(super) async fn follower(
        mut following: Following<Snapshot, Event, u32>,
    ) -> Result<Follower<Self>> {
        let Some(Follow::Start { snapshot, .. }) = following.next().await else {
            bail!("the feed doesn't begin with a snapshot");
        };
        let source = Self { following, first: Some(snapshot.pid) };
        Ok(Follower { source, last: snapshot.published })
    }
}

impl Source for OfBird {
    async fn take(&mut self, last: &mut u64, tally: &Tally) -> Result<Option<Arc<Event>>> {
        match self.following.next().await.context("the feed is over")? {
            Follow::Event(event) => return Ok(Some(event)),
            Follow::Start { snapshot, .. } => {
                *last = snapshot.published;
                if self.first.take_if(|first| *first != snapshot.pid).is_some() {
                    tally.recovered.add_one();
                }
            }
            Follow::Presence(_) => {}
            Follow::End(why) => bail!("the feed has ended: {why}"),
        }
        Ok(None)
    }
}
