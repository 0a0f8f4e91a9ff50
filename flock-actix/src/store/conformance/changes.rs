//! Checks the entries and receipts that a write changes beside its row.

use std::slice::from_ref;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::store::conformance::CHECK_LIMIT;
use crate::store::conformance::fixture::{CheckResult, Fixture, row, same, same_list, sorted};
use crate::store::conformance::queries::pause;
use crate::store::{Bounds, Changes, LOG_KEYS, Receipt, Row, Status, Write};

pub(super) const YEAR: Duration = Duration::from_secs(365 * 86_400);

pub(super) async fn only_an_accepted_write_applies_its_changes(fixture: Fixture) -> CheckResult {
    let both = |value| Changes { receipts: receipt("k", value, YEAR).receipts, ..put("k", value) };
    fixture.commit(&[write("a", None, 1, both("old")), write("c", None, 1, both("old"))]).await?;
    let refused = Changes { clears_entries: true, ..both("refused") };
    let batch = [
        write("d", Some(1), 2, refused.clone()),
        write("c", Some(1), 2, both("new")),
        write("b", None, 2, both("first")),
        write("a", Some(7), 2, refused),
    ];
    for what in ["a batch", "its repeat"] {
        let accepted = fixture.commit(&batch).await?;
        same(&format!("the answers to {what}"), accepted, vec![false, true, true, false])?;
        let values = [Some("old"), Some("first"), Some("new"), None];
        for (name, value) in ["a", "b", "c", "d"].into_iter().zip(values) {
            let expected = Vec::from_iter(value.map(|value| entry("k", value)));
            same_list(
                &format!("the entries after {what}"),
                entries(&fixture, name).await?,
                &expected,
            )?;
        }
        let found = receipts(&fixture, &[("a", "k"), ("b", "k"), ("c", "k"), ("d", "k")]).await?;
        same_list(
            &format!("the receipts after {what}"),
            found,
            &values.map(|value| value.map(bytes)),
        )?;
    }
    let other = fixture.in_flock(format!("{}-other", fixture.flock));
    same_list("the entries of another flock", entries(&other, "a").await?, &[])?;
    same_list("the receipts of another flock", receipts(&other, &[("a", "k")]).await?, &[None])
}

pub(super) async fn entries_are_replaced_removed_and_cleared(fixture: Fixture) -> CheckResult {
    let mut first = put("x", "1");
    first.absorb(put("y", "2"));
    first.absorb(receipt("x", "kept", YEAR));
    fixture.commit(&[write("a", None, 1, first.clone()), write("b", None, 1, first)]).await?;

    let mut second = put("y", "");
    second.entries.extend([(bytes("x"), None), (bytes("never there"), None)]);
    fixture.commit(&[write("a", Some(1), 2, second)]).await?;
    same_list("the entries after a removal", entries(&fixture, "a").await?, &[entry("y", "")])?;

    let third = Changes { clears_entries: true, ..put("z", "3") };
    fixture.commit(&[write("a", Some(2), 3, third)]).await?;
    same_list("the entries after clearing", entries(&fixture, "a").await?, &[entry("z", "3")])?;
    let others = [entry("x", "1"), entry("y", "2")];
    same_list("the entries of another bird", entries(&fixture, "b").await?, &others)?;
    let kept = receipts(&fixture, &[("a", "x")]).await?;
    same_list("a receipt after clearing", kept, &[Some(bytes("kept"))])
}

pub(super) async fn a_store_with_named_maps_clears_ranges_and_takes_long_keys(
    fixture: Fixture,
) -> CheckResult {
    let long: Bytes = (0..1024_u32).map(|n| !(n.wrapping_mul(n) >> 3) as u8).collect();
    let old = ["a", "b", "b\0", "c", "d", "e"].map(|key| entry(key, "old"));
    let old = [&old[..], &[(long, bytes("old"))]].concat();
    let first = old.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
    let first = Changes { entries: first, ..Changes::default() };
    fixture.commit(&["a", "b", "c"].map(|name| write(name, None, 1, first.clone()))).await?;

    let cleared_ranges = vec![bytes("b")..bytes("d"), bytes("e")..bytes("f")];
    let second = Changes { cleared_ranges, ..put("c", "new") };
    let batch = [write("b", Some(7), 2, second.clone()), write("a", Some(1), 2, second)];
    let left = [old[0].clone(), entry("c", "new"), old[4].clone(), old[6].clone()];
    for what in ["clearing ranges", "a repeat of that"] {
        fixture.commit(&batch).await?;
        same_list(&format!("the entries after {what}"), entries(&fixture, "a").await?, &left)?;
    }
    same_list("the entries after a refused write", entries(&fixture, "b").await?, &old)?;
    same_list("the entries of another bird", entries(&fixture, "c").await?, &old)
}

