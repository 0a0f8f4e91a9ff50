//! A call or cast on its way to a bird. It is either a typed message from this process or encoded
//! bytes.
//!
//! Either form can be delivered to a bird, sent to another nest, or rejected with an error. Each
//! message completes its call exactly once, at the latest when the message is dropped.

use std::any::Any;
use std::sync::Arc;

use flock_proto::{Course, Time};
use smallvec::SmallVec;

use crate::base::codec::{self, Value};
use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::base::spans::Parent;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::{CallInfo, counts_if_lost};
use crate::cluster::delivery::decode::BindingPurpose;
use crate::cluster::delivery::order::probe::PROBE;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::transport::interface::{DataLink, LinkError, UnhandledCast};

pub(crate) enum Envelope {
    /// Made in this process and not encoded so far.
    Typed(Box<dyn TypedMessage>),
    /// A message as bytes. Either it arrived over a link, or this nest sent it and got it back
    /// undelivered.
    Encoded(BoxedCall),
}

/// Appends an encoded message to a link.
pub(crate) type Append<'a> = &'a mut dyn FnMut(&[u8]) -> Appended;
type Appended = Result<(), LinkError>;

/// A type-erased message for a bird of any species.
pub(crate) trait TypedMessage: Send {
    fn info(&self) -> &CallInfo;
    /// Whether the caller has stopped waiting, or the call has already completed.
    fn is_cancelled(&self) -> bool;
    /// Runs the bird's handler for this message. Fails the call instead if the bird has the wrong
    /// species or the caller has stopped waiting. `species` names the bird's actual species in the
    /// error. `shared` is the instance's `Shared`, which this layer doesn't know.
    fn run(
        self: Box<Self>,
        bird: &mut dyn Any,
        ctx: &mut dyn Any,
        shared: &dyn Any,
        species: &'static str,
    );
    fn fail(&mut self, error: CallError);
    /// The name of the bird's species, and the user's message, which is about to leave the nest.
    fn message(&self) -> (&'static str, &dyn Value);
    /// Moves the user's message into `slot`, which is an `Option` of its type.
    fn give_back(self: Box<Self>, slot: &mut dyn Any);
    /// Keeps the drop of the message from failing its call.
    fn disarm(&mut self);
    /// The caller's span, if the message is traced.
    fn parent(&self) -> Option<&Parent> {
        None
    }
}

/// A message with its caller's span. A wrapper, so that messages without a span stay small.
pub(crate) struct Traced(pub(crate) Box<dyn TypedMessage>, pub(crate) Parent);

impl TypedMessage for Traced {
    fn info(&self) -> &CallInfo {
        self.0.info()
    }

    fn is_cancelled(&self) -> bool {
        self.0.is_cancelled()
    }

    fn run(
        self: Box<Self>,
        bird: &mut dyn Any,
        ctx: &mut dyn Any,
        shared: &dyn Any,
        species: &'static str,
    ) {
        self.0.run(bird, ctx, shared, species);
    }

    fn fail(&mut self, error: CallError) {
        self.0.fail(error);
    }

    fn message(&self) -> (&'static str, &dyn Value) {
        self.0.message()
    }

    fn give_back(self: Box<Self>, slot: &mut dyn Any) {
        self.0.give_back(slot);
    }

    fn disarm(&mut self) {
        self.0.disarm();
    }

    fn parent(&self) -> Option<&Parent> {
        Some(&self.1)
    }
}

/// A call or cast that was received as bytes.
pub(crate) struct EncodedCall {
    pub(crate) info: CallInfo,
    pub(crate) body: Payload,
    /// Set for a cast that has arrived over a link.
    pub(crate) unhandled: Option<UnhandledCast>,
    pub(crate) reply: ReplyTo,
    pub(crate) parent: Option<Box<Parent>>,
}

impl Envelope {
    pub(crate) fn info(&self) -> &CallInfo {
        match self {
            Self::Typed(message) => message.info(),
            Self::Encoded(call) => &call.info,
        }
    }

    /// Whether this is a cast that counts as lost if it is dropped.
    pub(crate) fn counts_if_lost(&self) -> bool {
        let info = self.info();
        counts_if_lost(info.is_call, info.message)
    }

