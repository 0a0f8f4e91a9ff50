//! Checks that the writes of a [group](Write::group) are accepted together or not at all. A store without
//! [`Capabilities::TRANSACTIONS`] passes.

use bytes::Bytes;

use crate::store::conformance::changes::{
    YEAR, bytes, entries, entry, put, receipt, receipts, write,
};
use crate::store::conformance::fixture::{CheckResult, Fixture, row, same, same_list};
use crate::store::{Capabilities, Changes, LOG_KEYS, Row, Status, Write};

pub(super) async fn a_group_is_accepted_whole_or_not_at_all(fixture: Fixture) -> CheckResult {
    let old = [row("a", 1), row("c", 1), Row { status: Status::Deleted, ..row("e", 1) }];
    fixture.insert(&old).await?;
    let good = group(0, on(&[("c", Some(1)), ("b", None), ("e", Some(1)), ("a", Some(1))], 2));
    let new = rows(&good);
    for (what, at, seen) in [
        ("a write on an unknown stamp", 0, Some(7)),
        ("a write on a stamp where there is no row", 1, Some(1)),
        ("a first write on a deletion marker", 2, None),
        ("a first write on a row", 3, None),
    ] {
        let mut bad = good.clone();
        bad[at].seen = seen;
        let answers = fixture.commit(&bad).await?;
        same(&format!("the answers to a group with {what}"), answers, vec![false; 4])?;
        same_list(&format!("the rows after a group with {what}"), fixture.load(&new).await?, &old)?;
    }
    same(
        "the answers to a group on the rows' stamps",
        fixture.commit(&good).await?,
        vec![true; 4],
    )?;
    fixture.expect_stored("the rows of an accepted group", &new).await
}

pub(super) async fn a_refused_group_applies_none_of_its_changes(fixture: Fixture) -> CheckResult {
    let both = |value| Changes { receipts: receipt("k", value, YEAR).receipts, ..put("k", value) };
    let item = |number: u8| Bytes::from([LOG_KEYS, &[number]].concat());
    let mut filling = put("k", "old");
    let mut removal = Changes::clearing();
    if fixture.reader().capabilities().contains(Capabilities::LOGS) {
        filling.entries.insert(item(1), Some(bytes("old")));
        removal.trashed_ranges.push(item(0)..item(2));
    }
    fixture.commit(&[write("a", None, 1, both("old")), write("b", None, 1, filling)]).await?;
    let filled = entries(&fixture, "b").await?;
    let mut writes = group(
        1,
        [
            write("a", Some(1), 2, both("new")),
            write("b", Some(1), 2, removal),
            write("c", Some(7), 2, both("new")),
        ],
    );
    let keys = [("a", "k"), ("c", "k")];

    fixture.commit(&writes).await?;
    let what = "the entries after a refused group";
    same_list(what, entries(&fixture, "a").await?, &[entry("k", "old")])?;
    same_list(what, entries(&fixture, "b").await?, &filled)?;
    same_list(what, entries(&fixture, "c").await?, &[])?;
    let found = receipts(&fixture, &keys).await?;
    same("the receipts after a refused group", found, vec![Some(bytes("old")), None])?;

    writes[2].seen = None;
    fixture.commit(&writes).await?;
    for name in ["a", "c"] {
        let found = entries(&fixture, name).await?;
        same_list("the entries after an accepted group", found, &[entry("k", "new")])?;
    }
    let found = receipts(&fixture, &keys).await?;
    same("the receipts after an accepted group", found, vec![Some(bytes("new")); 2])
}

pub(super) async fn a_group_can_be_repeated_until_one_of_its_rows_changes(
    fixture: Fixture,
) -> CheckResult {
    fixture.insert(&[row("a", 1)]).await?;
    let writes = || group(1, on(&[("a", Some(1)), ("b", None), ("c", None)], 2));
    // A repeat may arrive while the first attempt is still running.
    let answers = fixture.race(|_, nest| async move { nest.commit(&writes()).await }).await?;
    let is_refused = answers.concat().contains(&false);
    same("whether one of several equal groups is refused", is_refused, false)?;
    same("the answers to a repeat", fixture.commit(&writes()).await?, vec![true; 3])?;
    fixture.write(Some(2), &row("b", 3)).await?;
    let answers = fixture.commit(&writes()).await?;
    same("the answers to a repeat after a later write", answers, vec![false; 3])?;
    fixture.expect_stored("the rows after repeats", &[row("a", 2), row("b", 3), row("c", 2)]).await
}

