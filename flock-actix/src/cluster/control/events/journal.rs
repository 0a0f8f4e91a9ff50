//! A numbered log of this nest's recent events, which the live page displays.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use flock_proto::{BirdName, Event, Time};
use serde::{Deserialize, Serialize};
use tracing::Level;

use super::log::level;
use crate::base::collections::sort_by_key;
use crate::base::documents::birds::Line;
use crate::base::runtime::lock;

/// How many entries each queue keeps.
const KEPT: usize = 2048;

/// The maximum number of entries that one read returns from each queue.
const PER_READ: usize = 512;

/// After each read of the journal, assume for this many seconds that somebody is watching the live
/// page.
const WATCHED_FOR: u8 = 5;

#[derive(Debug, Default)]
pub(crate) struct Journal {
    queues: Mutex<Queues>,
    watched_for: AtomicU8,
}

/// One queue per level of importance, so that a burst of bird moves or crashes can't evict a rare
/// event such as a nest's death.
#[derive(Debug, Default)]
struct Queues {
    routine: VecDeque<JournalEntry>,
    bird_problems: VecDeque<JournalEntry>,
    notable: VecDeque<JournalEntry>,
    last: u64,
}

#[derive(Clone, Debug)]
struct JournalEntry {
    number: u64,
    time: Time,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    Event(Event),
    /// An action that an operator performed through the HTTP API.
    Action(String),
}

/// The entries after a sequence number.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Excerpt {
    pub(crate) lines: Vec<Line>,
    /// How many entries the reader missed because they were evicted or didn't fit in this excerpt.
    pub(crate) dropped: u64,
    /// The latest sequence number. Pass it as `after` to the next read.
    pub(crate) last: u64,
}

impl Journal {
    pub(super) fn add_events(&self, now: Time, events: &[Event]) {
        for event in events {
            let is_routine = level(event) == Level::DEBUG || matches!(event, Event::Merged(_));
            self.add(now, Content::Event(event.clone()), is_routine);
        }
    }

    pub(crate) fn add_action(&self, now: Time, text: String) {
        self.add(now, Content::Action(text), false);
    }

    fn add(&self, time: Time, content: Content, is_routine: bool) {
        let queues = &mut *lock(&self.queues);
        queues.last += 1;
        let entry = JournalEntry { number: queues.last, time, content };
        let queue = match entry.bird() {
            Some(_) if is_routine => &mut queues.routine,
            Some(_) => &mut queues.bird_problems,
            None => &mut queues.notable,
        };
        if queue.len() == KEPT {
            queue.pop_front();
        }
        queue.push_back(entry);
    }

    pub(super) fn is_watched(&self) -> bool {
        self.watched_for.load(Relaxed) > 0
    }

    pub(super) fn on_second(&self) {
        let _ = self.watched_for.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
    }

    /// Returns the entries after the sequence number `after`. With `only_local`, omits flock-wide
    /// events such as `NestUp`, which appear in every nest's journal.
    pub(crate) fn read(&self, after: u64, only_local: bool) -> Excerpt {
        self.watched_for.store(WATCHED_FOR, Relaxed);
        let (entries, last) = self.latest(PER_READ, |entry| entry.number > after);
        let dropped = last.saturating_sub(after).saturating_sub(entries.len() as u64);
        let shown = entries.iter().filter(|entry| !(only_local && entry.is_flock_wide()));
        Excerpt { lines: shown.map(JournalEntry::line).collect(), dropped, last }
    }

    /// Returns the last events of one bird. `only_local` has the same meaning as for `read`.
    pub(crate) fn about(&self, bird: &BirdName, only_local: bool) -> Vec<Line> {
        let wanted = |entry: &JournalEntry| {
            entry.bird() == Some(bird) && !(only_local && entry.is_flock_wide())
        };
        self.latest(20, wanted).0.iter().map(JournalEntry::line).collect()
    }

    fn latest(
        &self,
        limit: usize,
        wanted: impl Fn(&JournalEntry) -> bool,
    ) -> (Vec<JournalEntry>, u64) {
        let (queues, mut entries) = (lock(&self.queues), Vec::new());
        for queue in [&queues.routine, &queues.bird_problems, &queues.notable] {
            entries.extend(queue.iter().rev().filter(|entry| wanted(entry)).take(limit).cloned());
        }
        sort_by_key(&mut entries, |entry| entry.number);
        (entries, queues.last)
    }
}

impl JournalEntry {
    fn line(&self) -> Line {
        let (kind, level, text) = match &self.content {
            Content::Action(text) => ("Action".to_owned(), Level::INFO, text.clone()),
            Content::Event(event) => {
                let variant =
                    format!("{event:?}").chars().take_while(char::is_ascii_alphabetic).collect();
                (variant, level(event), event.to_string())
            }
        };
        let (time_ms, level) = (self.time.as_micros() / 1000, level.as_str().to_lowercase());
        Line { time_ms, kind, level, bird: self.bird().cloned(), text }
    }

    const fn bird(&self) -> Option<&BirdName> {
        let Content::Event(event) = &self.content else { return None };
        match event {
            Event::Started(bird)
            | Event::Ended(bird, _)
            | Event::Revived(bird)
            | Event::Merged(bird)
            | Event::NotSaved { bird, .. }
            | Event::EndedUnsaved { bird, .. }
            | Event::MoveWaits { bird, .. }
            | Event::CallsInterrupted { bird, .. }
            | Event::ReminderNotHeard(bird)
            | Event::ReminderFailed { bird, .. }
            | Event::HandlerAtRisk { bird, .. }
            | Event::ReminderCutOff { bird, .. }
            | Event::JobFailed { bird, .. }
            | Event::JobGaveUp { bird, .. }
            | Event::JobLeft { bird, .. }
            | Event::StoreWentBack { bird }
            | Event::NearLimit { bird, .. }
            | Event::Superseded(bird)
            | Event::NotWoken { bird, .. }
            | Event::Undelivered { bird, .. }
            | Event::NoEligibleNest(bird)
            | Event::NotHatched { bird, .. }
            | Event::Hatching { bird, .. }
            | Event::Moved { bird, .. }
            | Event::Crashed { bird, .. }
            | Event::HatchesFail { bird, .. }
            | Event::Grounded { bird, .. }
            | Event::Conflict { bird, .. }
            | Event::StateLost { bird, .. }
            | Event::NotCheckpointed { bird, .. } => Some(bird),
            _ => None,
        }
    }

    const fn is_flock_wide(&self) -> bool {
        let Content::Event(event) = &self.content else { return false };
        matches!(
            event,
            Event::NestSeen(_)
                | Event::NestUp(_)
                | Event::NestLeaving(_)
                | Event::NestLeft(_)
                | Event::NestDown(_)
                | Event::ShareChanged { .. }
                | Event::Started(_)
                | Event::Ended(..)
                | Event::Grounded { .. }
                | Event::Revived(_)
                | Event::Conflict { .. }
        )
    }
}
