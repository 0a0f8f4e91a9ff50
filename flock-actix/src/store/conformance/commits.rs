//! Checks which writes a store accepts, and that it returns them unchanged.

use std::future::poll_fn;
use std::slice::from_ref;
use std::task::Poll;

use bytes::Bytes;

use crate::store::conformance::fixture::{
    AWKWARD_NAMES, CheckResult, Fixture, row, same, same_list,
};
use crate::store::{Row, Status, Write};

pub(super) async fn nests_can_open_the_store_together(fixture: Fixture) -> CheckResult {
    fixture.race(|_, nest| async move { Ok(nest.writer().open().await?) }).await?;
    fixture.insert(&[row("a", 1)]).await?;
    fixture.reader().open().await?;
    fixture.expect_stored("the rows after another `open`", &[row("a", 1)]).await
}

pub(super) async fn a_row_is_loaded_as_it_was_written(fixture: Fixture) -> CheckResult {
    same_list("the rows of no names", fixture.load(&[]).await?, &[])?;
    same_list("the rows of an unknown name", fixture.load(&[row("a", 0)]).await?, &[])?;
    // Each step changes one field, as a store may have a short cut for the fields that stay.
    let steps: [fn(&mut Row); 10] = [
        |_| {},
        |row| row.record = (0..=255).collect(),
        |row| row.record = Bytes::new(),
        |row| row.wake_at = Some(i64::MAX),
        |row| row.wake_at = Some(i64::MIN),
        |row| row.wake_at = None,
        |row| row.status = Status::Stopped,
        |row| row.species = "lark".into(),
        |row| row.status = Status::Deleted,
        |row| row.status = Status::Live,
    ];
    let stamps = [0, i64::MAX, i64::MAX - 1, i64::MIN, -1].into_iter().chain(1..);
    let (mut seen, mut row) = (None, row("a", 0));
    for (step, stamp) in steps.into_iter().zip(stamps) {
        step(&mut row);
        row.stamp = stamp;
        same(
            "whether a write on the row's stamp is accepted",
            fixture.write(seen, &row).await?,
            true,
        )?;
        fixture.expect_stored("the row after a write", from_ref(&row)).await?;
        seen = Some(stamp);
    }
    Ok(())
}

pub(super) async fn names_are_data(fixture: Fixture) -> CheckResult {
    let long = ["n".repeat(255), "n".repeat(254), "\u{20ac}".repeat(85)];
    let names = AWKWARD_NAMES.iter().copied().chain(long.iter().map(String::as_str));
    let rows: Vec<_> =
        names.zip(1..).map(|(name, n)| Row { species: name.into(), ..row(name, n) }).collect();
    let fixture = fixture.in_flock(format!("{:'<255}", fixture.flock));
    fixture.insert(&rows).await?;
    for row in &rows {
        fixture.expect_stored("the rows of one name", from_ref(row)).await?;
        let listed = fixture.reader().list(&fixture.flock, &row.species, None, 10).await?;
        let listed = listed.iter().map(|bird| &bird.name).collect();
        same_list("the birds of a species with an unusual name", listed, &[&row.name])?;
    }
    Ok(())
}

pub(super) async fn a_write_needs_the_stamp_of_the_row(fixture: Fixture) -> CheckResult {
    let marker = Row { status: Status::Deleted, ..row("marker", 1) };
    fixture.insert(&[row("a", 1), row("zero", 0), marker.clone()]).await?;
    fixture.write(Some(1), &row("a", 2)).await?;
    for (what, seen, name) in [
        ("a write on an earlier stamp", Some(1), "a"),
        ("a write on an unknown stamp", Some(7), "a"),
        ("a first write on a row", None, "a"),
        ("a first write on a row with stamp 0", None, "zero"),
        ("a first write on a deletion marker", None, "marker"),
        ("a write on a stamp, where there is no row", Some(1), "none"),
    ] {
        same(
            &format!("whether {what} is accepted"),
            fixture.write(seen, &row(name, 9)).await?,
            false,
        )?;
    }
    same_list("the row of a refused write", fixture.load(&[row("none", 9)]).await?, &[])?;
    fixture
        .expect_stored("the rows after refused writes", &[row("a", 2), row("zero", 0), marker])
        .await
}

