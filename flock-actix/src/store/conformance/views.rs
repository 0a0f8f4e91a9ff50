//! Checks of a store's [views](crate::store::views). A store without views passes them.

use bytes::Bytes;

use crate::store::conformance::fixture::{
    AWKWARD_NAMES, CheckResult, Fixture, SPECIES, row, same, same_list,
};
use crate::store::conformance::groups::group;
use crate::store::views::{
    AFTER_ALL_SOURCES, Basis, BirdFill, Column, ColumnType, Declaration, EntriesFill, EntryFill,
    Filled, Found, Kept, Progress, Read, RowChanges, ScanStep, Sources, StoredRow, Take, ViewId,
    ViewStore,
};
use crate::store::{Status, Write};

const NEST: i64 = 1;

/// For each source, the positions of its rows, each as one letter.
type Letters<'a> = &'a [(&'static str, &'static str)];

/// A view that the fixture's writer has declared.
struct View<'a> {
    fixture: &'a Fixture,
    writer: &'a dyn ViewStore,
    reader: &'a dyn ViewStore,
    declaration: Declaration,
    id: ViewId,
}

pub(super) async fn view_rows_commit_with_their_bird(fixture: Fixture) -> CheckResult {
    let Some(view) = View::complete(&fixture, 1).await? else { return Ok(()) };
    fixture
        .commit(&[
            view.write("b", 1, true, &[("", "ad")]),
            view.write("a", 1, true, &[("1", "b"), ("2", "ce")]),
        ])
        .await?;
    view.expect("new birds", "abcde", 0).await?;
    fixture
        .commit(&[view.write("b", 7, true, &[("", "x")]), view.write("a", 2, false, &[("2", "f")])])
        .await?;
    view.expect("a refused write, and a change of one source", "abdf", 0).await?;
    for what in ["whole changes", "their repeat"] {
        fixture
            .commit(&[
                view.write("b", 2, true, &[("", "g")]),
                view.write("a", 3, true, &[("3", "h")]),
            ])
            .await?;
        view.expect(what, "gh", 0).await?;
    }
    let mut deletion = view.write("a", 4, false, &[("4", "x")]);
    deletion.row.status = Status::Deleted;
    fixture.commit(&[deletion]).await?;
    view.expect("a deletion", "g", 0).await
}

pub(super) async fn view_rows_commit_with_their_group(fixture: Fixture) -> CheckResult {
    let Some(view) = View::complete(&fixture, 1).await? else { return Ok(()) };
    let whole = |name, stamp, rows| view.write(name, stamp, true, &[("", rows)]);
    fixture.commit(&group(1, ["a", "b", "c"].map(|name| whole(name, 1, name)))).await?;
    view.expect("a group of new birds", "abc", 0).await?;
    let mut deletion = plain("b", 2);
    deletion.row.status = Status::Deleted;
    for (stamp, what, rows, missing) in
        [(7, "a refused group", "abce", 0), (1, "an accepted group", "cdex", 1)]
    {
        let mut batch =
            group(1, [whole("a", 2, "x"), deletion.clone(), plain("c", 2), whole("d", stamp, "d")]);
        batch.push(whole("e", 1, "e"));
        fixture.commit(&batch).await?;
        view.expect(what, rows, missing).await?;
    }
    Ok(())
}

pub(super) async fn view_rows_are_read_by_range(fixture: Fixture) -> CheckResult {
    let Some(view) = View::complete(&fixture, 1).await? else { return Ok(()) };
    fixture
        .commit(&[
            view.write("a", 1, true, &[("", "e\0cB")]),
            view.write("b", 1, true, &[("", "adb")]),
        ])
        .await?;
    for (low, high, take, expected) in [
        ("\0", "z", Take::First(4), ("\0Bab", 0)),
        ("b", "e", Take::First(9), ("bcd", 0)),
        ("b", "e", Take::Last(2), ("dc", 0)),
        ("b", "e", Take::First(0), ("", 0)),
        ("b", "e", Take::Count, ("", 3)),
        ("e", "b", Take::Last(9), ("", 0)),
    ] {
        let found = view.read(low, high, take).await?.unwrap_or_default();
        same(
            &format!("{take:?} of {low:?}..{high:?}"),
            (&*letters(&found), found.count),
            expected,
        )?;
    }
    Ok(())
}

