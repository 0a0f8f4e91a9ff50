//! Keep-alive frames for idle data links. An acknowledgement serves as one.
//!
//! A firewall or NAT may forget an idle connection and then drop its packets, while both ends still
//! consider it open. Keep-alive frames usually prevent this. They also detect a forgotten
//! connection: the frames stay unacknowledged, so the operating system reports an error
//! (`TCP_USER_TIMEOUT`, set in `Links::run`).
//!
//! The peer process doesn't have to answer the frames. A bird may be blocking the thread that reads
//! the link, but the link is still healthy and its calls will be answered later.
//!
//! Control links don't need keep-alive frames: the protocol core sends heartbeats over them, and
//! closes a link if none arrive.

use std::time::Duration;

use crate::base::runtime::lock;

use crate::cluster::transport::hello::LinkKind;

use crate::cluster::transport::links::Links;

/// Interval between checks. Each check covers only some of the links, so that thousands of frames
/// aren't sent at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Links {
    /// Sends keep-alive frames over idle data links until the links are closed.
    pub(crate) fn keep_alive(&self) {
        let Some(links) = self.this.upgrade() else { return };
        self.spawn(async move {
            for tick in 0..u64::MAX {
                tokio::time::sleep(CHECK_INTERVAL).await;
                links.probe_idle(tick);
                links.end_abandoned();
            }
        });
    }

    /// Sends keep-alive frames over idle data links. The links are checked round-robin, and `tick` selects which
    /// ones are due. A link is idle if it has received nothing for [`CHECK_INTERVAL`].
    fn probe_idle(&self, tick: u64) {
        let period = self.config.keep_alive.as_secs().max(1);
        let (outgoing, now) = (self.outgoing.load(), self.now());
        let open = lock(&self.open);
        let due = open.others.iter().chain(outgoing.all()).filter(|link| {
            let is_due = link.id.0 % period == tick % period;
            is_due
                && link.kind == LinkKind::Data
                && link.buffer.is_connected()
                && now.since(link.received_at()) >= CHECK_INTERVAL
        });
        let due: Vec<_> = due.cloned().collect();
        drop(open);
        due.iter().for_each(|link| link.send_ack());
    }
}