pub(super) async fn a_write_can_be_repeated(fixture: Fixture) -> CheckResult {
    for (seen, stamp) in [(None, 1), (Some(1), 2)] {
        // A repeat may arrive while the first attempt is still running.
        let write = |_, nest: Fixture| async move { nest.write(seen, &row("a", stamp)).await };
        let refused = fixture.race(write).await?.contains(&false);
        same("whether one of several equal writes is refused", refused, false)?;
        same("whether a repeat is accepted", fixture.write(seen, &row("a", stamp)).await?, true)?;
    }
    let late = fixture.write(None, &row("a", 1)).await?;
    same("whether a repeat is accepted after a later write", late, false)?;
    fixture.expect_stored("the row after repeats", &[row("a", 2)]).await
}

pub(super) async fn each_write_of_a_batch_has_its_own_answer(fixture: Fixture) -> CheckResult {
    fixture.commit(&[]).await?;
    fixture.insert(&[row("a", 1), row("c", 1), row("e", 1)]).await?;
    let writes = [("e", Some(1)), ("b", None), ("d", Some(1)), ("a", None), ("c", Some(5))];
    let writes = writes.map(|(name, seen)| Write::new(seen, row(name, 2)));
    let answers = fixture.commit(&writes).await?;
    same(
        "the answers, in the order of the writes",
        answers,
        vec![true, true, false, false, false],
    )?;
    let rows = [row("a", 1), row("b", 2), row("c", 1), row("e", 2)];
    fixture.expect_stored("the rows after the batch", &rows).await?;

    let writes = ["e", "d", "b", "a"].map(|name| Write::new(Some(2), row(name, 3)));
    let answers = fixture.commit(&writes).await?;
    same("the answers to a batch without first writes", answers, vec![true, false, true, false])
}

pub(super) async fn large_batches_and_records_are_stored(fixture: Fixture) -> CheckResult {
    let filled = |n: i64, size: u32| Row {
        record: (0..size).map(|index| (index.wrapping_mul(index) >> 7) as u8).collect(),
        ..row(&format!("bird-{n}"), n)
    };
    let many: Vec<_> = (0..1024).map(|n| filled(n, 1024)).collect();
    for rows in [many, vec![filled(-1, 8 << 20)]] {
        fixture.insert(&rows).await?;
        fixture.expect_stored("the rows of a large commit", &rows).await?;
    }
    Ok(())
}

/// Rivals write the same rows on the same stamps, in batches of different orders.
pub(super) async fn of_rival_writers_exactly_one_wins(fixture: Fixture) -> CheckResult {
    const BIRDS: usize = 16;
    for round in 0..5 {
        let mut rows: Vec<_> = (0..BIRDS).map(|n| row(&format!("{round}-{n:02}"), 0)).collect();
        for step in 0..4 {
            let results = fixture.race(|rival, nest| {
                let stamp = 100 * (step + 1) + rival;
                let next = |old: &Row| {
                    Write::new((step > 0).then_some(old.stamp), row(old.name.as_str(), stamp))
                };
                let mut writes: Vec<_> = rows.iter().map(next).collect();
                writes.rotate_left(5 * rival as usize % BIRDS);
                if rival % 2 == 1 {
                    writes.reverse();
                }
                async move {
                    let answers = nest.commit(&writes).await?;
                    let won = writes.into_iter().zip(answers).filter(|(_, is_in)| *is_in);
                    Ok(won.map(|(write, _)| write.row).collect::<Vec<_>>())
                }
            });
            let winners = results.await?.concat();
            for Row { name, .. } in &rows {
                let count = winners.iter().filter(|row| row.name == *name).count();
                same("the number of rivals whose write on one stamp is accepted", count, 1)?;
            }
            fixture.expect_stored("the rows of the winners", &winners).await?;
            rows = winners;
        }
    }
    Ok(())
}

pub(super) async fn a_dropped_commit_leaves_the_store_usable(fixture: Fixture) -> CheckResult {
    for n in 0..8 {
        let writes = [Write::new(None, row(&format!("bird-{n}"), n))];
        let mut commit = fixture.writer().commit(&fixture.flock, &writes);
        for _ in 0..=n {
            if poll_fn(|cx| Poll::Ready(commit.as_mut().poll(cx).is_ready())).await {
                break;
            }
            tokio::task::yield_now().await;
        }
        drop(commit);
        same(
            "the answer to the repeat of a dropped commit",
            fixture.commit(&writes).await?,
            vec![true],
        )?;
        fixture
            .expect_stored("the row of a dropped commit", &writes.map(|write| write.row))
            .await?;
    }
    Ok(())
}
