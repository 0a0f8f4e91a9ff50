//! The store that keeps durable birds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestName;

use crate::Builder;
use crate::base::error::StartError;
use crate::base::runtime::threads::Executors;
use crate::cluster::delivery::species::Species;
use crate::cluster::directory::other_versions::VersionCheck;
use crate::cluster::directory::{Directory, in_time, row_id};
use crate::durable::jobs::pauses;
use crate::durable::storage::work_pause::WorkPause;
use crate::durable::unique_values::bird::ClaimBird;
use crate::durable::views::widening;
use crate::ops::check::Check;
use crate::ops::check::reader::{Build, Reader};
use crate::ops::monitor::health::Problem;
use crate::store::ddl::Wanted;
use crate::store::{NestRow, Store, StoreError, StoreErrorKind, StoreSource};

/// How long a starting nest tries to reach a store that is unavailable. A database that starts together with the
/// service needs a few seconds.
const OPEN_WITHIN: Duration = Duration::from_secs(10);

const OPEN_EVERY: Duration = Duration::from_millis(250);

/// # The store
impl Builder {
    /// Sets the store for [durable](crate::Stored) birds: a URL, or a [`Store`] of your own. All
    /// nests of a flock that have a store need the same one. They find each other through it, so
    /// they need no [seeds](Self::seeds).
    ///
    /// | URL | feature | for |
    /// |---|---|---|
    /// | `sqlite:hotel.db` | `sqlite` | the nests of one machine |
    /// | `postgres://user:password@host/database?sslmode=verify-full` | `postgres` | nests on several machines |
    ///
    /// The first nest creates the tables. If the store is unavailable, [`join`](Self::join) tries for 10 s, and
    /// then fails with [`StartError::Store`]. For a database that takes longer to wake, add `connect_timeout=30` to
    /// the URL.
    pub fn store(mut self, store: impl Into<StoreSource>) -> Self {
        self.chosen.store = Some(store.into());
        self
    }

    /// Sets how long the birds on this nest remember a call's [idempotency key](crate::calls::Outgoing::once) and
    /// reply. A later retry takes effect again, so choose much more than the time for which your clients retry.
    /// Default: 24 h. The upper limit is 100 years.
    pub fn keep_keys_for(mut self, time: Duration) -> Self {
        self.chosen.keep_keys_for = Some(time);
        self
    }

    /// Sets how long the store keeps a copy of the values that an [upgrade](crate::state::Versioned), a dropped
    /// field or a restore overwrites on this nest. `flockctl restore` and `flockctl undo-upgrade` put
    /// them back. A deletion removes a bird's copies. Default: 14 days. The upper limit is 100 years.
    pub fn keep_copies_for(mut self, time: Duration) -> Self {
        self.chosen.keep_copies_for = Some(time);
        self
    }

    /// Sets how long the birds on this nest try to deliver a message in their [outbox](crate::Stored::send), if the
    /// receiver is crash-looping, full or unreachable, or can't hatch. The message then returns as
    /// [`Undelivered`](crate::state::Undelivered). Default: 1 h. The upper limit is 7 days.
    pub fn deliver_within(mut self, time: Duration) -> Self {
        self.chosen.deliver_within = Some(time);
        self
    }
}

/// # Deploying a new build
impl Builder {
    /// Reads the store with this build instead of starting a nest, and reports what the build would
    /// upgrade, drop or fail to read. It writes nothing and runs no bird. Its memory doesn't grow with the
    /// store.
    ///
    /// ```no_run
    /// # async fn run(nest: flock_actix::Builder) -> anyhow::Result<std::process::ExitCode> {
    /// let report = nest.check().await?;
    /// println!("{report}");
    /// Ok(report.exit_code())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The check fails if the store doesn't exist, or is unavailable for 10 s.
    pub fn check(mut self) -> Check {
        self.apply_settings();
        let readers = self.readers();
        let max_state_bytes = self.settings.snapshot_bytes;
        let backfills = self.chosen.store.as_ref().is_none_or(StoreSource::backfills);
        let views = self.check_schedules().and_then(|()| self.check_views(backfills));
        let build =
            views.map(|views| Build { readers, views, max_state_bytes, ..Build::default() });
        Check::new(self.flock, self.chosen.store, build.map_err(|why| why.to_string()))
    }

