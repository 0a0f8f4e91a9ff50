//! [`StoredMap`], the ordered map that a durable bird can keep beside its state.

use std::borrow::Borrow;
use std::cell::{Ref, RefCell, RefMut};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use anyhow::Error;
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, Loss, Unknown, ValueType};
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::field_rules::{Decoder, RejectedValue};
use crate::durable::format::key_space::KeySpace;
use crate::durable::turns::Turns;
use crate::durable::turns::entries::{Entries, encode_key};
use crate::durable::turns::maps::MapId;
use crate::engine::bird::hatching::Hatching;
use crate::engine::versions::downgrade::{Downgrader, RoundTrip};
use crate::engine::versions::versioned;
use crate::store::Capabilities;

/// How much of a key an error shows.
const SHOWN_KEY_BYTES: usize = 120;

/// An ordered map that a durable bird keeps beside its [state](crate::Stored). A commit writes only
/// the entries that have changed, so its cost doesn't grow with the map.
///
/// Get it from [`Hatching::map`] or [`Hatching::named_map`]. The whole map is in memory while the bird
/// is awake. Its changes commit with the turn, together with those of the state.
///
/// All maps of a bird together have up to 500,000 entries and 64 MiB. An encoded key has up to 512
/// bytes, and a value up to [`snapshot_bytes`](crate::Builder::snapshot_bytes). One turn can change
/// 50,000 entries, or 16 MiB. A turn that exceeds a limit is undone, and its call fails with
/// [`CallError::NotEncodable`](crate::calls::CallError::NotEncodable).
pub struct StoredMap<K, V> {
    map: Rc<RefCell<Entries<K, V>>>,
    id: MapId,
    turns: Rc<Turns>,
}

impl Hatching {
    /// Returns the unnamed map of a durable bird as it was last committed. It is empty for a new bird.
    ///
    /// Fields of `V` are stored by name, so a new field only needs `#[serde(default)]`. For other
    /// changes, make `V` [`Versioned`](crate::state::Versioned). The encoding of `K` must never change.
    ///
    /// # Errors
    /// An entry doesn't have these types, or seems to have a [renamed](crate::Bird::REFUSES_RENAMES)
    /// field. The map stays untouched, and calls fail with
    /// [`NotHatched`](crate::calls::CallError::NotHatched). It is also an error to call this twice in one
    /// `hatch`, or for a species that isn't durable.
    pub fn map<K, V>(&self) -> anyhow::Result<StoredMap<K, V>>
    where
        K: Ord + Clone + Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        self.map_in(KeySpace::default())
    }

    /// Like [`map`](Self::map), for one of up to 32 maps that each have their own types. The name is
    /// stored with the entries, so it must never change.
    ///
    /// # Errors
    /// Those of `map`. The name doesn't have 1 to 64 bytes, or the store lacks
    /// [`Capabilities::NAMED_MAPS`].
    pub fn named_map<K, V>(&self, name: &str) -> anyhow::Result<StoredMap<K, V>>
    where
        K: Ord + Clone + Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        let capabilities = self.turns()?.gate().storage().store.capabilities();
        capabilities.require(Capabilities::NAMED_MAPS).map_err(Error::msg)?;
        self.map_in(KeySpace::named(name).map_err(Error::msg)?)
    }

    fn map_in<K, V>(&self, space: KeySpace) -> anyhow::Result<StoredMap<K, V>>
    where
        K: Ord + Clone + Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        let turns = self.turns()?;
        let plane = &self.entry.home;
        let stored = turns.parts().maps.loaded(&space).map_err(Error::msg)?;
        let decoder = self.decoder()?;
        let version = codec::own_version::<V>().unwrap_or(1);
        let downgrader = Downgrader::of::<V>();
        let part = PayloadKind::Entries(space.stored_key(&[]));
        self.note_type(&part, ValueType::of::<V>(version));
        let mut kept = None;
        let entries = stored.iter().map(|(key, value)| {
            let ReadEntry { entry, loss, unknown } =
                read_entry::<K, V>(&decoder, self.name(), &space, key, value)
                    .inspect_err(|_| self.entry.note_unread(&part, || value.clone(), None))?;
            self.report_drops(&loss);
            self.note_unknown(&part, || value.clone(), unknown.as_ref(), &loss);
            self.keep_unknown(&mut kept, (key.clone(), unknown), version)?;
            let stored = codec::split_version(value);
            let is_kept = stored.0 == version
                || self.round_trip(downgrader, &entry.1, stored) == Some(RoundTrip::Same);
            if loss.drops_a_field() || !is_kept {
                turns.parts().copies.watch_entry(space.stored_key(key));
            }
            Ok(entry)
        });
        let entries = entries.collect::<anyhow::Result<_>>()?;
        // A turn that strands an entry keeps a copy of its old value, and takes that from the undo log.
        let decode = self.decoder_for_undoing(downgrader.is_some());
        let mut map = Entries::new(entries, plane.settings.snapshot_bytes, decode);
        map.has_unknown = kept.is_some();
        let map = Rc::new(RefCell::new(map));
        let id = turns.parts().maps.attach(space, map.clone(), downgrader, kept);
        Ok(StoredMap { map, id, turns })
    }
}