pub(super) async fn a_store_with_logs_keeps_their_items_until_they_are_trash(
    fixture: Fixture,
) -> CheckResult {
    let key = |number: u16| Bytes::from([LOG_KEYS, &number.to_be_bytes()].concat());
    let items: Vec<_> = (0..700).map(|number| (key(number), bytes("item"))).collect();
    let mut first = put("k", "entry");
    first.entries.extend(items.iter().map(|(key, value)| (key.clone(), Some(value.clone()))));
    fixture.commit(&["a", "b"].map(|name| write(name, None, 1, first.clone()))).await?;

    let trashed_ranges = vec![key(1)..key(699)];
    let second = Changes { clears_entries: true, trashed_ranges, ..Changes::default() };
    fixture
        .commit(&[write("b", Some(7), 2, second.clone()), write("a", Some(1), 2, second)])
        .await?;
    let begun = Instant::now();
    while entries(&fixture, "a").await?.len() > 2 {
        fixture.writer().expire(&fixture.flock, YEAR).await?;
        pause(begun, "the trash stays").await?;
    }
    let left = [items[0].clone(), items[699].clone()];
    same_list("the items beside a trashed range", entries(&fixture, "a").await?, &left)?;
    let refused = entries(&fixture, "b").await?;
    same("the first items after a refused write", refused.get(1..9), Some(&items[..8]))
}

pub(super) async fn entries_come_in_pages_in_the_order_of_their_bytes(
    fixture: Fixture,
) -> CheckResult {
    let short = (0..=255).flat_map(|byte| [vec![byte], vec![byte, 0], vec![0, byte, 255]]);
    let long = (0..512_u32).map(|n| (n.wrapping_mul(n) >> 3) as u8).collect();
    let mut changes = Changes::default();
    for key in short.chain([long]).map(Bytes::from) {
        let value = if key.len() == 512 { key.repeat(2048).into() } else { key.clone() };
        changes.entries.insert(key, Some(value));
    }
    let all = changes.entries.clone().into_iter().filter_map(|(key, value)| Some((key, value?)));
    fixture.commit(&[write("a", None, 1, changes)]).await?;
    let (name, mut after) = (row("a", 1).name, Bytes::new());
    for expected in all.collect::<Vec<_>>().chunks(100).chain([&[][..]]) {
        let page = fixture.reader().entries(&fixture.flock, &name, &after, 100).await?;
        same_list("a page of entries", page, expected)?;
        after = expected.last().map_or(after, |(key, _)| key.clone());
    }
    Ok(())
}

pub(super) async fn receipts_outlive_their_row_until_they_expire(fixture: Fixture) -> CheckResult {
    let soon = Duration::from_millis(50);
    let mut changes = receipt("long\0", "", 100 * YEAR);
    changes.absorb(receipt("renewed", "old", soon));
    changes.absorb(receipt("short", "gone", soon));
    fixture.commit(&[write("a", None, 1, changes)]).await?;
    let mut marker = write("a", Some(1), 2, receipt("renewed", "new", YEAR));
    marker.row.status = Status::Deleted;
    fixture.commit(&[marker]).await?;
    let begun = Instant::now();
    while receipts(&fixture, &[("a", "short")]).await? != [None] {
        pause(begun, "a receipt is still found after its life").await?;
    }
    expire_marker(&fixture, "a").await?;
    let found = receipts(&fixture, &[("a", "renewed"), ("a", "long"), ("a", "long\0")]).await?;
    same_list(
        "the receipts that haven't expired",
        found,
        &[Some(bytes("new")), None, Some(bytes(""))],
    )
}

