//! Tracks the calls that go through a third nest, so that their callers learn of a broken link.
//!
//! The frame `Passed` tells the caller's nest where a call went, so the third nest may leave. If it
//! leaves and that frame is lost, the call ends as `OutcomeUnknown` after 5 s.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use flock_proto::{ReplyHead, Time};

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::cluster::transport::interface::LinkId;

/// Maximum number of forwarded calls that are remembered per link. Beyond that, the oldest call is
/// forgotten, because it has probably been answered.
const KEPT: usize = 16_384;

/// How long to wait for a departed nest to report where it forwarded our calls. That nest runs for
/// one more second after leaving, and its reports may be relayed by other nests.
const REPORT_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Forwarded {
    /// The calls that this nest forwarded, grouped by outgoing link. Each item holds a call's deadline
    /// and a report header. If the link breaks, the header is used to notify the caller's nest. Some of
    /// these calls may already be answered, because replies can bypass this nest.
    calls: Mutex<SortedMap<LinkId, Calls>>,
    /// Links to peers that have left the flock, each with a deadline. Our calls over such a link
    /// don't fail when it closes, because the peer may have forwarded them. The peer has until the
    /// deadline to report where each call went. After that, the unreported calls fail.
    of_departed_peers: Mutex<Vec<(LinkId, Time)>>,
}

type Calls = VecDeque<(Time, ReplyHead)>;

impl Forwarded {
    pub(super) fn add(&self, link: LinkId, report: ReplyHead, now: Time, deadline: Time) {
        let mut links = lock(&self.calls);
        let calls = links.entry(link).or_default();
        while calls.front().is_some_and(|(deadline, _)| *deadline < now) || calls.len() >= KEPT {
            calls.pop_front();
        }
        calls.push_back((deadline, report));
    }

    pub(super) fn take(&self, link: LinkId) -> Calls {
        lock(&self.calls).remove(&link).unwrap_or_default()
    }

    pub(super) fn note_peer_left(&self, link: LinkId, now: Time) {
        lock(&self.of_departed_peers).push((link, now + REPORT_WITHIN));
    }

    pub(super) fn has_peer_left(&self, link: LinkId) -> bool {
        lock(&self.of_departed_peers).iter().any(|(known, _)| *known == link)
    }

    /// The links whose peers have left, and whose deadline for reports has passed.
    pub(super) fn take_overdue(&self, now: Time) -> Vec<LinkId> {
        lock(&self.of_departed_peers)
            .extract_if(.., |(_, by)| *by <= now)
            .map(|(link, _)| link)
            .collect()
    }
}
