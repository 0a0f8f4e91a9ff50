//! The views of this nest, as the turns of its birds need them.

use std::any::Any;
use std::sync::{Arc, Mutex, OnceLock};

use flock_proto::BirdName;

use crate::base::collections::SortedMap;
use crate::base::error::advice::Advice;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::cached::Cached;
use crate::base::runtime::lock;
use crate::base::runtime::panics::{caught, explained};
use crate::durable::format::key_space::KeySpace;
use crate::durable::views::definition::OwnView;
use crate::durable::views::key::shape;
use crate::store::views::{Declaration, Kept, Progress, StoredRow, ViewId};

/// A hash of the rows of one state, entry or item.
pub(crate) type Digest = u128;

/// A view's function with its types erased. It returns the encoded rows of one state, entry or item.
///
/// The second argument can hold the digest of the previous rows. The function then replaces it by that of the new rows,
/// and returns `None` if the two are equal.
pub(crate) type Function = dyn Fn(Input<'_>, Option<&mut Option<Digest>>) -> Result<Option<Vec<StoredRow>>, String>
    + Send
    + Sync;

/// A view whose rows this nest's birds update with each commit.
#[derive(Clone)]
pub(crate) struct MaintainedView {
    pub(crate) declaration: Declaration,
    pub(crate) source: Source,
    pub(crate) function: Arc<Function>,
    /// For a table that shares its rows with builds that have other optional columns.
    pub(crate) backfill: Option<Backfill>,
    /// For a view whose rows can differ between builds in ways that its types don't show.
    pub(crate) build_backfill: Option<ViewId>,
}

/// What a table knows of the backfill of its columns.
#[derive(Clone, Copy)]
pub(crate) struct Backfill {
    pub(super) id: ViewId,
    pub(super) has_optional_columns: bool,
}

/// What a view's function takes.
#[derive(Clone)]
pub(crate) enum Source {
    State {
        version: u32,
    },
    /// Of a map or a log.
    Entries(KeySpace),
}

/// One state or one entry.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) name: &'a BirdName,
    /// The entry's key in the store. Empty for the state.
    pub(crate) source: &'a [u8],
    /// `()` for the state.
    pub(crate) key: &'a dyn Any,
    pub(crate) value: &'a dyn Any,
}

pub(crate) struct SpeciesViews {
    pub(super) views: Vec<Arc<MaintainedView>>,
    pub(super) kept: Kept,
}

#[derive(Default)]
pub(crate) struct NestViews {
    species: OnceLock<SortedMap<&'static str, Arc<SpeciesViews>>>,
    definitions: OnceLock<Vec<OwnView>>,
    pub(super) troubles: Mutex<SortedMap<(&'static str, Trouble), Advice>>,
    /// The narrower versions that queries have found, by the id that each view would have without widening. A nest can
    /// query views that it doesn't maintain, so it searches only when the store lacks that id.
    pub(super) queried: Mutex<SortedMap<ViewId, QueriedVersion>>,
    /// The cached progress of all views of the flock, for operators.
    pub(super) progress: Cached<SortedMap<ViewId, Progress>>,
}

/// What a query has learnt of a view that may have been widened.
#[derive(Clone)]
pub(super) struct QueriedVersion {
    /// The versions that the store had. While they stay the same, so does the result.
    pub(super) among: Vec<ViewId>,
    pub(super) narrower: Option<ViewId>,
}

/// What can be wrong with a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    BirdsFail,
    FillFails,
    NotDeclared,
    RowsDiffer,
    NotInSql,
    LacksIndex,
    TwoVersionsRun,
}

impl Backfill {
    /// The id of a view's backfill. `writers` is a hash that all builds share whose rows need no backfill.
    pub(super) const fn id_for(ViewId(view): ViewId, writers: u64) -> ViewId {
        ViewId(shape("backfill", &[view.cast_unsigned(), writers]).cast_signed())
    }
}

impl MaintainedView {
    /// The ids that a commit maintains for this view: its own, those of the versions that it extends, and those of
    /// its backfills.
    pub(super) fn ids(&self) -> impl Iterator<Item = ViewId> {
        let is_maintained =
            |version: &ViewId| *version == self.declaration.id || !planted(Bug::ForsakenVersions);
        self.declaration.versions().filter(is_maintained).chain(self.backfills())
    }

    pub(super) fn backfills(&self) -> impl Iterator<Item = ViewId> {
        self.backfill.map(|backfill| backfill.id).into_iter().chain(self.build_backfill)
    }

    pub(crate) fn rows(&self, input: Input<'_>) -> Result<Vec<StoredRow>, String> {
        self.changed_rows(input, None).map(Option::unwrap_or_default)
    }

    /// Runs the [`Function`], and catches its panic.
    pub(super) fn changed_rows(
        &self,
        input: Input<'_>,
        digest: Option<&mut Option<Digest>>,
    ) -> Result<Option<Vec<StoredRow>>, String> {
        caught(|| (self.function)(input, digest))
            .map_err(|panic| format!("it {}", explained(panic, None)))?
    }
}

impl<'a> Input<'a> {
    pub(crate) const fn of_state(name: &'a BirdName, value: &'a dyn Any) -> Self {
        Self { name, source: &[], key: &(), value }
    }
}

impl SpeciesViews {
    /// For each view over a map, that map.
    pub(crate) fn maps(&self) -> impl Iterator<Item = &KeySpace> {
        self.views.iter().filter_map(|view| match &view.source {
            Source::Entries(space) if !space.is_log() => Some(space),
            _ => None,
        })
    }
}

impl NestViews {
    /// Call this once, before the first bird hatches.
    pub(crate) fn set(&self, views: Vec<OwnView>) {
        let views =
            self.definitions.get_or_init(|| views).iter().map(|view| view.maintained.clone());
        let mut lists = SortedMap::<_, Vec<_>>::new();
        views.for_each(|view| lists.entry(view.declaration.species).or_default().push(view));
        let of_species = |(species, views): (_, Vec<Arc<MaintainedView>>)| {
            let kept = Kept::Only(views.iter().flat_map(|view| view.ids()).collect());
            (species, Arc::new(SpeciesViews { views, kept }))
        };
        self.species.get_or_init(|| lists.into_iter().map(of_species).collect());
    }

    pub(crate) fn of(&self, species: &str) -> Option<Arc<SpeciesViews>> {
        self.species.get()?.get(species).cloned()
    }

    #[cfg(feature = "http")]
    pub(super) fn definitions_of(&self, species: &str) -> impl Iterator<Item = &OwnView> {
        let all = self.definitions.get().into_iter().flatten();
        all.filter(move |view| view.maintained.declaration.species == species)
    }

    pub(crate) fn declarations(&self) -> impl Iterator<Item = &Declaration> {
        let species = self.species.get().into_iter().flat_map(SortedMap::values);
        species.flat_map(|species| &species.views).map(|view| &view.declaration)
    }

    /// Records a problem for the nest's health, and logs it if it is new. `None` clears it.
    pub(crate) fn report(&self, view: &'static str, trouble: Trouble, why: Option<Advice>) {
        let Some(why) = why else { return drop(lock(&self.troubles).remove(&(view, trouble))) };
        if lock(&self.troubles).insert((view, trouble), why.clone()).is_none() {
            let why = why.to_string();
            tracing::warn!("the view {view} needs attention, because {}", flock_proto::Shown(&why));
        }
    }

    pub(crate) fn forget_troubles(&self, view: &str) {
        lock(&self.troubles).retain(|(name, _), _| *name != view);
    }
}
