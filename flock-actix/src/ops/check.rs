//! Reads a store with this build before it is deployed.
//!
//! - `scan`: reads the store page by page.
//! - `bird_check`: checks the stored values of one bird.
//! - `rereading`: finds a default or an upgrade that gives another value each time.
//! - `reader`: decodes the stored values of one species.
//! - `views`: what a deploy does to each view.
//! - `report`: what was found.

mod bird_check;
pub(crate) mod reader;
pub(crate) mod report;
mod rereading;
mod scan;
pub(crate) mod views;

use std::fmt;
use std::pin::Pin;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::durable::stored_part::StoredPart;
use crate::durable::views::widening;
use crate::engine::bird::Durable;
use crate::engine::versions::{OldState, rollback};
use crate::ops::check::reader::{Build, Reader};
use crate::ops::check::report::Report;
use crate::ops::check::scan::Scan;
use crate::store::{StoreError, StoreErrorKind, StoreSource};

/// A check that hasn't begun. Await it on a tokio runtime.
///
/// It decodes each stored state, entry, item, argument, reminder, job and outbox message, and runs their
/// [upgrades](crate::state::Versioned) and downgrades in memory. It compares each changed view with its stored
/// rows. It hatches no bird, so it learns the types of states and maps from `#[derive(Hatch)]`. For a species
/// without that, name them with [`state`](Self::state), [`map`](Self::map) and [`log`](Self::log).
///
/// It also decodes the checkpoints of each job that [declares their type](crate::jobs::Job::CHECKPOINT).
///
/// It reads a value again if a default or an upgrade has added to it, and fails if the result
/// [varies](crate::check::Verdict::Varying).
///
/// The flock may keep running. The check then sees each bird at another moment.
#[must_use = "a check does nothing until it is awaited"]
pub struct Check {
    flock: String,
    store: Option<StoreSource>,
    /// The error is the first misuse of a method.
    build: Result<Build, String>,
    on_progress: Box<dyn FnMut(&Progress<'_>) + Send>,
}

/// How far a check is.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Progress<'a> {
    /// The species that it is reading.
    pub species: &'a str,
    /// The birds that it has read, of all species.
    pub birds: u64,
    /// The entries of maps and the items of logs that it has read.
    pub entries: u64,
}

impl Check {
    /// An error in place of the build fails the check when it runs.
    pub(crate) fn new(
        flock: String,
        store: Option<StoreSource>,
        build: Result<Build, String>,
    ) -> Self {
        Self { flock, store, build, on_progress: Box::new(|_| ()) }
    }

    /// Says that the `hatch` of `B` calls [`state::<T>`](crate::Hatching::state).
    pub fn state<B: Durable, T: Serialize + DeserializeOwned + 'static>(self) -> Self {
        self.declare::<B>(|reader| reader.add(None, StoredPart::state::<T>()))
    }

    /// Says that the `hatch` of `B` calls [`state_with`](crate::Hatching::state_with) with this version,
    /// and how it upgrades an older state.
    pub fn state_with<B: Durable, T: Serialize + DeserializeOwned + 'static>(
        self,
        version: u32,
        upgrade: impl Fn(OldState) -> anyhow::Result<T> + Send + Sync + 'static,
    ) -> Self {
        let read = move |old, limit| rollback::read_state(old, version, &upgrade, limit);
        self.declare::<B>(|reader| {
            reader.state = Some(Box::new(read));
            Ok(())
        })
    }

    /// Says that `B` has a map with these types, and with this [name](crate::Hatching::named_map) or none.
    pub fn map<B: Durable, K, V>(self, name: Option<&str>) -> Self
    where
        K: Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        self.declare::<B>(|reader| reader.add(name, StoredPart::map::<K, V>()))
    }

    /// Says that the `hatch` of `B` calls [`log::<T>`](crate::Hatching::log) with this name.
    pub fn log<B: Durable, T: Serialize + DeserializeOwned + 'static>(self, name: &str) -> Self {
        self.declare::<B>(|reader| reader.add(Some(name), StoredPart::log::<T>()))
    }

    /// Leaves out the species with this wire name, and the messages to it, for example because another
    /// program runs it.
    pub fn skip(mut self, species: impl Into<String>) -> Self {
        if let Ok(build) = &mut self.build {
            build.skipped.insert(species.into());
        }
        self
    }

    /// Calls `report` after each page that the check has read. The progress is also logged every 2 s.
    pub fn on_progress(mut self, report: impl FnMut(&Progress<'_>) + Send + 'static) -> Self {
        self.on_progress = Box::new(report);
        self
    }

    fn declare<B: Durable>(mut self, add: impl FnOnce(&mut Reader) -> Result<(), String>) -> Self {
        let Ok(build) = &mut self.build else { return self };
        let reader = build.readers.iter_mut().find(|reader| reader.stored_as[0] == B::SPECIES);
        let lacking = || format!("the builder lacks the species {}; add it there", B::SHOWN_AS);
        self.build = reader.ok_or_else(lacking).and_then(add).and(self.build);
        self
    }

    async fn run(mut self) -> Result<Report, StoreError> {
        let refusal = |why| StoreError::new(StoreErrorKind::Misconfigured, why);
        let mut build = self.build.map_err(refusal)?;
        let lacking = || refusal("the check needs a store; call `Builder::store`".to_owned());
        let store = self.store.ok_or_else(lacking)?.into_store()?;
        scan::with_retries(|| store.open_for_reading()).await?;
        // The scan reports a store whose views can't be read.
        if let Ok(views) = widening::fit(&build.views, &*store, &self.flock).await {
            build.views = views;
        }
        Scan::new(&*store, &self.flock, &build, &mut *self.on_progress).run().await
    }
}

impl IntoFuture for Check {
    type Output = Result<Report, StoreError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check").field("flock", &self.flock).finish_non_exhaustive()
    }
}
