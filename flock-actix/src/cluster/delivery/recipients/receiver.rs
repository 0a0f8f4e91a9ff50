//! Handles the batches of other nests, and this nest's own messages to its members of groups.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{NestId, NestName, Time};

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::base::runtime::{inline, lock};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::endpoints::{Caller, Destination, PendingAnswer, Terms};
use crate::cluster::delivery::recipients::groups::member_calls::OpenCall;
use crate::cluster::delivery::recipients::groups::{broadcasts, questions};
use crate::cluster::delivery::recipients::wire::{
    self, Ack, Failure, Head, Id, Item, Outcome, Question, Target,
};
use crate::cluster::delivery::recipients::{GIVE_UP_AFTER, lose_cast};

/// Far more processes than can send within the time for which they are remembered.
pub(super) const MAX_SENDERS: usize = 16_384;

/// The last batch of each process. It is remembered for twice as long as its sender may repeat it.
#[derive(Default)]
pub(super) struct HandledBatches(Mutex<SortedMap<NestId, Handled>>);

struct Handled {
    batch: Id,
    /// The queue that has taken its answers.
    queue: Id,
    at: Time,
}

impl HandledBatches {
    /// Notes a batch. If it is a repeat, returns the queue that has taken its answers.
    fn note(&self, new: Handled) -> Result<Option<Id>, CallError> {
        let mut handled = lock(&self.0);
        match handled.get(&new.batch.0) {
            Some(last) if last.batch >= new.batch => return Ok(Some(last.queue)),
            None if handled.len() >= MAX_SENDERS => return Err(CallError::Overloaded),
            _ => handled.insert(new.batch.0, new),
        };
        Ok(None)
    }

    pub(super) fn sweep(&self, now: Time) {
        lock(&self.0).retain(|_, last| now < last.at + 2 * GIVE_UP_AFTER);
    }
}

/// Handles a batch that was sent `age` ago. Returns the encoded [`Ack`].
pub(crate) fn on_batch(
    plane: &Arc<DataPlane>,
    body: &[u8],
    age: Duration,
) -> Result<Bytes, CallError> {
    let Some((Head { from, to, batch, first_receiver }, items)) = wire::decode_batch(body) else {
        plane.losses.count_bad_frame();
        return Err(CallError::NotDecodable("a batch for recipients".into()));
    };
    if to != plane.name {
        // Two nests have had the same id for a moment. The sender repeats the batch.
        return Err(CallError::Interrupted);
    }
    let queue = plane.recipients.peers.with_new(plane, &from, |peer| {
        peer.note_process(batch);
        peer.id
    });
    let queue = queue.map_err(|_| CallError::Overloaded)?;
    let earlier = plane.recipients.handled.note(Handled { batch, queue, at: plane.now() })?;
    if earlier.is_none() {
        let is_first_receiver = plane.members.is_me(first_receiver);
        let on_item = if is_first_receiver { on_item } else { on_item_for_earlier_process };
        for mut item in items {
            if let Some(within) = item.within_mut() {
                *within = within.saturating_sub(age);
            }
            // A message's `drop` may panic. The panic hook has reported that.
            let _ = caught(|| on_item(plane, &from, item));
        }
    }
    Ok(wire::encode(&Ack(earlier.unwrap_or(queue))))
}

fn on_item(plane: &Arc<DataPlane>, from: &NestName, item: Item) {
    let recipients = &plane.recipients;
    match item {
        Item::Cast(to, message) => on_cast(plane, &to, &message),
        Item::Broadcast(broadcast) => broadcasts::receive(plane, &broadcast),
        Item::Calls(calls) => calls.into_single_calls().for_each(|call| on_item(plane, from, call)),
        Item::Call(call, question) => match recipients.member_calls.admit(&question, plane.now()) {
            Ok(open) => {
                let caller = RemoteCaller { nest: from.clone(), call, _open: open };
                on_call(plane, question, Box::new(caller));
            }
            Err(gone) => recipients.peers.send_if_known(from, Item::Answer(call, Err(gone))),
        },
        Item::Answer(call, outcome) => {
            if let Some(caller) = recipients.peers.take_call(from, call) {
                caller.finish(plane, outcome);
            }
        }
        Item::Watch(actor) => {
            if !recipients.registry.watch(actor, from) {
                recipients.peers.send_if_known(from, Item::Ended(actor));
            }
        }
        Item::Ended(actor) => recipients.registry.on_ended(from, actor),
    }
}