pub(super) async fn a_write_that_does_not_keep_a_view_leaves_a_gap(
    fixture: Fixture,
) -> CheckResult {
    let (Some(view), Some(other)) =
        (View::complete(&fixture, 1).await?, View::complete(&fixture, 2).await?)
    else {
        return Ok(());
    };
    let (mut neutral, mut stranger) = (plain("n", 1), plain("s", 1));
    (neutral.changes.views.kept, stranger.row.species) = (Kept::All, "lark".into());
    fixture
        .commit(&[view.write("a", 1, true, &[("", "a")]), neutral, stranger, plain("refused", 5)])
        .await?;
    view.expect("a write that keeps it", "a", 0).await?;
    other.expect("a write that keeps another version", "", 1).await?;
    fixture.without_views().commit(&fixture.flock, &[plain("a", 2), plain("b", 1)]).await?;
    fixture.commit(&[view.write("a", 3, false, &[("1", "b")])]).await?;
    view.expect("writes without views, and then a change of one source", "ab", 2).await?;
    let mut deletion = plain("a", 4);
    deletion.row.status = Status::Deleted;
    fixture.without_views().commit(&fixture.flock, &[deletion]).await?;
    fixture.commit(&[view.write("b", 2, true, &[("", "c")])]).await?;
    view.expect("a deletion without views, and a whole change", "c", 0).await
}

pub(super) async fn a_scan_leaves_gaps_for_the_birds_that_it_cannot_fill(
    fixture: Fixture,
) -> CheckResult {
    fixture.insert(&["a", "b", "c", "d"].map(|name| row(name, 1))).await?;
    let Some(view) = View::new(&fixture, 1).await? else { return Ok(()) };
    view.expect("the declaration", "", 4).await?;
    for step in [ScanStep { filler: NEST + 1, ..step("", None, 0) }, step("c", None, 0)] {
        same("a step that is refused", view.fill(&[], Some(step)).await?, Filled::default())?;
    }
    view.expect("steps by another nest, and from another name", "", 4).await?;
    let failure = BirdFill { rows: Err("it's bad".into()), ..bird("c", Basis::Stamp(1), "") };
    let birds = [bird("a", Basis::Stamp(1), "a"), bird("b", Basis::Stamp(9), "x"), failure];
    let filled = Filled { accepted: vec![true, false, true], has_stepped: true };
    same("the fills", view.fill(&birds, Some(step("", Some("c"), 1))).await?, filled)?;
    view.expect("the first step", "a", 3).await?;
    view.fill(&[bird("d", Basis::Stamp(1), "d")], Some(step("c", None, 0))).await?;
    let progress = Progress {
        missing: 2,
        failing: 1,
        first_failure: Some((row("c", 0).name, "it's bad".into())),
    };
    same("the progress", view.reader.progress(&fixture.flock, view.id).await?, Some(progress))?;
    view.fill(&[bird("b", Basis::Stamp(1), "b"), bird("c", Basis::Stamp(1), "c")], None).await?;
    view.fill(&[bird("a", Basis::Stamp(9), "x")], Some(step("", None, 0))).await?;
    view.expect("the last fills, and one that comes too late", "abcd", 0).await?;
    fixture
        .expect_stored("birds after their fills", &["a", "b", "c", "d"].map(|name| row(name, 1)))
        .await
}

pub(super) async fn a_claim_survives_only_writes_that_keep_the_view(
    fixture: Fixture,
) -> CheckResult {
    fixture.commit(&["a", "b", "c"].map(|name| plain(name, 1))).await?;
    let Some(view) = View::new(&fixture, 1).await? else { return Ok(()) };
    view.fill(
        &["a", "b", "c", "gone"].map(|name| bird(name, Basis::None, "x")),
        Some(step("", None, 0)),
    )
    .await?;
    view.expect("a fill without a basis", "", 4).await?;
    for (name, is_claimed) in [("a", true), ("b", true), ("c", true), ("gone", false)] {
        same("a claim", view.claim(name).await?, is_claimed)?;
    }
    fixture
        .commit(&[
            view.write("a", 2, false, &[]),
            plain("b", 2),
            view.write("c", 2, true, &[("", "c")]),
        ])
        .await?;
    let birds =
        [("a", "a"), ("b", "x"), ("c", "y")].map(|(name, rows)| bird(name, Basis::Claim(7), rows));
    let filled = Filled { accepted: vec![true, false, false], has_stepped: false };
    same("fills under claims", view.fill(&birds, None).await?, filled)?;
    view.expect("fills under claims", "ac", 1).await
}

