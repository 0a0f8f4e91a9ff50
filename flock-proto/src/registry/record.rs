//! A bird's record, and its translation to and from the codec's [`Entry`].
//!
//! Add a new fact about a bird as an optional field (`placement/fields.rs`). Nests pass on the fields
//! that they don't know, so that needs no new wire version. A field reaches every copy of the record,
//! and an instance restores it with the record. Two things remain to do:
//!
//! - The record of an idle bird that is durable or on demand may be removed, and a `FirstCall` writes
//!   a new one. For a durable bird, the field survives that only if `Origin` (`interface/demand.rs`)
//!   and the store's row carry it. In `flock-actix`, see `durable/format/record.rs`,
//!   `durable/life/stored_bird.rs` and `delivery/stored_names.rs`.
//! - To show the field to users, add it to `BirdInfo` and `BirdSummary` in `nest/inspect.rs`, and to
//!   `api/info.rs` and `inspector/birds.rs` of `flock-actix`.
//!
//! A field changes neither which of two records wins, nor the digests, which cover only a record's
//! name and `dot`. `Change` doesn't report it.

use crate::registry::codec::{Entry, EntryHalt, StartedBy};
use crate::{Arguments, BirdName, Dot, Hlc, Needs, SpeciesId};

/// The registry entry of a live bird.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The operation that wrote this record.
    pub dot: Dot,
    /// The operation that started the bird. Overwriting the record doesn't change this value.
    pub birth: Dot,
    /// When the bird was started, or last halted, revived or restored.
    ///
    /// If a name has several records after concurrent starts, a lookup returns the one with the
    /// greatest timestamp. A get-or-start request writes a very small timestamp
    /// ([`Hlc::yielding`]), so that an existing bird wins.
    pub hlc: Hlc,
    /// The bird's name.
    pub name: BirdName,
    /// The bird's species.
    pub species: SpeciesId,
    /// The arguments from which the bird is hatched, and the record's optional fields.
    pub args: Arguments,
    /// What has started the bird.
    pub started_by: StartedBy,
    /// Set if the bird must not hatch.
    pub halt: Option<Halt>,
    /// Whether this record is a copy of the bird's original record. Nests make such copies to
    /// settle a conflict, and to drop a dead nest from the version vectors. A concurrent removal of
    /// the original also removes the copy.
    pub is_copy: bool,
}

/// Which bird has a name, and whether it may hatch. Unlike a [`Record`], this needs no allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The operation that started the bird.
    pub birth: Dot,
    /// Whether the bird has a [`Halt`] of any kind: it is grounded, or it is being stopped.
    pub is_halted: bool,
}

impl Entry<'_> {
    pub(super) const fn registration(&self) -> Registration {
        Registration { birth: self.birth, is_halted: self.halt.is_some() }
    }
}

/// Why a bird must not hatch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The bird crashed too often.
    Grounded(Grounding),
    /// A stop is in progress. The owning nest removes the record once the bird has ended.
    Stopping,
}

/// Why a bird was grounded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grounding {
    /// The error message of the last crash.
    pub reason: String,
    /// How often the bird crashed before it was grounded.
    pub crashes: u32,
}

impl Record {
    /// What a nest needs to run the bird.
    pub fn needs(&self) -> Needs<'_> {
        self.args.needs(self.species)
    }

    /// False for a record that has restored or revived its bird. Such a record and its copies must
    /// survive an earlier removal of the original.
    pub(crate) fn is_original_or_copy(&self) -> bool {
        self.is_copy || self.dot == self.birth
    }

    /// Whether a request has started the bird, and a nest has written this record to keep it.
    pub(crate) fn outlives_failed_hatch(&self) -> bool {
        self.started_by != StartedBy::Call && self.halt.is_none() && !self.is_original_or_copy()
    }

    pub(crate) const fn is_stopping(&self) -> bool {
        matches!(self.halt, Some(Halt::Stopping))
    }

    pub(super) fn entry(&self) -> Entry<'_> {
        let Self { dot, birth, hlc, ref name, species, ref args, started_by, ref halt, is_copy } =
            *self;
        let (name, args, halt) =
            (name.as_str(), args.borrowed(), halt.as_ref().map(Halt::borrowed));
        Entry { dot, birth, hlc, species, started_by, halt, is_copy, name, args }
    }
}

impl From<Entry<'_>> for Record {
    fn from(entry: Entry<'_>) -> Self {
        let Entry { dot, birth, hlc, species, started_by, halt, is_copy, name, args } = entry;
        let (name, args, halt) = (BirdName::trusted(name), args.into(), halt.map(Halt::from));
        Self { dot, birth, hlc, name, species, args, started_by, halt, is_copy }
    }
}

impl Halt {
    pub(crate) fn into_grounding(self) -> Option<Grounding> {
        match self {
            Self::Grounded(grounding) => Some(grounding),
            Self::Stopping => None,
        }
    }

    fn borrowed(&self) -> EntryHalt<'_> {
        match self {
            Self::Grounded(Grounding { reason, crashes }) => {
                EntryHalt::Grounded { reason, crashes: *crashes }
            }
            Self::Stopping => EntryHalt::Stopping,
        }
    }
}

impl From<EntryHalt<'_>> for Halt {
    fn from(halt: EntryHalt<'_>) -> Self {
        match halt {
            EntryHalt::Grounded { reason, crashes } => {
                Self::Grounded(Grounding { reason: reason.into(), crashes })
            }
            EntryHalt::Stopping => Self::Stopping,
        }
    }
}
