//! Commits and undoes the changes to a bird's logs with its turns. It keeps each log's newest items in encoded form,
//! and the items that the open turn has added.

use std::any::Any;
use std::collections::VecDeque;
use std::mem::take;
use std::ops::Range;

use bytes::Bytes;

use crate::base::codec::NamedVersion;
use crate::base::error::UNDONE;
use crate::base::error::amounts::Size;
use crate::base::runtime::bugs::{Bug, planted};
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::Record;
use crate::durable::logs::items::PAGE_BYTES;
use crate::durable::logs::stored::{Log, LogHead};
use crate::durable::storage::gate::Gate;
use crate::durable::turns::entries::Visit;
use crate::durable::turns::participant::{Committed, Participant, Turn, Unsealed};

use crate::engine::versions::item_type::ItemType;
use crate::store::Changes;

const MAX_LOGS: usize = 32;
const MAX_ITEMS_PER_TURN: usize = 50_000;
const MAX_BYTES_PER_TURN: usize = 16 << 20;

/// How many of the newest items stay in memory. There are fewer if they don't fit into one read of [`PAGE_BYTES`].
const NEWEST: usize = 64;

/// More than the length of any key.
const KEY_BYTES: usize = 96;

#[derive(Default)]
pub(crate) struct Logs(Vec<LogPart>);

/// The index of a log among those of its instance.
#[derive(Clone, Copy)]
pub(crate) struct LogId(usize);

pub(crate) struct LogPart {
    sealed: Log,
    /// Whether the record has the log.
    is_stored: bool,
    /// The last sealed items, oldest first.
    newest: VecDeque<Bytes>,
    /// `None` until `hatch` has asked for the log.
    item_type: Option<ItemType>,
    open: Option<Box<OpenTurn>>,
}

struct OpenTurn {
    /// Each item encoded, and with its type for the views.
    pushed: Vec<(Bytes, Box<dyn Any>)>,
    first: u64,
    is_moving: bool,
    /// Why the turn can't be stored.
    error: Option<String>,
    /// Set once the turn has deleted the bird. Its items are never stored, but waiting calls can still read them.
    is_last: bool,
}

impl Logs {
    /// Opens the log with this key space for `hatch`. `id` is called only if the bird doesn't have the log yet.
    pub(crate) fn attach(
        &mut self,
        space: KeySpace,
        id: impl FnOnce() -> u64,
        item_type: ItemType,
    ) -> Result<LogId, String> {
        let index = match self.0.iter().position(|log| log.sealed.space == space) {
            Some(index) if self.0[index].is_attached() => {
                return Err(format!(
                    "the bird has {space} already; give each log a name of its own"
                ));
            }
            Some(index) => index,
            None if self.0.len() >= MAX_LOGS => {
                return Err(format!(
                    "a bird has at most {MAX_LOGS} logs; use an enum as their item"
                ));
            }
            None => {
                self.0.reserve_exact(1);
                self.0.push(LogPart::new(Log { space, head: LogHead::empty(id()) }));
                self.0.len() - 1
            }
        };
        self.0[index].attach(item_type);
        Ok(LogId(index))
    }

    pub(crate) fn get(&mut self, LogId(index): LogId) -> &mut LogPart {
        &mut self.0[index]
    }

    pub(crate) fn extent(&self, name: &str) -> Option<(u64, Range<u64>)> {
        let log = self.0.iter().find(|log| log.is_attached() && log.sealed.name() == name)?;
        Some((log.sealed.head.id, log.positions()))
    }

    /// The logs with items that `hatch` hasn't asked for.
    pub(crate) fn unused(&self) -> impl Iterator<Item = KeySpace> {
        let unused = self.0.iter().filter(|log| !log.is_attached() && !log.positions().is_empty());
        unused.map(|log| log.sealed.space.clone())
    }

    /// About how much memory the newest items take.
    pub(crate) fn weight(&self) -> usize {
        self.0.iter().flat_map(|log| &log.newest).map(|item| item.len() + 64).sum()
    }

    /// The versions of the items that a rollback would strand, or has stranded.
    pub(crate) fn stranded(&self) -> impl Iterator<Item = NamedVersion> {
        self.0.iter().flat_map(|log| {
            let versions = log.sealed.head.stranded.versions();
            versions.filter(|version| {
                log.item_type.is_some_and(|item_type| item_type.needs_flag(version.number))
            })
        })
    }

    /// Visits the items that the open turn adds to one log, with their keys in that log.
    pub(crate) fn visit_pushed(
        &self,
        space: &KeySpace,
        visit: &mut Visit<'_>,
    ) -> Result<(), String> {
        let log = self.0.iter().find(|log| log.sealed.space == *space && log.is_attached());
        let log =
            log.ok_or_else(|| format!("the bird doesn't have {space}; check the option `log`"))?;
        let Some(open) = &log.open else { return Ok(()) };
        let pushed = (log.sealed.head.end..).zip(&open.pushed);
        pushed.filter(|(position, _)| *position >= open.first).try_for_each(
            |(position, (_, item))| {
                visit(&KeySpace::split(&log.sealed.key(position)).1, Some((&position, &**item)))
            },
        )
    }

    fn check(&self) -> Result<(), String> {
        let open = || self.0.iter().filter_map(|log| log.open.as_deref());
        if let Some(error) = open().find_map(|turn| turn.error.clone()) {
            return Err(error);
        }
        let items: usize = open().map(|turn| turn.pushed.len()).sum();
        let bytes: usize = open().flat_map(|turn| &turn.pushed).map(|(item, _)| item.len()).sum();
        if items > MAX_ITEMS_PER_TURN || bytes > MAX_BYTES_PER_TURN {
            return Err(format!(
                "one turn can add 50,000 items with 16 MiB, not {items} items with {}",
                Size(bytes)
            ));
        }
        Ok(())
    }
}

