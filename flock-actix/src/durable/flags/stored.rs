//! The flags in the store. `docs/internals/formats.md` specifies their format.
//!
//! They are stored through `storage::metadata`. If the store doesn't support that, each nest knows only its own flags.

use bytes::Bytes;
use flock_proto::BirdName;

use crate::base::runtime::lock;
use crate::durable::flags::subject::Subject;
use crate::durable::flags::{Flag, Flagged, Known, MAX_KNOWN, Unwritten};
use crate::durable::storage::Storage;
use crate::durable::storage::metadata::{self, MetadataEntry};
use crate::store::StoreError;

/// The first byte of each value.
const FORMAT: u8 = 1;

/// The first byte of each key, and the exclusive end of their range.
const FIRST: u8 = b'f';
const END: &[u8] = b"g";

/// How many flags one commit changes.
const AT_ONCE: usize = 1000;

impl Flag {
    const fn byte(self) -> u8 {
        match self {
            Self::LostChanges => b'c',
            Self::LossyUpgrade => b'u',
            Self::Stranded => b's',
            Self::LeftOutOfView => b'v',
            Self::LeftoverSchedule => b'r',
        }
    }

    /// Parses a subject. Formatting the result always gives `text` again, because lowering the flag must find its
    /// key.
    fn read_subject(self, text: &str) -> Subject {
        let subject = match self {
            Self::LostChanges => Some(Subject::Bird),
            Self::LossyUpgrade | Self::Stranded => Subject::parse_version(text),
            Self::LeftOutOfView => Subject::parse_view(text),
            Self::LeftoverSchedule => BirdName::new(text).ok().map(Subject::Reminder),
        };
        subject
            .filter(|subject| subject.to_string() == text)
            .unwrap_or_else(|| Subject::Unknown(text.into()))
    }
}

/// Raises a flag whatever the number of flags, and returns when the store has it.
pub(crate) async fn raise(
    storage: &Storage,
    flagged: Flagged,
    species: &str,
) -> Result<(), StoreError> {
    storage.flags.change([(flagged, Some(species.into()))]);
    storage.client.with_retries(|| write(storage)).await
}

/// Lowers each flag in the store for which `is_meant` holds, and returns their number. It gets the flag
/// and its species.
pub(crate) async fn lower(
    storage: &Storage,
    is_meant: impl Fn(&Flagged, &str) -> bool,
) -> Result<usize, StoreError> {
    let mut flags = storage.flags.known();
    let mut after = metadata::are_kept(&*storage.store).then_some(Bytes::from_static(&[FIRST]));
    let mut lowered = 0;
    while !flags.is_empty() || after.is_some() {
        flags.retain(|flagged, species| is_meant(flagged, species));
        lowered += flags.len();
        storage.flags.lower(std::mem::take(&mut flags).into_keys());
        storage.client.with_retries(|| write(storage)).await?;
        if let Some(key) = after {
            (flags, after) = storage.client.with_retries(|| page(storage, &key)).await?;
        }
    }
    Ok(lowered)
}

/// Reads the first flags of each kind.
pub(crate) async fn read(storage: &Storage) -> Result<(), StoreError> {
    if !metadata::are_kept(&*storage.store) {
        return Ok(());
    }
    let _guard = storage.flags.store_lock.lock().await;
    let mut known = Known::new();
    let mut after = Bytes::from_static(&[FIRST]);
    while let (flags, Some(last)) = page(storage, &after).await? {
        known.extend(flags);
        let kind = last.get(1).copied().unwrap_or_default();
        let is_full =
            known.keys().filter(|flagged| flagged.flag.byte() == kind).count() >= MAX_KNOWN;
        after = if is_full { vec![FIRST, kind, 0xff].into() } else { last };
    }
    storage.flags.learn(known);
    Ok(())
}

