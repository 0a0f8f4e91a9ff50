//! Waits until the birds that expect users know who is there. That takes real time, and the time of an
//! absence begins only afterwards.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::durable::absence::notices::{Absent, hears};
use crate::feeds::Feeds;
use crate::testing::advance::nests::Nests;

/// A follower may never arrive, for example because its bird can't hatch.
const ARRIVE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Presence {
    /// Set while the birds know of more or fewer followers than there are.
    differs_since: Option<Instant>,
}

impl Presence {
    /// The error says what to wait for.
    pub(super) fn check(&mut self, nests: &Nests<'_>) -> Result<(), String> {
        if !nests.durable_species().any(|it| hears::<Absent>(it.species)) {
            return Ok(());
        }
        for plane in nests.0.iter().map(|it| it.plane()) {
            Feeds::of(plane).sweep_sessions(plane, plane.now());
        }
        let feeds = || nests.0.iter().map(|it| Feeds::of(it.plane()));
        let publishers: Vec<_> = feeds().flat_map(|it| it.publishers.all()).collect();
        let known: usize = publishers.iter().map(|it| it.followers()).sum();
        let ended: usize = feeds().map(|it| it.counts.ended.load(Ordering::Relaxed)).sum();
        let all: usize = feeds().map(|it| it.counts.followers.load(Ordering::Relaxed)).sum();
        if known + ended == all && feeds().all(|it| it.counts.waiting.load(Ordering::Relaxed) == 0)
        {
            self.differs_since = None;
        } else if self.differs_since.get_or_insert_with(Instant::now).elapsed() < ARRIVE_WITHIN {
            return Err("followers to arrive or leave".into());
        }
        match publishers.iter().find(|it| it.is_watcher_behind()) {
            Some(publisher) => Err(format!("the presence list of {}", publisher.name())),
            None => Ok(()),
        }
    }
}