pub(super) async fn the_keys_that_come_with_a_preview_are_complete(
    fixture: Fixture,
) -> CheckResult {
    let all = ["k\0", "o", "p"];
    let with = |name, count| {
        let mut changes = Changes::default();
        all[..count].iter().for_each(|key| changes.absorb(receipt(key, "", YEAR)));
        write(name, None, 1, changes)
    };
    fixture.commit(&[with("a", 2), with("b", 3), with("c", 0), with("d", 1)]).await?;
    fixture.write(Some(1), &Row { status: Status::Deleted, ..row("d", 2) }).await?;
    expire_marker(&fixture, "d").await?;
    let names = ["d", "b", "a", "c", "e"].map(|name| row(name, 0).name);
    let bounds = Bounds::new(0, usize::MAX);
    let found = fixture.reader().preview_with_keys(&fixture.flock, &names, bounds, 2).await?;
    let rows = sorted(found.previews.into_iter().map(|preview| preview.row).collect());
    same_list("the rows beside the keys", rows, &["a", "b", "c"].map(|name| row(name, 1)))?;
    same("the number of lists of keys", found.receipt_keys.len(), names.len())?;
    for (keys, count) in found.receipt_keys.into_iter().zip([1, 3, 2, 0, 0]) {
        let Some(mut keys) = keys else { continue };
        keys.sort();
        same_list(
            "the keys of a name",
            keys,
            &Vec::from_iter(all[..count].iter().map(|key| bytes(key))),
        )?;
    }
    Ok(())
}

pub(super) async fn a_marker_with_a_wake_up_does_not_expire(fixture: Fixture) -> CheckResult {
    let marker =
        |name, stamp, wake_at| Row { status: Status::Deleted, wake_at, ..row(name, stamp) };
    let waiting = marker("a", 1, Some(7));
    fixture.insert(&[waiting.clone(), marker("b", 1, None)]).await?;
    expire_marker(&fixture, "b").await?;
    fixture.expect_stored("a marker with a wake-up", from_ref(&waiting)).await?;
    fixture.write(Some(1), &marker("a", 2, None)).await?;
    expire_marker(&fixture, "a").await
}

pub(super) async fn bounded_reads_leave_out_only_what_they_may(fixture: Fixture) -> CheckResult {
    let (long, mut many) = ("x".repeat(90), Changes::default());
    for key in ["a", "b", "c", "d"] {
        many.absorb(put(key, "123456789"));
        many.absorb(receipt(key, &long, YEAR));
    }
    let mut few = put("y", "");
    few.absorb(put("x", "1"));
    let large = Row { record: long.repeat(2).into(), ..row("large", 1) };
    let writes = [
        write("few", None, 1, few),
        write("heavy", None, 1, put("k", &long.repeat(2))),
        Write::new(None, large),
        write("many", None, 1, many),
        Write::new(None, row("none", 1)),
    ];
    fixture.commit(&writes).await?;

    let (store, flock) = (fixture.reader(), &fixture.flock);
    let names = writes.iter().map(|write| write.row.name.clone()).chain([row("absent", 0).name]);
    let mut previews = store.preview(flock, &Vec::from_iter(names), Bounds::new(3, 100)).await?;
    previews.sort_by(|a, b| a.row.name.cmp(&b.row.name));
    same("the number of previews", previews.len(), writes.len())?;
    for (preview, Write { row, .. }) in previews.into_iter().zip(&writes) {
        let omitted =
            if preview.omitted > 0 && row.record.len() > 100 { row.record.len() } else { 0 };
        let expected = Row { record: row.record.slice(omitted..), ..row.clone() };
        same("a preview", (preview.row, preview.omitted), (expected, omitted))?;
        if let Some(found) = preview.entries {
            same_list("its entries", found, &entries(&fixture, row.name.as_str()).await?)?;
        }
    }

    let (all, name) = (entries(&fixture, "many").await?, row("many", 0).name);
    let page = store.entries_within(flock, &name, b"a", Bounds::new(3, 15)).await?;
    same_list("a page of 15 bytes", page.clone(), &all[1..=page.len().clamp(2, 3)])?;
    let wanted = ["z", "a", "b", "c"].map(|key| (name.clone(), bytes(key)));
    let found = store.receipts_within(flock, &wanted, 100).await?;
    let all = [None, Some(bytes(&long)), Some(bytes(&long)), Some(bytes(&long))];
    same_list("receipts of 100 bytes", found.clone(), &all[..found.len().clamp(3, 4)])
}

