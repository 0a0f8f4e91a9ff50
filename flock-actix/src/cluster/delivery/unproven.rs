//! Sends back the calls of members that haven't yet proved that they share this nest's store.
//!
//! This nest opens no link to such a member. But a third nest that has a link to it could relay its calls.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use flock_proto::{CallHead, CallKind, DataFrame, NestId};

use crate::base::runtime::lock;
use crate::cluster::transport::interface::DataLink;

#[derive(Debug, Default)]
pub(crate) struct UnprovenMembers {
    /// Whether `members` has any. Each call checks this first, to avoid the lock.
    is_any: AtomicBool,
    members: Mutex<Vec<NestId>>,
}

impl UnprovenMembers {
    pub(crate) fn set(&self, members: Vec<NestId>) {
        self.is_any.store(!members.is_empty(), Ordering::Relaxed);
        *lock(&self.members) = members;
    }

    /// If an unproven member has made this call, sends it back over `link` and returns `true`. Its
    /// nest tries again until the deadline, by which the proof may have come.
    #[inline]
    pub(super) fn sends_back(&self, link: &dyn DataLink, head: &CallHead<'_>, body: &[u8]) -> bool {
        self.is_any.load(Ordering::Relaxed) && self.check(link, head, body)
    }

    #[cold]
    fn check(&self, link: &dyn DataLink, head: &CallHead<'_>, body: &[u8]) -> bool {
        if link.peer() == head.origin || !lock(&self.members).contains(&head.origin) {
            return false;
        }
        let kind = CallKind::Retry { call: head.kind == CallKind::Call };
        let back = CallHead { kind, redirected: true, hop: 0, dest: head.origin, ..*head };
        // If the link is full, the call times out.
        let _ = DataFrame::Call(back, body).write(|head, body| link.append(head, body));
        true
    }
}
