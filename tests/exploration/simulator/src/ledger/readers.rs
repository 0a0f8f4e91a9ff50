//! Logs what the followers of durable birds get. A snapshot and its events must add up to lines that
//! the store has (I21, I26), and at rest to all of them (L8).

use std::collections::BTreeMap;

use flock_actix::feeds::Follow;
use tokio::sync::oneshot;

use super::{Ledger, with};
use crate::birds::diary::Line;

#[derive(Default)]
pub(super) struct Readers {
    all: BTreeMap<u64, Reader>,
    last: u64,
}

struct Reader {
    host: String,
    diary: u64,
    lines: Vec<Line>,
    /// Dropping this ends the reader's task.
    _keep: oneshot::Sender<()>,
}

impl Readers {
    pub(super) fn drop_those_on(&mut self, host: &str) {
        self.all.retain(|_, reader| reader.host != host);
    }
}

/// Records a new reader. Returns its number, and a future that ends when it must be dropped.
pub(crate) fn reader_begins(host: &str, diary: u64) -> (u64, oneshot::Receiver<()>) {
    with(|ledger| {
        ledger.readers.last += 1;
        let (number, (_keep, dropped)) = (ledger.readers.last, oneshot::channel());
        ledger.note(host, format_args!("reader {number} follows diary-{diary}"));
        ledger
            .readers
            .all
            .insert(number, Reader { host: host.into(), diary, lines: Vec::new(), _keep });
        (number, dropped)
    })
}

pub(crate) fn reader_ends(number: u64) {
    with(|ledger| ledger.readers.all.remove(&number));
}

pub(crate) fn drop_readers() {
    with(|ledger| ledger.readers.all.clear());
}

pub(crate) fn reader_gets(number: u64, item: Follow<Vec<Line>, Line>) {
    with(|ledger| {
        let Some(reader) = ledger.readers.all.get_mut(&number) else { return };
        match item {
            Follow::Start { snapshot, .. } => {
                let lines = snapshot.len();
                reader.lines = snapshot;
                ledger.note("", format_args!("reader {number} starts with {lines} lines"));
            }
            Follow::Event(line) => {
                reader.lines.push(*line);
                ledger.did.durable_events += 1;
            }
            Follow::Presence(_) => {}
            Follow::End(why) => ledger.note("", format_args!("reader {number} is told: {why}")),
        }
        ledger.check_reader(number);
    });
}

/// Checks that no reader shows a line that the store doesn't have.
pub(crate) fn check_readers() {
    with(|ledger| (1..=ledger.readers.last).for_each(|number| ledger.check_reader(number)));
}

impl Ledger {
    fn check_reader(&mut self, number: u64) {
        let Some(Reader { diary, lines, .. }) = self.readers.all.get(&number) else { return };
        if let Err(what) = self.commits.check(*diary, lines, self.commits.is_unnoticed(self.now)) {
            self.fail("I26", format!("reader {number} of diary-{diary} {what}"));
        }
    }
}

/// Describes a reader that lacks a committed line, if there is one.
pub(crate) fn reader_behind() -> Option<String> {
    with(|ledger| {
        ledger.readers.all.iter().find_map(|(number, Reader { diary, lines, .. })| {
            let (has, stored) = (lines.len(), ledger.commits.lines(*diary).count());
            (has != stored)
                .then(|| format!("reader {number} of diary-{diary} has {has} lines of {stored}"))
        })
    })
}
