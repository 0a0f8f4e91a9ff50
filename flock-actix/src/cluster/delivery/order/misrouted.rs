//! Passes on the messages that have reached a nest which doesn't own their bird's name.
//!
//! The nest can't tell whether its view or their sender's is the older. If it passed on each message at once, and its view
//! then changed, the rest would take another way and could overtake the first. So the messages wait until the nests from
//! which they came have the same view, and have delivered all that they had sent. They then all go to one nest.

use std::sync::Arc;

use flock_proto::{MessageId, NestId, View};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::order::rounds::RoundsByNest;
use crate::cluster::delivery::order::{ASK_AGAIN, PATIENCE};
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::answer;

/// A call to a nest's service. The answer is the fingerprint of its view, once the caller has read all that the nest has
/// routed by earlier views.
pub(crate) const VIEW: MessageId = MessageId::of("flock.view");

/// For each nest that is being asked, the fingerprint that it has agreed on.
pub(crate) type Agreements = RoundsByNest<Option<u64>>;

impl DataPlane {
    /// Returns this nest's view as soon as these nests have the same, or are no members.
    pub(super) async fn view_shared_with(self: &Arc<Self>, nests: &[NestId]) -> Arc<View> {
        let agree = async {
            loop {
                let view = self.view();
                let agree = |nest: &NestId| self.agreements.join(*nest, self.agree_with(*nest));
                let agreed = join_all(nests.iter().map(agree));
                if agreed.await.into_iter().flatten().all(|agreed| agreed == view.fingerprint().0) {
                    return view;
                }
            }
        };
        timeout(PATIENCE, agree).await.unwrap_or_else(|_| self.view())
    }

    /// Returns the common fingerprint, or `None` if the nest is no member.
    async fn agree_with(self: &Arc<Self>, nest: NestId) -> Option<u64> {
        while !self.is_closed() && self.is_other_member(nest) {
            let theirs = self
                .while_member(nest, self.call_service::<Option<u64>>(nest, VIEW, &[], PATIENCE))
                .await?;
            let ours = Some(self.view().fingerprint().0);
            if theirs == Ok(ours) {
                return ours;
            }
            sleep(ASK_AGAIN).await;
        }
        None
    }

    pub(crate) fn on_view_asked(self: &Arc<Self>, reply: ReplyTo) {
        let plane = self.clone();
        self.spawn(async move {
            let (asker, fingerprint) = (reply.origin, plane.routes.load().view.fingerprint().0);
            let has_all =
                !plane.queues.is_passing_to(asker) && plane.confirm_links(asker, PATIENCE).await;
            answer(reply, &has_all.then_some(fingerprint));
        });
    }
}