pub(crate) struct ReadEntry<K, V> {
    pub(crate) entry: (K, V),
    /// What a write of the value drops, and what it keeps.
    pub(crate) loss: Loss,
    pub(crate) unknown: Option<Unknown>,
}

/// Decodes one stored entry. The error names the entry, and says what to do.
pub(crate) fn read_entry<K, V>(
    decoder: &Decoder,
    bird: &BirdName,
    space: &KeySpace,
    key: &[u8],
    value: &[u8],
) -> Result<ReadEntry<K, V>, RejectedValue>
where
    K: Serialize + DeserializeOwned,
    V: Serialize + DeserializeOwned + 'static,
{
    let entry = || format!("the entry {} in {space} of {bird}", decoder.show(key, SHOWN_KEY_BYTES));
    let typed_key = decoder.read::<K>(key).map_err(|why| why.to_string()).and_then(|(typed, _)| {
        // Otherwise a change would add a second entry to the store, and leave this one.
        let is_same = encode_key(&typed)? == key;
        is_same.then_some(typed).ok_or_else(|| "the type of its keys has changed".to_owned())
    });
    let typed_key = typed_key.map_err(|why| {
        RejectedValue::Unreadable(format!(
            "the key of {} can't be read, and the map stays untouched: {why}; give the keys their \
             old type again, and move the entries to a map with another name",
            entry()
        ))
    })?;
    let (version, payload) = codec::split_version(value);
    let (value, mut loss) =
        versioned::decode::<V>(decoder, value).map_err(|rejected| match rejected {
            RejectedValue::Renamed(why) => RejectedValue::Renamed(format!(
                "{} is refused, and stays untouched: {why}",
                entry()
            )),
            RejectedValue::Unreadable(why) => RejectedValue::Unreadable(format!(
                "{} can't be read, and stays untouched: {why}",
                entry()
            )),
        })?;
    let is_upgraded = || version != codec::own_version::<V>().unwrap_or(1);
    let may_keep = loss.may_have_unknown && !is_upgraded();
    let unknown = may_keep.then(|| decoder.unknown_fields(payload, &value, &mut loss)).flatten();
    Ok(ReadEntry { entry: (typed_key, value), loss, unknown })
}

impl<K: Ord + Clone, V> StoredMap<K, V> {
    /// Returns the map for reading. A change through interior mutability, such as a `Cell`, isn't
    /// noticed.
    #[inline]
    pub fn read(&self) -> Ref<'_, BTreeMap<K, V>> {
        Ref::map(RefCell::borrow(&self.map), Entries::all)
    }

    /// Adds an entry, or replaces its value. Returns the old value.
    ///
    /// The old value's [unknown fields](crate::Bird::DROPPED_FIELDS) are dropped. To keep what a newer build has
    /// stored, change a value with [`get_mut`](Self::get_mut).
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.write();
        self.map.borrow_mut().insert(key, value)
    }

    /// Returns a value for changing. The turn commits the entry, even if nothing has changed.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<RefMut<'_, V>>
    where
        K: Borrow<Q>,
    {
        RefMut::filter_map(self.map.borrow_mut(), |map| map.get_mut(key))
            .ok()
            .inspect(|_| self.write())
    }

    /// Removes an entry, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.map.borrow_mut().remove(key).inspect(|_| self.write())
    }

    /// Removes all entries. This counts as one change.
    pub fn clear(&mut self) {
        self.write();
        self.map.borrow_mut().clear();
    }

    fn write(&self) {
        self.turns.change(|parts, _| parts.maps.write(self.id));
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for StoredMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let map = self.map.try_borrow().ok();
        f.debug_tuple("StoredMap").field(&map.as_ref().map(|map| map.all())).finish()
    }
}
