//! Views in the store in memory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::time::Instant;

use crate::store::memory::MemoryStore;
use crate::store::views::{
    Basis, BirdFill, Declaration, EntriesFill, Filled, Found, FoundRow, Gap, LEASE, ListedView,
    Progress, Read, ScanStep, Sources, Take, ViewChanges, ViewId, ViewStore,
};
use crate::store::{Row, Status, StoreFuture};

/// The views of one flock, in the order in which they were added. All are active.
#[derive(Debug, Default)]
pub(super) struct Views(Vec<View>);

#[derive(Debug)]
struct View {
    listed: ListedView,
    declared_at: Instant,
    unscanned: u64,
    rows: BTreeMap<BirdName, Sources>,
    gaps: BTreeMap<BirdName, StoredGap>,
}

#[derive(Debug, Default)]
struct StoredGap {
    claim: Option<i64>,
    error: Option<String>,
}

impl Views {
    fn get(&mut self, id: ViewId) -> Option<&mut View> {
        self.0.iter_mut().find(|view| view.listed.id == id)
    }

    pub(super) fn trash(&mut self, name: &BirdName, ranges: &[Range<Bytes>]) {
        for rows in self.0.iter_mut().filter_map(|view| view.rows.get_mut(name)) {
            ranges.iter().for_each(|range| rows.retain(|source, _| !range.contains(source)));
        }
    }

    pub(super) fn on_written(
        &mut self,
        Row { name, species, status, .. }: &Row,
        changes: &ViewChanges,
    ) {
        for view in &mut self.0 {
            match changes.rows.get(&view.listed.id) {
                _ if *status == Status::Deleted => view.replace(name, &Sources::new()),
                _ if *species != view.listed.species => {}
                _ if !changes.kept.contains(view.listed.id) => view.put_gap(name, None),
                Some(new) if new.is_whole => view.replace(name, &new.sources),
                Some(new) => view.rows.entry(name.clone()).or_default().extend(new.sources.clone()),
                None => {}
            }
        }
    }
}

impl View {
    fn replace(&mut self, name: &BirdName, sources: &Sources) {
        self.rows.insert(name.clone(), sources.clone());
        self.gaps.remove(name);
    }

    fn put_gap(&mut self, name: &BirdName, error: Option<String>) {
        self.gaps.insert(name.clone(), StoredGap { claim: None, error });
    }

    fn has_claim(&self, name: &BirdName, claim: i64) -> bool {
        self.gaps.get(name).is_some_and(|gap| gap.claim == Some(claim))
    }

    /// Sets the claim of the bird's gap, and returns whether it has a gap. `None` removes the gap instead, and
    /// returns false.
    fn set_claim(&mut self, name: &BirdName, claim: Option<i64>) -> bool {
        if claim.is_none() {
            self.gaps.remove(name);
        }
        self.gaps.get_mut(name).map(|gap| gap.claim = claim).is_some()
    }

    fn missing(&self) -> u64 {
        let scanned_to = self.listed.scanned_to.as_deref();
        let passed =
            self.gaps.keys().filter(|name| scanned_to.is_none_or(|last| name.as_str() <= last));
        passed.count() as u64 + scanned_to.map_or(0, |_| self.unscanned.max(1))
    }
}