pub(super) async fn a_store_with_copies_lists_receipts_and_removes_copies_with_their_bird(
    fixture: Fixture,
) -> CheckResult {
    let (long, hour) = ("c".repeat(1024), Duration::from_secs(3600));
    let mut all = receipt("cx", "expired", Duration::ZERO);
    for key in ["b", "c", "ca", long.as_str(), "d", "k"] {
        all.absorb(receipt(key, "ten bytes!", hour));
    }
    fixture.commit(&[write("a", None, 1, all.clone()), write("b", None, 1, all)]).await?;
    let (long, unbounded) = (long.as_str(), Bounds::new(100, usize::MAX));
    let page = listed(&fixture, "a", ("b", "k"), unbounded).await?;
    let is_right = |(_, receipt): &(Bytes, Receipt)| {
        receipt.value == "ten bytes!" && (hour - CHECK_LIMIT..=hour).contains(&receipt.life)
    };
    same("whether values and lives are right", page.iter().all(is_right), true)?;
    let keys = |page: Vec<(Bytes, Receipt)>| Vec::from_iter(page.into_iter().map(|pair| pair.0));
    same_list("the keys between two", keys(page), &["c", "ca", long, "d"].map(bytes))?;
    let page = listed(&fixture, "a", ("", "z"), Bounds::new(2, usize::MAX)).await?;
    same_list("a page of two", keys(page), &["b", "c"].map(bytes))?;
    let page = listed(&fixture, "a", ("", "z"), Bounds::new(100, 15)).await?;
    same("whether a page of 15 bytes has two receipts or more", page.len() >= 2, true)?;

    let marker =
        |name, seen| Write::new(Some(seen), Row { status: Status::Deleted, ..row(name, 2) });
    fixture.commit(&[marker("a", 1), marker("b", 7)]).await?;
    let page = listed(&fixture, "a", ("", "z"), unbounded).await?;
    same_list("the keys after a deletion", keys(page), &["b", "d", "k"].map(bytes))?;
    let page = listed(&fixture, "b", ("", "z"), unbounded).await?;
    same("the number of receipts after a refused deletion", page.len(), 6)
}

async fn listed(
    fixture: &Fixture,
    name: &str,
    (after, before): (&str, &str),
    bounds: Bounds,
) -> CheckResult<Vec<(Bytes, Receipt)>> {
    let (name, keys) = (row(name, 0).name, (after.as_bytes(), before.as_bytes()));
    Ok(fixture.reader().list_receipts(&fixture.flock, &name, keys, bounds).await?)
}

async fn expire_marker(fixture: &Fixture, name: &str) -> CheckResult {
    let begun = Instant::now();
    while !fixture.load(&[row(name, 0)]).await?.is_empty() {
        pause(begun, "`expire` doesn't remove an old marker").await?;
        fixture.writer().expire(&fixture.flock, Duration::ZERO).await?;
    }
    Ok(())
}

pub(super) fn write(name: &str, seen: Option<i64>, stamp: i64, changes: Changes) -> Write {
    Write { changes, ..Write::new(seen, row(name, stamp)) }
}

pub(super) fn put(key: &str, value: &str) -> Changes {
    Changes { entries: [(bytes(key), Some(bytes(value)))].into(), ..Changes::default() }
}

pub(super) fn receipt(key: &str, value: &str, life: Duration) -> Changes {
    let receipts = [(bytes(key), Receipt { value: bytes(value), life })].into();
    Changes { receipts, ..Changes::default() }
}

pub(super) fn entry(key: &str, value: &str) -> (Bytes, Bytes) {
    (bytes(key), bytes(value))
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) async fn entries(fixture: &Fixture, name: &str) -> CheckResult<Vec<(Bytes, Bytes)>> {
    Ok(fixture.reader().entries(&fixture.flock, &row(name, 0).name, &[], usize::MAX).await?)
}

pub(super) async fn receipts(
    fixture: &Fixture,
    wanted: &[(&str, &str)],
) -> CheckResult<Vec<Option<Bytes>>> {
    let wanted: Vec<_> = wanted.iter().map(|(name, key)| (row(name, 0).name, bytes(key))).collect();
    Ok(fixture.reader().receipts(&fixture.flock, &wanted).await?)
}
