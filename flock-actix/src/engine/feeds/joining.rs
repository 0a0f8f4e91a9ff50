//! Handles the call with which a follower begins: runs the user's message, and makes the follower's
//! events begin where its handler has returned. `admission` answers the call.

mod admission;

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use flock_proto::MessageId;

use crate::base::codec;
use crate::base::error::CallError;
use crate::base::error::amounts::Size;
use crate::base::runtime::tasks;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::{EncodedCall, Envelope};
use crate::cluster::delivery::pending_calls::{Completion, DecodeAnswer};
use crate::cluster::delivery::reply::ReplyTo;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::joining::admission::Admission;
use crate::engine::feeds::publisher::Publisher;
use crate::engine::feeds::wire::{
    self, FollowAnswer, FollowCall, LogExtent, MAX_SNAPSHOT, Refusal,
};
use crate::engine::in_flight::LazyInFlight;
use crate::engine::in_flight::panic_watch::PanicWatch;

type Snapshot = Arc<Completion<Bytes>>;

/// What a follower's call needs to know about the bird whose code is running.
pub(crate) struct Followed {
    pub(crate) hears: fn(MessageId) -> bool,
    /// Finds a log by its name.
    pub(crate) log: fn(&str) -> Option<LogExtent>,
}

/// Must run in the bird's task. `handle` runs the handler of a message.
pub(crate) fn on_follow(
    call: EncodedCall,
    bird: Followed,
    in_flight: &LazyInFlight,
    handle: &mut dyn FnMut(BoxedCall),
) {
    let EncodedCall { info, body, reply, .. } = call;
    let plane = reply.plane.clone();
    let follow: FollowCall = match codec::decode(&body) {
        Ok(follow) => follow,
        Err(error) => return reply.fail(error),
    };
    let publisher = match find_feed(&plane, &follow, bird.hears) {
        Ok(publisher) => publisher,
        Err(refusal) => return answer(reply, Ok(Err(refusal))),
    };
    let Some((inner, snapshot)) = inner_call(&plane, &info, &follow) else {
        return reply.fail(CallError::Overloaded);
    };
    let mut reply = Some(reply);
    let refuse =
        || reply.take().into_iter().for_each(|reply| answer(reply, Ok(Err(Refusal::Panicked))));
    let panic_watch = first_turn(&follow, in_flight, || handle(inner), refuse);
    let Some(reply) = reply else { return };
    let early = match snapshot.poll(&Context::from_waker(Waker::noop())) {
        Poll::Ready(Err(error)) => return reply.fail(error),
        early => early,
    };
    let nest = Some(info.origin).filter(|origin| !plane.members.is_me(*origin));
    let log =
        follow.extra_records.as_ref().and_then(|wanted| wanted.log.as_deref()).and_then(bird.log);
    let admission = Admission::begin(publisher, nest, follow, log);
    tasks::spawn_local(async move {
        let snapshot = match early {
            Poll::Ready(snapshot) => snapshot,
            Poll::Pending => poll_fn(|cx| snapshot.poll(cx)).await,
        };
        let outcome = admission.finish(snapshot.and_then(check_size)).await;
        let outcome =
            match (outcome, panic_watch.and_then(|panic_watch| panic_watch.has_panicked())) {
                (Err(CallError::Crashed), Some(true)) => Ok(Err(Refusal::Panicked)),
                (Err(CallError::Crashed), Some(false)) => Err(CallError::Interrupted),
                (outcome, _) => outcome,
            };
        answer(reply, outcome);
    });
}

fn find_feed(
    plane: &Arc<DataPlane>,
    follow: &FollowCall,
    hears: fn(MessageId) -> bool,
) -> Result<Arc<Publisher>, Refusal> {
    if !hears(MessageId(follow.message)) {
        return Err(Refusal::NotHeard);
    }
    let publisher = Feeds::of(plane).publishers.find(&follow.bird).ok_or(Refusal::NoFeed)?;
    if let Some(presence) = &follow.presence {
        publisher.check_presence(&presence.name, &presence.value).map_err(Refusal::BadPresence)?;
    }
    Ok(publisher)
}

/// Makes a call from this nest with the user's message. `None` if the nest is overloaded.
fn inner_call(
    plane: &Arc<DataPlane>,
    outer: &CallInfo,
    follow: &FollowCall,
) -> Option<(BoxedCall, Snapshot)> {
    let within = outer.deadline.since(plane.now());
    let mut info = CallInfo::new(plane.me(), outer.species, MessageId(follow.message));
    let undecoded: DecodeAnswer<Bytes> = |_, answer| Ok(Bytes::copy_from_slice(answer));
    let snapshot = plane.pending_calls().add(&mut info, undecoded, within, None, None)?;
    match plane.own_envelope(follow.bird.as_str(), &info, &follow.body, within) {
        Envelope::Encoded(call) => Some((call, snapshot)),
        Envelope::Typed(_) => None,
    }
}

/// Runs the handler of the user's message. If the message is a repeat, watches it for panics.
fn first_turn(
    follow: &FollowCall,
    in_flight: &LazyInFlight,
    handle: impl FnOnce(),
    on_panic: impl FnOnce(),
) -> Option<Rc<PanicWatch>> {
    if follow.replaces.is_none() {
        handle();
        return None;
    }
    let in_flight = in_flight.get_or_init(Rc::default);
    let panic_watch = PanicWatch::new(&in_flight.crash_exemptions);
    in_flight.panic_watch.set(Some(panic_watch.clone()));
    panic_watch.run(handle, on_panic);
    in_flight.panic_watch.set(None);
    Some(panic_watch)
}

fn check_size(snapshot: Bytes) -> Result<Bytes, CallError> {
    match snapshot.len() {
        ..=MAX_SNAPSHOT => Ok(snapshot),
        bytes => Err(CallError::NotEncodable(format!(
            "the snapshot has {}, more than the {} that a feed allows; \
             answer with the latest part only",
            Size(bytes),
            Size(MAX_SNAPSHOT)
        ))),
    }
}

fn answer(reply: ReplyTo, outcome: Result<FollowAnswer, CallError>) {
    reply.send(outcome.and_then(|answer| wire::encode(&answer)));
}
