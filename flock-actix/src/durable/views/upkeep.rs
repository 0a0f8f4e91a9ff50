//! Declares this nest's views, and decides which of them it fills and which version SQL shows.
//!
//! One nest at a time is the filler of each version. That only saves work: any number could fill it.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestName;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

use crate::collections::SortedMap;
use crate::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::durable::tasks::Tasks;
use crate::durable::views::backfill;
use crate::durable::views::definition::OwnView;
use crate::durable::views::fill::{Fill, Situation};
use crate::durable::views::indexes::{BuildTurn, Indexer};
use crate::durable::views::kept::Trouble;
use crate::durable::views::recompute::{Recompute, views_of};
use crate::durable::views::throttle::Throttle;
use crate::error::advice::Advice;
use crate::runtime::tasks;
use crate::runtime::watched::Watched;
use crate::store::views::{Declaration, LEASE, ListedView, ViewId, ViewStore};
use crate::store::{Store, StoreError};

const TRIES_AGAIN: &str = "Remove the error's cause, and the nest tries again.";

const HAS_RIVAL: &str = "nests run two versions of it, so its queries fail while birds change. Finish the deploy, \
                         or take it back. With `continues` or `extends`, both builds could share the rows";

const LOOK_EVERY: Duration = Duration::from_secs(1);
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
    /// From the nest's name, so that it needn't wait for its own lease after a restart.
    nest: i64,
}

struct Upkeep {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    nest: i64,
    throttle: Arc<Throttle>,
    duties: SortedMap<ViewId, Duty>,
    /// The end of the pause after a failed attempt to add each view.
    add_at: SortedMap<ViewId, Instant>,
    removal: JoinSet<Result<(), StoreError>>,
    build_turn: BuildTurn,
}

/// What the filler of a view has.
struct Duty {
    /// Dropping this ends the fill.
    fill: JoinSet<()>,
    indexer: JoinSet<()>,
    /// As of the last look.
    situation: Arc<Watched<Situation>>,
    has_shown: bool,
    show_at: Instant,
}

