//! [`StoredLog`], through which a durable bird appends to a log.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;
use std::rc::Rc;

use anyhow::Error;
use bytes::Bytes;
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{Loss, ValueType, own_version};
use crate::base::error::amounts::check_size;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::field_rules::{Decoder, RejectedValue};
use crate::durable::format::key_space::KeySpace;
use crate::durable::logs::participant::{LogId, LogPart};
use crate::durable::state::stored_map::StoredMap;
use crate::durable::turns::Turns;
use crate::engine::bird::hatching::Hatching;
use crate::engine::versions::item_type::ItemType;
use crate::engine::versions::{downgrade, versioned};
use crate::store::Capabilities;

/// How much of a map one call of [`StoredLog::move_from`] takes.
const MOVED_ENTRIES: usize = 5000;
const MOVED_BYTES: usize = 1 << 20;

const STILL_MOVING: &str = "a map is still moving into it, whose entries must come first; add to the map \
                            until `move_from` returns true";

/// A list that a durable bird appends to, and that grows without limit. Appending commits with the turn,
/// or is undone with it.
///
/// Each item has a *position*, which counts from 0 and never changes. The bird has only its
/// [newest](Self::newest_first) items in memory. Others read all of them with a [`LogReader`](crate::logs::LogReader).
///
/// Get it from `#[hatch(log = "name")]` or [`Hatching::log`].
///
/// An encoded item has up to [`snapshot_bytes`](crate::Builder::snapshot_bytes). One turn can add 50,000
/// items, or 16 MiB. A turn that exceeds a limit is undone, and its call fails with
/// [`CallError::NotEncodable`](crate::calls::CallError::NotEncodable).
pub struct StoredLog<T> {
    id: LogId,
    space: KeySpace,
    turns: Rc<Turns>,
    decoder: Decoder,
    max_item: usize,
    item: PhantomData<T>,
}

impl Hatching {
    /// Returns one of up to 32 logs of a durable bird. It is empty for a new bird. The name is stored with
    /// the items, so it must never change.
    ///
    /// Items are never rewritten, so `T` must go on reading all that it has ever stored. A new field
    /// only needs `#[serde(default)]`. For other changes, make `T` [`Versioned`](crate::state::Versioned).
    ///
    /// # Errors
    /// One of the newest items isn't a `T`. The name doesn't have 1 to 64 bytes, or is used twice in one
    /// `hatch`. The species isn't durable, or the store lacks [`Capabilities::LOGS`].
    pub fn log<T: Serialize + DeserializeOwned + 'static>(
        &self,
        name: &str,
    ) -> anyhow::Result<StoredLog<T>> {
        let turns = self.turns()?;
        let storage = turns.gate().storage();
        storage.store.capabilities().require(Capabilities::LOGS).map_err(Error::msg)?;
        let space = KeySpace::of_log(name).map_err(Error::msg)?;
        let attached =
            turns.parts().logs.attach(space.clone(), || storage.random(), ItemType::of::<T>());
        let id = attached.map_err(Error::msg)?;
        let decoder = self.decoder()?;
        let positions = turns.parts().logs.get(id).positions();
        let newest = turns.parts().logs.get(id).newest();
        let part = PayloadKind::Entries(space.stored_key(&[]));
        self.note_type(&part, ValueType::of::<T>(own_version::<T>().unwrap_or(1)));
        for (position, item) in positions.rev().zip(newest) {
            let (_, loss) = read_item::<T>(&decoder, self.name(), &space, position, &item)
                .inspect_err(|_| self.entry.note_unread(&part, || item.clone(), None))?;
            if !loss.fields.is_empty() {
                self.entry.note_unread(&part, || item, None);
            }
        }
        let max_item = self.entry.home.settings.snapshot_bytes;
        Ok(StoredLog { id, space, turns, decoder, max_item, item: PhantomData })
    }
}

/// Decodes one stored item. The error names it.
pub(crate) fn read_item<T: Serialize + DeserializeOwned + 'static>(
    decoder: &Decoder,
    bird: &BirdName,
    space: &KeySpace,
    position: u64,
    value: &[u8],
) -> Result<(T, Loss), RejectedValue> {
    let item = || format!("the item {position} in {space} of {bird}");
    versioned::decode(decoder, value).map_err(|rejected| match rejected {
        RejectedValue::Renamed(why) => {
            RejectedValue::Renamed(format!("{} is refused: {why}", item()))
        }
        RejectedValue::Unreadable(why) => {
            RejectedValue::Unreadable(format!("{} can't be read: {why}", item()))
        }
    })
}

