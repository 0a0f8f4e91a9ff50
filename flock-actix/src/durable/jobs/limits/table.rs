//! What the granter knows about one type, and to whom it grants the next slot. It has no clock and no lock.

use std::collections::VecDeque;

use flock_proto::NestId;

use crate::collections::{SortedMap, SortedSet};
use crate::durable::jobs::limits::journal::Start;
use crate::durable::jobs::limits::limit::{Limits, is_fair};
use crate::durable::jobs::limits::past::{Epoch, Past};
use crate::durable::jobs::limits::tally::{Room, Tally, Times};
use crate::durable::jobs::limits::wire::{Answer, Report, Share};
use crate::durable::jobs::slots::rota::Key;
use crate::runtime::bugs::{Bug, planted};

/// The nests that can run jobs, as one nest sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members {
    pub(super) ids: Vec<NestId>,
    pub(super) hash: u64,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    members: Members,
    accounts: SortedMap<NestId, Account>,
    nest_turns: VecDeque<NestId>,
    limits: Limits,
    flock: Tally,
    keys: SortedMap<Key, Tally>,
    /// When the rate of each key that waits for it has room.
    timers: SortedSet<(i64, Key)>,
    /// The same for the flock's rate.
    flock_timer: Option<i64>,
    past: Past,
    /// 0 if the journal had all earlier starts.
    knows_since: i64,
}

/// What the granter knows about one nest.
#[derive(Debug, Default)]
struct Account {
    standing: Standing,
    /// The number of its last report. `None` before the first.
    number: Option<u64>,
    limits: Limits,
    at_once: usize,
    lacks_journal: bool,
    /// Includes the promised slots.
    taken: usize,
    entries: SortedMap<Key, Entry>,
    /// The keys that want a slot, unless their own limit holds them up.
    turns: VecDeque<Key>,
    /// The keys with slots that the nest gets in the next answer.
    promised: SortedSet<Key>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    /// The nest has yet to report about the present members.
    #[default]
    Awaited,
    Reported,
    /// The nest has no such type.
    Uninvolved,
    /// The nest may run the type without limits.
    Ignores,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Entry {
    share: Share,
    promised: u32,
    has_turn: bool,
}

impl Table {
    /// Forgets the slots of nests that are gone, and waits for new reports of all others. Returns whether
    /// the members have changed.
    pub(super) fn set_members(&mut self, members: &Members, now: i64) -> bool {
        if self.members == *members {
            return false;
        }
        let gone = self.accounts.keys().filter(|nest| !members.ids.contains(nest));
        for nest in gone.copied().collect::<Vec<_>>() {
            if !planted(Bug::LeakedSlots) {
                self.clear(nest, &SortedSet::new(), now);
            }
            self.accounts.remove(&nest);
        }
        for nest in &members.ids {
            let account = self.accounts.entry(*nest).or_default();
            if account.standing == Standing::Reported {
                account.standing = Standing::Awaited;
            }
        }
        self.nest_turns = members.ids.iter().copied().collect();
        self.members = members.clone();
        self.past.begin_epoch(Epoch { members: members.hash, since: now });
        true
    }

    pub(super) fn on_report(&mut self, report: &Report, now: i64) -> Answer {
        let nest = NestId(report.nest);
        let is_next = |account: &&mut Account| {
            account.number.map_or(report.has_all, |last| last < report.number)
        };
        let Some(account) = self.accounts.get_mut(&nest).filter(is_next) else {
            return Answer::NeedsAll;
        };
        let agrees = report.members == self.members.hash;
        account.standing = if agrees { Standing::Reported } else { Standing::Awaited };
        account.number = Some(report.number);
        account.limits = report.limits;
        account.at_once = report.at_once;
        account.lacks_journal = !report.has_journal;
        let limits = self
            .accounts
            .values()
            .map(|account| account.limits)
            .fold(Limits::NONE, Limits::stricter);
        if std::mem::replace(&mut self.limits, limits) != limits {
            self.keys
                .keys()
                .cloned()
                .collect::<Vec<_>>()
                .iter()
                .for_each(|key| self.give_turns(key));
        }
        if report.has_switched {
            self.past.doubt();
        }
        if report.has_all {
            self.clear(nest, &report.shares.iter().map(|(key, _)| &**key).collect(), now);
        }
        for (key, share) in &report.shares {
            self.set_share(nest, &key.as_str().into(), *share, now);
        }
        self.grant(now);
        Answer::Granted(self.hand_over(nest))
    }

