//! What a bird is started with, and what a nest needs to run it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::diversion::Diversion;
use crate::placement::fields::{self, DIVERSION, DURABLE, LABEL};
use crate::{BuildId, NestId, SpeciesId};

/// What a bird is started with: the user's encoded arguments, and the optional fields of its record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arguments {
    payload: Bytes,
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    fields: Bytes,
}

/// [`Arguments`] that are borrowed from the registry's memory, a message, or the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ArgumentsRef<'a> {
    pub(crate) payload: &'a [u8],
    pub(crate) fields: &'a [u8],
}

/// Adds the labels that a nest needs to a bird's arguments.
pub fn with_labels(payload: Bytes, labels: &[String]) -> Arguments {
    let fields = fields::write(labels.iter().map(|label| (LABEL, label.as_bytes())));
    Arguments { payload, fields: fields.into() }
}

/// The arguments of a bird that needs no labels.
impl From<Bytes> for Arguments {
    fn from(payload: Bytes) -> Self {
        Self { payload, fields: Bytes::new() }
    }
}

impl Arguments {
    /// The user's part, from which the bird hatches.
    pub fn payload(&self) -> Bytes {
        self.payload.clone()
    }

    /// What a nest needs to run a bird of this species with these arguments.
    pub fn needs(&self, species: SpeciesId) -> Needs<'_> {
        self.borrowed().needs(species)
    }

    /// The length of the encoding in bytes.
    pub const fn size(&self) -> usize {
        self.payload.len() + self.fields.len()
    }

    pub(crate) fn borrowed(&self) -> ArgumentsRef<'_> {
        ArgumentsRef { payload: &self.payload, fields: &self.fields }
    }

    /// Adds the need for a store: see [`Needs::is_durable`].
    pub(crate) fn with_store(&self) -> Self {
        self.with_field(DURABLE, Some(&[]))
    }

    pub(crate) fn with_diversion(&self, diversion: Option<&Diversion>) -> Self {
        let value = diversion.map(|Diversion { to, left, by, after_seal }| {
            let numbers = [by.0, *after_seal, to.0].into_iter();
            let numbers = numbers.chain(left.iter().map(|build| build.0));
            numbers.flat_map(u64::to_le_bytes).collect::<Vec<u8>>()
        });
        self.with_field(DIVERSION, value.as_deref())
    }

    /// Replaces or removes the field with this tag, and keeps all others.
    pub(crate) fn with_field(&self, tag: u8, value: Option<&[u8]>) -> Self {
        let others = fields::read(&self.fields).filter(|field| field.0 != tag);
        let fields = fields::write(others.chain(value.map(|value| (tag, value))));
        Self { payload: self.payload(), fields: fields.into() }
    }
}

impl<'a> ArgumentsRef<'a> {
    pub(crate) const fn needs(self, species: SpeciesId) -> Needs<'a> {
        Needs { species, fields: self.fields }
    }
}

impl From<ArgumentsRef<'_>> for Arguments {
    fn from(ArgumentsRef { payload, fields }: ArgumentsRef<'_>) -> Self {
        Self { payload: copy(payload), fields: copy(fields) }
    }
}

/// Copies bytes for long-term storage. Up to 16 bytes share one allocation with the reference count
/// of `Bytes`, instead of needing a second one.
fn copy(bytes: &[u8]) -> Bytes {
    let mut short = [0; 16];
    let Some(used) = short.get_mut(..bytes.len()).filter(|used| !used.is_empty()) else {
        return Bytes::copy_from_slice(bytes);
    };
    used.copy_from_slice(bytes);
    let mut copy = Bytes::from_owner(short);
    copy.truncate(bytes.len());
    copy
}

/// What a nest must have to run a bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needs<'a> {
    /// The bird's species.
    pub species: SpeciesId,
    fields: &'a [u8],
}

impl<'a> Needs<'a> {
    /// The needs of a bird that needs only its species.
    pub const fn of(species: SpeciesId) -> Self {
        Self { species, fields: &[] }
    }

    /// The nest labels required by the bird's start request.
    pub fn labels(self) -> impl Iterator<Item = &'a str> {
        self.values(LABEL).filter_map(|label| str::from_utf8(label).ok())
    }

    /// Whether the bird may run only on nests that keep its species in a store.
    pub fn is_durable(self) -> bool {
        self.values(DURABLE).next().is_some()
    }

    /// Whether the bird needs more than its species: labels, or a store.
    pub(crate) fn is_restricted(self) -> bool {
        fields::read(self.fields).any(|(tag, _)| matches!(tag, LABEL | DURABLE))
    }

    pub(crate) fn diversion(self) -> Option<Diversion> {
        let (numbers, _) = self.values(DIVERSION).next()?.as_chunks();
        let mut numbers = numbers.iter().copied().map(u64::from_le_bytes);
        Some(Diversion {
            by: NestId(numbers.next()?),
            after_seal: numbers.next()?,
            to: BuildId(numbers.next()?),
            left: numbers.map(BuildId).collect(),
        })
    }

    fn values(self, tag: u8) -> impl Iterator<Item = &'a [u8]> {
        fields::read(self.fields).filter(move |field| field.0 == tag).map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use crate::Profile;
    use crate::placement::arguments::*;

    const ROOM: SpeciesId = SpeciesId(0xab);

    fn gpu_host(durable: &[SpeciesId]) -> Profile {
        Profile {
            species: [ROOM, SpeciesId(7)].into(),
            durable: durable.iter().copied().collect(),
            labels: ["gpu".into()].into(),
            ..Profile::default()
        }
    }

    fn on_gpu() -> Arguments {
        with_labels("args".into(), &["gpu".into()])
    }

    #[test]
    fn only_durable_hosts_meet_the_need_for_a_store() {
        let args = on_gpu().with_store();
        assert_eq!(args.fields, b"\x01\x03\0\0\0gpu\x02\0\0\0\0"[..]);
        let needs = args.needs(ROOM);
        assert_eq!(args.payload(), "args");
        assert_eq!(needs.labels().collect::<Vec<_>>(), ["gpu"]);
        assert!(gpu_host(&[ROOM]).meets(needs));
        assert!(!gpu_host(&[SpeciesId(7)]).meets(needs));
    }

    #[test]
    fn a_diversion_excludes_no_nest_and_outlasts_the_need_for_a_store() {
        let left = vec![BuildId(1), BuildId(u64::MAX)];
        let diversion = Diversion { to: BuildId(2), left, by: NestId(26), after_seal: 3 };
        let diverted = on_gpu().with_diversion(Some(&diversion));
        assert!(gpu_host(&[]).meets(diverted.needs(ROOM)));
        assert_eq!(diverted.with_store().needs(ROOM).diversion(), Some(diversion));
        assert_eq!(diverted.with_diversion(None), on_gpu());
    }

    #[test]
    fn a_truncated_field_counts_as_absent() {
        let whole = on_gpu().with_store().fields;
        for length in 0..whole.len() {
            let needs = Needs { species: ROOM, fields: &whole[..length] };
            assert!(!needs.is_durable());
            assert_eq!(needs.labels().count(), usize::from(length >= 8));
        }
    }
}