/// Writes the changes that this nest has made.
pub(super) async fn write(storage: &Storage) -> Result<(), StoreError> {
    let _guard = storage.flags.store_lock.lock().await;
    loop {
        let batch: Unwritten = {
            let state = lock(&storage.flags.state);
            state
                .unwritten
                .iter()
                .take(AT_ONCE)
                .map(|(flagged, to)| (flagged.clone(), to.clone()))
                .collect()
        };
        if batch.is_empty() {
            return Ok(());
        }
        if metadata::are_kept(&*storage.store) {
            metadata::commit(storage, batch.iter().map(note_of).collect()).await?;
        }
        lock(&storage.flags.state).unwritten.retain(|flagged, to| batch.get(flagged) != Some(to));
    }
}

/// Returns the flags after this key, and the last key. That is `None` if there are no more.
async fn page(storage: &Storage, after: &[u8]) -> Result<(Known, Option<Bytes>), StoreError> {
    let page = metadata::page(&*storage.store, &storage.flock, (after, END)).await?;
    let flags = page.iter().filter_map(|(key, receipt)| decode(key, &receipt.value));
    Ok((flags.collect(), page.last().map(|(key, _)| key.clone())))
}

fn note_of((flagged, species): (&Flagged, &Option<String>)) -> MetadataEntry {
    let value = [&[FORMAT], species.as_deref().unwrap_or_default().as_bytes()].concat().into();
    MetadataEntry::new(key_of(flagged), value, species.is_some())
}

fn key_of(Flagged { flag, bird, subject }: &Flagged) -> Bytes {
    let subject = subject.to_string();
    [&[FIRST, flag.byte()], bird.as_str().as_bytes(), &[0], subject.as_bytes()].concat().into()
}

/// `None` for a flag that is lowered, or that a later version has raised.
fn decode(key: &[u8], value: &[u8]) -> Option<(Flagged, String)> {
    let ([FIRST, kind, names @ ..], [FORMAT, species @ ..]) = (key, value) else { return None };
    let flag = Flag::ALL.into_iter().find(|flag| flag.byte() == *kind)?;
    let (bird, subject) = str::from_utf8(names).ok()?.split_once('\0')?;
    let species = str::from_utf8(species).ok().filter(|name| !name.is_empty())?;
    Some((
        Flagged::new(flag, &BirdName::new(bird).ok()?, flag.read_subject(subject)),
        species.into(),
    ))
}

#[cfg(test)]
mod tests {
    use crate::base::codec::NamedVersion;
    use crate::durable::flags::stored::*;
    use crate::store::views::ViewId;

    #[test]
    fn flags_keep_their_released_spellings() {
        let name = |text: &str| BirdName::new(text).unwrap();
        let cents = || Subject::Version(NamedVersion { name: "Cents".into(), number: 2 });
        let view = |id| Subject::View { name: "orders".into(), id: ViewId(id) };
        let unknown = |text: &str| Subject::Unknown(text.into());
        let all = [
            (Flag::LostChanges, Subject::Bird, "fca-1\0"),
            (Flag::LossyUpgrade, cents(), "fua-1\0version 2 of Cents"),
            (Flag::Stranded, cents(), "fsa-1\0version 2 of Cents"),
            (Flag::LeftOutOfView, view(26), "fva-1\0the view orders (000000000000001a)"),
            (Flag::LeftOutOfView, view(-2), "fva-1\0the view orders (fffffffffffffffe)"),
            (Flag::LeftoverSchedule, Subject::Reminder(name("purge")), "fra-1\0purge"),
            (Flag::Stranded, unknown("version 02 of Cents"), "fsa-1\0version 02 of Cents"),
            (Flag::LostChanges, unknown("a map"), "fca-1\0a map"),
        ];
        for (flag, subject, key) in all {
            let flagged = Flagged::new(flag, &name("a-1"), subject);
            assert_eq!(key_of(&flagged), key);
            assert_eq!(decode(key.as_bytes(), b"\x01a"), Some((flagged, "a".into())));
        }
    }
}