pub(super) async fn a_map_is_filled_in_parts_while_it_changes(fixture: Fixture) -> CheckResult {
    let Some(view) = View::complete(&fixture, 1).await? else { return Ok(()) };
    let (mut foreign, mut own) = (plain("a", 2), view.write("a", 3, false, &[("3", "c")]));
    foreign.changes.entries.extend(["2", "3"].map(|key| (key.into(), Some("old".into()))));
    own.changes.entries.insert("3".into(), Some("new".into()));
    fixture.commit(&[view.write("a", 1, true, &[("1", "u"), ("2", "vw"), ("4", "y")])]).await?;
    fixture.commit(&[foreign]).await?;
    view.claim("a").await?;
    fixture.commit(&[own]).await?;
    let entries = [("2", "b"), ("3", "x")].map(|(key, positions)| EntryFill {
        key: key.into(),
        value: "old".into(),
        rows: rows(positions),
    });
    let (name, after, last) = (row("a", 0).name, Bytes::new(), "3".into());
    let first = EntriesFill {
        name,
        claim: 7,
        next_claim: Some(8),
        after,
        last,
        entries: entries.into(),
        rows_in: None,
    };
    let (after, last) = ("3".into(), AFTER_ALL_SOURCES.into());
    let rest = EntriesFill {
        claim: 8,
        next_claim: None,
        after,
        last,
        entries: Vec::new(),
        ..first.clone()
    };
    for (part, applies, letters, missing) in
        [(&rest, false, "cuvwy", 1), (&first, true, "bcy", 1), (&rest, true, "bc", 0)]
    {
        same(
            "whether a part applies",
            view.writer.fill_entries(&fixture.flock, view.id, part).await?,
            applies,
        )?;
        view.expect("a part of a map", letters, missing).await?;
    }
    Ok(())
}

pub(super) async fn a_backfill_writes_the_rows_of_another_view(fixture: Fixture) -> CheckResult {
    let table = View::complete(&fixture, 1).await?.filter(|view| view.writer.backfills());
    let Some((table, backfill)) = table.zip(View::complete(&fixture, 2).await?) else {
        return Ok(());
    };
    fixture.commit(&["a", "b"].map(|name| table.write(name, 1, true, &[("", name)]))).await?;
    let birds = [bird("a", Basis::Stamp(1), "c"), bird("b", Basis::Stamp(7), "x")];
    backfill.fill(&birds.map(|fill| BirdFill { rows_in: Some(table.id), ..fill }), None).await?;
    table.expect("a backfill by another view", "bc", 0).await?;
    backfill.expect("a backfill of another view", "", 1).await
}

pub(super) async fn gaps_come_in_pages(fixture: Fixture) -> CheckResult {
    let Some(view) = View::complete(&fixture, 1).await? else { return Ok(()) };
    fixture.commit(&AWKWARD_NAMES.iter().map(|name| plain(name, 1)).collect::<Vec<_>>()).await?;
    let (mut names, mut after) = (AWKWARD_NAMES.to_vec(), "");
    names.sort_unstable();
    for expected in names.chunks(7) {
        let gaps = view.reader.gaps(&fixture.flock, view.id, after, 7).await?;
        same_list("a page of gaps", gaps.iter().map(|gap| gap.name.as_str()).collect(), expected)?;
        after = expected[expected.len() - 1];
    }
    Ok(())
}

pub(super) async fn views_are_listed_shown_and_removed(fixture: Fixture) -> CheckResult {
    let (Some(old), Some(new)) =
        (View::complete(&fixture, 2).await?, View::complete(&fixture, 1).await?)
    else {
        return Ok(());
    };
    let (store, flock) = (old.writer, &fixture.flock);
    fixture
        .commit(&[old.write("a", 1, true, &[("", "a")]), new.write("b", 1, true, &[("", "b")])])
        .await?;
    store.show(flock, &old.declaration).await?;
    store.show(flock, &new.declaration).await?;
    store.remove(flock, new.id, true).await?;
    let listed = old
        .reader
        .list(flock)
        .await?
        .into_iter()
        .map(|view| (view.id, view.is_shown, view.is_active));
    same_list("the views", listed.collect(), &[(old.id, false, true), (new.id, true, true)])?;
    same_list("the views of another flock", old.reader.list(&format!("{flock}2")).await?, &[])?;
    while !store.remove(flock, old.id, false).await? {}
    fixture.commit(&[old.write("c", 1, true, &[("", "x")])]).await?;
    same("a view that was removed", old.read("a", "z", Take::Count).await?, None)?;
    new.expect("the removal of another version", "b", 2).await?;
    store.declare(flock, &old.declaration, NEST).await?;
    old.expect("a second declaration", "", 3).await
}

