//! Says what a deploy does to each view, and whether it could keep the rows that the store has.

use std::fmt;

use bytes::Bytes;
use flock_proto::Shown;

use crate::check::reader::Build;
use crate::durable::views::comparison::{Comparison, Outcome};
use crate::durable::views::continuation::{Continuation, Continues, OUTDATED};
use crate::durable::views::definition::OwnView;
use crate::error::amounts::Count;
use crate::store::views::ListedView;
use crate::store::{Row, Status, Store, StoreError};

/// What a deploy of this build does to one view.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ViewReport {
    /// The view's name.
    pub name: &'static str,
    /// What becomes of its rows.
    pub verdict: ViewVerdict,
    /// How many birds its species has.
    pub birds: u64,
    /// The text for `continues` in `#[view]`, if the view lacks it and has the rows of the stored version.
    pub continues: Option<String>,
    /// The reason or the remedy. May be empty.
    pub why: String,
}

/// What a deploy does to the rows of a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ViewVerdict {
    /// The view goes on with the stored rows.
    Kept,
    /// The view is filled from all birds, and its queries fail until that is done.
    Filled,
    /// The view has a `continues` that is wrong.
    Refused,
    /// The view has a `continues` that the check couldn't test.
    Unchecked,
    /// The check couldn't read the store's views.
    Unknown,
}

/// One view during the scan.
pub(super) struct ViewCheck<'a> {
    view: &'a OwnView,
    birds: u64,
    stored: Stored<'a>,
}

/// What the store has of the view.
enum Stored<'a> {
    Nothing,
    ThisVersion,
    /// Another version, or one that the view says it continues.
    Compared(Comparison<'a>),
    Unreadable(StoreError),
}

impl<'a> ViewCheck<'a> {
    /// `listed` are the flock's views.
    pub(super) fn all(build: &'a Build, listed: &Result<Vec<ListedView>, StoreError>) -> Vec<Self> {
        let checks = build.views.iter().filter_map(|view| {
            let own = &view.kept.declaration;
            let decoder = &build.reader(own.species).filter(|_| !build.skips(own.species))?.decoder;
            let is_version =
                |it: &&ListedView| it.is_active && it.name == own.name && it.species == own.species;
            let is_continued = |it: &ListedView| view.continues == Continues::Version(it.id);
            let versions = listed.iter().flatten().filter(is_version);
            let stored = match (listed, versions.max_by_key(|it| (is_continued(it), it.is_shown))) {
                (Err(error), _) => Stored::Unreadable(error.clone()),
                (_, None) => Stored::Nothing,
                (_, Some(it)) if it.id == own.id && !is_continued(it) => Stored::ThisVersion,
                (_, Some(it)) => Stored::Compared(Comparison::new(view, decoder.clone(), it.id)),
            };
            Some(Self { view, birds: 0, stored })
        });
        checks.collect()
    }

    pub(super) fn row(&mut self, row: &Row) {
        if self.takes(row) {
            self.birds += 1;
            self.comparison().into_iter().for_each(|it| it.add_bird(row));
        }
    }

    pub(super) fn entry(&mut self, row: &Row, key: &Bytes, value: &[u8]) {
        if self.takes(row) {
            self.comparison().into_iter().for_each(|it| it.add_entry(&row.name, key, value));
        }
    }

    fn takes(&self, row: &Row) -> bool {
        row.species == self.view.kept.declaration.species && row.status != Status::Deleted
    }

    const fn comparison(&mut self) -> Option<&mut Comparison<'a>> {
        if let Stored::Compared(comparison) = &mut self.stored { Some(comparison) } else { None }
    }

    pub(super) async fn finish(self, store: &dyn Store, flock: &str) -> ViewReport {
        let Self { view, birds, stored } = self;
        let name = view.kept.declaration.name;
        let report = |verdict, why| ViewReport { name, verdict, birds, continues: None, why };
        let unreadable = |error: StoreError| match view.continues {
            Continues::Nothing => report(ViewVerdict::Unknown, error.to_string()),
            _ => report(ViewVerdict::Unchecked, error.to_string()),
        };
        let report = match stored {
            Stored::Nothing => report(ViewVerdict::Filled, String::new()),
            Stored::ThisVersion => report(ViewVerdict::Kept, String::new()),
            Stored::Unreadable(error) => unreadable(error),
            Stored::Compared(comparison) => {
                let is_continued = view.continues == Continues::Version(comparison.with);
                let text = Continuation::new(comparison.with, flock, view.shape).to_string();
                match (comparison.finish(store, flock).await, is_continued) {
                    (Err(error), _) => unreadable(error),
                    (Ok(Outcome::Same { busy }), true) => {
                        report(ViewVerdict::Kept, same_rows(busy))
                    }
                    (Ok(Outcome::Same { busy }), false) => ViewReport {
                        continues: Some(text),
                        ..report(ViewVerdict::Filled, same_rows(busy))
                    },
                    (Ok(Outcome::Differs(why)), true) => {
                        report(ViewVerdict::Refused, format!("{why}; remove `continues`"))
                    }
                    (Ok(Outcome::Unknown(why)), true) => report(ViewVerdict::Unchecked, why.into()),
                    (Ok(Outcome::Differs(why)), false) => {
                        report(ViewVerdict::Filled, cant_be_kept(&why))
                    }
                    (Ok(Outcome::Unknown(why)), false) => {
                        report(ViewVerdict::Filled, cant_be_kept(why))
                    }
                }
            }
        };
        let why = match view.continues {
            Continues::Outdated if report.why.is_empty() => OUTDATED.into(),
            Continues::Outdated => {
                format!("it has changed, so remove its `continues`; {}", report.why)
            }
            _ => return report,
        };
        ViewReport { verdict: ViewVerdict::Refused, why, ..report }
    }
}

fn same_rows(busy: usize) -> String {
    let same = "its rows are those of the stored version";
    match busy {
        0 => same.into(),
        _ => format!(
            "{same}; {busy} birds changed during the check and were left out, which is usual under load"
        ),
    }
}

fn cant_be_kept(why: &str) -> String {
    format!("it can't continue the stored version: {why}")
}

impl fmt::Display for ViewReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, verdict, birds, continues, why } = self;
        let birds = Count(*birds, "bird");
        write!(f, "view {name}: ")?;
        match verdict {
            ViewVerdict::Kept => writeln!(f, "kept"),
            ViewVerdict::Filled => writeln!(
                f,
                "filled anew from {birds}; its queries fail until then, and while old nests write"
            ),
            ViewVerdict::Refused => writeln!(f, "refused"),
            ViewVerdict::Unchecked | ViewVerdict::Unknown => writeln!(f, "unchecked"),
        }?;
        if !why.is_empty() {
            writeln!(f, "    {}", Shown(why))?;
        }
        continues.iter().try_for_each(|text| {
            writeln!(f, "    if its meaning is the same, keep it up: add `continues = \"{text}\"` to its `#[view]`, `#[table]` or `list(…)`")
        })
    }
}