impl LogPart {
    const fn new(sealed: Log) -> Self {
        Self { sealed, is_stored: false, newest: VecDeque::new(), item_type: None, open: None }
    }

    fn attach(&mut self, item_type: ItemType) {
        self.item_type = Some(item_type);
        // The build that stored these items may not have recorded which of them are stranded.
        let head = &mut self.sealed.head;
        let newest = head.positions().rev().zip(self.newest.iter().rev().map(|item| &item[..]));
        item_type.note_stranded(newest, &mut head.stranded);
    }

    const fn is_attached(&self) -> bool {
        self.item_type.is_some()
    }

    /// The positions of the items, including the changes of the open turn.
    pub(crate) fn positions(&self) -> Range<u64> {
        let head = &self.sealed.head;
        self.open
            .as_ref()
            .map_or(head.positions(), |open| open.first..head.end + open.pushed.len() as u64)
    }

    /// The newest items with the open turn, the last one first. One that can't be stored is empty.
    pub(crate) fn newest(&self) -> Vec<Bytes> {
        let pushed = self.open.iter().flat_map(|open| &open.pushed).map(|(bytes, _)| bytes);
        let items = self.newest.iter().chain(pushed).rev().zip(self.positions()).take(NEWEST);
        let mut newest = Vec::new();
        let mut size = 0;
        for (item, _) in items {
            size += KEY_BYTES + item.len();
            if size > PAGE_BYTES && !newest.is_empty() {
                break;
            }
            newest.push(item.clone());
        }
        newest
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.open.as_ref().map_or(self.sealed.head.is_moving, |open| open.is_moving)
    }

    pub(crate) fn set_moving(&mut self, is_moving: bool) {
        self.open_turn().is_moving = is_moving;
    }

    /// An error makes the turn fail when it ends.
    pub(crate) fn push(&mut self, encoded: Result<Bytes, String>, item: Box<dyn Any>) {
        let encoded = encoded.map_err(|why| format!("{}: {why}", self.sealed.space));
        let open = self.open_turn();
        let encoded = encoded.map_err(|why| _ = open.error.get_or_insert(why));
        open.pushed.push((encoded.unwrap_or_default(), item));
    }

    pub(crate) fn trim_before(&mut self, position: u64) {
        let Range { start, end } = self.positions();
        self.open_turn().first = position.clamp(start, end);
    }

    fn open_turn(&mut self) -> &mut OpenTurn {
        let LogHead { first, is_moving, .. } = self.sealed.head;
        self.open.get_or_insert_with(|| {
            OpenTurn { pushed: Vec::new(), first, is_moving, error: None, is_last: false }.into()
        })
    }

    fn seal(&mut self, changes: &mut Changes) {
        let Range { start: first, end } = self.positions();
        let newest = self.newest();
        let Some(open) = self.open.take() else { return };
        let mut stranded = take(&mut self.sealed.head.stranded);
        let before = &self.sealed.head;
        if let Some(item_type) = self.item_type {
            let pushed = open.pushed.iter().rev().map(|(item, _)| &item[..]);
            item_type.note_stranded((before.end..end).rev().zip(pushed), &mut stranded);
        }
        stranded.trim_before(first);
        changes.trash(self.sealed.keys(before.first..first.min(before.end)));
        let items = (before.end..).zip(open.pushed).filter(|(position, _)| *position >= first);
        changes
            .entries
            .extend(items.map(|(position, (item, _))| (self.sealed.key(position), Some(item))));
        let count = newest.len().try_into().unwrap_or(u8::MAX);
        self.sealed.head = LogHead {
            id: before.id,
            first,
            end,
            newest: count,
            is_moving: open.is_moving,
            stranded,
        };
        self.newest = newest.into_iter().rev().collect();
        self.is_stored = true;
    }
}

impl Participant for Logs {
    fn load(bird: &mut Committed) -> Self {
        let items = take(&mut bird.items);
        let part = |log: Log| {
            let keys = log.keys(log.head.last(log.head.newest.into()));
            let own = items.iter().filter(|(key, _)| keys.contains(key));
            let newest = own.map(|(_, value)| value.clone()).collect();
            LogPart { newest, is_stored: true, ..LogPart::new(log) }
        };
        Self(bird.record.stored_logs().map(part).collect())
    }

    fn has_changes(&self) -> bool {
        self.0.iter().any(|log| log.open.as_ref().is_some_and(|open| !open.is_last))
    }

    fn prepare(&mut self, turn: Turn<'_>) -> Result<(), Unsealed> {
        if !self.has_changes() || turn.deletes {
            return Ok(());
        }
        self.check().map_err(|why| {
            Unsealed::Unstorable(format!(
                "the bird's log can't be stored, and {UNDONE}, because {why}"
            ))
        })
    }

    fn seal(&mut self, turn: Turn<'_>, changes: &mut Changes) {
        for log in self.0.iter_mut().filter(|log| log.open.is_some()) {
            if turn.deletes {
                log.open.iter_mut().for_each(|open| open.is_last = true)
            } else {
                log.seal(changes)
            }
        }
    }

    fn discard(&mut self) -> Result<(), String> {
        if !planted(Bug::KeptItems) {
            self.0.iter_mut().for_each(|log| log.open = None);
        }
        Ok(())
    }

    fn record(&self, record: &mut Record) {
        let stored = self.0.iter().filter(|log| log.is_stored);
        record.logs =
            stored.map(|log| (log.sealed.name().into(), log.sealed.head.clone())).collect();
    }

    fn close(&mut self, _: &Gate) {
        self.0.iter_mut().for_each(|log| log.open = None);
    }
}
