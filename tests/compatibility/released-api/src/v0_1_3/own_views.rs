//! The `ViewStore` of the user's own store in `own_store`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flock_actix::BirdName;
use flock_actix::store::views::{
    Basis, BirdFill, Column, ColumnType, Declaration, EntriesFill, EntryFill, Filled, Found,
    FoundRow, Gap, Kept, LEASE, ListedView, Progress, Read, RowChanges, ScanStep, Sources,
    StoredRow, Take, ViewChanges, ViewId, ViewStore,
};
use flock_actix::store::{Row, Status, StoreFuture};

use super::own_store::FullStore;

implement!(BirdFill, Declaration, EntriesFill, EntryFill, Filled, Found, FoundRow, Gap, Kept, ListedView,
    Progress, Read, RowChanges, ScanStep, StoredRow, ViewChanges => Clone, Debug, Eq, Send, Sync);
implement!(Basis, Column, ColumnType, Take, ViewId => Copy, Debug, Eq, Send, Sync);
implement!(Filled, Found, Kept, Progress, RowChanges, ViewChanges => Default);
implement!(ViewId => Ord, std::hash::Hash);

/// The views of one flock, in the order in which they were added.
#[derive(Debug, Default)]
pub(super) struct Views(Vec<View>);

#[derive(Debug)]
struct View {
    listed: ListedView,
    declared: Instant,
    unscanned: u64,
    rows: BTreeMap<BirdName, Sources>,
    gaps: BTreeMap<BirdName, OwnGap>,
}

#[derive(Debug, Default)]
struct OwnGap {
    claim: Option<i64>,
    error: Option<String>,
}

impl Views {
    fn find(&mut self, ViewId(id): ViewId) -> Option<&mut View> {
        self.0.iter_mut().find(|it| it.listed.id.0 == id)
    }

    pub(super) fn on_written(&mut self, row: &Row, ViewChanges { kept, rows, .. }: &ViewChanges) {
        for view in &mut self.0 {
            match rows.get(&view.listed.id) {
                _ if row.status == Status::Deleted => view.replace(&row.name, &Sources::new()),
                _ if row.species != view.listed.species => {}
                _ if !kept.contains(view.listed.id) => view.put_gap(&row.name, None),
                Some(RowChanges { is_whole: true, sources, .. }) => {
                    view.replace(&row.name, sources)
                }
                Some(new) => view.rows_of(&row.name).extend(new.sources.clone()),
                None => {}
            }
        }
    }
}

impl View {
    fn rows_of(&mut self, name: &BirdName) -> &mut Sources {
        self.rows.entry(name.clone()).or_default()
    }

    fn replace(&mut self, name: &BirdName, sources: &Sources) {
        self.rows_of(name).clone_from(sources);
        self.gaps.remove(name);
    }

    fn put_gap(&mut self, name: &BirdName, error: Option<String>) {
        self.gaps.insert(name.clone(), OwnGap { claim: None, error });
    }

    fn has_claim(&self, name: &BirdName, claim: i64) -> bool {
        self.gaps.get(name).is_some_and(|it| it.claim == Some(claim))
    }

    /// Without a claim, removes the gap. Returns whether a gap has got the claim.
    fn set_claim(&mut self, name: &BirdName, claim: Option<i64>) -> bool {
        if claim.is_none() {
            self.gaps.remove(name);
        }
        self.gaps.get_mut(name).map(|gap| gap.claim = claim).is_some()
    }

    fn missing(&self) -> u64 {
        let last = self.listed.scanned_to.as_deref();
        let passed = self.gaps.keys().filter(|it| last.is_none_or(|last| it.as_str() <= last));
        passed.count() as u64 + last.map_or(0, |_| self.unscanned.max(1))
    }

    fn step(&mut self, ScanStep { filler, from, to, left, .. }: &ScanStep) -> bool {
        let fits = *filler == self.listed.filler && self.listed.scanned_to.as_ref() == Some(from);
        if fits {
            self.listed.scanned_to.clone_from(to);
            self.unscanned = *left;
        }
        fits
    }
}

