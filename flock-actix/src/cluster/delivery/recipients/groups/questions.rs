//! Asks nests about a group, and answers them.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestName;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients;
use crate::cluster::delivery::recipients::endpoints::Caller;
use crate::cluster::delivery::recipients::groups::wire::GroupQuestion;
use crate::cluster::delivery::recipients::wire::{Id, Outcome, Question, encode};

/// How often a wait looks whether a nest is still a member.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// A question that is on its way to a nest.
pub(crate) struct Asked {
    nest: NestName,
    answer: oneshot::Receiver<Outcome>,
}

impl Asked {
    pub(crate) fn new(plane: &Arc<DataPlane>, nest: &NestName, question: GroupQuestion) -> Self {
        let (caller, answer) = oneshot::channel();
        recipients::call(plane, nest, Question::Group(question), Box::new(caller));
        Self { nest: nest.clone(), answer }
    }

    pub(super) fn all(plane: &Arc<DataPlane>, question: &GroupQuestion) -> Vec<Self> {
        all_nests(plane).iter().map(|nest| Self::new(plane, nest, question.clone())).collect()
    }

    /// `None` if the nest goes away before it answers.
    pub(crate) async fn answer(mut self, plane: &DataPlane, until: Instant) -> Option<Outcome> {
        loop {
            match timeout_at(until.min(Instant::now() + LOOK_AGAIN), &mut self.answer).await {
                Ok(outcome) => return outcome.ok(),
                Err(_) if !all_nests(plane).contains(&self.nest) => return None,
                Err(_) if Instant::now() >= until => return Some(Err(CallError::TimedOut.into())),
                Err(_) => {}
            }
        }
    }
}

/// All nests, sorted by name. The view lacks this nest while it rejoins.
pub(crate) fn all_nests(plane: &DataPlane) -> Vec<NestName> {
    let view = plane.view();
    let members = view.members().iter().map(|member| &member.name);
    let mut nests: Vec<_> = members.chain([&plane.name]).cloned().collect();
    nests.sort_unstable();
    nests.dedup();
    nests
}

pub(crate) fn answer(plane: &Arc<DataPlane>, question: GroupQuestion, caller: Box<dyn Caller>) {
    let recipients = &plane.recipients;
    match question {
        GroupQuestion::Members(group, message_type) => {
            let is_leaving = caller.is_remote() && recipients.member_calls.is_draining();
            let message_type =
                recipients.message_types.renamed(plane, &message_type).unwrap_or(message_type);
            let list = recipients.memberships.list(&group, &message_type, is_leaving);
            caller.finish(plane, Ok(encode(&list)));
        }
        GroupQuestion::TakeOver(successor) => {
            if let Some(caller) = recipients.memberships.add_successor(&successor, caller) {
                caller.finish(plane, Ok(encode(&Vec::<Id>::new())));
            }
        }
        GroupQuestion::Flush(membership) => {
            recipients.broadcast_order.flush();
            caller.finish(plane, Ok(encode(&recipients.memberships.has_rival(&membership))));
        }
    }
}
