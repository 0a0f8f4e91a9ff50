//! Limits the frames that carry reminders, by the number of entries and by the size of their
//! values.

use crate::nest::reminders::digests::BUCKETS;
use crate::nest::reminders::map::ReminderMap;
use crate::wire;
use crate::wire::{ReminderEntry, RemindersWanted};

/// Approximate maximum number of entries in one frame.
pub(super) const PAGE: usize = 1024;

/// A frame is full once its values have this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// How much of a frame is taken.
#[derive(Default)]
struct Load {
    entries: usize,
    bytes: usize,
}

impl Load {
    pub(crate) fn add(&mut self, entry: &ReminderEntry) {
        self.entries += 1;
        self.bytes +=
            entry.value.as_ref().map_or(0, |value| value.message.len() + value.bytes.len());
    }

    const fn is_full(&self) -> bool {
        self.entries >= PAGE || self.bytes >= PAGE_BYTES
    }
}

/// How many of these entries fit into one frame. The first entry always fits.
pub(super) fn fitting<'a>(mut entries: impl Iterator<Item = &'a ReminderEntry>) -> usize {
    let mut load = Load::default();
    while let Some(entry) = entries.next().filter(|_| !load.is_full()) {
        load.add(entry);
    }
    load.entries
}

/// Answers a pull with the next entries of the buckets that differ.
pub(super) fn page(map: &ReminderMap, wanted: &RemindersWanted) -> wire::Reminders {
    let (ours, mut theirs) = (map.digests(), wanted.digests.iter().peekable());
    let (mut entries, mut load, mut next) = (Vec::new(), Load::default(), wanted.from);
    while next < BUCKETS && !load.is_full() {
        if theirs.next_if(|pair| pair.0 == next).map_or(0, |pair| pair.1) != ours.of(next) {
            for (id, entry) in map.bucket(next, wanted.resume.unwrap_or_default()) {
                // With values, a single bucket can exceed the size of a frame.
                if load.is_full() {
                    let page = Some((wanted.from, next));
                    return wire::Reminders { entries, ack: None, page, resume: Some(id) };
                }
                load.add(entry);
                entries.push(entry.clone());
            }
        }
        next += 1;
    }
    wire::Reminders { entries, ack: None, page: Some((wanted.from, next)), resume: None }
}

#[cfg(test)]
mod tests {
    use crate::nest::reminders::pages::*;
    use crate::wire::{Frame, Header, ReminderValue};
    use crate::{BirdName, Dot, Hlc, MAX_REMINDER_VALUE, NestId, SpeciesId, Time};

    /// More than 16 MiB of values. They belong to one bird, so they share a bucket.
    fn heavy() -> (Vec<ReminderEntry>, ReminderMap) {
        let value = ReminderValue::new("due", vec![7; MAX_REMINDER_VALUE].into());
        let entry = |n: u32| ReminderEntry {
            bird: BirdName::new("flat").unwrap(),
            key: BirdName::new(&n.to_string()).unwrap(),
            birth: Dot { origin: NestId(1), seq: 1 },
            species: SpeciesId(1),
            set: Hlc(1),
            due: 1,
            every: 0,
            value: Some(Box::new(value.clone())),
            is_mark: false,
        };
        let (entries, mut map) = ((0..4200).map(entry).collect::<Vec<_>>(), ReminderMap::default());
        entries.iter().for_each(|entry| _ = map.merge(entry.clone(), Time::default()));
        (entries, map)
    }

    /// Pulls all pages over the wire, and checks their size.
    fn pull(from: &ReminderMap) -> ReminderMap {
        let header = Header { hops: 0, stamp: Hlc(1), author: NestId(1), dest: NestId(2) };
        let mut wanted = RemindersWanted { from: 0, digests: vec![], resume: None };
        let mut pulled = ReminderMap::default();
        while wanted.from < BUCKETS {
            let bytes = Frame::Reminders(page(from, &wanted)).encode(header);
            assert!(bytes.len() < 2 * PAGE_BYTES, "{}", bytes.len());
            let Ok(Frame::Reminders(page)) = Frame::decode(&bytes) else { panic!("no page") };
            (wanted.from, wanted.resume) = (page.page.unwrap().1, page.resume);
            for entry in page.entries {
                assert!(pulled.merge(entry, Time::default()), "an entry came twice");
            }
        }
        pulled
    }

    #[test]
    fn large_values_are_pushed_and_pulled_in_small_frames() {
        let (entries, map) = heavy();
        assert_eq!((fitting(entries.iter()), fitting(entries[..1].iter())), (256, 1));
        let pulled = pull(&map);
        assert_eq!(pulled.count(), entries.len());
        assert!(entries.iter().all(|entry| pulled.get(&entry.bird, &entry.key) == Some(entry)));
    }
}