    /// Notes what a nest has answered in place of a report.
    pub(super) fn excuse(&mut self, nest: NestId, standing: Standing) {
        self.accounts.get_mut(&nest).into_iter().for_each(|account| account.standing = standing);
    }

    /// Returns the epoch for which the journal must be read now, if it must. Each nest has written its
    /// starts before its report.
    pub(super) fn begin_reading(&mut self) -> Option<Epoch> {
        (self.lacks_past() && !self.lacks_reports()).then(|| self.past.begin_reading())?
    }

    /// Takes the starts in the journal, or `None` if it couldn't be read.
    pub(super) fn end_reading(&mut self, epoch: Epoch, starts: Option<&[Start]>, now: i64) {
        if !self.past.end_reading(epoch) {
            return;
        }
        let is_whole =
            starts.is_some() && !self.accounts.values().any(|account| account.lacks_journal);
        self.knows_since = if is_whole { 0 } else { now };
        let Some(starts) = starts.filter(|starts| !starts.is_empty()) else { return };
        self.flock.recall(starts.iter().map(|start| start.at.min(now)), epoch.since);
        self.past.keep_for_keys(starts, self.limits.key.rate, now);
        for (key, tally) in self.keys.iter_mut() {
            tally.recall(self.past.take_starts_of(key), epoch.since);
        }
    }

    const fn lacks_past(&self) -> bool {
        self.limits.has_rate() && !self.past.is_known()
    }

    fn lacks_reports(&self) -> bool {
        self.with(Standing::Awaited).next().is_some()
    }

    /// Promises all slots that are free.
    pub(super) fn grant(&mut self, now: i64) {
        self.knows_since = self.knows_since.min(now);
        while self.timers.first().is_some_and(|(time, _)| *time <= now) {
            self.timers.pop_first().into_iter().for_each(|(_, key)| self.give_turns(&key));
        }
        self.flock_timer = None;
        if (self.lacks_reports() || self.lacks_past()) && !planted(Bug::HastyGranter) {
            return;
        }
        let times = Times { now, knows_since: self.knows_since };
        let mut passed_over = 0;
        while passed_over < self.nest_turns.len() {
            match self.flock.room(self.limits.flock, times) {
                Room::Free => {}
                Room::Taken => return,
                Room::At(time) => return self.flock_timer = Some(time),
            }
            let has_promised = self.promise(self.nest_turns[0], times);
            passed_over = if has_promised { 0 } else { passed_over + 1 };
            self.nest_turns.rotate_left(1);
        }
    }

    /// The nests from which the granter needs a report: to learn their shares, or to answer with their slots.
    pub(super) fn to_nudge(&self) -> Vec<NestId> {
        let is_needed = |account: &Account| {
            account.standing == Standing::Awaited || !account.promised.is_empty()
        };
        self.accounts
            .iter()
            .filter(|(_, account)| is_needed(account))
            .map(|(nest, _)| *nest)
            .collect()
    }

    /// Whether a job may begin without a further change, once the messages under way have arrived.
    #[cfg(feature = "testing")]
    pub(super) fn is_on_the_way(&self) -> bool {
        let is_wanted = self
            .accounts
            .values()
            .any(|account| account.standing == Standing::Reported && !account.turns.is_empty());
        (is_wanted && (self.lacks_reports() || self.lacks_past()))
            || self.accounts.values().any(|account| !account.promised.is_empty())
    }

    pub(super) fn with(&self, standing: Standing) -> impl Iterator<Item = NestId> {
        self.accounts
            .iter()
            .filter(move |(_, account)| account.standing == standing)
            .map(|(nest, _)| *nest)
    }

    /// When a rate has room again for a job that waits.
    pub(super) fn next_time(&self) -> Option<i64> {
        let is_wanted = self.accounts.values().any(|account| !account.turns.is_empty());
        let own = self.timers.first().map(|(time, _)| *time);
        own.into_iter().chain(self.flock_timer.filter(|_| is_wanted)).min()
    }

    pub(super) fn forget_unused_keys(&mut self, now: i64) {
        self.past.forget_old_starts(now);
        let is_wanted =
            |key: &Key| self.accounts.values().any(|account| account.entries.contains_key(key));
        self.keys.retain(|key, tally| !tally.is_unused(self.limits.key, now) || is_wanted(key));
    }

