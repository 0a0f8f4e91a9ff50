//! Checks due birds, lists, the rows of nests, and expiry.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::store::conformance::fixture::{
    AWKWARD_NAMES, CheckFailure, CheckResult, Fixture, SPECIES, row, same, same_list, sorted,
};
use crate::store::{DueQuery, ListedBird, MARKER_LIFE, NestRow, Row, SLOTS, Status, WakeUp};

/// How long a check waits for something to age or expire by the store's clock.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn due_birds_are_selected_by_time_species_and_slot(
    fixture: Fixture,
) -> CheckResult {
    let mut rows: Vec<_> = (-20..20).map(|at| waking(&format!("bird-{at}"), at)).collect();
    let lark = Row { species: "lark".into(), ..waking("lark", 0) };
    rows.extend([waking("earliest", i64::MIN), waking("latest", i64::MAX), row("never", 1), lark]);
    fixture.insert(&rows).await?;
    // A later write moves one wake-up, and cancels another.
    rows[0] = Row { stamp: 2, wake_at: Some(5), ..rows[0].clone() };
    rows[1] = Row { stamp: 2, wake_at: None, ..rows[1].clone() };
    for row in &rows[..2] {
        fixture.write(Some(1), row).await?;
    }
    let slot = rows[7].slot();
    for slots in [0..SLOTS, 0..slot, slot..SLOTS, slot..slot + 1, slot..slot] {
        for until in [i64::MIN, -1, 5, i64::MAX] {
            let query = DueQuery { slots: slots.clone(), until, ..all_due() };
            let selected = rows.iter().filter(|row| {
                row.species == SPECIES && slots.contains(&row.slot()) && row.wake_at <= Some(until)
            });
            let due = fixture.reader().due(&fixture.flock, &query).await?;
            let expected = [!due.is_empty(), false, false, true];
            let rest = DueQuery { after: due.last().cloned(), ..query.clone() };
            same_list(&format!("the answer to {query:?}"), due, &wake_ups(selected))?;
            let queries =
                [query, rest, DueQuery { species: "dodo".into(), ..all_due() }, all_due()];
            let found = fixture.reader().any_due(&fixture.flock, &queries).await?;
            same_list(&format!("the answer of `any_due` to {queries:?}"), found, &expected)?;
        }
    }
    Ok(())
}

pub(super) async fn due_birds_come_in_pages(fixture: Fixture) -> CheckResult {
    let rows: Vec<_> = AWKWARD_NAMES.iter().zip(0..).map(|(name, n)| waking(name, n % 2)).collect();
    fixture.insert(&rows).await?;
    let mut query = DueQuery { limit: 5, ..all_due() };
    for page in wake_ups(rows.iter()).chunks(query.limit).chain([&[][..]]) {
        let due = fixture.reader().due(&fixture.flock, &query).await?;
        same_list("a page of due birds, by time and then by the name's bytes", due, page)?;
        query.after = page.last().cloned();
    }
    Ok(())
}

pub(super) async fn birds_are_listed_in_pages(fixture: Fixture) -> CheckResult {
    let statuses = [Status::Live, Status::Stopped].into_iter().cycle();
    let rows =
        AWKWARD_NAMES.iter().zip(statuses).map(|(name, status)| Row { status, ..row(name, 1) });
    let rows = sorted(rows.collect());
    fixture.insert(&rows).await?;
    fixture
        .insert(&[marker("a marker"), Row { species: "lark".into(), ..row("a lark", 1) }])
        .await?;
    let birds: Vec<_> =
        rows.into_iter().map(|Row { name, status, .. }| ListedBird { name, status }).collect();
    let mut after = None;
    for page in birds.chunks(5).chain([&[][..]]) {
        let listed = fixture.reader().list(&fixture.flock, SPECIES, after, 5).await?;
        same_list("a page of birds, by the name's bytes", listed, page)?;
        let browsed = fixture.reader().browse(&fixture.flock, SPECIES, after, 5).await?;
        same_list("the same page from `browse`", browsed, page)?;
        after = page.last().map(|bird| &bird.name);
    }
    let listed = fixture.reader().list(&fixture.flock, SPECIES, None, usize::MAX).await?;
    same_list("all birds", listed, &birds)
}

pub(super) async fn each_stored_species_is_listed_once(fixture: Fixture) -> CheckResult {
    let of = |species: &str, row| Row { species: species.into(), ..row };
    let rows = [
        of("it's", row("a", 1)),
        of("it's", Row { wake_at: Some(1), ..row("b", 1) }),
        of("stopped", Row { status: Status::Stopped, ..row("c", 1) }),
        of("deleted", marker("d")),
        of("with an outbox", Row { wake_at: Some(1), ..marker("e") }),
    ];
    fixture.insert(&rows).await?;
    fixture.in_flock(format!("{}'", fixture.flock)).insert(&[row("a", 1)]).await?;
    let Some(mut species) = fixture.reader().species(&fixture.flock).await? else { return Ok(()) };
    species.sort();
    same_list(
        "the stored species",
        species,
        &["it's", "stopped", "with an outbox"].map(String::from),
    )
}

