//! Declares this nest's views, and decides which of them it fills and which version SQL shows.
//!
//! One nest at a time holds the lease on each version, and is called its filler. The lease only avoids duplicate work:
//! it would be safe for several nests to fill the same version.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestName;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

use crate::base::collections::SortedMap;
use crate::base::error::advice::Advice;
use crate::base::runtime::tasks;
use crate::base::runtime::watched::Watched;
use crate::cluster::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::durable::tasks::Tasks;
use crate::durable::views::backfill;
use crate::durable::views::definition::OwnView;
use crate::durable::views::fill::{Fill, ViewStatus};
use crate::durable::views::indexes::{BuildLock, Indexer};
use crate::durable::views::nest_views::Trouble;
use crate::durable::views::recompute::{Recompute, views_of};
use crate::durable::views::throttle::Throttle;
use crate::store::views::{Declaration, LEASE, ListedView, ViewId, ViewStore};
use crate::store::{Store, StoreError};

const TRIES_AGAIN: &str = "Remove the error's cause, and the nest tries again.";

const TWO_VERSIONS_RUN: &str = "nests run two versions of it, so its queries fail while birds change. Finish the deploy, \
                         or take it back. With `continues` or `extends`, both builds could share the rows";

const POLL_EVERY: Duration = Duration::from_secs(1);
const RENEW_AFTER: Duration = Duration::from_millis(1500);

/// While a declaration waits for a lock, the commits of all nests wait behind it.
const DECLARE_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// An attempt to change a database view makes its readers wait.
const SHOW_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// How long a version that was replaced is kept for a rollback.
const KEEP_OLD_VERSIONS: Duration = Duration::from_secs(3600);

/// The views of a nest.
#[derive(Clone)]
pub(crate) struct OwnViews {
    views: Vec<OwnView>,
    /// Identifies this nest in leases. It is a hash of the nest's name, so that a restarted nest needn't wait for its
    /// own lease to expire.
    nest: i64,
}

struct Maintenance {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    nest: i64,
    throttle: Arc<Throttle>,
    fillers: SortedMap<ViewId, FillerTasks>,
    /// The end of the pause after a failed attempt to add each view.
    add_at: SortedMap<ViewId, Instant>,
    removals: SortedMap<ViewId, JoinSet<Result<(), StoreError>>>,
    build_lock: BuildLock,
}

/// The tasks that a nest runs for a view while it holds the lease.
struct FillerTasks {
    /// Dropping this ends the fill.
    fill: JoinSet<()>,
    indexer: JoinSet<()>,
    /// As of the last poll.
    status: Arc<Watched<ViewStatus>>,
    has_shown: bool,
    show_at: Instant,
}

impl OwnViews {
    pub(crate) fn new(mut views: Vec<OwnView>, nest: &NestName) -> Self {
        let backfills: Vec<_> = views.iter().flat_map(backfill::of).collect();
        views.extend(backfills);
        Self { views, nest: xxh3_64(nest.as_str().as_bytes()).cast_signed() }
    }

    /// The first table that can't share its stored rows, and why.
    pub(crate) async fn unfit_table(
        &self,
        store: &dyn Store,
        flock: &str,
    ) -> Result<Option<(&'static str, String)>, StoreError> {
        for view in self.with_rows() {
            if let Some(why) = backfill::obstacle(views_of(store)?, flock, view).await? {
                return Ok(Some((view.maintained.declaration.name, why)));
            }
        }
        Ok(None)
    }

    /// Makes the views known to the store and to SQL, so that queries work as soon as the nest has started.
    pub(crate) async fn declare(&self, store: &dyn Store, flock: &str) -> Result<(), StoreError> {
        let mut all = Vec::new();
        for own in &self.views {
            if backfill::is_needless(own, &all) {
                continue;
            }
            let view = &own.maintained.declaration;
            let views = views_of(store)?;
            let declared = views.declare(flock, view, self.nest).await;
            if declared.as_ref().is_err_and(StoreError::is_transient) {
                sleep(DECLARE_AGAIN_AFTER).await;
            }
            declared?;
            all = views.list(flock).await?;
            if own.backfilled.is_none() && should_show(views, flock, view, &all).await? {
                // The view's filler tries again, and reports the error.
                let _ = views.show(flock, view).await;
            }
        }
        Ok(())
    }

    fn with_rows(&self) -> impl Iterator<Item = &OwnView> {
        self.views.iter().filter(|view| view.backfilled.is_none())
    }

