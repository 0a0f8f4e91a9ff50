//! Answers the call with which a WebSocket asks for the current position of its feed.
//!
//! The call is routed by the bird's name, like the socket's command before it. If it went straight to the
//! publisher, an instance that a rival has replaced could answer. The client would then get the command's
//! acknowledgement without the command's events.

use tokio::sync::oneshot;

use crate::base::codec;
use crate::base::runtime::tasks;
use crate::cluster::delivery::envelope::EncodedCall;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::publisher::Step;
use crate::engine::feeds::wire::{self, Locate};

/// Must run in the bird's task.
#[cold]
pub(crate) fn on_locate(call: EncodedCall) {
    let EncodedCall { body, reply, .. } = call;
    let Locate { bird, nest, subscription } = match codec::decode(&body) {
        Ok(locate) => locate,
        Err(error) => return reply.fail(error),
    };
    let (to, records) = oneshot::channel();
    let publisher = Feeds::of(&reply.plane).publishers.find(&bird);
    match publisher.filter(|_| reply.plane.members.is_me(nest)) {
        Some(publisher) => publisher.take(Step::Locate { subscription, to }, || None),
        None => drop(to),
    }
    tasks::spawn_local(async move { reply.send(wire::encode(&records.await.ok())) });
}
