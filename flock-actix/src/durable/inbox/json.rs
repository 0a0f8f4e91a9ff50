//! The message `flock.json`: the name of a method, a zero, and its arguments as JSON. Only the bird's nest
//! reads these, so the sender needs none of the species' types.

use bytes::Bytes;
use flock_proto::MessageId;

use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::durable::calls::deduplication::Encode as _;
use crate::durable::calls::terms::{CallMode, Wrapped};
use crate::durable::inbox::method::InboxMethod;
use crate::engine::bird::handlers::{AcceptedMessage, Handlers};

pub(crate) const JSON: MessageId = MessageId::of("flock.json");

/// Has the same payload as [`JSON`]. The bird only checks that the method exists and that the arguments fit.
pub(crate) const DRY_RUN: MessageId = MessageId::of("flock.dry-run");

/// The body of a message `flock.terms` that calls this method.
pub(crate) fn wrap(mode: CallMode<'_>, method: &str, args: &str) -> Vec<u8> {
    let payload = [method, "\0", args].concat();
    Wrapped { mode, message: JSON, payload: payload.as_bytes() }.write()
}

/// Like [`wrap`], for a [`DRY_RUN`].
#[cfg(feature = "http")]
pub(crate) fn wrap_dry_run(method: &str, args: &str) -> Vec<u8> {
    let payload = [method, "\0", args].concat();
    Wrapped { mode: CallMode::Fresh, message: DRY_RUN, payload: payload.as_bytes() }.write()
}

/// Returns the answer to a [`DRY_RUN`].
pub(crate) fn check(payload: &[u8], handlers: &Handlers) -> Result<Bytes, CallError> {
    read(payload, handlers).and_then(|_| ().encode())
}

/// The id of the wrapped message, as it will be after [`translate`].
#[inline]
pub(crate) fn message_in(wrapped: &Wrapped<'_>, handlers: &Handlers) -> MessageId {
    if wrapped.message != JSON {
        return wrapped.message;
    }
    let found = split(wrapped.payload).and_then(|(name, _)| method_named(handlers, name));
    found.map_or(JSON, |(accepted, _)| accepted.id)
}

/// If the call wraps JSON, makes it wrap the method's own message.
pub(crate) fn translate(call: &mut BoxedCall, handlers: &Handlers) -> Result<(), CallError> {
    let Some(wrapped) = Wrapped::read(&call.body).filter(|wrapped| wrapped.message == JSON) else {
        return Ok(());
    };
    let (message, payload) = read(wrapped.payload, handlers)?;
    let body = Wrapped { message, payload: &payload, ..wrapped }.write();
    call.body.clear();
    call.body.extend_from_slice_copy(&body);
    Ok(())
}

/// Returns the id and the payload of the message that this JSON stands for.
pub(crate) fn read(json: &[u8], handlers: &Handlers) -> Result<(MessageId, Vec<u8>), CallError> {
    let (name, args) = split(json).ok_or(CallError::NotHeard)?;
    let Some((accepted, method)) = method_named(handlers, name) else {
        let mut names: Vec<_> = methods(handlers).map(|(_, method)| method.name).collect();
        names.dedup();
        return Err(CallError::NotDecodable(format!(
            "the species {} has no method {name:?} with `#[message(inbox)]`; it has {names:?}",
            handlers.shown_as
        )));
    };
    let payload = caught(|| (method.encode)(args))
        .unwrap_or_else(|panic| Err(format!("reading them {panic}")));
    let payload = payload.map_err(|why| {
        CallError::NotDecodable(format!("the arguments don't fit `{}`: {why}", method.name))
    })?;
    Ok((accepted.id, payload))
}

/// The method's name, and its arguments.
fn split(payload: &[u8]) -> Option<(&str, &str)> {
    str::from_utf8(payload).ok()?.split_once('\0')
}

fn methods(handlers: &Handlers) -> impl Iterator<Item = (&'static AcceptedMessage, InboxMethod)> {
    handlers.all().filter_map(|accepted| Some((accepted, accepted.inbox?)))
}

fn method_named(
    handlers: &Handlers,
    name: &str,
) -> Option<(&'static AcceptedMessage, InboxMethod)> {
    methods(handlers).find(|(accepted, method)| method.name == name || accepted.name == name)
}