    /// Promises this nest a slot for the next key that may have one. Returns whether there is such a key.
    fn promise(&mut self, nest: NestId, times: Times) -> bool {
        let Some(account) = self.accounts.get_mut(&nest) else { return false };
        for _ in 0..if account.taken < account.at_once { account.turns.len() } else { 0 } {
            let Some(key) = account.turns.pop_front() else { break };
            let Some(entry) = account.entries.get_mut(&key) else { continue };
            let tally = self.keys.entry(key.clone()).or_default();
            let is_wanted = entry.share.wanted > entry.promised;
            let room = if is_wanted { tally.room(self.limits.key, times) } else { Room::Taken };
            if room != Room::Free {
                entry.has_turn = false;
                if let Room::At(time) = room {
                    self.timers.insert((time, key));
                } else if *entry == Entry::default() {
                    account.entries.remove(&key);
                }
                continue;
            }
            account.turns.push_back(key.clone());
            let own = (entry.share.held + entry.promised) as usize;
            if is_fair(own, account.taken, account.at_once)
                && self
                    .limits
                    .flock
                    .at_once
                    .is_none_or(|all| is_fair(tally.held, self.flock.held, all))
            {
                entry.promised += 1;
                account.taken += 1;
                account.promised.insert(key);
                for tally in [tally, &mut self.flock] {
                    tally.held += 1;
                    tally.starting += 1;
                }
                return true;
            }
        }
        false
    }

    fn hand_over(&mut self, nest: NestId) -> Vec<String> {
        let mut keys = Vec::new();
        let Some(account) = self.accounts.get_mut(&nest) else { return keys };
        for key in std::mem::take(&mut account.promised) {
            let Some(Entry { share, promised, .. }) = account.entries.get_mut(&key) else {
                continue;
            };
            let count = std::mem::take(promised);
            share.held += count;
            share.starting += count;
            share.wanted -= count;
            keys.extend(std::iter::repeat_n(key.to_string(), count as usize));
        }
        keys
    }

    /// Frees the slots of a nest, except for these keys.
    fn clear(&mut self, nest: NestId, kept: &SortedSet<&str>, now: i64) {
        let keys = self.accounts.get(&nest).into_iter().flat_map(|account| account.entries.keys());
        let keys: Vec<_> = keys.filter(|key| !kept.contains(&***key)).cloned().collect();
        keys.iter().for_each(|key| self.set_share(nest, key, Share::default(), now));
    }

    fn set_share(&mut self, nest: NestId, key: &Key, share: Share, now: i64) {
        let Some(account) = self.accounts.get_mut(&nest) else { return };
        // No peer's numbers may overflow the sums.
        let [held, starting, wanted] =
            [share.held, share.starting, share.wanted].map(|count| count.min(1 << 24));
        let entry = account.entries.entry(key.clone()).or_default();
        let old = *entry;
        entry.share = Share { held, starting, wanted };
        entry.promised = old.promised.min(wanted);
        let [was_held, is_held] =
            [old, *entry].map(|entry| (entry.share.held + entry.promised) as usize);
        let [was_starting, is_starting] =
            [old, *entry].map(|entry| (entry.share.starting + entry.promised) as usize);
        if *entry == Entry::default() {
            account.entries.remove(key);
        }
        account.taken = account.taken + is_held - was_held;
        let recalled = || Tally::with_starts(self.past.take_starts_of(key));
        let own = self.keys.entry(key.clone()).or_insert_with(recalled);
        for (tally, limit) in [(own, self.limits.key), (&mut self.flock, self.limits.flock)] {
            tally.held = tally.held + is_held - was_held;
            tally.starting = tally.starting + is_starting - was_starting;
            tally.note_starts(old.share.starting.saturating_sub(starting) as usize, limit, now);
        }
        self.give_turns(key);
    }

    /// Call this when a key may have room again.
    fn give_turns(&mut self, key: &Key) {
        for account in self.accounts.values_mut() {
            let wants_turn =
                |entry: &&mut Entry| !entry.has_turn && entry.share.wanted > entry.promised;
            if let Some(entry) = account.entries.get_mut(key).filter(wants_turn) {
                entry.has_turn = true;
                account.turns.push_back(key.clone());
            }
        }
    }
}
