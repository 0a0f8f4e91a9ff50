//! A message or a stored value that one build can't decode completely, and the check whether another build does
//! better.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{MessageId, SpeciesId};
use serde::{Deserialize, Serialize};

use crate::base::codec::{self, Loss, Unknown, Value, filled};
use crate::base::runtime::lock;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::BuildVerdict;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::decode::BindingPurpose;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::species::Species;

/// A payload that the sending nest can't decode completely. Nests send this to each other.
#[derive(Serialize, Deserialize)]
pub(super) struct PayloadSample {
    pub(super) species: SpeciesId,
    pub(super) part: PayloadKind,
    whole: Bytes,
    /// The fields with a value that the sender doesn't know, or why it can't read the payload at all.
    pub(super) lacks: Result<BTreeSet<String>, String>,
    /// The payload without its unknown fields, if the sender has found them all.
    known: Option<Bytes>,
    /// Samples with the same digest get the same verdict.
    #[serde(skip)]
    pub(super) digest: u64,
}

/// The result of decoding a payload with this build's types.
enum ReadOutcome<T> {
    Read(T),
    Unreadable(String),
    /// The payload can't be checked without its bird, for example because it needs an upgrade first.
    Untyped,
}

impl PayloadSample {
    /// Returns `None` if this build decodes the payload completely, as far as can be told without its bird.
    pub(super) fn take(
        plane: &Arc<DataPlane>,
        species: &Species,
        part: &PayloadKind,
        whole: &[u8],
    ) -> Option<Self> {
        let (version, payload) = codec::split_version(whole);
        let reading = read(plane, species, part, whole, |value, mut loss| {
            let lacks = loss.fields.clone();
            let unknown = plane.decoder(species.fields).unknown_fields(payload, value, &mut loss);
            let has_unknown = unknown.is_some() || !lacks.is_empty();
            has_unknown.then(|| (lacks, unknown.filter(|_| loss.fields.is_empty())))
        });
        let (lacks, unknown) = match reading {
            ReadOutcome::Read(found) => found.map(|(lacks, unknown)| (Ok(lacks), unknown))?,
            ReadOutcome::Unreadable(why) => (Err(why), None),
            ReadOutcome::Untyped => return None,
        };
        // The instance keeps these fields for its next snapshot, so it needs no other build.
        if *part == PayloadKind::Snapshot && unknown.as_ref().is_some_and(Unknown::are_outermost) {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        match &unknown {
            Some(unknown) => (species.name, part, unknown.digests()).hash(&mut hasher),
            None => (species.name, part, whole).hash(&mut hasher),
        }
        Some(Self {
            species: SpeciesId::of(species.name),
            part: part.clone(),
            whole: Bytes::copy_from_slice(whole),
            lacks,
            known: unknown.map(|unknown| codec::with_version(version, unknown.known_part())),
            digest: hasher.finish(),
        })
    }

    /// Compares this build with that of the sample's sender. If the result is unclear, this build counts as reading
    /// more.
    pub(super) fn compare_builds(&self, plane: &Arc<DataPlane>) -> BuildVerdict {
        let Some(species) = plane.species(self.species) else { return BuildVerdict::NoBetter };
        let read = |payload: &[u8]| {
            read(plane, species, &self.part, payload, |value, loss| {
                (codec::fingerprint(value), loss.fields)
            })
        };
        let (fingerprint, own_lacks) = match read(&self.whole) {
            ReadOutcome::Read(read) => read,
            ReadOutcome::Unreadable(_) => return BuildVerdict::NoBetter,
            ReadOutcome::Untyped => return BuildVerdict::ReadsMore,
        };
        let Ok(lacks) = &self.lacks else { return BuildVerdict::ReadsMore };
        let reads_more = match self.known.as_deref().map(read) {
            Some(ReadOutcome::Read((without, _))) => {
                without != fingerprint || fingerprint.is_none()
            }
            Some(_) => true,
            None => own_lacks != *lacks,
        };
        match (reads_more, own_lacks.is_empty()) {
            (true, _) if own_lacks.is_subset(lacks) => BuildVerdict::ReadsMore,
            (false, true) => BuildVerdict::OnlyDefaults,
            _ => BuildVerdict::NoBetter,
        }
    }
}

/// Whether this build decodes a stored message without an error and without unknown fields.
pub(crate) fn is_read_whole(
    plane: &Arc<DataPlane>,
    species: &Species,
    part: &PayloadKind,
    payload: &[u8],
) -> bool {
    PayloadSample::take(plane, species, part, payload).is_none()
}

/// Whether this build decodes a payload without an error.
pub(crate) fn is_readable(
    plane: &Arc<DataPlane>,
    species: &Species,
    part: &PayloadKind,
    payload: &[u8],
) -> bool {
    !matches!(read(plane, species, part, payload, |_, _| ()), ReadOutcome::Unreadable(_))
}

/// Decodes a payload, which may begin with its version, and passes the value to `look`.
fn read<T>(
    plane: &Arc<DataPlane>,
    species: &Species,
    part: &PayloadKind,
    payload: &[u8],
    look: impl Fn(&dyn Value, Loss) -> T,
) -> ReadOutcome<T> {
    let types = &species.types;
    let value_type = match part {
        PayloadKind::Json => {
            return (types.read_json)(payload)
                .map_or_else(ReadOutcome::Unreadable, |()| ReadOutcome::Untyped);
        }
        PayloadKind::Message(id) => match (types.message)(MessageId(*id)) {
            None => return ReadOutcome::Unreadable("the species has no method for it".into()),
            found => found.filter(|_| !payload.is_empty()),
        },
        PayloadKind::Args => Some(types.args),
        PayloadKind::Snapshot => match types.snapshot {
            None => return ReadOutcome::Unreadable("the species has no snapshots".into()),
            found => found,
        },
        PayloadKind::State | PayloadKind::Entries(_) => lock(&types.stored).get(part).copied(),
    };
    let (version, payload) = codec::split_version(payload);
    let Some(value_type) = value_type.filter(|own| own.version <= version) else {
        return ReadOutcome::Untyped;
    };
    if version > value_type.version {
        let own = value_type.version;
        return ReadOutcome::Unreadable(format!("it has version {version}, and this build {own}"));
    }
    // The value is encoded again for comparisons. If it contains a `Recipient`, that needs a binding to this nest.
    let with_value = |slot: &mut dyn codec::ValueSlot| {
        let refuses_renames = species.fields.refuses_renames || *part == PayloadKind::Snapshot;
        let loss = plane
            .decoder(FieldRules { refuses_renames, ..species.fields })
            .read_into(payload, slot);
        loss.map(|loss| look(filled(slot.value()), loss))
    };
    match plane.bound(BindingPurpose::Encoding, || caught(|| value_type.with_slot(with_value))) {
        Ok(Ok(seen)) => ReadOutcome::Read(seen),
        Ok(Err(rejected)) => ReadOutcome::Unreadable(rejected.to_string()),
        Err(panic) => ReadOutcome::Unreadable(format!("reading it {panic}")),
    }
}