    /// Hands the views to the nest's birds, and starts the task that looks after them.
    pub(in crate::durable) fn start(self, tasks: Tasks<'_>) {
        let Tasks { plane, storage, .. } = tasks;
        storage.views.set(self.with_rows().cloned().collect());
        if self.views.is_empty() {
            return;
        }
        let throttle = Throttle::new(storage.client.clone());
        let (fillers, add_at, removals, build_lock) = Default::default();
        let mut maintenance = Maintenance {
            plane: plane.clone(),
            storage: storage.clone(),
            nest: self.nest,
            throttle,
            fillers,
            add_at,
            removals,
            build_lock,
        };
        tasks.spawn(async move {
            loop {
                // Queries and fills report a store that fails.
                let pause = maintenance.poll(&self.views).await.unwrap_or_else(|error| {
                    tracing::debug!("can't look after the views: {error}");
                    POLL_EVERY
                });
                sleep(pause).await;
            }
        });
    }
}

impl Maintenance {
    /// Does all work that is due, and returns the pause before the next poll. While other nests fill all its views,
    /// this nest has nothing to do until one of their leases can expire.
    async fn poll(&mut self, own: &[OwnView]) -> Result<Duration, StoreError> {
        let storage = self.storage.clone();
        let views = views_of(&*storage.store)?;
        let flock = &storage.flock;
        let all = views.list(flock).await?;
        self.removals.retain(|_, removal| removal.try_join_next().is_none());
        let mut pause = LEASE;
        for view in own.iter().filter(|view| !backfill::is_needless(view, &all)) {
            let declaration @ Declaration { id, name, .. } = &view.maintained.declaration;
            let listed = all.iter().find(|listed| listed.id == *id);
            let is_filler = listed.is_some_and(|listed| listed.filler == self.nest);
            let is_active_filler = is_filler && listed.is_some_and(|listed| listed.is_active);
            let of_another = listed.filter(|listed| listed.is_active && !is_filler);
            pause = pause
                .min(of_another.map_or(Duration::ZERO, |listed| LEASE.saturating_sub(listed.age)));
            if !is_active_filler && self.fillers.remove(id).is_some() {
                storage.views.forget_troubles(name);
            }
            self.declare_if_due(views, declaration, listed).await;
            if is_active_filler {
                self.drive_filler(view, &all).await?;
            }
            if is_filler {
                let obsolete = all.iter().filter(|version| {
                    version.name == *name && (!version.is_active || is_obsolete(version, view))
                        || backfill::is_abandoned(version, view)
                });
                obsolete.for_each(|version| self.remove(version));
            }
        }
        Ok(pause.max(POLL_EVERY))
    }

    /// Adds a view that the store lacks, renews this nest's lease, or takes over one that has ended.
    async fn declare_if_due(
        &mut self,
        views: &dyn ViewStore,
        own: &Declaration,
        listed: Option<&ListedView>,
    ) {
        let is_due = match listed {
            None if self.add_at.get(&own.id).is_some_and(|time| Instant::now() < *time) => return,
            None => true,
            Some(view) => view.age > if view.filler == self.nest { RENEW_AFTER } else { LEASE },
        };
        let error = if is_due {
            views.declare(&self.storage.flock, own, self.nest).await.err()
        } else {
            None
        };
        if error.is_some() && listed.is_none() {
            self.add_at.insert(own.id, Instant::now() + DECLARE_AGAIN_AFTER);
        }
        let why = error
            .map(|error| Advice::with_error(format!("it can't be declared. {TRIES_AGAIN}"), error));
        self.storage.views.report(own.name, Trouble::NotDeclared, why);
    }

