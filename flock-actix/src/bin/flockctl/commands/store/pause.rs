//! `store pause` and `store resume`: stops all work on a copy of a store, and lets it go on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flock_actix::__private::set_work_paused;
use flock_actix::store::transfer::Session;
use flock_actix::store::{ListedNest, Store, StoreError, StoreSource};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::arguments::Pause;
use crate::failure::{Code, Failure, Result};
use crate::output::Output;

/// A nest renews its row every 2 s.
const WATCH_FOR: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A nest whose row is older has surely ended, or lost this store.
const ENDED_AFTER: Duration = Duration::from_secs(60);

/// A store, and all its flocks.
struct Target {
    source: StoreSource,
    store: Arc<dyn Store>,
    flocks: Vec<String>,
}

/// The rows of nests, by their ids.
type Nests = BTreeMap<u64, ListedNest>;

pub(super) async fn pause(output: &Output, wanted: Pause) -> Result {
    let target = Target::open(wanted.store).await?;
    let flocks = target.flocks.join(", ");
    let nests = target.ended_nests().await?;
    let question = format!(
        "Pause all jobs, reminders, outboxes and inboxes of {flocks}? Do this only to a copy."
    );
    output.confirm(wanted.yes, question)?;
    target.set_paused(true).await?;
    // A nest writes its row before it reads the pause. So it has seen the pause, or is seen here.
    if let Some(nest) = renewed(&nests, &target.nests().await?) {
        let text = format!("the store is paused, but the nest {nest} has started meanwhile");
        let hint = "it may be running jobs, so stop it. If this is production, run `flockctl store resume`";
        return Err(Code::Problems.because(text).hint(hint));
    }
    let sentence = format!("paused all work of {flocks}; you can start nests now");
    output.result(&json!({ "done": true, "flocks": target.flocks }), sentence)
}

pub(super) async fn resume(output: &Output, wanted: Pause) -> Result {
    let target = Target::open(wanted.store).await?;
    let flocks = target.flocks.join(", ");
    let question = format!(
        "Resume all work of {flocks}? On a copy, production's jobs and reminders run a second time."
    );
    output.confirm(wanted.yes, question)?;
    target.set_paused(false).await?;
    let sentence = format!("resumed all work of {flocks}; restart the nests that are running");
    output.result(&json!({ "done": true, "flocks": target.flocks }), sentence)
}

impl Target {
    /// Only reads, so that a wrong URL leaves no tables behind.
    async fn open(url: String) -> Result<Self> {
        let source = StoreSource::from(url).for_administrator();
        let flocks = Session::for_reading(&source).await?.flocks().await?;
        if flocks.is_empty() {
            let hint = "restore the copy first, and check the URL and its schema";
            return Err(Code::NotFound.because("the store has no flock").hint(hint));
        }
        let store = source.clone().into_store()?;
        store.open_for_reading().await?;
        Ok(Self { source, store, flocks: flocks.into_keys().collect() })
    }

    /// Fails if a nest runs. A new copy has fresh rows of production's nests, but nobody renews them.
    async fn ended_nests(&self) -> Result<Nests> {
        let mut nests = self.nests().await?;
        let begun = Instant::now();
        while nests.values().any(|nest| nest.age < ENDED_AFTER) && begun.elapsed() < WATCH_FOR {
            sleep(LOOK_EVERY).await;
            let later = self.nests().await?;
            if let Some(nest) = renewed(&nests, &later) {
                let text = format!("the nest {nest} runs on this store, so nothing was paused");
                let hint = "this may be production: check the URL. If it is the copy, stop its nests first";
                return Err(Code::Refused.because(text).hint(hint));
            }
            nests = later;
        }
        Ok(nests)
    }

    async fn nests(&self) -> Result<Nests> {
        let mut nests = Nests::new();
        for flock in &self.flocks {
            let listed = self.store.nests(flock).await?;
            nests.extend(listed.into_iter().map(|nest| (nest.row.id, nest)));
        }
        Ok(nests)
    }

    /// Each step can be repeated.
    async fn set_paused(&self, is_paused: bool) -> Result {
        let steps = async {
            let store = self.source.clone().into_store()?;
            store.open().await?;
            for flock in &self.flocks {
                set_work_paused(&*store, flock, is_paused).await?;
            }
            let session = Session::for_writing(&self.source, false).await?;
            session.mark_as_paused(is_paused).await?;
            session.commit().await
        };
        steps.await.map_err(half_done)
    }
}

fn half_done(error: StoreError) -> Failure {
    let hint =
        "a part may be done. Remove the cause, and repeat the command before any nest starts";
    Code::Unknown.because(error).hint(hint)
}

/// The name of a nest that has written its row between the two readings.
fn renewed<'a>(earlier: &Nests, later: &'a Nests) -> Option<&'a str> {
    let has_written =
        |nest: &&ListedNest| earlier.get(&nest.row.id).is_none_or(|before| nest.age < before.age);
    later.values().find(has_written).map(|nest| nest.row.name.as_str())
}
