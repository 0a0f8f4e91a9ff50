//! Decodes a bird's messages, and remembers for health checks what this build couldn't read.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, MessageId, NestId, Shown, SpeciesId, Time};

use crate::base::codec::{HintCollector, LossHints, SuspectPayload, Value, ValueSlot};
use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::BuildVerdict;
use crate::cluster::delivery::builds::names;
use crate::cluster::delivery::builds::sample::PayloadSample;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::decode::BindingPurpose;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::service::NAME_OF;
use crate::cluster::delivery::species::shown;

/// A finding is a problem for this long after it has last occurred.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// Further findings aren't reported until an earlier one has expired.
const MAX_FINDINGS: usize = 64;

/// The longest text that a finding keeps from another nest or from an error, in bytes.
const MAX_TEXT: usize = 1000;

/// A message that a species accepts.
pub(crate) struct Method {
    pub(crate) rules: FieldRules,
    pub(crate) id: MessageId,
    pub(crate) name: &'static str,
}

#[derive(Default)]
pub(crate) struct Unread(Mutex<SortedMap<Key, (Time, Option<Finding>)>>);

/// A species, and perhaps one of its messages and a field of that.
type Key = (&'static str, Option<(u64, Option<String>)>);

#[derive(Clone)]
pub(crate) struct Finding {
    /// The name that the species has now.
    pub(crate) species: &'static str,
    pub(crate) kind: FindingKind,
}

#[derive(Clone)]
pub(crate) enum FindingKind {
    Message {
        method: String,
        mismatch: Mismatch,
    },
    /// A bird that runs on an earlier build, and why this one can't read what it has stored.
    Bird {
        last: BirdName,
        error: String,
    },
}

/// How a message differs from what this build expects.
#[derive(Clone)]
pub(crate) enum Mismatch {
    Method,
    /// The message was handled without this field.
    Field(String),
    /// The message was refused with this error.
    Type(String),
}

impl Unread {
    pub(crate) fn recent(&self, now: Time) -> Vec<Finding> {
        let all = lock(&self.0);
        let recent = all.values().filter(|(at, _)| now < *at + KEPT_FOR);
        recent.filter_map(|(_, finding)| finding.clone()).collect()
    }

    pub(super) fn note_bird(&self, species: &'static str, bird: &BirdName, why: &str, now: Time) {
        let kind = FindingKind::Bird { last: bird.clone(), error: cut(why) };
        self.note((species, None), Some(kind), now);
    }

    fn forget(&self, key: &Key) {
        lock(&self.0).remove(key);
    }

    /// Returns whether the key is new. `None` keeps what is known about it.
    fn note(&self, key: Key, kind: Option<FindingKind>, now: Time) -> bool {
        let finding = kind.map(|kind| Finding { species: key.0, kind });
        let mut all = lock(&self.0);
        all.retain(|_, (at, _)| now < *at + KEPT_FOR);
        let known = all.remove(&key).map(|(_, known)| known);
        if all.len() >= MAX_FINDINGS {
            return false;
        }
        let is_new = known.is_none();
        let known = known.flatten();
        let unlogged = finding.clone().filter(|_| known.is_none());
        all.insert(key, (now, finding.or(known)));
        drop(all);
        if let Some(finding) = unlogged {
            tracing::warn!(
                error = finding.error().map(|error| Shown(error).to_string()),
                "{}",
                finding.advice()
            );
        }
        is_new
    }
}

impl Finding {
    fn advice(&self) -> String {
        let species = self.species;
        match &self.kind {
            FindingKind::Message { method, mismatch } => {
                describe_mismatch(species, method, mismatch)
            }
            FindingKind::Bird { last, .. } => describe_stranded(species, last),
        }
    }

    const fn error(&self) -> Option<&String> {
        match &self.kind {
            FindingKind::Message { mismatch: Mismatch::Type(error), .. }
            | FindingKind::Bird { error, .. } => Some(error),
            FindingKind::Message { .. } => None,
        }
    }
}

pub(crate) fn describe_mismatch(species: &str, method: &str, mismatch: &Mismatch) -> String {
    let method = Shown(method);
    match mismatch {
        Mismatch::Method => format!(
            "birds of species {species} have refused the message `{method}`, because their build has no \
             method for it. Deploy a build that has one, or stop its senders"
        ),
        Mismatch::Field(field) => format!(
            "birds of species {species} have handled the message `{method}` without its field `{field}`, \
             because their build doesn't know it. Deploy a build that has the field, or add {field:?} to \
             the species' `DROPPED_FIELDS`"
        ),
        Mismatch::Type(_) => format!(
            "birds of species {species} have refused the message `{method}`, because their build can't \
             read it. Deploy a build that can, or stop its senders."
        ),
    }
}

pub(crate) fn describe_stranded(species: &str, bird: &BirdName) -> String {
    format!(
        "this nest can't read what birds of species {species} have stored, such as {}, and leaves them to \
         the build that ran before it. They won't hatch once that build is gone. Run this build's check, and \
         mend what it finds before you replace further nests.",
        Shown(bird.as_str())
    )
}

impl DataPlane {
    /// Decodes a message that its bird is about to handle. A reminder or the result of a job has no `call`.
    pub(crate) fn decode_message(
        self: &Arc<Self>,
        method: &Method,
        bytes: &[u8],
        call: Option<&CallInfo>,
        slot: &mut dyn ValueSlot,
    ) -> Result<(), CallError> {
        let collector = HintCollector::begin();
        let mut decoded = self.decode_into(bytes, slot);
        if let Some(hints) = collector.end()
            && let Some(value) = slot.value()
        {
            decoded = self.examine(method, bytes, call, hints, value);
        }
        if let Err(error @ CallError::NotDecodable(_)) = &decoded {
            self.note_mismatch(method, Mismatch::Type(cut(error.text())));
        }
        decoded
    }

    /// Refuses a message with a renamed field, and reports the fields that this build ignores.
    #[cold]
    #[inline(never)]
    fn examine(
        self: &Arc<Self>,
        method: &Method,
        bytes: &[u8],
        call: Option<&CallInfo>,
        hints: LossHints,
        value: &dyn Value,
    ) -> Result<(), CallError> {
        let rules = method.rules.allowing(&self.settings.allow_renames);
        // Otherwise each message with a tagged enum would be encoded again, only for a report.
        if !rules.refuses_renames && !hints.has_ignored() {
            return Ok(());
        }
        let suspect = SuspectPayload { bytes, hints, declared: rules.dropped, is_row: false };
        let loss = rules
            .check_rename(self.bound(BindingPurpose::Encoding, || suspect.loss(value)))
            .map_err(|why| {
                CallError::NotDecodable(format!(
                    "the message is refused, and wasn't handled: {why}"
                ))
            })?;
        if loss.fields.is_empty() || self.has_only_defaults(method, bytes) {
            return Ok(());
        }
        // The caller's nest isn't a member, so a build that knows these fields may exist behind a partition. Don't
        // handle the call without them, or a retry could get the answer to the incomplete message.
        if call.is_some_and(|call| call.is_call && self.view().member(call.origin).is_none()) {
            return Err(CallError::OutcomeUnknown);
        }
        loss.fields
            .into_iter()
            .for_each(|field| self.note_mismatch(method, Mismatch::Field(field)));
        Ok(())
    }

    fn has_only_defaults(self: &Arc<Self>, method: &Method, bytes: &[u8]) -> bool {
        let species = self.species(SpeciesId::of(method.rules.species));
        let sample = species.filter(|_| self.builds.differ()).and_then(|species| {
            PayloadSample::take(self, species, &PayloadKind::Message(method.id.0), bytes)
        });
        sample.and_then(|sample| self.builds.verdict(sample.digest))
            == Some(BuildVerdict::OnlyDefaults)
    }

    #[cold]
    fn note_mismatch(&self, method: &Method, mismatch: Mismatch) {
        let field = if let Mismatch::Field(field) = &mismatch { Some(field.clone()) } else { None };
        let key = (shown(self, method.rules.species), Some((method.id.0, field)));
        let kind = FindingKind::Message { method: method.name.into(), mismatch };
        self.builds.unread.note(key, Some(kind), self.now());
    }

    /// Reports a message for which the species has no method, after asking its sender for the message's name.
    ///
    /// Flock's own messages have no recorded name, so they aren't reported. If such a message stalls an outbox, the
    /// health check reports that separately.
    #[cold]
    pub(crate) fn note_unknown_message(
        self: &Arc<Self>,
        species: &'static str,
        id: MessageId,
        sender: NestId,
    ) {
        let key = (shown(self, species), Some((id.0, None)));
        if !self.builds.unread.note(key.clone(), None, self.now()) {
            return;
        }
        let plane = self.clone();
        self.spawn(async move {
            let name = if plane.members.is_me(sender) {
                names::of(id).map(String::from)
            } else {
                let within = plane.settings.call_deadline;
                let asked = plane.call_service(sender, NAME_OF, &id.0.to_le_bytes(), within).await;
                // The next such message asks again.
                let Ok(name) = asked else { return plane.builds.unread.forget(&key) };
                name
            };
            let kind = name.map(|name| FindingKind::Message {
                method: cut(&name),
                mismatch: Mismatch::Method,
            });
            plane.builds.unread.note(key, kind, plane.now());
        });
    }
}

fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT)].to_owned()
}
