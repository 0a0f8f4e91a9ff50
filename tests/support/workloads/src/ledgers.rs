//! Ledgers, whose logs get a line for each call and for each row of the inbox. [`Books`] judges them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, ensure};
use flock_actix::logs::{LogReader, StoredLog};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};

pub const LEDGERS: u64 = 6;

/// How many items the log `recent` keeps.
const RECENT: u64 = 5;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Line {
    id: u64,
    is_row: bool,
    /// How many lines the bird's state had counted before this one.
    count: u64,
}

#[derive(Hatch)]
struct Ledger {
    count: Stored<u64>,
    #[hatch(log = "lines")]
    lines: StoredLog<Line>,
    #[hatch(log = "recent")]
    recent: StoredLog<u64>,
}

#[species("ledger", id = u64)]
impl Ledger {
    #[message(inbox)]
    fn take_row(&mut self, id: u64) {
        self.add(id, true);
    }

    pub(crate) fn book(&mut self, id: u64, is_undone: bool) -> Result<u64, String> {
        let position = self.add(id, false);
        if is_undone { Err("undone".into()) } else { Ok(position) }
    }
}

impl Ledger {
    fn add(&mut self, id: u64, is_row: bool) -> u64 {
        let count = *self.count.read();
        *self.count.write() += 1;
        let newest = self.recent.push(id);
        self.recent.trim_before((newest + 1).saturating_sub(RECENT));
        self.lines.push(Line { id, is_row, count })
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Recent {
    #[key]
    ledger: u64,
    #[key]
    position: u64,
    id: u64,
}

#[view("recent", of = Ledger, log = "recent")]
fn recent(ledger: u64, position: u64, id: &u64) -> Recent {
    Recent { ledger, position, id: *id }
}

pub fn host(nest: Builder) -> Builder {
    nest.species::<Ledger>().idle_after::<Ledger>(Duration::from_millis(300)).view::<Recent>()
}

pub fn name_of(ledger: u64) -> String {
    format!("ledger-{ledger}")
}

/// The rows that one statement inserts for one ledger.
#[derive(Clone, Debug)]
pub struct Statement {
    ledger: u64,
    ids: Range<u64>,
}

impl Statement {
    /// The bird, the method and the arguments of each row.
    pub fn rows(&self) -> impl Iterator<Item = [String; 3]> {
        let bird = name_of(self.ledger);
        self.ids
            .clone()
            .map(move |id| [bird.clone(), "take_row".into(), format!(r#"{{"id": {id}}}"#)])
    }

    pub fn to_sql(&self, flock: &str) -> String {
        let values: Vec<_> = self.rows().map(|row| format!("('{}')", row.join("', '"))).collect();
        format!("INSERT INTO flock_inbox_{} VALUES {}", flock.replace('-', "_"), values.join(", "))
    }
}

/// What the clients were told. Its clones share that.
#[derive(Clone, Default)]
pub struct Books(Arc<Mutex<Facts>>);

#[derive(Clone, Default)]
struct Facts {
    next_id: u64,
    /// The ledger and the position of each call that was answered.
    answered: BTreeMap<u64, (u64, u64)>,
    /// The calls that may have an effect.
    sent: BTreeSet<u64>,
    committed: Vec<Statement>,
    /// The rows that were removed from the inbox before a bird took them.
    dropped: BTreeSet<u64>,
    /// The ledgers that were erased after their last row had committed.
    erased: Vec<u64>,
}

impl Books {
    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.0.lock().expect("no panic happens under this lock")
    }

    fn ids(&self, count: u64) -> Range<u64> {
        let mut facts = self.facts();
        facts.next_id += count;
        facts.next_id - count..facts.next_id
    }

    /// Makes a keyed call, and returns whether it was answered. Every fourth is undone.
    pub async fn call(&self, nest: &Flock, ledger: u64) -> bool {
        let id = self.ids(1).start;
        let is_undone = id.is_multiple_of(4);
        self.facts().sent.extend((!is_undone).then_some(id));
        let bird = nest.by_id::<Ledger>(ledger).expect("an id");
        let answer = bird.book(id, is_undone).once(id.to_string()).await;
        if let Ok(Ok(position)) = answer {
            self.facts().answered.insert(id, (ledger, position));
        }
        answer.is_ok()
    }

    pub fn statement(&self, ledger: u64, rows: u64) -> Statement {
        Statement { ledger, ids: self.ids(rows) }
    }

    pub fn on_commit(&self, statement: Statement) {
        self.facts().committed.push(statement);
    }

    /// Notes that the row with these arguments was removed from the inbox.
    pub fn on_dropped(&self, args: &str) {
        let id = args.trim_matches(|character: char| !character.is_ascii_digit());
        self.facts().dropped.insert(id.parse().expect("a row of a statement"));
    }

    /// Erases a ledger from [`LEDGERS`] on, which gets no further row.
    pub async fn erase(&self, nest: &Flock, ledger: u64) {
        if nest.erase(&name_of(ledger)).await.is_ok() {
            self.facts().erased.push(ledger);
        }
    }

    /// Checks that no row has brought an erased ledger back. Returns the number of erasures.
    pub async fn check_erasures(&self, nest: &Flock) -> Result<usize> {
        let erased = self.facts().erased.clone();
        for ledger in &erased {
            let count: Option<u64> = nest.stored_state(&nest.by_id::<Ledger>(*ledger)?).await?;
            ensure!(count.is_none(), "ledger {ledger} was erased, and counts {count:?}");
        }
        Ok(erased.len())
    }

    /// Checks that each committed row has taken effect once, in the order of its statement, unless it was
    /// dropped. No other row may have an effect. Returns their number.
    pub async fn check_rows(&self, nest: &Flock) -> Result<usize> {
        let Facts { committed, dropped, .. } = self.facts().clone();
        let mut total = 0;
        for ledger in 0..LEDGERS {
            let lines = read(nest, ledger).await?;
            let mut taken: Vec<_> =
                lines.iter().filter(|line| line.is_row).map(|line| line.id).collect();
            total += taken.len();
            for Statement { ids, .. } in
                committed.iter().filter(|statement| statement.ledger == ledger)
            {
                let own: Vec<_> = taken.extract_if(.., |id| ids.contains(id)).collect();
                ensure!(
                    own.iter().copied().eq(ids.clone().filter(|id| !dropped.contains(id))),
                    "the rows {ids:?} took effect as {own:?}; {dropped:?} were dropped"
                );
            }
            ensure!(taken.is_empty(), "the rows {taken:?} took effect without a commit");
        }
        Ok(total)
    }

    /// Checks that each log has each committed item once, in order and without gaps, and that the state and
    /// the view agree with it. Returns the number of items.
    pub async fn check_logs(&self, nest: &Flock) -> Result<usize> {
        let Facts { mut answered, mut sent, .. } = self.facts().clone();
        let mut total = 0;
        for ledger in 0..LEDGERS {
            let lines = read(nest, ledger).await?;
            total += lines.len();
            for (position, line) in (0..).zip(&lines) {
                ensure!(line.count == position, "ledger {ledger} has {line:?} at {position}");
                ensure!(line.is_row || sent.remove(&line.id), "{line:?} is undone, or there twice");
                let told = answered.remove(&line.id);
                ensure!(
                    told.is_none_or(|answer| answer == (ledger, position)),
                    "{line:?} isn't at {told:?}"
                );
            }
            let count: Option<u64> = nest.stored_state(&nest.by_id::<Ledger>(ledger)?).await?;
            ensure!(count.unwrap_or(0) == lines.len() as u64, "ledger {ledger} counts {count:?}");
            let rows = nest.view::<Recent>().key(ledger).all().await?;
            let viewed: Vec<_> = rows.iter().map(|row| (row.position, row.id)).collect();
            let newest = &lines[lines.len().saturating_sub(RECENT as usize)..];
            let is_same =
                newest.iter().map(|line| (line.count, line.id)).eq(viewed.iter().copied());
            ensure!(is_same, "the view has {viewed:?} for {newest:?}");
        }
        ensure!(answered.is_empty(), "the answered calls {answered:?} are in no log");
        Ok(total)
    }
}

async fn read(nest: &Flock, ledger: u64) -> Result<Vec<Line>> {
    let log = LogReader::<Line>::new(&nest.by_id::<Ledger>(ledger)?, "lines");
    let mut lines = Vec::new();
    loop {
        let page = log.from(lines.len() as u64, 200).await?;
        if page.items.is_empty() {
            return Ok(lines);
        }
        lines.extend(page.items);
    }
}