impl ViewStore for FullStore {
    fn declare<'a>(
        &'a self,
        flock: &'a str,
        view: &'a Declaration,
        nest: i64,
    ) -> StoreFuture<'a, ()> {
        self.run(flock, move |tables, views| {
            let declared = Instant::now();
            if let Some(known) = views.find(view.id) {
                if known.listed.filler == nest || known.declared.elapsed() > LEASE {
                    known.listed.filler = nest;
                    known.declared = declared;
                }
                return;
            }
            let birds =
                tables.birds.values().filter(|it| it.species == view.species && it.exists());
            let unscanned = birds.count() as u64;
            let listed = ListedView {
                id: view.id,
                name: view.name.into(),
                species: view.species.into(),
                scanned_to: (unscanned > 0).then(String::new),
                filler: nest,
                age: Duration::ZERO,
                is_shown: false,
                is_active: true,
            };
            views.0.push(View { listed, declared, unscanned, rows: [].into(), gaps: [].into() });
        })
    }

    fn list<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedView>> {
        let list = |it: &View| ListedView { age: it.declared.elapsed(), ..it.listed.clone() };
        self.run(flock, move |_, views| views.0.iter().map(list).collect())
    }

    fn show<'a>(&'a self, flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()> {
        self.run(flock, |_, views| {
            let versions = views.0.iter_mut().filter(|it| it.listed.name == view.name);
            versions.for_each(|it| it.listed.is_shown = it.listed.id == view.id);
        })
    }

    fn remove<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        only_if_begun: bool,
    ) -> StoreFuture<'a, bool> {
        self.run(flock, move |_, views| {
            views.0.retain(|it| only_if_begun || it.listed.id != view);
            true
        })
    }

    fn progress<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>> {
        self.run(flock, move |_, views| {
            let view = views.find(view)?;
            let mut failures =
                view.gaps.iter().filter_map(|(name, it)| Some((name.clone(), it.error.clone()?)));
            let failing = failures.clone().count() as u64;
            Some(Progress { missing: view.missing(), failing, first_failure: failures.next() })
        })
    }

    fn read<'a>(&'a self, flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>> {
        self.run(flock, |_, views| {
            let view = views.find(read.view)?;
            let mut rows = Vec::new();
            for (name, sources) in &view.rows {
                for StoredRow { position, value, .. } in sources.values().flatten().cloned() {
                    if read.positions.contains(&position) {
                        rows.push(FoundRow { name: name.clone(), position, value });
                    }
                }
            }
            rows.sort_by(|a, b| a.position.cmp(&b.position));
            let (rows, count) = match read.take {
                Take::First(most) => (rows.into_iter().take(most).collect(), 0),
                Take::Last(most) => (rows.into_iter().rev().take(most).collect(), 0),
                Take::Count => (Vec::new(), rows.len() as u64),
            };
            Some(Found { rows, count, missing: view.missing() })
        })
    }

    fn gaps<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        after: &'a str,
        limit: usize,
    ) -> StoreFuture<'a, Vec<Gap>> {
        self.run(flock, move |_, views| {
            let gaps = views.find(view).into_iter().flat_map(|it| &it.gaps);
            let page = gaps.filter(|(name, _)| name.as_str() > after).take(limit);
            page.map(|(name, it)| Gap { name: name.clone(), has_error: it.error.is_some() })
                .collect()
        })
    }

    fn fill<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        birds: &'a [BirdFill],
        scan: Option<&'a ScanStep>,
    ) -> StoreFuture<'a, Filled> {
        self.run(flock, move |tables, views| {
            let Some(view) = views.find(view) else {
                return Filled { accepted: vec![false; birds.len()], has_stepped: false };
            };
            let has_stepped = scan.is_some_and(|step| view.step(step));
            let fill = |BirdFill { name, basis, rows, .. }: &BirdFill| {
                let holds = match *basis {
                    Basis::Stamp(stamp) => tables.read(name).is_some_and(|it| it.stamp == stamp),
                    Basis::Claim(claim) => view.has_claim(name, claim),
                    Basis::None => false,
                };
                match rows {
                    Ok(rows) if holds => view.replace(name, rows),
                    Err(error) if holds => view.put_gap(name, Some(error.clone())),
                    _ if has_stepped => _ = view.gaps.entry(name.clone()).or_default(),
                    _ => {}
                }
                holds
            };
            Filled { accepted: birds.iter().map(fill).collect(), has_stepped }
        })
    }

    fn claim<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        name: &'a BirdName,
        claim: i64,
    ) -> StoreFuture<'a, bool> {
        self.run(flock, move |tables, views| {
            let claim = tables.birds.contains_key(name).then_some(claim);
            views.find(view).is_some_and(|it| it.set_claim(name, claim))
        })
    }

    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool> {
        self.run(flock, move |tables, views| {
            let EntriesFill { name, claim, next_claim, after, last, entries, .. } = part;
            let Some(view) = views.find(view).filter(|it| it.has_claim(name, *claim)) else {
                return false;
            };
            view.set_claim(name, *next_claim);
            let stored = tables.entries.entry(name.clone()).or_default();
            let rows = view.rows_of(name);
            rows.retain(|source, _| {
                source <= after || source > last || stored.contains_key(source)
            });
            let unchanged = entries.iter().filter(|it| stored.get(&it.key) == Some(&it.value));
            rows.extend(unchanged.map(|it| (it.key.clone(), it.rows.clone())));
            true
        })
    }
}

/// What a store with SQL needs, beyond what this one uses.
fn for_sql(view: Declaration, row: StoredRow, listed: &ListedView, kept: Kept) {
    let _: (&'static [Column], String, bool) = (view.columns, row.columns, listed.is_in_use());
    // Users match this enum without a wildcard.
    let _: Option<Arc<[ViewId]>> = match kept {
        Kept::Only(views) => Some(views),
        Kept::None | Kept::All => None,
    };
}

#[test]
fn the_columns_have_their_released_keys_in_json() {
    for (kind, key) in [
        (ColumnType::Bool, "a:bool"),
        (ColumnType::Integer, "a:int"),
        (ColumnType::Numeric, "a:num"),
        (ColumnType::Float, "a:float"),
        (ColumnType::Text, "a:text"),
        (ColumnType::Uuid, "a:uuid"),
        (ColumnType::Time, "a:time"),
        (ColumnType::Date, "a:date"),
        (ColumnType::Json, "a:json"),
    ] {
        assert_eq!(Column { name: "a", kind }.key(), key);
    }
}