    /// Resets the course of a message that is to be routed again. `ToBird` stays if the message hasn't reached a mailbox
    /// or is a probe, because it may still have to return to the nest that forwarded it.
    pub(super) fn end_course(&mut self, was_in_mailbox: bool) {
        if let Self::Encoded(call) = self
            && (call.info.course == Course::Back || (was_in_mailbox && call.info.message != PROBE))
        {
            call.info.course = Course::ToOwner;
        }
    }

    /// Attaches the caller's span.
    #[cold]
    pub(crate) fn traced(self, parent: Parent) -> Self {
        match self {
            Self::Typed(message) => Self::Typed(Box::new(Traced(message, parent))),
            Self::Encoded(mut call) => {
                call.parent = Some(Box::new(parent));
                Self::Encoded(call)
            }
        }
    }

    /// The caller's span, if the message is traced.
    pub(crate) fn parent(&self) -> Option<&Parent> {
        match self {
            Self::Typed(message) => message.parent(),
            Self::Encoded(call) => call.parent.as_deref(),
        }
    }

    /// About how much memory the message takes while it waits. What a typed one holds on the heap isn't included.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        const SLOT: usize = 40;
        match self {
            Self::Typed(message) => SLOT + size_of_val(&**message),
            Self::Encoded(call) if call.body.spilled() => {
                SLOT + size_of::<EncodedCall>() + call.body.len()
            }
            Self::Encoded(_) => SLOT + size_of::<EncodedCall>(),
        }
    }

    /// Estimates what a typed message holds on the heap, by its encoded size. Runs user code.
    #[cold]
    pub(crate) fn content(&self, plane: &Arc<DataPlane>) -> usize {
        let Self::Typed(typed) = self else { return 0 };
        let (species, message) = typed.message();
        let encoded =
            plane.bound(BindingPurpose::Measuring, || codec::encode_for(species, message));
        encoded.map_or(0, |encoded| encoded.0.len())
    }

    #[inline]
    pub(super) fn is_large(&self) -> bool {
        matches!(self, Self::Encoded(call) if call.body.len() >= 4096)
    }

    /// Whether to skip this message because its deadline has passed or its caller has stopped
    /// waiting.
    pub(crate) fn is_over(&self, now: Time) -> bool {
        self.info().deadline <= now || self.is_cancelled()
    }

    /// Whether a local call has already completed, or its caller has dropped it. A call whose
    /// deadline has passed is soon completed with a timeout, so it counts as cancelled too.
    #[inline]
    pub(crate) fn is_cancelled(&self) -> bool {
        match self {
            Self::Typed(message) => message.is_cancelled(),
            Self::Encoded(_) => false,
        }
    }

    /// Ends the call with an error, and drops the user's message. Catches a panic in the message's
    /// `drop`. For a message that may be a cast, use [`Losses::fail`](super::losses::Losses::fail).
    pub(crate) fn fail(self, error: CallError) {
        let _ = caught(|| match self {
            Self::Typed(mut message) => message.fail(error),
            Self::Encoded(call) => call.into_reply().fail(error),
        });
    }

    /// Passes the encoded message to `append`, and returns the result of `append`.
    pub(crate) fn with_body(
        &self,
        plane: &Arc<DataPlane>,
        append: Append<'_>,
    ) -> Result<Appended, CallError> {
        match self {
            Self::Typed(message) => {
                let (species, message) = message.message();
                Ok(append(&plane.encode(species, message)?.0))
            }
            Self::Encoded(call) => Ok(append(&call.body)),
        }
    }

    /// The link that the message arrived over, if it came from another nest.
    pub(crate) fn came_over(&self) -> Option<&Arc<dyn DataLink>> {
        match self {
            Self::Typed(_) => None,
            Self::Encoded(call) => call.reply.link.as_ref(),
        }
    }

    /// Drops the message without failing its call. Used once another nest is responsible for the
    /// reply.
    pub(crate) fn disarm(self) {
        let _ = caught(|| match self {
            Self::Typed(mut message) => message.disarm(),
            Self::Encoded(call) => call.into_reply().disarm(),
        });
    }
}

/// The bytes of an encoded message. Short messages are stored inline, without an allocation.
pub(crate) type Payload = SmallVec<u8, 96>;
