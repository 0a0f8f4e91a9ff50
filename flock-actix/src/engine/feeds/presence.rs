//! Who is present in a feed.
//!
//! Each follower that is present is one connection, and a name may have several. The list that followers are shown
//! lags behind the connections. So changes go out in batches, and a name that reconnects within a grace period
//! never leaves the list.
//!
//! - `hidden`: the names whose followers are being checked again.
//!
//! The publisher's list is the only one, so there is nothing to merge. Each nest gets all of it
//! when its subscription opens, and then only changes, however many followers it has. After a move,
//! the first returning follower takes its nest's list to the new publisher.

mod hidden;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::base::collections::SortedMap;
use crate::engine::feeds::presence::hidden::HiddenNames;
use crate::engine::feeds::record::{Change, Record, entry_weight};

/// The limit for the weight of all connections.
const MAX_WEIGHT: usize = 4 << 20;

/// How long a name stays after its last connection has ended. A browser reloads its page in less.
const LINGER: Duration = Duration::from_secs(1);

/// How long the names of followers that have lost their feed stay in the list. The time restarts whenever one of
/// these names returns.
const RETURN_WITHIN: Duration = Duration::from_secs(2);

/// Sorted by name, and then by age.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Connection {
    pub(super) name: Arc<str>,
    pub(super) since: u64,
    /// The follower's subscription and join id.
    pub(super) follower: (u64, u64),
}

/// Why a connection has ended.
#[derive(Clone, Copy)]
pub(super) enum LeaveReason {
    /// The follower or its nest has ended.
    Gone,
    /// The follower's nest will follow again.
    Returns,
}

/// How long the shown list keeps a name's old entry, although its connections have changed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Grace {
    Until(Time),
    /// Until `returns_until`: see [`RETURN_WITHIN`].
    WhileOthersReturn,
}

const NO_GRACE: Grace = Grace::Until(Time::from_micros(0));

#[derive(Default)]
pub(super) struct PresenceList {
    connections: SortedMap<Connection, Bytes>,
    connected_weight: usize,
    shown: SortedMap<Arc<str>, Bytes>,
    shown_weight: usize,
    /// The names for which `shown` may differ from `connections`, until the next flush after their grace period.
    pending: SortedMap<Arc<str>, Grace>,
    returns_until: Time,
    hidden: HiddenNames,
}

impl PresenceList {
    pub(super) fn has_room(&self, name: &str, value: &[u8]) -> bool {
        self.connected_weight + entry_weight(name, value) <= MAX_WEIGHT
            && (self.shown_weight <= MAX_WEIGHT || self.shown.contains_key(name))
    }

    pub(super) fn join(
        &mut self,
        connection: Connection,
        value: Bytes,
        is_return: bool,
        now: Time,
    ) {
        let is_first = self.newest(&connection.name).is_none();
        let is_hidden = self.hidden.contains(&connection.name);
        let grace = self.pending.entry(connection.name.clone()).or_insert(NO_GRACE);
        // A name's connections return in any order. So a return doesn't end the grace period, during which the
        // shown value stays the same.
        if !is_return {
            *grace = NO_GRACE;
        } else if is_first && (is_hidden || *grace == Grace::WhileOthersReturn) {
            self.returns_until = now + RETURN_WITHIN;
        }
        self.connected_weight += entry_weight(&connection.name, &value);
        self.connections.insert(connection, value);
    }

    pub(super) fn leave(&mut self, connection: &Connection, reason: LeaveReason, now: Time) {
        let Some(value) = self.connections.remove(connection) else { return };
        self.connected_weight -= entry_weight(&connection.name, &value);
        let is_last = self.newest(&connection.name).is_none();
        let grace = self.pending.entry(connection.name.clone()).or_insert(NO_GRACE);
        match reason {
            LeaveReason::Returns => {
                (*grace, self.returns_until) = (Grace::WhileOthersReturn, now + RETURN_WITHIN);
            }
            LeaveReason::Gone if is_last && *grace != Grace::WhileOthersReturn => {
                *grace = Grace::Until(now + LINGER);
            }
            LeaveReason::Gone => {}
        }
    }

    /// Takes all names off the shown list, until they join again. All connections must have left before.
    pub(super) fn hide_all(&mut self, now: Time) {
        self.hidden.add(std::mem::take(&mut self.shown), now);
        self.shown_weight = 0;
        self.pending.clear();
        self.returns_until = now + RETURN_WITHIN;
    }

    /// Ends the grace period of a name that waits for its followers to return. Without a connection, it leaves with
    /// the next batch.
    pub(super) fn stop_waiting_for(&mut self, name: &str) {
        if let Some(grace @ Grace::WhileOthersReturn) = self.pending.get_mut(name) {
            *grace = NO_GRACE;
        }
    }

    /// Shows those who were present in an earlier feed of the bird, until they have had time to
    /// return. Skips the entries that aren't `valid`. Returns the change, unless it is empty.
    pub(super) fn inherit(
        &mut self,
        list: &Record,
        valid: impl Fn(&str, &[u8]) -> bool,
        now: Time,
    ) -> Option<Change> {
        let mut change = Change::default();
        for (name, value) in list.joined() {
            let is_known = self.shown.contains_key(&**name) || self.pending.contains_key(&**name);
            let is_known = is_known || self.hidden.contains(name);
            if !is_known && self.shown_weight < MAX_WEIGHT && valid(name, value) {
                let name = Arc::from(&**name);
                self.show(&name, Some(value.clone()), &mut change);
                self.pending.insert(name, Grace::WhileOthersReturn);
                self.returns_until = now + RETURN_WITHIN;
            }
        }
        (!change.joined.is_empty()).then_some(change)
    }

