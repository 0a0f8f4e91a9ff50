//! Forwards calls from one peer to another, and keeps track of these calls. If the outgoing link
//! breaks, this nest tells the caller's nest that the outcome is unknown. The call then fails
//! promptly instead of timing out.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use flock_proto::wire::TraceContext;
use flock_proto::{CallHead, CallId, CallKind, DataFrame, NestId, ReplyHead, Step, Time, pass_on};

use crate::delivery::DataPlane;
use crate::runtime::lock;
use crate::transport::interface::{DataLink, LinkError, LinkId};

/// Maximum number of forwarded calls that are remembered per link. Beyond that, the oldest call is
/// forgotten, because it has probably been answered.
const KEPT: usize = 16_384;

/// How long to wait for a departed nest to report where it forwarded our calls. That nest runs for
/// one more second after leaving, and its reports may be relayed by other nests.
pub(super) const REPORT_WITHIN: Duration = Duration::from_secs(5);

/// A special destination in a forwarding report. A report with this destination says that a link
/// broke, so the outcome of the forwarded call is unknown.
const NOBODY: NestId = NestId(0);

/// The calls that this nest forwarded, grouped by outgoing link. Each item holds a call's deadline
/// and a report header. If the link breaks, the header is used to notify the caller's nest. Some of
/// these calls may already be answered, because replies can bypass this nest.
pub(super) type Forwarded = BTreeMap<LinkId, VecDeque<(Time, ReplyHead)>>;

impl DataPlane {
    /// Forwards a call frame that is addressed to another nest.
    pub(super) fn relay_call(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
        context: Option<&TraceContext>,
    ) {
        if let Step::Forward { link: next, .. } = pass_on(&self.view.load(), head.dest, head.hop)
            && let Some(next) = self.link(next, None)
        {
            let onward = CallHead { hop: head.hop + 1, ..*head };
            let append = |head: &[u8], body: &[u8]| next.append_traced(context, 0, head, body);
            if DataFrame::Call(onward, body).write(append).is_ok() {
                if head.kind == CallKind::Call {
                    self.record_forward(next.id(), link, &onward);
                }
                return;
            }
        }
        if self.is_me(head.origin) {
            return self.on_undelivered(head, body);
        }
        let mine = CallHead { fingerprint: self.view.load().fingerprint(), ..*head };
        if !matches!(head.kind, CallKind::Retry { .. })
            && self.send_back(link, &mine, body).is_err()
            && let Some(envelope) = self.envelope(link, head, &[])
        {
            self.lose(envelope);
        }
    }

    /// Returns an undelivered call to the nest that made it, which chooses a new route.
    pub(super) fn send_back(
        &self,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
    ) -> Result<(), LinkError> {
        let back = CallHead {
            kind: CallKind::Retry { call: head.kind == CallKind::Call },
            redirected: true,
            // Reset the hop count. Otherwise this frame could exceed the hop limit on its way back
            // to the origin.
            hop: 0,
            dest: head.origin,
            ..*head
        };
        self.append_toward(link, 0, &DataFrame::Call(back, body))
    }

    /// Records that this nest forwarded another nest's call, and reports the new destination to the
    /// caller's nest. The call came in over `back` and went out over `link`.
    ///
    /// Until now, the caller's nest would fail the call if its link to this nest broke. After the
    /// report, it watches its link to the new destination instead. So the call survives if this
    /// nest leaves.
    pub(super) fn record_forward(
        &self,
        link: LinkId,
        back: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
    ) {
        let now = self.now();
        let (dest, id, code) = (head.origin, head.id, head.hop);
        let report = ReplyHead { redirected: false, hop: 0, code, hlc: self.hlc(), id, dest };
        let mut links = lock(&self.forwarded);
        let calls = links.entry(link).or_default();
        while calls.front().is_some_and(|(deadline, _)| *deadline < now) || calls.len() >= KEPT {
            calls.pop_front();
        }
        calls.push_back((now + head.remaining, report));
        drop(links);
        // Best effort. If this report is lost, the caller's nest keeps watching its link to this
        // nest. An unanswered call then fails when that link closes or the deadline passes.
        let _ = self.notify(back, &DataFrame::Passed(report, head.dest));
    }

    /// Handles the report that a call was forwarded to the nest `to`. If another nest made the
    /// call, passes the report on to that nest.
    pub(super) fn on_passed(&self, head: &ReplyHead, to: NestId) {
        if !self.is_me(head.dest) {
            let onward = ReplyHead { hop: head.hop.saturating_add(1), ..*head };
            let _ = self.append_toward(None, 0, &DataFrame::Passed(onward, to));
        } else if to == NOBODY {
            self.pending.lost(head.id, head.code);
        } else {
            // If a link to `to` exists, record it, so that the call fails if that link breaks.
            // Don't dial a new link: a failed dial would abort a call that may still succeed, for
            // example through a relay.
            let link = self.links.get().and_then(|links| links.dialled_to(to));
            self.pending.forwarded(head.id, head.code, link.map(|link| link.id()));
        }
    }

    /// For each call forwarded over the broken `link`, tells the caller's nest that the outcome is
    /// unknown. Skips the calls in `kept`, which were never sent.
    pub(super) fn report_lost_calls(&self, link: LinkId, kept: &[(NestId, CallId)]) {
        if self.is_closed() {
            // The link didn't break: this nest closed it to shut down. The forwarded calls will
            // still be answered.
            return;
        }
        let now = self.now();
        let forwarded = lock(&self.forwarded).remove(&link).unwrap_or_default();
        for (deadline, report) in forwarded {
            if deadline >= now && !kept.contains(&(report.dest, report.id)) {
                let _ = self.notify(None, &DataFrame::Passed(report, NOBODY));
            }
        }
    }
}