impl<T: Serialize + DeserializeOwned + 'static> StoredLog<T> {
    /// Appends an item, and returns its position.
    pub fn push(&mut self, item: T) -> u64 {
        let position = self.positions().end;
        let is_moving = self.read(LogPart::is_moving);
        let encoded = if is_moving { Err(STILL_MOVING.into()) } else { self.encode(&item) };
        let value = encoded.as_ref().ok().cloned();
        self.change(|log| log.push(encoded, Box::new(item)));
        if value.is_some() {
            self.announce(position, value);
        }
        position
    }

    /// Returns the newest items, the last one first. These are the last 64, or as many as fit into 1 MiB.
    /// The last item is always among them.
    ///
    /// # Panics
    /// If `T` fails to decode an item that it has decoded before.
    pub fn newest_first(&self) -> impl DoubleEndedIterator<Item = T> + ExactSizeIterator + use<T> {
        let decoder = self.decoder.clone();
        let mut items = self.read(LogPart::newest);
        items.retain(|item| !item.is_empty());
        items.into_iter().map(move |item| match versioned::decode(&decoder, &item) {
            Ok((item, _)) => item,
            Err(why) => panic!("an item of a log can no longer be read: {why}"),
        })
    }

    /// Appends the first entries of a map in the order of their keys, and removes them from it. Returns
    /// whether the map is empty now. One call takes up to 5,000 entries, or about 1 MiB.
    ///
    /// While a map has moved only in part, a turn that calls [`push`](Self::push) is undone, because its
    /// item would come before older ones.
    ///
    /// Call `move_from` again until it returns `true`, for example from a reminder. Until then, insert new
    /// items into the map.
    pub fn move_from<K: Ord + Clone, V>(
        &mut self,
        map: &mut StoredMap<K, V>,
        mut convert: impl FnMut(K, V) -> T,
    ) -> bool {
        let keys: Vec<K> = map.read().keys().take(MOVED_ENTRIES).cloned().collect();
        let mut size = 0;
        for key in keys {
            let Some(value) = (size < MOVED_BYTES).then(|| map.remove(&key)).flatten() else {
                break;
            };
            let item = convert(key, value);
            let encoded = self.encode(&item);
            size += encoded.as_ref().map_or(0, Bytes::len);
            self.change(|log| log.push(encoded, Box::new(item)));
        }
        if size > 0 {
            self.announce(self.positions().end - 1, None);
        }
        let is_moving = !map.read().is_empty();
        if is_moving != self.read(LogPart::is_moving) {
            self.change(|log| log.set_moving(is_moving));
        }
        !is_moving
    }

    /// Tells the bird's feed of an item, for the sockets that carry this log.
    fn announce(&self, position: u64, value: Option<Bytes>) {
        let listener = self.turns.parts().events.item_listener.clone();
        if let (Some(listener), Some(log)) = (listener, self.space.name()) {
            listener(log, position, value, &self.turns);
        }
    }

    fn encode(&self, item: &T) -> Result<Bytes, String> {
        let encoded = downgrade::encode("an item", item)?;
        check_size("an item", encoded.len(), self.max_item)?;
        Ok(encoded)
    }
}

impl<T> StoredLog<T> {
    /// Returns the positions of the items. It begins at 0 unless the log was trimmed, and its end is the
    /// position of the next item.
    pub fn positions(&self) -> Range<u64> {
        self.read(LogPart::positions)
    }

    /// Returns the number of items.
    pub fn len(&self) -> u64 {
        let Range { start, end } = self.positions();
        end - start
    }

    /// Returns whether the log has no items.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes the items before this position, however many they are. For readers and views, they are
    /// gone with this turn's commit. The store frees their room afterwards.
    pub fn trim_before(&mut self, position: u64) {
        let Range { start, end } = self.positions();
        if position.min(end) > start {
            self.change(|log| log.trim_before(position));
        }
    }

    fn read<R>(&self, read: impl FnOnce(&LogPart) -> R) -> R {
        read(self.turns.parts().logs.get(self.id))
    }

    fn change(&self, change: impl FnOnce(&mut LogPart)) {
        self.turns.change(|parts, _| change(parts.logs.get(self.id)));
    }
}

impl<T> fmt::Debug for StoredLog<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StoredLog").field(&self.positions()).finish()
    }
}