    /// Updates the shown list for the names that are new, or whose grace period is over. Returns the change, unless
    /// it is empty.
    pub(super) fn flush(&mut self, now: Time) -> Option<Change> {
        let (shown, returns_until) = (&self.shown, self.returns_until);
        let due = self.pending.remove_if(|name, grace| {
            let until = if let Grace::Until(until) = *grace { until } else { returns_until };
            until <= now || !shown.contains_key(name)
        });
        let (due, mut change): (Vec<_>, _) = (due.collect(), Change::default());
        for (name, _) in due {
            self.show(&name, self.newest(&name).cloned(), &mut change);
        }
        (!change.joined.is_empty() || !change.left.is_empty()).then_some(change)
    }

    /// Returns what the bird is told after [`flush`](Self::flush) has returned `change`.
    pub(super) fn change_for_bird(&mut self, change: Option<&Change>, now: Time) -> Option<Change> {
        let filtered = self.hidden.filter_change(change, self.returns_until <= now, now);
        (!filtered.joined.is_empty() || !filtered.left.is_empty()).then_some(filtered)
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.pending.is_empty() && self.hidden.is_empty()
    }

    pub(super) fn is_connected(&self, name: &str) -> bool {
        self.newest(&name.into()).is_some()
    }

    /// Whether the name is shown, or only hidden by a recheck.
    pub(super) fn remembers(&self, name: &str) -> bool {
        self.shown.contains_key(name) || self.hidden.contains(name)
    }

    /// Everybody who is shown.
    pub(super) fn list(&self) -> Record {
        Record::list(
            self.shown.iter().map(|(name, value)| (name.to_string(), value.clone())).collect(),
        )
    }

    fn newest(&self, name: &Arc<str>) -> Option<&Bytes> {
        let last =
            Connection { name: name.clone(), since: u64::MAX, follower: (u64::MAX, u64::MAX) };
        let (connection, value) = self.connections.last_up_to(&last)?;
        (connection.name == *name).then_some(value)
    }

    fn show(&mut self, name: &Arc<str>, value: Option<Bytes>, change: &mut Change) {
        if self.shown.get(name) == value.as_ref() {
            return;
        }
        self.shown_weight -= self.shown.remove(name).map_or(0, |old| entry_weight(name, &old));
        match value {
            Some(value) => {
                self.shown_weight += entry_weight(name, &value);
                self.shown.insert(name.clone(), value.clone());
                change.joined.insert(name.to_string(), value);
            }
            None => _ = change.left.insert(name.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::feeds::presence::*;

    fn at(millis: u64) -> Time {
        Time::from_micros(1_000_000 + millis * 1000)
    }

    fn connection(name: &str, since: u64) -> Connection {
        Connection { name: name.into(), since, follower: (1, since) }
    }

    /// The change that is due, as in `+ada=red -bob`.
    fn flushed(presence: &mut PresenceList, millis: u64) -> String {
        let Change { joined, left } = presence.flush(at(millis)).unwrap_or_default();
        let joined = joined.iter().map(|(name, value)| format!("+{name}={}", value.escape_ascii()));
        joined.chain(left.iter().map(|name| format!("-{name}"))).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_name_that_comes_back_within_a_second_never_leaves() {
        let mut presence = PresenceList::default();
        presence.join(connection("ada", 1), "red".into(), false, at(0));
        assert_eq!(flushed(&mut presence, 0), "+ada=red");
        presence.leave(&connection("ada", 1), LeaveReason::Gone, at(0));
        assert_eq!(flushed(&mut presence, 999), "");
        presence.join(connection("ada", 2), "red".into(), false, at(999));
        assert_eq!(flushed(&mut presence, 5000), "");
        presence.leave(&connection("ada", 2), LeaveReason::Gone, at(5000));
        assert_eq!(flushed(&mut presence, 6000), "-ada");
        assert!(presence.is_flushed() && presence.connected_weight + presence.shown_weight == 0);
    }

    #[test]
    fn inherited_names_keep_their_values_and_wait_while_others_return() {
        let (mut presence, names) = (PresenceList::default(), ["ada", "bob", "cy"]);
        let list = Record::list(SortedMap::from_iter(
            names.map(|name| (name.to_owned(), Bytes::from("new"))),
        ));
        assert_eq!(
            presence.inherit(&list, |_, _| true, at(0)).map(|change| change.joined.len()),
            Some(3)
        );
        presence.join(connection("ada", 1), "old".into(), true, at(1500));
        assert_eq!(flushed(&mut presence, 3000), "");
        presence.join(connection("ada", 2), "new".into(), true, at(3000));
        presence.join(connection("bob", 3), "new".into(), true, at(3000));
        assert_eq!(flushed(&mut presence, 4999), "");
        assert_eq!(flushed(&mut presence, 5000), "-cy");
    }
}
