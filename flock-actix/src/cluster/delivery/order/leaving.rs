//! Keeps a leaving nest in its flock until no message depends on it.
//!
//! Its peers must have switched to their new ways, its mailboxes must have followed their birds, and the peers must have
//! read all that it has sent. As long as it is a member, it also learns if a peer dies that it waits for.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, NestState};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdPhase, State};
use crate::cluster::delivery::order::LOOK_AGAIN;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::{SENDS_NO_MORE, answer};

const STEP_WITHIN: Duration = Duration::from_secs(5);

impl DataPlane {
    /// Resolves when this nest has nothing left to pass on, and will get nothing more. The leave's time limit ends it.
    pub(crate) async fn hand_over_messages(self: &Arc<Self>) {
        let mut quiet: Vec<NestId> = Vec::new();
        loop {
            sleep(LOOK_AGAIN).await;
            let view = self.view();
            if view.my_state() != Some(NestState::Leaving)
                || self.paced(|| self.holds_birds_or_messages()).await
            {
                continue;
            }
            let peers = || view.members().iter().filter(|member| member.id != view.me());
            let senders = peers()
                .filter(|peer| peer.state != NestState::Joining && !quiet.contains(&peer.id));
            let answers = join_all(senders.map(|peer| async {
                (
                    peer.id,
                    self.call_service(peer.id, SENDS_NO_MORE, &[], STEP_WITHIN).await == Ok(true),
                )
            }))
            .await;
            quiet.extend(answers.iter().filter(|(_, is_quiet)| *is_quiet).map(|(nest, _)| *nest));
            let links = || peers().flat_map(|peer| self.links_to(peer.id, None)).collect();
            let is_done = answers.iter().all(|(_, is_quiet)| *is_quiet)
                && !self.holds_birds_or_messages()
                && self.confirm(links(), STEP_WITHIN).await;
            if is_done && self.recipients.peers.flush_within(self, STEP_WITHIN).await {
                return;
            }
        }
    }

    fn holds_birds_or_messages(&self) -> bool {
        let holds = |state: &mut State| {
            state.instance.is_some()
                || state.phase == BirdPhase::Departed
                || !state.inbox.is_empty()
        };
        self.table.any(holds) || !self.queues.is_empty()
    }

    /// Tells a leaving nest whether it has had this nest's last message to a bird. The leaving nest asks only when
    /// its birds have gone, so an entry that still forwards there is out of date. If there is any, this nest ends the
    /// forwarding, answers no, and is asked again.
    pub(crate) fn on_leaver_asking(self: &Arc<Self>, reply: ReplyTo) {
        let plane = self.clone();
        self.spawn(async move {
            let leaver = reply.origin;
            let state = plane.routes.load().view.member(leaver).map(|member| member.state);
            let is_quiet = state == Some(NestState::Leaving)
                && !plane.queues.is_switching_from(leaver)
                && plane.paced(|| plane.stop_forwarding_to(leaver)).await == 0
                && plane.confirm_links(leaver, STEP_WITHIN).await;
            answer(reply, &is_quiet);
        });
    }

    /// Closes the gates of the entries that forward to `nest`, and returns their number.
    fn stop_forwarding_to(&self, nest: NestId) -> usize {
        let mut entries = self.inactive_entries.entries();
        entries.retain(|entry| matches!(entry.phase(), BirdPhase::Moved(to) if to.0 == nest));
        entries.iter().for_each(|entry| entry.close_gate(None));
        entries.len()
    }
}