impl OwnViews {
    pub(crate) fn new(mut views: Vec<OwnView>, nest: &NestName) -> Self {
        let backfills: Vec<_> = views.iter().filter_map(backfill::of).collect();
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
                return Ok(Some((view.kept.declaration.name, why)));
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
            let view = &own.kept.declaration;
            let views = views_of(store)?;
            let declared = views.declare(flock, view, self.nest).await;
            if declared.as_ref().is_err_and(StoreError::may_pass) {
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
        storage.views.set(self.with_rows().map(|view| view.kept.clone()));
        if self.views.is_empty() {
            return;
        }
        let throttle = Throttle::new(storage.client.clone());
        let (duties, add_at, removal, build_turn) = Default::default();
        let mut upkeep = Upkeep {
            plane: plane.clone(),
            storage: storage.clone(),
            nest: self.nest,
            throttle,
            duties,
            add_at,
            removal,
            build_turn,
        };
        tasks.spawn(async move {
            loop {
                // Queries and fills report a store that fails.
                let pause = upkeep.look(&self.views).await.unwrap_or_else(|error| {
                    tracing::debug!("can't look after the views: {error}");
                    LOOK_EVERY
                });
                sleep(pause).await;
            }
        });
    }
}

impl Upkeep {
    /// Returns the pause before the next look. While other nests fill all its views, this one has nothing
    /// to do until one of their leases can end.
    async fn look(&mut self, own: &[OwnView]) -> Result<Duration, StoreError> {
        let storage = self.storage.clone();
        let views = views_of(&*storage.store)?;
        let flock = &storage.flock;
        let all = views.list(flock).await?;
        let mut pause = LEASE;
        for view in own.iter().filter(|view| !backfill::is_needless(view, &all)) {
            let declaration @ Declaration { id, name, .. } = &view.kept.declaration;
            let listed = all.iter().find(|listed| listed.id == *id);
            let is_filler = listed.is_some_and(|listed| listed.filler == self.nest);
            let is_on_duty = is_filler && listed.is_some_and(|listed| listed.is_active);
            let of_another = listed.filter(|listed| listed.is_active && !is_filler);
            pause = pause
                .min(of_another.map_or(Duration::ZERO, |listed| LEASE.saturating_sub(listed.age)));
            if !is_on_duty && self.duties.remove(id).is_some() {
                storage.views.forget_troubles(name);
            }
            self.declare_if_due(views, declaration, listed).await;
            if is_on_duty {
                self.serve(view, &all).await?;
            }
            if is_filler {
                let spent = all.iter().find(|version| {
                    version.name == *name && (!version.is_active || is_spent(version, view))
                });
                spent.into_iter().for_each(|version| self.remove(version));
            }
        }
        Ok(pause.max(LOOK_EVERY))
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

    async fn serve(&mut self, view: &OwnView, all: &[ListedView]) -> Result<(), StoreError> {
        let Self { plane, storage, .. } = &*self;
        let plane = plane.clone();
        let storage = storage.clone();
        let declaration = &view.kept.declaration;
        let new = || Duty {
            fill: JoinSet::new(),
            indexer: JoinSet::new(),
            situation: Arc::default(),
            has_shown: false,
            show_at: Instant::now(),
        };
        let duty = self.duties.entry(declaration.id).or_insert_with(new);
        let situation = situation_of(view, all);
        let has_waited = duty.situation.borrow().must_wait && !situation.must_wait;
        duty.situation.set(situation);
        storage.views.report(
            declaration.name,
            Trouble::HasRival,
            breaks_earlier_version(view, all).then(|| Advice::new(HAS_RIVAL)),
        );
        if duty.indexer.is_empty() && declaration.is_indexed() {
            let turn = self.build_turn.clone();
            let indexer = Indexer::new(storage.clone(), declaration.clone(), turn);
            duty.indexer.spawn(tasks::erased(indexer.run()));
        }
        // A fill ends only if a store of the user's panics.
        duty.fill.try_join_next();
        if duty.fill.is_empty() {
            let source = Recompute { view: view.clone(), plane, storage: storage.clone() };
            let fill = Fill::new(source, self.throttle.clone(), self.nest, duty.situation.clone());
            duty.fill.spawn(tasks::erased(fill.run()));
        }
        let views = views_of(&*storage.store)?;
        let flock = &storage.flock;
        // The table's own filler may be of a build with other columns, and such a build may change SQL.
        let shown = view.backfilled.as_ref().unwrap_or(declaration);
        duty.has_shown &= !has_waited;
        let is_done =
            duty.has_shown && all.iter().any(|listed| listed.id == shown.id && listed.is_shown);
        if !is_done
            && Instant::now() >= duty.show_at
            && should_show(views, flock, shown, all).await?
        {
            let error = views.show(flock, shown).await.err();
            duty.has_shown = error.is_none();
            duty.show_at = Instant::now() + SHOW_AGAIN_AFTER;
            let why = error.map(|error| {
                Advice::with_error(format!("SQL doesn't have it yet. {TRIES_AGAIN}"), error)
            });
            storage.views.report(declaration.name, Trouble::NotInSql, why);
        }
        Ok(())
    }

    /// Removes one version at a time, in the background. After an error, a later look begins again.
    fn remove(&mut self, view: &ListedView) {
        self.removal.try_join_next();
        if self.removal.is_empty() {
            let storage = self.storage.clone();
            let throttle = self.throttle.clone();
            let id = view.id;
            let mut has_begun = !view.is_active;
            self.removal.spawn(async move {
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

fn is_spent(version: &ListedView, view: &OwnView) -> bool {
    match view.backfilled {
        _ if view.kept.declaration.versions().any(|own| own == version.id) => false,
        Some(_) => !version.is_in_use(),
        None => !version.is_shown && version.age > KEEP_OLD_VERSIONS,
    }
}

/// Only the later of two versions knows whether it keeps the other up.
fn breaks_earlier_version(view: &OwnView, all: &[ListedView]) -> bool {
    let own = &view.kept.declaration;
    let mut earlier = all.iter().take_while(|listed| listed.id != own.id);
    view.backfilled.is_none()
        && earlier.any(|other| {
            other.name == own.name && other.is_in_use() && !own.extends.contains(&other.id)
        })
}

fn situation_of(view: &OwnView, all: &[ListedView]) -> Situation {
    let own = &view.kept.declaration;
    let versions = || all.iter().filter(|listed| listed.name == own.name);
    Situation {
        has_scan: versions().any(|version| version.id == own.id && version.scanned_to.is_some()),
        has_rival: versions().any(|version| version.id != own.id && version.is_in_use()),
        has_later_version: versions().next_back().is_some_and(|latest| latest.id != own.id),
        must_wait: backfill::must_wait(view, all),
    }
}

/// An older version takes SQL over only from one that no nest has, so that two builds don't take turns.
async fn should_show(
    views: &dyn ViewStore,
    flock: &str,
    own: &Declaration,
    all: &[ListedView],
) -> Result<bool, StoreError> {
    let is_rival = |other: &ListedView| {
        other.name == own.name
            && own.versions().all(|id| id != other.id)
            && other.is_shown
            && other.is_in_use()
    };
    let Some(rival) = all.iter().position(is_rival) else { return Ok(true) };
    let is_newer =
        all[rival..].iter().any(|listed| listed.id == own.id && listed.scanned_to.is_none());
    Ok(is_newer && views.gaps(flock, own.id, "", 1).await?.is_empty())
}
