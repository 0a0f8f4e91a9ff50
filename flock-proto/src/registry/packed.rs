//! The in-memory encoding of records. It is compact, because every nest holds the records of all
//! birds.

use std::collections::BTreeMap;

use slab::Slab;

use crate::registry::DecodeError;
use crate::registry::codec::{Entry, HAS_BIRTH, IS_COPY, Reader, flags, put, put_details};
use crate::registry::digest::{Sum, digest};
use crate::{Dot, Hlc, NestId, SpeciesId};

/// A packed record, with the hash of its name. The hash is stored beside the record, so that a
/// search reads only records with the right hash.
#[derive(Clone, Debug)]
pub(super) struct Packed {
    pub(super) hash: u64,
    /// In order: `dot`, flags, `species`, `hlc`, `birth` (omitted if it equals `dot`), and
    /// the output of `put_details`. Nest and species IDs are interned: see [`Tables`].
    record: Box<[u8]>,
}

impl Packed {
    /// Returns the first byte, to load the record into the CPU caches.
    pub(super) fn first(&self) -> u8 {
        self.record.first().copied().unwrap_or_default()
    }
}

/// Interning tables, which map the IDs of nests and species to small numbers in packed records.
#[derive(Clone, Debug, Default)]
pub(super) struct Tables {
    origins: Numbers,
    species: Numbers,
    /// Reused for packing each record, to avoid allocations.
    buffer: Vec<u8>,
}

impl Tables {
    pub(super) fn pack(&mut self, hash: u64, entry: &Entry<'_>) -> Packed {
        let record = &mut self.buffer;
        record.clear();
        put(record, self.origins.add(entry.dot.origin.0));
        put(record, entry.dot.seq);
        record.push(flags(entry));
        put(record, self.species.add(entry.species.0));
        record.extend_from_slice(&entry.hlc.0.to_le_bytes());
        if entry.birth != entry.dot {
            record.extend_from_slice(&entry.birth.origin.0.to_le_bytes());
            put(record, entry.birth.seq);
        }
        put_details(record, entry);
        // This allocates exactly the memory that the record needs.
        Packed { hash, record: record.as_slice().into() }
    }

    /// Decrements the reference counts of a removed record's interned nest and species IDs.
    pub(super) fn release(&mut self, origin: NestId, species: SpeciesId) {
        self.origins.release(origin.0);
        self.species.release(species.0);
    }

    /// Unpacks a record. Never returns `None`, because `pack` wrote the bytes.
    pub(super) fn unpack<'a>(&self, packed: &'a Packed) -> Option<Entry<'a>> {
        self.read(&packed.record).ok()
    }

    fn read<'a>(&self, record: &'a [u8]) -> Result<Entry<'a>, DecodeError> {
        let mut record = Reader::new(record);
        let (dot, flags) = (self.dot(&mut record)?, record.u8()?);
        let species = SpeciesId(self.species.id(record.varint()?)?);
        let hlc = Hlc(record.u64()?);
        let birth = if flags & HAS_BIRTH == 0 {
            dot
        } else {
            Dot { origin: NestId(record.u64()?), seq: record.varint()? }
        };
        let (started_by, halt, name, args) = record.details()?;
        let is_copy = flags & IS_COPY != 0;
        Ok(Entry { dot, birth, hlc, species, started_by, halt, is_copy, name, args })
    }

    fn dot(&self, record: &mut Reader<'_>) -> Result<Dot, DecodeError> {
        Ok(Dot { origin: NestId(self.origins.id(record.varint()?)?), seq: record.varint()? })
    }

    pub(super) fn sum(&self, packed: &Packed) -> Sum {
        let dot = self.dot(&mut Reader::new(&packed.record));
        dot.map_or(Sum::default(), |dot| Sum { digest: digest(packed.hash, dot), records: 1 })
    }

    pub(super) fn written_by(&self, origin: NestId) -> usize {
        self.origins.records(origin.0)
    }
}

/// Interns 8-byte IDs as small numbers. An ID keeps its number while any record contains it.
#[derive(Clone, Debug, Default)]
struct Numbers {
    numbers: BTreeMap<u64, usize>,
    /// Each ID with its reference count, indexed by its interned number.
    ids: Slab<(u64, usize)>,
}

impl Numbers {
    fn add(&mut self, id: u64) -> u64 {
        let number = *self.numbers.entry(id).or_insert_with(|| self.ids.insert((id, 0)));
        if let Some((_, records)) = self.ids.get_mut(number) {
            *records += 1;
        }
        number as u64
    }

    fn release(&mut self, id: u64) {
        let Some(&number) = self.numbers.get(&id) else { return };
        let Some((_, records)) = self.ids.get_mut(number) else { return };
        *records -= 1;
        if *records == 0 {
            self.ids.remove(number);
            self.numbers.remove(&id);
        }
    }

    fn id(&self, number: u64) -> Result<u64, DecodeError> {
        self.ids.get(number as usize).map(|(id, _)| *id).ok_or(DecodeError::Number)
    }

    fn records(&self, id: u64) -> usize {
        let number = self.numbers.get(&id);
        number.and_then(|number| self.ids.get(*number)).map_or(0, |(_, records)| *records)
    }
}

#[cfg(test)]
mod tests {
    use crate::StartedBy;
    use crate::placement::arguments::ArgumentsRef;
    use crate::registry::codec::EntryHalt;
    use crate::registry::packed::*;

    #[test]
    fn packed_records_round_trip_with_any_fields() {
        let mut tables = Tables::default();
        let dot = Dot { origin: NestId(7), seq: 5 };
        for birth in [dot, Dot { origin: NestId(3), seq: 1 }] {
            for (started_by, halt, fields) in [
                (StartedBy::Request(u64::MAX), None, &b""[..]),
                (StartedBy::Call, Some(EntryHalt::Stopping), b"fields"),
                (
                    StartedBy::Request(0),
                    Some(EntryHalt::Grounded { reason: "ow", crashes: 0 }),
                    b"f",
                ),
            ] {
                let entry = Entry {
                    dot,
                    birth,
                    hlc: Hlc(9),
                    species: SpeciesId(1002),
                    started_by,
                    halt,
                    is_copy: halt.is_none(),
                    name: "robin",
                    args: ArgumentsRef { payload: b"args", fields },
                };
                let packed = tables.pack(1, &entry);
                assert_eq!((packed.hash, tables.unpack(&packed)), (1, Some(entry)));
                assert_eq!(tables.written_by(dot.origin), 1);
                tables.release(dot.origin, entry.species);
                assert_eq!(tables.written_by(dot.origin), 0);
            }
        }
        assert!(tables.species.numbers.is_empty() && tables.species.ids.is_empty());
    }
}