pub(super) async fn nests_are_announced_and_withdrawn(fixture: Fixture) -> CheckResult {
    let (store, flock) = (fixture.writer(), &fixture.flock);
    let mut rows = [nest(0), NestRow { address: None, ..nest(u64::MAX) }];
    for row in &rows {
        store.announce(flock, row).await?;
    }
    same_list("the announced nests", nests(&fixture).await?, &rows)?;

    let begun = Instant::now();
    while age_of(&fixture, 0).await? < 10 * PAUSE {
        pause(begun, "the age of a nest's row doesn't grow").await?;
    }
    let is_too_old = age_of(&fixture, 0).await? > begun.elapsed() + CLOCK_TIMEOUT;
    same("whether a nest's row is older than it can be", is_too_old, false)?;
    rows[0] = NestRow { id: 0, name: "it's".into(), address: Some("[::1]:2".into()) };
    store.announce(flock, &rows[0]).await?;
    same_list("the nests after one was announced again", nests(&fixture).await?, &rows)?;
    let is_younger = age_of(&fixture, 0).await? < age_of(&fixture, u64::MAX).await?;
    same("whether announcing a nest again resets its age", is_younger, true)?;

    for id in [u64::MAX, 7] {
        store.withdraw(flock, id).await?;
    }
    same_list("the nests after one was withdrawn", nests(&fixture).await?, &rows[..1])
}

pub(super) async fn only_old_markers_and_nests_expire(fixture: Fixture) -> CheckResult {
    let markers = [marker("new marker"), Row { stamp: 2, ..marker("deleted") }];
    let kept =
        [row("live", 1), Row { status: Status::Stopped, ..row("stopped", 1) }, row("back", 2)];
    fixture.insert(&[markers[0].clone(), row("deleted", 1), marker("back")]).await?;
    fixture.insert(&kept[..2]).await?;
    fixture.write(Some(1), &markers[1]).await?;
    fixture.write(Some(1), &kept[2]).await?;
    fixture.writer().announce(&fixture.flock, &nest(1)).await?;

    for older_than in [MARKER_LIFE, Duration::MAX] {
        fixture.writer().expire(&fixture.flock, older_than).await?;
    }
    fixture.expect_stored("young markers after `expire`", &markers).await?;
    same_list("young nests after `expire`", nests(&fixture).await?, &[nest(1)])?;

    expire_all(&fixture, &markers).await?;
    fixture.expect_stored("rows that aren't markers, after `expire`", &kept).await?;
    let repeated = fixture.write(Some(1), &markers[1]).await?;
    same("whether a write is accepted whose row has expired", repeated, false)
}

pub(super) async fn flocks_do_not_see_each_other(fixture: Fixture) -> CheckResult {
    let rows = [waking("a", 1), marker("b")];
    fixture.insert(&rows).await?;
    fixture.writer().announce(&fixture.flock, &nest(1)).await?;
    let flock = &fixture.flock;
    for name in [flock.to_uppercase(), format!("{flock}%"), flock.replace('-', "_")] {
        let other = fixture.in_flock(name);
        let (store, flock) = (other.reader(), &other.flock);
        same_list("another flock's rows", other.load(&rows).await?, &[])?;
        same_list("another flock's due birds", store.due(flock, &all_due()).await?, &[])?;
        same_list("another flock's birds", store.list(flock, SPECIES, None, 9).await?, &[])?;
        same_list("another flock's nests", nests(&other).await?, &[])?;
        let is_accepted = other.write(Some(1), &row("a", 2)).await?;
        same("whether a write on another flock's stamp is accepted", is_accepted, false)?;
        other.insert(&[row("a", 3), marker("b")]).await?;
        store.withdraw(flock, 1).await?;
        store.announce(flock, &NestRow { address: None, ..nest(1) }).await?;
        expire_all(&other, &[marker("b")]).await?;
    }
    fixture.expect_stored("the rows after other flocks have written", &rows).await?;
    same_list("the nests after other flocks have written", nests(&fixture).await?, &[nest(1)])
}

/// Calls `expire` until these markers and all nests are gone.
async fn expire_all(fixture: &Fixture, markers: &[Row]) -> CheckResult {
    let begun = Instant::now();
    loop {
        fixture.writer().expire(&fixture.flock, Duration::ZERO).await?;
        if fixture.load(markers).await?.is_empty() && nests(fixture).await?.is_empty() {
            return Ok(());
        }
        pause(begun, "`expire` doesn't remove old markers or nests").await?;
    }
}

pub(super) async fn pause(begun: Instant, failure: &str) -> CheckResult {
    if begun.elapsed() > CLOCK_TIMEOUT {
        return Err(CheckFailure(failure.into()));
    }
    sleep(PAUSE).await;
    Ok(())
}

async fn nests(fixture: &Fixture) -> CheckResult<Vec<NestRow>> {
    let mut nests = fixture.reader().nests(&fixture.flock).await?;
    nests.sort_by_key(|nest| nest.row.id);
    Ok(nests.into_iter().map(|nest| nest.row).collect())
}

async fn age_of(fixture: &Fixture, id: u64) -> CheckResult<Duration> {
    let nest =
        fixture.reader().nests(&fixture.flock).await?.into_iter().find(|nest| nest.row.id == id);
    nest.map(|nest| nest.age).ok_or_else(|| CheckFailure("the row of a nest has vanished".into()))
}

fn nest(id: u64) -> NestRow {
    NestRow { id, name: "nest".into(), address: Some("127.0.0.1:1".into()) }
}

fn marker(name: &str) -> Row {
    Row { status: Status::Deleted, ..row(name, 1) }
}

fn waking(name: &str, at: i64) -> Row {
    Row { wake_at: Some(at), ..row(name, 1) }
}

fn all_due() -> DueQuery {
    let species = SPECIES.into();
    DueQuery { species, slots: 0..SLOTS, until: i64::MAX, after: None, limit: usize::MAX }
}

fn wake_ups<'a>(rows: impl Iterator<Item = &'a Row>) -> Vec<WakeUp> {
    let mut all: Vec<_> =
        rows.filter_map(|row| Some(WakeUp { at: row.wake_at?, name: row.name.clone() })).collect();
    all.sort();
    all
}