/// The names of the groups interleave, because a store may sort a batch.
pub(super) async fn each_group_of_a_batch_has_its_own_answer(fixture: Fixture) -> CheckResult {
    let parts = [
        (on(&[("m", None)], 2), true),
        (group(u64::MAX, on(&[("a", None), ("l", Some(7))], 2)), false),
        (group(0, on(&[("k", None), ("b", None)], 2)), true),
        (on(&[("c", Some(7))], 2), false),
        (on(&[("j", None)], 2), true),
        (group(1 << 32, on(&[("d", Some(7)), ("i", None)], 2)), false),
        (group(1, on(&[("h", Some(7)), ("e", Some(7))], 2)), false),
        (group(2, on(&[("f", None)], 2)), true),
    ];
    let mut batch: Vec<_> = parts.iter().flat_map(|(writes, _)| writes.clone()).collect();
    for write in &mut batch {
        write.changes = put("k", write.row.name.as_str());
    }
    let expected: Vec<_> =
        parts.iter().flat_map(|(writes, is_accepted)| vec![*is_accepted; writes.len()]).collect();
    same_list("the answers, in the order of the writes", fixture.commit(&batch).await?, &expected)?;
    let accepted = ["b", "f", "j", "k", "m"];
    let stored = fixture.load(&rows(&batch)).await?;
    same_list("the rows after the batch", stored, &accepted.map(|name| row(name, 2)))?;
    for name in accepted {
        let found = entries(&fixture, name).await?;
        same_list("the entries after the batch", found, &[entry("k", name)])?;
    }
    Ok(())
}

/// Each rival leaves out another bird, so any two overlap. Some of the birds have no row yet.
pub(super) async fn of_rival_groups_exactly_one_wins(fixture: Fixture) -> CheckResult {
    const BIRDS: usize = 4;
    for round in 0..10 {
        let birds: Vec<_> = (0..BIRDS).map(|n| row(&format!("{round}-{n}"), 1)).collect();
        let old = &birds[..round % (BIRDS + 1)];
        fixture.insert(old).await?;
        let results = fixture.race(|rival, nest| {
            let next = |bird: &Row| {
                Write::new(old.contains(bird).then_some(1), row(bird.name.as_str(), 10 + rival))
            };
            let mut writes = group(1, birds.iter().map(next));
            writes.rotate_left(rival as usize % BIRDS);
            writes.pop();
            async move {
                let answers = nest.commit(&writes).await?;
                let has_won = answers[0];
                same("the answers to a rival's group", answers, vec![has_won; writes.len()])?;
                Ok(has_won.then(|| rows(&writes)))
            }
        });
        let winners: Vec<_> = results.await?.into_iter().flatten().collect();
        same("the number of rivals whose group is accepted", winners.len(), 1)?;
        fixture.expect_stored("the rows of the winner", &winners[0]).await?;
        let mut others = fixture.load(&birds).await?;
        others.retain(|row| !winners[0].contains(row) && !old.contains(row));
        same_list("the rows of the losers", others, &[])?;
    }
    Ok(())
}

pub(super) fn group(id: u64, writes: impl IntoIterator<Item = Write>) -> Vec<Write> {
    writes.into_iter().map(|write| Write { group: Some(id), ..write }).collect()
}

/// For each name and the stamp that was seen, a write with the new `stamp`.
fn on(seen: &[(&str, Option<i64>)], stamp: i64) -> Vec<Write> {
    seen.iter().map(|&(name, seen)| Write::new(seen, row(name, stamp))).collect()
}

fn rows(writes: &[Write]) -> Vec<Row> {
    writes.iter().map(|write| write.row.clone()).collect()
}