/// Handles an item that was first sent to an earlier process of this nest's name. That process may have handled it,
/// so a message for a group must reach no further member.
fn on_item_for_earlier_process(plane: &Arc<DataPlane>, from: &NestName, item: Item) {
    match item {
        Item::Broadcast(_) => {}
        Item::Calls(calls) => calls
            .into_single_calls()
            .for_each(|call| on_item_for_earlier_process(plane, from, call)),
        Item::Call(call, Question::Message(Target::Member(..), ..)) => {
            let unknown = Err(CallError::OutcomeUnknown.into());
            plane.recipients.peers.send_if_known(from, Item::Answer(call, unknown));
        }
        item => on_item(plane, from, item),
    }
}

/// As in actix, a message to an actor that has ended vanishes.
pub(super) fn on_cast(plane: &Arc<DataPlane>, to: &Target, message: &[u8]) {
    if let Some(actor) = find(plane, to) {
        deliver_cast(plane, &*actor, message);
    }
}

pub(super) fn deliver_cast(plane: &Arc<DataPlane>, actor: &dyn Destination, message: &[u8]) {
    match actor.cast(plane, message) {
        Ok(()) => {}
        Err(CallError::Overloaded) => lose_cast(plane, &"its actor is too far behind"),
        Err(error) => lose_cast(plane, &error),
    }
}

pub(super) fn on_call(plane: &Arc<DataPlane>, question: Question, caller: Box<dyn Caller>) {
    let (to, message, terms) = match question {
        Question::Message(to, message, terms) => (to, message, terms),
        Question::Group(question) => return questions::answer(plane, question, caller),
    };
    if terms == Terms::Within(Duration::ZERO) {
        return caller.finish(plane, Err(CallError::TimedOut.into()));
    }
    let Some(actor) = find(plane, &to) else { return caller.finish(plane, Err(Failure::Gone)) };
    let home = plane.clone();
    match caught(|| actor.call(plane, &message, terms)).unwrap_or(Err(CallError::Crashed)) {
        Ok(PendingAnswer::OfBird(answer)) => {
            plane.spawn(async move { caller.finish(&home, answer.await.map_err(Failure::from)) });
        }
        Ok(PendingAnswer::OfActor(mut answer)) => {
            let mut caller = Some(caller);
            inline::spawn(poll_fn(move |cx| {
                let outcome = ready!(answer.as_mut().poll(cx));
                if let Some(caller) = caller.take() {
                    finish_anywhere(&home, caller, outcome);
                }
                Poll::Ready(())
            }));
        }
        Err(error) => caller.finish(plane, Err(error.into())),
    }
}

/// An error is sent by a task, because code that drops an open call may hold the lock of the queues.
fn finish_anywhere(
    plane: &Arc<DataPlane>,
    caller: Box<dyn Caller>,
    outcome: Result<Bytes, CallError>,
) {
    match outcome {
        Ok(answer) => caller.finish(plane, Ok(answer)),
        Err(error) => {
            let home = plane.clone();
            plane.spawn(async move { caller.finish(&home, Err(error.into())) });
        }
    }
}

fn find(plane: &DataPlane, target: &Target) -> Option<Arc<dyn Destination>> {
    let actor = match target {
        Target::Actor(id) => plane.recipients.registry.actor(*id),
        Target::Member(group, id) => plane.recipients.memberships.actor(group, *id),
    };
    actor.filter(|actor| actor.is_connected())
}

struct RemoteCaller {
    nest: NestName,
    call: Id,
    _open: Option<OpenCall>,
}

impl Caller for RemoteCaller {
    fn is_waiting(&self) -> bool {
        true
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn finish(self: Box<Self>, plane: &Arc<DataPlane>, outcome: Outcome) {
        plane.recipients.peers.answer(plane, &self.nest, self.call, outcome);
    }
}
