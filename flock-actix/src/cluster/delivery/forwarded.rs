//! Tracks the calls that go through a third nest, so that their callers learn if the next nest dies.
//!
//! The frame `Passed` tells the caller's nest where a call went, so the third nest may leave. If it
//! leaves and that frame is lost, the call ends as `OutcomeUnknown` after 5 s.

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{CallHead, CallId, DataFrame, NestId, ReplyHead, Time};

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::transport::interface::{DataLink, LinkId};

/// A special destination in a forwarding report. A report with this destination says that a link
/// has ended, so the outcome of the forwarded call is unknown.
const NOBODY: NestId = NestId(0);

/// Maximum number of forwarded calls that are remembered per link. Beyond that, the oldest call is
/// forgotten, because it has probably been answered.
const KEPT: usize = 16_384;

/// How long to wait for a departed nest to report where it forwarded our calls. That nest runs for
/// one more second after leaving.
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

impl DataPlane {
    /// Records that this nest forwarded another nest's call, and reports the new destination to the
    /// caller's nest. The call came in over `back` and went out over `link`.
    ///
    /// Until now, the caller's nest would fail the call if its link to this nest ended. After the
    /// report, it watches its link to the new destination instead. So the call survives if this
    /// nest leaves.
    pub(super) fn record_forward(
        &self,
        link: LinkId,
        back: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
    ) {
        let (now, dest, id, code) = (self.now(), head.origin, head.id, head.hop);
        let report = ReplyHead { hop: 0, code, hlc: self.hlc(), id, dest };
        self.forwarded.add(link, report, now, now + head.remaining);
        // Without this report, the caller's nest keeps watching its link to this nest.
        let _ = self.append_toward(back, 0, dest, &DataFrame::Passed(report, head.dest));
    }

    /// Handles the report that a call of this nest was forwarded to the nest `to`.
    pub(super) fn on_passed(&self, head: &ReplyHead, to: NestId) {
        if !self.members.is_me(head.dest) {
            return;
        }
        if to == NOBODY {
            return self.pending.lost(head.id, head.code);
        }
        self.pending.forwarded(
            head.id,
            head.code,
            self.links_to(to, None).last().map(|link| link.id()),
        );
    }

    /// For each call forwarded over the ended `link`, tells the caller's nest that the outcome is
    /// unknown. Skips the calls in `unsent`.
    pub(super) fn report_lost_calls(&self, link: LinkId, unsent: &[(NestId, CallId)]) {
        if self.is_closed() {
            // This nest has closed the link to shut down. The forwarded calls will still be answered.
            return;
        }
        let now = self.now();
        let unsent: HashSet<_> = unsent.iter().collect();
        for (deadline, report) in self.forwarded.take(link) {
            if deadline >= now && !unsent.contains(&(report.dest, report.id)) {
                let _ =
                    self.append_toward(None, 0, report.dest, &DataFrame::Passed(report, NOBODY));
            }
        }
    }
}
