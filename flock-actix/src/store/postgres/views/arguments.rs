//! The arguments of the functions that write view rows, as columns.

use tokio_postgres::types::Type;

use crate::store::postgres::expression::Expression;
use crate::store::postgres::session::{Argument, Values};
use crate::store::views::{Kept, Sources, StoredRow, ViewId};
use crate::store::{Status, Write};

/// The position of a write, counted from 1, with a view and the bird's name.
pub(super) type Owner<'a> = (i64, ViewId, &'a str);

type Owners<'a> = (Vec<i64>, Vec<i64>, Vec<&'a str>);

/// The arguments of `flock_view_put`.
#[derive(Default)]
pub(super) struct PutArguments<'a> {
    parts: Owners<'a>,
    part_sources: Vec<Option<&'a [u8]>>,
    part_kept: Vec<i32>,
    rows: Owners<'a>,
    sources: Vec<&'a [u8]>,
    numbers: Vec<i32>,
    positions: Vec<&'a [u8]>,
    values: Vec<&'a [u8]>,
    columns: Vec<&'a str>,
}

/// The arguments of `flock_write` for views.
#[derive(Default)]
pub(in crate::store::postgres) struct CommitArguments<'a> {
    kinds: Vec<i64>,
    kind_species: Vec<&'a str>,
    kept: (Vec<i64>, Vec<i64>),
    put: PutArguments<'a>,
}

impl<'a> PutArguments<'a> {
    pub(super) fn whole(&mut self, owner: Owner<'a>, sources: &'a Sources) {
        self.part(owner, None, sources.get(&[][..]).map_or(0, Vec::len));
        sources.iter().for_each(|(source, rows)| self.rows(owner, source, rows));
    }

    pub(super) fn source(&mut self, owner: Owner<'a>, source: &'a [u8], rows: &'a [StoredRow]) {
        self.part(owner, Some(source), rows.len());
        self.rows(owner, source, rows);
    }

    fn part(&mut self, (write, view, name): Owner<'a>, source: Option<&'a [u8]>, kept: usize) {
        self.parts.extend([(write, view.0, name)]);
        self.part_sources.push(source);
        self.part_kept.push(kept.try_into().unwrap_or(i32::MAX));
    }

    fn rows(&mut self, (write, view, name): Owner<'a>, source: &'a [u8], rows: &'a [StoredRow]) {
        for (number, row) in (0..).zip(rows) {
            self.rows.extend([(write, view.0, name)]);
            self.sources.push(source);
            self.numbers.push(number);
            self.positions.push(&row.position);
            self.values.push(&row.value);
            self.columns.push(&row.columns);
        }
    }

    /// Returns the call, with these expressions as its first arguments. They may refer to `values`.
    pub(super) fn after<'v>(
        &'v self,
        views: &str,
        accepted: &str,
        values: &Values<'v>,
    ) -> Expression<'v> {
        let mut call = Expression::new(values);
        call.push(&format!("{views}, {accepted}"));
        call.wrap("flock_view_put(", self.arguments());
        call
    }

    fn arguments(&self) -> [Argument<'_>; 13] {
        [
            (&self.parts.0, Type::INT8_ARRAY),
            (&self.parts.1, Type::INT8_ARRAY),
            (&self.parts.2, Type::TEXT_ARRAY),
            (&self.part_sources, Type::BYTEA_ARRAY),
            (&self.part_kept, Type::INT4_ARRAY),
            (&self.rows.0, Type::INT8_ARRAY),
            (&self.rows.1, Type::INT8_ARRAY),
            (&self.rows.2, Type::TEXT_ARRAY),
            (&self.sources, Type::BYTEA_ARRAY),
            (&self.numbers, Type::INT4_ARRAY),
            (&self.positions, Type::BYTEA_ARRAY),
            (&self.values, Type::BYTEA_ARRAY),
            (&self.columns, Type::TEXT_ARRAY),
        ]
    }
}

impl<'a> CommitArguments<'a> {
    pub(in crate::store::postgres) fn of(writes: impl Iterator<Item = &'a Write>) -> Self {
        let mut all = Self::default();
        let mut kinds = Vec::new();
        for (position, Write { row, changes, .. }) in (1..).zip(writes) {
            if row.status == Status::Deleted {
                // `flock_add_trash` removes the bird from the views.
                all.kinds.push(0);
                continue;
            }
            let kind = (row.species.as_str(), &changes.views.kept);
            if *kind.1 != Kept::All && !kinds.contains(&kind) {
                kinds.push(kind);
            }
            all.kinds
                .push((1..).zip(&kinds).find(|(_, known)| **known == kind).map_or(0, |(at, _)| at));
            for (view, rows) in &changes.views.rows {
                let owner = (position, *view, row.name.as_str());
                if rows.is_whole {
                    all.put.whole(owner, &rows.sources);
                } else {
                    rows.sources
                        .iter()
                        .for_each(|(source, rows)| all.put.source(owner, source, rows));
                }
            }
        }
        for (kind, (species, kept)) in (1..).zip(kinds) {
            all.kind_species.push(species);
            if let Kept::Only(views) = kept {
                all.kept.extend(views.iter().map(|view| (kind, view.0)));
            }
        }
        all
    }

    /// Adds the last arguments of `flock_write`.
    pub(in crate::store::postgres) fn add_to<'v>(&'v self, call: &mut Expression<'v>) {
        call.add_arrays(self.arguments(), self.kinds.len());
        call.add_arrays(self.put.arguments(), self.put.part_kept.len());
    }

    fn arguments(&self) -> [Argument<'_>; 4] {
        [
            (&self.kinds, Type::INT8_ARRAY),
            (&self.kind_species, Type::TEXT_ARRAY),
            (&self.kept.0, Type::INT8_ARRAY),
            (&self.kept.1, Type::INT8_ARRAY),
        ]
    }
}