    /// Returns the DDL that this build's nests would run in PostgreSQL, instead of starting a nest: the
    /// pending migrations, and its views and inbox. Once an administrator has applied it, the nests need no
    /// right to run DDL. This reads the database's catalog, and changes nothing.
    ///
    /// The text is a script for `psql`. It has only comments if nothing is pending.
    ///
    /// ```no_run
    /// # async fn run(nest: flock_actix::Builder) -> anyhow::Result<()> {
    /// print!("{}", nest.pending_ddl().await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Each migration is one transaction, which fails if it waits 3 s for a lock, or if the store
    /// already has it.
    ///
    /// | what is missing | a nest without the right to create it |
    /// |---|---|
    /// | a migration for views | doesn't start if it has a view, or if only the triggers are missing |
    /// | a migration for the inbox, or the flock's inbox | doesn't start if it has an inbox method |
    /// | any other migration | doesn't start |
    /// | a database view, or an index of one | starts, and does without |
    ///
    /// # Errors
    /// The store isn't a PostgreSQL URL, it can't be reached, or a view is invalid.
    pub async fn pending_ddl(mut self) -> Result<String, StartError> {
        self.apply_settings();
        let mut views = self.check_views(true)?;
        let has_inbox = self.species.values().any(|species| species.has_inbox);
        let none = "the program has no store. Set `FLOCK_STORE`, or call `Builder::store`";
        let none = || StartError::Store(StoreError::new(StoreErrorKind::Misconfigured, none));
        let store = self.chosen.store.ok_or_else(none)?;
        // Errors are ignored here, because a database that has no tables yet can't be opened. If the cause is
        // another one, `pending_ddl` below reports it.
        if !views.is_empty()
            && let Ok(opened) = store.clone().into_store()
            && opened.open_for_reading().await.is_ok()
            && let Ok(fitted) = widening::fit(&views, &*opened, &self.flock).await
        {
            views = fitted;
        }
        let views = views.iter().map(|view| view.maintained.declaration.clone()).collect();
        let wanted = Wanted::Program { flock: self.flock.to_string(), views, has_inbox };
        Ok(store.pending_ddl(&wanted).await.map_err(StartError::Store)?.to_string())
    }

    /// Turns off this nest's [refusal](crate::Bird::REFUSES_RENAMES) of what looks like a renamed field, for the
    /// species with this wire name. The old field is then dropped, and the new one gets its default. In a bird's
    /// [snapshot](crate::in_memory::Migrate::Snapshot), a new field without a default gets its value from `hatch`.
    pub fn allow_renames(mut self, species: impl Into<String>) -> Self {
        self.chosen.allow_renames.get_or_insert_default().push(species.into());
        self
    }
}

impl Builder {
    pub(super) fn readers(&self) -> Vec<Reader> {
        let own = self.readers.iter().map(|of| of(&self.settings.allow_renames));
        own.chain([Reader::of_built_in::<ClaimBird>()]).collect()
    }

    /// Sets the store if the nest needs one and has none.
    #[cfg(feature = "testing")]
    pub(crate) fn default_store(self, store: impl Store) -> Self {
        let needs_one = self.chosen.store.is_none()
            && self.species.values().any(|species| species.rules.durable);
        if needs_one { self.store(store) } else { self }
    }

    /// Checks that durable species have a store, and returns the store without connecting to it.
    pub(super) fn check_store(&self) -> Result<Option<Arc<dyn Store>>, StartError> {
        match (&self.chosen.store, self.species.values().find(|species| species.rules.durable)) {
            (Some(source), _) => source.clone().into_store().map(Some).map_err(StartError::Store),
            (None, Some(species)) => Err(StartError::NoStore(species.name)),
            (None, None) => Ok(None),
        }
    }

    /// Checks that the opened store supports what each species needs.
    pub(super) fn check_capabilities(&self, store: &dyn Store) -> Result<(), StartError> {
        self.species.values().try_for_each(|Species { name: species, needs, .. }| {
            store
                .capabilities()
                .require(*needs)
                .map_err(|why| StartError::StoreLacks { species, why })
        })
    }