impl ViewStore for MemoryStore {
    fn declare<'a>(
        &'a self,
        flock: &'a str,
        view: &'a Declaration,
        nest: i64,
    ) -> StoreFuture<'a, ()> {
        self.with_tables(flock, move |tables| {
            if let Some(known) = tables.views.get(view.id) {
                if known.listed.filler == nest || known.declared_at.elapsed() > LEASE {
                    (known.listed.filler, known.declared_at) = (nest, Instant::now());
                }
                return;
            }
            let birds = tables
                .rows()
                .filter(|row| row.species == view.species && row.status != Status::Deleted);
            let (unscanned, (rows, gaps)) = (birds.count() as u64, Default::default());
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
            tables.views.0.push(View {
                listed,
                declared_at: Instant::now(),
                unscanned,
                rows,
                gaps,
            });
        })
    }

    fn list<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedView>> {
        self.with_tables(flock, |tables| {
            let views = tables.views.0.iter();
            views
                .map(|view| ListedView { age: view.declared_at.elapsed(), ..view.listed.clone() })
                .collect()
        })
    }

    fn show<'a>(&'a self, flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()> {
        self.with_tables(flock, |tables| {
            let versions =
                tables.views.0.iter_mut().filter(|version| version.listed.name == view.name);
            versions.for_each(|version| version.listed.is_shown = version.listed.id == view.id);
        })
    }

    fn remove<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        only_if_begun: bool,
    ) -> StoreFuture<'a, bool> {
        self.with_tables(flock, move |tables| {
            tables.views.0.retain(|stored| only_if_begun || stored.listed.id != view);
            true
        })
    }

    fn progress<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>> {
        self.with_tables(flock, move |tables| {
            let view = tables.views.get(view)?;
            let mut failures =
                view.gaps.iter().filter_map(|(name, gap)| Some((name.clone(), gap.error.clone()?)));
            let failing = failures.clone().count() as u64;
            Some(Progress { missing: view.missing(), failing, first_failure: failures.next() })
        })
    }

    fn read<'a>(&'a self, flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>> {
        self.with_tables(flock, |tables| {
            let (view, mut rows) = (tables.views.get(read.view)?, Vec::new());
            for (name, sources) in &view.rows {
                let wanted =
                    sources.values().flatten().filter(|row| read.positions.contains(&row.position));
                rows.extend(wanted.cloned().map(|row| FoundRow {
                    name: name.clone(),
                    position: row.position,
                    value: row.value,
                }));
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
        self.with_tables(flock, move |tables| {
            let gaps = tables.views.get(view).into_iter().flat_map(|view| &view.gaps);
            let page = gaps.filter(|(name, _)| name.as_str() > after).take(limit);
            page.map(|(name, gap)| Gap { name: name.clone(), has_error: gap.error.is_some() })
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
        self.with_tables(flock, move |tables| {
            let Some(view) = tables.views.get(view) else { return Filled::refusing(birds) };
            let ListedView { filler, scanned_to, .. } = &mut view.listed;
            let scan = scan
                .filter(|step| step.filler == *filler && scanned_to.as_ref() == Some(&step.from));
            if let Some(step) = scan {
                (*scanned_to, view.unscanned) = (step.to.clone(), step.left);
            }
            let fill = |BirdFill { name, basis, rows, rows_in }: &BirdFill| {
                let holds = match *basis {
                    Basis::Stamp(stamp) => {
                        tables.birds.get(name).is_some_and(|(row, _)| row.stamp == stamp)
                    }
                    Basis::Claim(claim) => view.has_claim(name, claim),
                    Basis::None => false,
                };
                match rows {
                    Ok(_) if holds && rows_in.is_some() => _ = view.gaps.remove(name),
                    Ok(rows) if holds => view.replace(name, rows),
                    Err(error) if holds => view.put_gap(name, Some(error.clone())),
                    _ if scan.is_none() => {}
                    _ => _ = view.gaps.entry(name.clone()).or_default(),
                }
                holds
            };
            let accepted: Vec<_> = birds.iter().map(fill).collect();
            for (bird, _) in birds.iter().zip(&accepted).filter(|(_, is_accepted)| **is_accepted) {
                if let Ok(rows) = &bird.rows
                    && let Some(table) = bird.rows_in.and_then(|id| tables.views.get(id))
                {
                    table.replace(&bird.name, rows);
                }
            }
            Filled { accepted, has_stepped: scan.is_some() }
        })
    }

    fn backfills(&self) -> bool {
        true
    }

    fn claim<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        name: &'a BirdName,
        claim: i64,
    ) -> StoreFuture<'a, bool> {
        self.with_tables(flock, move |tables| {
            let claim = tables.birds.contains_key(name).then_some(claim);
            tables.views.get(view).is_some_and(|view| view.set_claim(name, claim))
        })
    }

    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool> {
        self.with_tables(flock, move |tables| {
            let EntriesFill { name, claim, next_claim, after, last, entries, rows_in } = part;
            let Some(view) = tables.views.get(view).filter(|view| view.has_claim(name, *claim))
            else {
                return false;
            };
            view.set_claim(name, *next_claim);
            let target = rows_in.unwrap_or(view.listed.id);
            let Some(view) = tables.views.get(target) else { return true };
            let stored = tables.entries.entry(name.clone()).or_default();
            let rows = view.rows.entry(name.clone()).or_default();
            rows.retain(|source, _| {
                source <= after || source > last || stored.contains_key(source)
            });
            let unchanged =
                entries.iter().filter(|entry| stored.get(&entry.key) == Some(&entry.value));
            rows.extend(unchanged.map(|entry| (entry.key.clone(), entry.rows.clone())));
            true
        })
    }
}