    async fn drive_filler(&mut self, view: &OwnView, all: &[ListedView]) -> Result<(), StoreError> {
        let Self { plane, storage, .. } = &*self;
        let plane = plane.clone();
        let storage = storage.clone();
        let declaration = &view.maintained.declaration;
        let new = || FillerTasks {
            fill: JoinSet::new(),
            indexer: JoinSet::new(),
            status: Arc::default(),
            has_shown: false,
            show_at: Instant::now(),
        };
        let filler_tasks = self.fillers.entry(declaration.id).or_insert_with(new);
        let status = status_of(view, all);
        let has_waited = filler_tasks.status.borrow().must_wait && !status.must_wait;
        filler_tasks.status.set(status);
        storage.views.report(
            declaration.name,
            Trouble::TwoVersionsRun,
            breaks_earlier_version(view, all).then(|| Advice::new(TWO_VERSIONS_RUN)),
        );
        // A fill ends only if a store of the user's panics.
        filler_tasks.fill.try_join_next();
        if filler_tasks.fill.is_empty() {
            let source = Recompute { view: view.clone(), plane, storage: storage.clone() };
            let fill =
                Fill::new(source, self.throttle.clone(), self.nest, filler_tasks.status.clone());
            filler_tasks.fill.spawn(tasks::erased(fill.run()));
        }
        // The fields inside a column need no index, and change no database view.
        if backfill::is_of_build(view) {
            return Ok(());
        }
        if filler_tasks.indexer.is_empty() && declaration.is_indexed() {
            let build_lock = self.build_lock.clone();
            let indexer = Indexer::new(storage.clone(), declaration.clone(), build_lock);
            filler_tasks.indexer.spawn(tasks::erased(indexer.run()));
        }
        let views = views_of(&*storage.store)?;
        let flock = &storage.flock;
        // The backfill of a table's columns publishes the table in SQL, too. The table's own filler may run a build
        // with other columns, and such a build may have changed the database view.
        let shown = view.backfilled.as_ref().unwrap_or(declaration);
        filler_tasks.has_shown &= !has_waited;
        let is_done = filler_tasks.has_shown
            && all.iter().any(|listed| listed.id == shown.id && listed.is_shown);
        if !is_done
            && Instant::now() >= filler_tasks.show_at
            && should_show(views, flock, shown, all).await?
        {
            let error = views.show(flock, shown).await.err();
            filler_tasks.has_shown = error.is_none();
            filler_tasks.show_at = Instant::now() + SHOW_AGAIN_AFTER;
            let why = error.map(|error| {
                Advice::with_error(format!("SQL doesn't have it yet. {TRIES_AGAIN}"), error)
            });
            storage.views.report(declaration.name, Trouble::NotInSql, why);
        }
        Ok(())
    }

    /// Removes a version in the background. Several removals take turns in the throttle. After an error, a later poll
    /// begins again.
    fn remove(&mut self, view: &ListedView) {
        let removal = self.removals.entry(view.id).or_default();
        if removal.is_empty() {
            let storage = self.storage.clone();
            let throttle = self.throttle.clone();
            let id = view.id;
            let mut has_begun = !view.is_active;
            removal.spawn(async move {
                while !throttle
                    .step(views_of(&*storage.store)?.remove(&storage.flock, id, has_begun))
                    .await?
                {
                    has_begun = true;
                }
                Ok(())
            });
        }
    }
}

fn is_obsolete(version: &ListedView, view: &OwnView) -> bool {
    match view.backfilled {
        _ if view.maintained.declaration.versions().any(|own| own == version.id) => false,
        Some(_) => !version.is_in_use(),
        None => !version.is_shown && version.age > KEEP_OLD_VERSIONS,
    }
}

/// Whether a running nest has an earlier version that this one doesn't maintain. Only the later version can tell,
/// because it has the `extends`.
fn breaks_earlier_version(view: &OwnView, all: &[ListedView]) -> bool {
    let own = &view.maintained.declaration;
    let mut earlier = all.iter().take_while(|listed| listed.id != own.id);
    view.backfilled.is_none()
        && earlier.any(|other| {
            other.name == own.name && other.is_in_use() && !own.extends.contains(&other.id)
        })
}

fn status_of(view: &OwnView, all: &[ListedView]) -> ViewStatus {
    let own = &view.maintained.declaration;
    let versions = || all.iter().filter(|listed| listed.name == own.name);
    ViewStatus {
        has_scan: versions().any(|version| version.id == own.id && version.scanned_to.is_some()),
        has_other_version: versions().any(|version| version.id != own.id && version.is_in_use()),
        has_later_version: versions().next_back().is_some_and(|latest| latest.id != own.id),
        must_wait: backfill::must_wait(view, all),
    }
}

/// Whether SQL should show this version. While a running nest has the version that is shown now, only a newer and
/// complete one replaces it. Otherwise two builds would keep switching the database view back and forth.
async fn should_show(
    views: &dyn ViewStore,
    flock: &str,
    own: &Declaration,
    all: &[ListedView],
) -> Result<bool, StoreError> {
    let is_other_shown_version = |other: &ListedView| {
        other.name == own.name
            && own.versions().all(|id| id != other.id)
            && other.is_shown
            && other.is_in_use()
    };
    let Some(other_at) = all.iter().position(is_other_shown_version) else { return Ok(true) };
    let is_newer =
        all[other_at..].iter().any(|listed| listed.id == own.id && listed.scanned_to.is_none());
    Ok(is_newer && views.gaps(flock, own.id, "", 1).await?.is_empty())
}