    /// Creates the inbox in the opened store, if a method needs it.
    pub(super) async fn open_inbox(
        &self,
        store: Arc<dyn Store>,
        executors: &Executors,
    ) -> Result<(), StartError> {
        let Some(species) =
            self.species.values().find(|species| species.has_inbox).map(|species| species.name)
        else {
            return Ok(());
        };
        let flock = self.flock.clone();
        let opened = executors.at(None).spawn(async move {
            let why = "the store has no inbox; implement `Store::inbox`, or pass it on to the store that you wrap";
            let inbox = store.inbox().ok_or_else(|| StartError::StoreLacks { species, why: why.into() })?;
            with_retries(|| inbox.open(&flock)).await
        });
        opened.await.unwrap_or(Err(StartError::Closed))
    }

    /// Reads whether all work is paused. If that can't be read, the nest doesn't start.
    pub(super) async fn read_work_pause(
        &self,
        store: Option<Arc<dyn Store>>,
        executors: &Executors,
    ) -> Result<Option<WorkPause>, StartError> {
        let Some(store) = store else { return Ok(None) };
        let flock = self.flock.clone();
        let read = async move { with_retries(|| WorkPause::read(&*store, &flock)).await };
        let pause = executors.at(None).spawn(read).await.unwrap_or(Err(StartError::Closed))?;
        if pause.is_some() {
            tracing::warn!("{}", Problem::WorkPaused);
        }
        Ok(pause)
    }

    /// Reads which types of job are paused, so that none of their jobs begins. If the store fails, this returns
    /// none, and the nest learns of the pauses a few seconds later.
    pub(super) async fn read_pauses(
        &self,
        store: Option<Arc<dyn Store>>,
        executors: &Executors,
    ) -> BTreeSet<String> {
        let Some(store) = store.filter(|_| self.job_kinds.values().any(|kinds| !kinds.is_empty()))
        else {
            return BTreeSet::new();
        };
        let flock = self.flock.clone();
        let read = executors.at(None).spawn(async move { pauses::read(&*store, &flock).await });
        read.await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Fails if a nest of another wire version runs on the opened store. Writes nothing.
    pub(super) async fn check_versions(
        &self,
        store: Arc<dyn Store>,
        executors: &Executors,
    ) -> Result<VersionCheck, StartError> {
        let flock = self.flock.clone();
        let checked = async move {
            let mut check = VersionCheck::default();
            check.run(|| with_retries(|| in_time(store.nests(&flock)))).await?;
            Ok(check)
        };
        executors.at(None).spawn(checked).await.unwrap_or(Err(StartError::Closed))
    }

    /// Writes this nest's row into the opened store, and reads the other nests' rows. Fails if a nest of another wire
    /// version has started since the `check` began.
    pub(super) async fn enter_directory(
        &mut self,
        store: Arc<dyn Store>,
        executors: &Executors,
        name: &NestName,
        address: Option<String>,
        mut check: VersionCheck,
    ) -> Result<(), StartError> {
        let has_inbox = self.species.values().any(|species| species.has_inbox);
        let row = NestRow {
            id: row_id::new(self.host.seed(name.as_str()), has_inbox),
            name: name.to_string(),
            address,
        };
        let directory = Arc::new(Directory::new(store, self.flock.clone(), row));
        (self.directory, self.config.has_store) = (Some(directory.clone()), true);
        let entered = async move {
            let entered = check.run(|| with_retries(|| directory.enter())).await;
            if matches!(entered, Err(StartError::NotJoined { .. })) {
                directory.withdraw().await;
            }
            entered
        };
        executors.at(None).spawn(entered).await.unwrap_or(Err(StartError::Closed))
    }
}

/// Opens the store. Must run on a tokio runtime.
pub(super) async fn open(store: Arc<dyn Store>) -> Result<(), StartError> {
    with_retries(|| store.open()).await
}

/// Repeats an operation while the store is unavailable, for up to [`OPEN_WITHIN`].
pub(super) async fn with_retries<T, F>(operation: impl Fn() -> F) -> Result<T, StartError>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let (begun, mut logged) = (tokio::time::Instant::now(), None);
    loop {
        let error = match operation().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if !error.is_transient() || begun.elapsed() >= OPEN_WITHIN {
            return Err(StartError::Store(error));
        }
        if logged.as_ref() != Some(&error) {
            tracing::warn!("the start waits for the store, for up to {OPEN_WITHIN:?}: {error}");
            logged = Some(error);
        }
        tokio::time::sleep(OPEN_EVERY).await;
    }
}
