//! Decodes each payload that another build of the program may have written, by the rule for its kind.
//!
//! Each function for that takes a [`DecodeAs`]. `DataPlane::decode_own` has no rule, and is for Flock's own
//! frames and for what this build has just encoded.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{
    self, HintCollector, Loss, LossHints, SuspectPayload, Value, ValueSlot, filled,
};
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::unread::{Method, Mismatch};
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::decode::BindingPurpose;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::species::shown;

/// A kind of payload. Each says what happens if the payload has a field or a variant that this build doesn't know.
#[derive(Clone, Copy)]
pub(crate) enum DecodeAs<'a> {
    /// A message that a bird is about to handle. The bird has moved if another build reads more. So it is handled, and
    /// reported. A reminder or the result of a job has no call, and has waited like a `Job`.
    Message(&'a Method, Option<&'a CallInfo>),
    /// A message to a plain actor. It is handled, and reported.
    ActorMessage,
    /// A message to a member of a group, which another build or member may take instead. The caller passes it on.
    Offer,
    /// A bird's answer, with the beginning of the error for a renamed field. It is delivered, and reported. If it
    /// failed, no canary could add a field.
    Answer(&'a Method, &'a str),
    /// The same for the answer of a plain actor, or of a bird of an unknown species.
    OtherAnswer,
    /// The same for the result of a transaction, which an earlier build may have stored with its key.
    TransactionResult,
    /// A snapshot, an event or a presence in a feed. It is delivered, and reported.
    Event(&'a FieldRules),
    /// The snapshot of a bird in memory. It is restored. The caller keeps the unknown fields, or else reports
    /// the lost state.
    Snapshot(&'a FieldRules),
    /// A job. It has waited for a build that reads more. So it runs, and is reported.
    Job(&'a FieldRules),
    /// The checkpoint of a job. It is used, and reported.
    Checkpoint(&'a FieldRules),
    /// A state, an entry, an item or a bird's arguments. The caller keeps the unknown fields, or else a copy. It reports
    /// those of arguments.
    Stored(&'a FieldRules),
    /// A row of a view. It is used as it is, because its bird has the whole value.
    Row(&'a FieldRules),
}

/// The result of a decoding. In the first two cases, the slot has the value.
pub(crate) enum Reading {
    Whole,
    /// The payload may have more than the value, if only empty or declared fields.
    Partial(Box<Loss>),
    /// A field seems to have been renamed. The text says how to fix that.
    Renamed(String),
    Unreadable(CallError),
}

impl Reading {
    /// Whether the payload is decoded without the loss of any value that the program hasn't declared.
    pub(crate) fn is_whole(&self) -> bool {
        match self {
            Self::Whole => true,
            Self::Partial(loss) => loss.fields.is_empty(),
            Self::Renamed(_) | Self::Unreadable(_) => false,
        }
    }

    #[cold]
    fn into_result(self, kind: &DecodeAs<'_>) -> Result<(), CallError> {
        match (self, kind) {
            (Self::Whole | Self::Partial(_), _) => Ok(()),
            (Self::Renamed(why), DecodeAs::Answer(_, refusal)) => {
                Err(CallError::NotDecodable(format!("{refusal}: {why}")))
            }
            (Self::Renamed(why), _) => Err(CallError::NotDecodable(why)),
            (Self::Unreadable(error), _) => Err(error),
        }
    }
}

/// Runs a decoding. `Ok(None)` is the usual result: the payload can't have more than the value.
#[inline(always)]
fn with_hints(
    decode: impl FnOnce() -> Result<(), CallError>,
) -> Result<Option<LossHints>, CallError> {
    let collector = HintCollector::begin();
    let decoded = decode();
    let hints = collector.end();
    decoded.map(|()| hints)
}

impl DecodeAs<'_> {
    /// Decodes a payload into `slot`, and applies the rule. References in the value are bound to `plane`. Without one,
    /// nothing is reported.
    pub(crate) fn decode(
        &self,
        plane: Option<&Arc<DataPlane>>,
        bytes: &[u8],
        slot: &mut dyn ValueSlot,
    ) -> Reading {
        let decoded = with_hints(|| match plane {
            Some(plane) => plane.decode_own_into(bytes, slot),
            None => codec::decode_into(bytes, slot),
        });
        match decoded {
            Ok(None) => Reading::Whole,
            decoded => self.judge(plane, bytes, slot, decoded),
        }
    }

    /// serde buffers each tagged enum, and only a second encoding tells whether it has dropped something. A flock of
    /// one build is spared that, except for what an earlier build may have left.
    fn is_worth_a_search(&self, plane: Option<&Arc<DataPlane>>, hints: LossHints) -> bool {
        let is_from_member = match self {
            Self::Message(_, call) => call.is_some(),
            Self::ActorMessage
            | Self::Offer
            | Self::Answer(..)
            | Self::OtherAnswer
            | Self::Event(_) => true,
            Self::TransactionResult
            | Self::Snapshot(_)
            | Self::Job(_)
            | Self::Checkpoint(_)
            | Self::Stored(_)
            | Self::Row(_) => false,
        };
        !is_from_member
            || hints.has_ignored()
            || self.rules().refuses_renames
            || plane.is_none_or(|plane| {
                plane.builds.were_mixed(|| plane.settings.system_clock.calendar())
            })
    }

    const fn rules(&self) -> FieldRules {
        match *self {
            Self::Message(method, _) | Self::Answer(method, _) => method.rules,
            Self::ActorMessage | Self::Offer | Self::OtherAnswer | Self::TransactionResult => {
                FieldRules::NONE
            }
            Self::Event(rules) => FieldRules { refuses_renames: false, ..*rules },
            Self::Snapshot(rules)
            | Self::Job(rules)
            | Self::Checkpoint(rules)
            | Self::Stored(rules)
            | Self::Row(rules) => *rules,
        }
    }

    /// Applies the rule to a payload that has failed to decode, or that may have more than its value.
    #[cold]
    #[inline(never)]
    fn judge(
        &self,
        plane: Option<&Arc<DataPlane>>,
        bytes: &[u8],
        slot: &dyn ValueSlot,
        decoded: Result<Option<LossHints>, CallError>,
    ) -> Reading {
        let reading = match decoded {
            Ok(hints) => hints
                .filter(|&hints| self.is_worth_a_search(plane, hints))
                .zip(slot.value())
                .map_or(Reading::Whole, |(hints, value)| self.compare(plane, bytes, hints, value)),
            Err(error) => Reading::Unreadable(error),
        };
        match plane {
            Some(plane) if !reading.is_whole() => {
                self.apply_rule(plane, bytes, slot.type_name(), reading)
            }
            _ => reading,
        }
    }

    fn compare(
        &self,
        plane: Option<&Arc<DataPlane>>,
        bytes: &[u8],
        hints: LossHints,
        value: &dyn Value,
    ) -> Reading {
        let rules = self.rules();
        let suspect = SuspectPayload {
            bytes,
            hints,
            declared: rules.dropped,
            is_row: matches!(self, Self::Row(_)),
        };
        let (rules, loss) = match plane {
            // The value is encoded again. If it contains a `Recipient`, that needs a binding to this nest.
            Some(plane) => (
                rules.allowing(&plane.settings.allow_renames),
                plane.bound(BindingPurpose::Encoding, || suspect.loss(value)),
            ),
            None => (rules, suspect.loss(value)),
        };
        rules.refusal(&loss).map_or_else(|| Reading::Partial(loss.into()), Reading::Renamed)
    }

    /// Reports a payload that isn't whole, unless the caller deals with it or gets an error.
    fn apply_rule(
        &self,
        plane: &Arc<DataPlane>,
        bytes: &[u8],
        type_name: &str,
        reading: Reading,
    ) -> Reading {
        let species = shown(plane, self.rules().species);
        let value = match *self {
            Self::Message(method, call) => {
                return Self::apply_to_message(plane, method, call, bytes, reading);
            }
            Self::Offer | Self::Snapshot(_) | Self::Stored(_) | Self::Row(_) => return reading,
            // The other builds know no more, or the fields have their defaults.
            Self::Job(_) if plane.builds.differ() => return reading,
            Self::ActorMessage => format!("the message `{type_name}` to an actor"),
            Self::Answer(method, _) => {
                format!("the answer to `{}` from species {species}", method.name)
            }
            Self::OtherAnswer => format!("the answer `{type_name}`"),
            Self::TransactionResult => format!("the result `{type_name}` of a transaction"),
            Self::Event(_) => format!("`{type_name}` from a feed of species {species}"),
            Self::Job(_) => format!("the job `{type_name}` of species {species}"),
            Self::Checkpoint(_) => format!("the checkpoint `{type_name}` of species {species}"),
        };
        match &reading {
            Reading::Partial(loss) => plane.note_ignored_fields(&value, loss),
            // Nobody gets the error of a cast.
            Reading::Unreadable(error) if matches!(self, Self::ActorMessage) => {
                plane.note_unreadable(&value, error.text())
            }
            _ => {}
        }
        reading
    }

    fn apply_to_message(
        plane: &Arc<DataPlane>,
        method: &Method,
        call: Option<&CallInfo>,
        bytes: &[u8],
        reading: Reading,
    ) -> Reading {
        let error = match &reading {
            Reading::Whole => return reading,
            Reading::Partial(_)
                if plane.has_only_defaults(method.rules.species, &method.part(), bytes) =>
            {
                return reading;
            }
            // The caller's nest isn't a member, so a build that knows these fields may exist behind a partition. Don't
            // handle the call without them, or a retry could get the answer to the incomplete message.
            Reading::Partial(_)
                if call.is_some_and(|call| {
                    call.is_call && plane.view().member(call.origin).is_none()
                }) =>
            {
                return Reading::Unreadable(CallError::OutcomeUnknown);
            }
            Reading::Partial(loss) => {
                for field in &loss.fields {
                    plane.note_mismatch(method, Mismatch::Field(field.clone()));
                }
                return reading;
            }
            Reading::Renamed(why) => CallError::NotDecodable(format!(
                "the message is refused, and wasn't handled: {why}"
            )),
            Reading::Unreadable(error) => error.clone(),
        };
        plane.note_mismatch(method, Mismatch::of_error(error.text()));
        Reading::Unreadable(error)
    }
}

impl DataPlane {
    /// [`DecodeAs::decode`] for a caller that only needs the value.
    #[inline]
    pub(crate) fn decode<T: Serialize + DeserializeOwned>(
        self: &Arc<Self>,
        kind: DecodeAs<'_>,
        bytes: &[u8],
    ) -> Result<T, CallError> {
        let mut slot = None;
        match self.decode_into(&kind, bytes, &mut slot) {
            Ok(()) => Ok(filled(slot)),
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::decode`], but not generic: the value is put into `slot`.
    pub(crate) fn decode_into(
        self: &Arc<Self>,
        kind: &DecodeAs<'_>,
        bytes: &[u8],
        slot: &mut dyn ValueSlot,
    ) -> Result<(), CallError> {
        // Every remote call comes here twice, so its usual path is inlined, and builds no `Reading`.
        let decode = || self.bound(BindingPurpose::Decoding, || codec::decode_into(bytes, slot));
        match with_hints(decode) {
            Ok(None) => Ok(()),
            decoded => kind.judge(Some(self), bytes, slot, decoded).into_result(kind),
        }
    }

    /// Decodes an [offer](DecodeAs::Offer). `None` unless this build reads it whole.
    pub(crate) fn decode_offer<T: Serialize + DeserializeOwned>(
        self: &Arc<Self>,
        bytes: &[u8],
    ) -> Option<T> {
        let mut slot = None;
        let is_whole = DecodeAs::Offer.decode(Some(self), bytes, &mut slot).is_whole();
        slot.filter(|_| is_whole)
    }
}
