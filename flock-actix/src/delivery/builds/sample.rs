//! A message or a stored value that one build can't read whole, and what another build makes of it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{MessageId, SpeciesId};
use serde::{Deserialize, Serialize};

use crate::codec::{self, Loss, Value, filled};
use crate::delivery::DataPlane;
use crate::delivery::builds::Verdict;
use crate::delivery::builds::types::Part;
use crate::delivery::decode::Task;
use crate::delivery::species::Species;
use crate::runtime::lock;
use crate::runtime::panics::caught;

/// Nests send this to each other.
#[derive(Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) species: SpeciesId,
    pub(super) part: Part,
    whole: Bytes,
    /// The fields with a value that the sender doesn't know, or why it can't read the payload at all.
    pub(super) lacks: Result<BTreeSet<String>, String>,
    /// The payload without its unknown fields, if the sender has found them all.
    known: Option<Bytes>,
    /// Samples with the same digest get the same verdict.
    #[serde(skip)]
    pub(super) digest: u64,
}

/// What this build makes of a payload.
enum Reading<T> {
    Read(T),
    Unreadable(String),
    /// Only its bird could tell, for example by an upgrade.
    Untyped,
}

impl Sample {
    /// `None` if this build reads the payload whole, as far as can be told without its bird.
    pub(super) fn take(
        plane: &Arc<DataPlane>,
        species: &Species,
        part: &Part,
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
            Reading::Read(found) => found.map(|(lacks, unknown)| (Ok(lacks), unknown))?,
            Reading::Unreadable(why) => (Err(why), None),
            Reading::Untyped => return None,
        };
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

    /// Compares this build with that of the sample's sender. In doubt, it reads more.
    pub(super) fn judge(&self, plane: &Arc<DataPlane>) -> Verdict {
        let Some(species) = plane.species(self.species) else { return Verdict::NoBetter };
        let read = |payload: &[u8]| {
            read(plane, species, &self.part, payload, |value, loss| {
                (codec::fingerprint(value), loss.fields)
            })
        };
        let (fingerprint, own_lacks) = match read(&self.whole) {
            Reading::Read(read) => read,
            Reading::Unreadable(_) => return Verdict::NoBetter,
            Reading::Untyped => return Verdict::ReadsMore,
        };
        let Ok(lacks) = &self.lacks else { return Verdict::ReadsMore };
        let reads_more = match self.known.as_deref().map(read) {
            Some(Reading::Read((without, _))) => without != fingerprint || fingerprint.is_none(),
            Some(_) => true,
            None => own_lacks != *lacks,
        };
        match (reads_more, own_lacks.is_empty()) {
            (true, _) if own_lacks.is_subset(lacks) => Verdict::ReadsMore,
            (false, true) => Verdict::OnlyDefaults,
            _ => Verdict::NoBetter,
        }
    }
}

/// Whether this build reads a stored message whole.
pub(crate) fn is_read_whole(
    plane: &Arc<DataPlane>,
    species: &Species,
    part: &Part,
    payload: &[u8],
) -> bool {
    Sample::take(plane, species, part, payload).is_none()
}

/// Decodes a payload, which may begin with its version, and shows the value to `look`.
fn read<T>(
    plane: &Arc<DataPlane>,
    species: &Species,
    part: &Part,
    payload: &[u8],
    look: impl Fn(&dyn Value, Loss) -> T,
) -> Reading<T> {
    let types = &species.types;
    let value_type = match part {
        Part::Json => {
            return (types.read_json)(payload)
                .map_or_else(Reading::Unreadable, |()| Reading::Untyped);
        }
        Part::Message(id) => match (types.message)(MessageId(*id)) {
            None => return Reading::Unreadable("the species has no method for it".into()),
            found => found.filter(|_| !payload.is_empty()),
        },
        Part::Args => Some(types.args),
        Part::State | Part::Entries(_) => lock(&types.stored).get(part).copied(),
    };
    let (version, payload) = codec::split_version(payload);
    let Some(value_type) = value_type.filter(|own| own.version <= version) else {
        return Reading::Untyped;
    };
    if version > value_type.version {
        let own = value_type.version;
        return Reading::Unreadable(format!("it has version {version}, and this build {own}"));
    }
    // A recipient in the value needs its nest also to be encoded again.
    let with_value = |slot: &mut dyn codec::ValueSlot| {
        let loss = plane.decoder(species.fields).read_into(payload, slot);
        loss.map(|loss| look(filled(slot.value()), loss))
    };
    match plane.bound(Task::Encoding, || caught(|| value_type.with_slot(with_value))) {
        Ok(Ok(seen)) => Reading::Read(seen),
        Ok(Err(unfit)) => Reading::Unreadable(unfit.to_string()),
        Err(panic) => Reading::Unreadable(format!("reading it {panic}")),
    }
}