impl<'a> View<'a> {
    async fn new(fixture: &'a Fixture, version: u64) -> CheckResult<Option<Self>> {
        let Some((writer, reader)) = fixture.writer().views().zip(fixture.reader().views()) else {
            return Ok(None);
        };
        let id = ViewId(
            xxhash_rust::xxh3::xxh3_64_with_seed(fixture.flock.as_bytes(), version).cast_signed(),
        );
        let columns = &[Column { name: "order", kind: ColumnType::Integer }];
        let declaration = Declaration {
            id,
            name: "letters",
            species: SPECIES,
            columns,
            indexes: &[],
            id_index: None,
            is_of_log: false,
            extends: Vec::new(),
        };
        match writer.declare(&fixture.flock, &declaration, NEST).await {
            Err(error) if error.forbids_views => return Ok(None),
            declared => declared?,
        }
        Ok(Some(Self { fixture, writer, reader, declaration, id }))
    }

    /// Declares a view and ends its scan. The flock must have no birds yet.
    async fn complete(fixture: &'a Fixture, version: u64) -> CheckResult<Option<Self>> {
        let Some(view) = Self::new(fixture, version).await? else { return Ok(None) };
        view.fill(&[], Some(step("", None, 0))).await?;
        Ok(Some(view))
    }

    fn write(&self, name: &str, stamp: i64, is_whole: bool, rows: Letters<'_>) -> Write {
        let mut write = plain(name, stamp);
        write.changes.views.kept = Kept::Only([self.id].into());
        write.changes.views.rows.insert(self.id, RowChanges { is_whole, sources: sources(rows) });
        write
    }

    async fn fill(&self, birds: &[BirdFill], step: Option<ScanStep>) -> CheckResult<Filled> {
        Ok(self.writer.fill(&self.fixture.flock, self.id, birds, step.as_ref()).await?)
    }

    async fn claim(&self, name: &str) -> CheckResult<bool> {
        Ok(self.writer.claim(&self.fixture.flock, self.id, &row(name, 0).name, 7).await?)
    }

    async fn read(
        &self,
        low: &'static str,
        high: &'static str,
        take: Take,
    ) -> CheckResult<Option<Found>> {
        let read = Read { view: self.id, positions: low.into()..high.into(), take };
        Ok(self.reader.read(&self.fixture.flock, &read).await?)
    }

    async fn expect(&self, after: &str, rows: &str, missing: u64) -> CheckResult {
        let found = self
            .read("a", "z", Take::First(99))
            .await?
            .map(|found| (letters(&found), found.missing));
        same(
            &format!("the rows and missing birds after {after}"),
            found,
            Some((rows.into(), missing)),
        )
    }
}

/// A write that updates no view, and expects the row to have the stamp `stamp - 1`. With the stamp 1, it expects no
/// row.
fn plain(name: &str, stamp: i64) -> Write {
    Write::new((stamp > 1).then_some(stamp - 1), row(name, stamp))
}

fn bird(name: &str, basis: Basis, rows: &'static str) -> BirdFill {
    BirdFill { name: row(name, 0).name, basis, rows: Ok(sources(&[("", rows)])), rows_in: None }
}

fn step(from: &str, to: Option<&str>, left: u64) -> ScanStep {
    ScanStep { filler: NEST, from: from.into(), to: to.map(Into::into), left }
}

fn sources(letters: Letters<'_>) -> Sources {
    letters.iter().map(|&(source, letters)| (source.into(), rows(letters))).collect()
}

fn rows(letters: &str) -> Vec<StoredRow> {
    let row = |letter: u8| StoredRow {
        position: vec![letter].into(),
        value: vec![!letter].into(),
        columns: "{}".into(),
    };
    letters.bytes().map(row).collect()
}

/// Leaves out a row whose value doesn't belong to its position.
fn letters(found: &Found) -> String {
    let whole =
        found.rows.iter().filter(|row| row.position.iter().map(|byte| !byte).eq(row.value.clone()));
    whole.map(|row| String::from_utf8_lossy(&row.position)).collect()
}
