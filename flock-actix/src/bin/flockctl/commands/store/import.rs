//! `store import`: adds the flocks of an export to a store, in one transaction.

use std::collections::{BTreeMap, BTreeSet};

use flock_actix::__private::damage;
use flock_actix::store::transfer::{Counts, Item, Session, ViewGap, ViewRow};
use serde_json::json;

use crate::arguments::Import;
use crate::commands::store::input::{Input, Parsed};
use crate::commands::store::lines::{Header, sum_up};
use crate::commands::store::named;
use crate::environment;
use crate::failure::{Code, Failure, Result};
use crate::output::Output;

const IF_DAMAGED: &str =
    "export the store again. If the store itself has this damage, add --accept-damaged";

/// A batch is written once it has this many rows, or bytes of input.
const BATCH_ROWS: usize = 1000;
const BATCH_BYTES: usize = 4 << 20;

pub(super) async fn run(output: &Output, wanted: Import) -> Result {
    let store = environment::store(wanted.store)?;
    let mut input = Input::open(named(&wanted.file))?;
    // Before the store is opened, so that a wrong file leaves no tables behind.
    let header = input.header()?;
    let session = Session::for_writing(&store, header.has_views()).await?;
    session.warnings().iter().for_each(|warning| output.note(format!("warning: {warning}")));
    check_target(&session, &header).await?;
    for (flock, _) in header.flocks.iter().filter(|(_, counts)| counts.inbox_rows > 0) {
        session.create_inbox(flock).await?;
    }
    let copied = copy(output, &mut input, &session, &header, wanted.accept_damaged).await;
    copied.map_err(|failure| Failure {
        text: format!("nothing was imported: {}", failure.text),
        ..failure
    })?;
    session.commit().await?;
    let summary = format!("imported {}", header.summary());
    output.result(&json!({ "done": true, "flocks": header.flocks }), summary)
}

/// Two histories of one flock can't be merged, so the store must have none.
async fn check_target(session: &Session, header: &Header) -> Result {
    let present = session.flocks().await?;
    for flock in header.flocks.keys() {
        if let Some(counts) = present.get(flock) {
            let text = format!("the store already has the flock {flock} ({})", sum_up(counts));
            return Err(Code::Refused.because(text).hint("import into a new database or file"));
        }
        if session.has_nests(flock).await? {
            let text = format!("nests of the flock {flock} are running on this store");
            return Err(Code::Refused
                .because(text)
                .hint("stop them, and wait 10 s if they were killed"));
        }
    }
    Ok(())
}

async fn copy(
    output: &Output,
    input: &mut Input,
    session: &Session,
    header: &Header,
    accepts_damage: bool,
) -> Result {
    let bar = output.progress("importing", header.total());
    let (mut batch, mut tally) = (Batch::default(), Tally::default());
    while let Some(row) = input.row()? {
        if !batch.takes(&row) {
            std::mem::take(&mut batch).write(session, accepts_damage).await?;
        }
        tally.add(header, &row).map_err(|why| input.fault(why))?;
        if !accepts_damage && let Some(why) = damage(&row.item) {
            return Err(input.fault(why).hint(IF_DAMAGED));
        }
        batch.add(row);
        bar.inc(1);
    }
    tally
        .check_end(header)
        .map_err(|why| input.fault(why).hint("the file is incomplete: export it again"))?;
    batch.write(session, accepts_damage).await
}

/// What the lines so far have had: for each flock, its counts and the ids of its views.
#[derive(Default)]
pub(super) struct Tally(BTreeMap<String, (Counts, BTreeSet<i64>)>);

impl Tally {
    pub(super) fn add(
        &mut self,
        header: &Header,
        Parsed { flock, item, .. }: &Parsed,
    ) -> std::result::Result<(), &'static str> {
        let announced = header.flocks.get(flock).ok_or("the header lacks its flock")?;
        let (counts, views) = self.0.entry(flock.clone()).or_default();
        counts.add(item.table(), 1);
        match item {
            _ if counts.of(item.table()) > announced.of(item.table()) => {
                Err("the header announces fewer rows of its type")
            }
            Item::View(view) => views.insert(view.id).then_some(()).ok_or("its view occurs twice"),
            Item::ViewRow(ViewRow { view, .. }) | Item::ViewGap(ViewGap { view, .. }) => {
                views.contains(view).then_some(()).ok_or("no line before it has its view")
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_end(&self, header: &Header) -> std::result::Result<(), String> {
        for (flock, announced) in &header.flocks {
            let found = self.0.get(flock).map(|(counts, _)| *counts).unwrap_or_default();
            if *announced != found {
                let (announced, found) = (sum_up(announced), sum_up(&found));
                return Err(format!(
                    "the header announces {announced} for {flock}, but there are {found}"
                ));
            }
        }
        Ok(())
    }
}

/// Rows of one flock and one table, with the numbers of their lines.
#[derive(Default)]
struct Batch {
    flock: String,
    items: Vec<Item>,
    lines: Vec<u64>,
    bytes: usize,
}

impl Batch {
    fn takes(&self, row: &Parsed) -> bool {
        let is_alike = self.items.first().is_some_and(|first| first.table() == row.item.table());
        is_alike
            && self.flock == row.flock
            && self.items.len() < BATCH_ROWS
            && self.bytes < BATCH_BYTES
    }

    fn add(&mut self, row: Parsed) {
        self.flock = row.flock;
        self.items.push(row.item);
        self.lines.push(row.number);
        self.bytes += row.bytes;
    }

    async fn write(self, session: &Session, accepts_damage: bool) -> Result {
        let Self { flock, items, lines, .. } = self;
        let Some((first, last)) = lines.first().zip(lines.last()) else { return Ok(()) };
        if !accepts_damage
            && let Some(at) = session.first_orphan(&flock, &items).await?
            && let Some(bird) = items[at].owner()
        {
            let text = format!("line {}: no line before it has its bird, {bird}", lines[at]);
            return Err(Code::Refused.because(text).hint(IF_DAMAGED));
        }
        let written = session.write(&flock, &items).await.map_err(Failure::from);
        written.map_err(|failure| Failure {
            text: format!("lines {first} to {last}: {}", failure.text),
            ..failure
        })
    }
}
