//! Counts an instance's calls in progress by their message, and by the round in which they began.
//!
//! Rounds matter only while the instance ends: each round waits for the calls of the round before.
//! See `supervision::drain`.

use std::cell::{Cell, RefCell};
use std::ops::Range;

use flock_proto::MessageId;
use smallvec::SmallVec;

use crate::base::collections::SortedMap;
use crate::cluster::delivery::call_info::HOLD;

#[derive(Default)]
pub(crate) struct OpenCalls {
    /// 0 until the instance begins to end.
    round: Cell<u8>,
    /// Groups are never removed, so their positions stay valid. A species has few messages.
    groups: RefCell<SmallVec<Group, 1>>,
}

struct Group {
    message: MessageId,
    round: u8,
    count: u32,
}

/// Stands for work that counts as a call, but has no message: a stored reminder or an idle save.
pub(crate) const NO_MESSAGE: MessageId = MessageId(0);

/// The group that counts a call.
#[derive(Clone, Copy)]
pub(crate) struct GroupId(usize);

impl OpenCalls {
    pub(crate) fn begin(&self, message: MessageId) -> GroupId {
        let round = self.round.get();
        let mut groups = self.groups.borrow_mut();
        let at = groups.iter().position(|group| (group.message, group.round) == (message, round));
        let at = at.unwrap_or_else(|| {
            groups.push(Group { message, round, count: 0 });
            groups.len() - 1
        });
        groups[at].count += 1;
        GroupId(at)
    }

    pub(crate) fn finish(&self, GroupId(at): GroupId) {
        self.groups.borrow_mut()[at].count -= 1;
    }

    pub(crate) fn count(&self) -> u32 {
        self.groups.borrow().iter().map(|group| group.count).sum()
    }

    pub(crate) fn next_round(&self) -> u8 {
        self.round.set(self.round.get() + 1);
        self.round.get()
    }

    pub(crate) fn any_from(&self, rounds: &Range<u8>) -> bool {
        self.groups.borrow().iter().any(|group| group.count > 0 && rounds.contains(&group.round))
    }

    /// Whether a call with this message is still open from an earlier round.
    pub(crate) fn is_slow(&self, message: MessageId) -> bool {
        let is_old = |group: &Group| group.count > 0 && group.round < self.round.get();
        self.groups.borrow().iter().any(|group| group.message == message && is_old(group))
    }

    /// Lists the open calls for the log, as in `2 × Poll, 1 × Export`.
    pub(crate) fn describe(&self, name: impl Fn(MessageId) -> Option<&'static str>) -> String {
        let mut counts = SortedMap::<_, u32>::new();
        for group in self.groups.borrow().iter().filter(|group| group.count > 0) {
            let own = if group.message == HOLD { "transaction" } else { "reminder or idle save" };
            let name = name(group.message).unwrap_or(own);
            *counts.entry(name).or_default() += group.count;
        }
        let counts = counts.iter().map(|(name, count)| format!("{count} × {name}"));
        counts.collect::<Vec<_>>().join(", ")
    }
}
