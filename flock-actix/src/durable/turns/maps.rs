//! The bird's maps as a participant of turns. They share the bird's entries in the store, and their limits.

use std::collections::HashMap;
use std::fmt::Display;
use std::rc::Rc;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::codec;
use crate::base::collections::SortedMap;
use crate::base::error::amounts::Size;
use crate::base::runtime::bugs::{Bug, planted};
use crate::durable::format::copies::Part;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::Record;
use crate::durable::headroom::Limit;
use crate::durable::patches::editor::Editor;
use crate::durable::storage::gate::Gate;
use crate::durable::turns::entries::{AnyEntries, Visit, unstorable};
use crate::durable::turns::participant::{Committed, Participant, Turn, Unsealed};
use crate::durable::turns::unknown_fields::UnknownFields;

use crate::engine::versions::downgrade::Downgrader;
use crate::engine::versions::stranded_entries::StrandedEntries;
use crate::store::{Capabilities, Changes};

/// A bird reads all its maps before it hatches, and a deletion erases them in one commit. Both must
/// end well within the time limits of calls and of the store.
const MAX_ENTRIES: usize = 500_000;
const MAX_BYTES: usize = 64 << 20;

const MAX_MAPS: usize = 32;
const MAX_CHANGES_PER_TURN: usize = 50_000;
const MAX_BYTES_PER_TURN: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Maps {
    /// The stored maps that `hatch` has yet to ask for.
    loaded: SortedMap<KeySpace, Vec<(Bytes, Bytes)>>,
    open: Vec<Map>,
    /// The number and the size of all sealed entries, also of the maps that aren't open.
    usage: Usage,
    prepared_usage: Usage,
    is_changed: bool,
    /// The flags of the record.
    has_map: bool,
    has_named: bool,
}

/// The position of a map among those of its instance.
#[derive(Clone, Copy)]
pub(crate) struct MapId(usize);

struct Map {
    space: KeySpace,
    entries: Rc<dyn AnyEntries>,
    /// The size of each sealed entry, by the hash of its encoded key.
    sizes: HashMap<u64, usize>,
    is_changed: bool,
    prepared: Option<Changes>,
    /// Set if the values' type has a `downgrade`.
    stranded: Option<Box<StrandedEntries>>,
    unknown: Option<Box<UnknownFields>>,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    entries: usize,
    bytes: usize,
}

impl Maps {
    /// The entries of a map as they were loaded.
    pub(crate) fn loaded(&self, space: &KeySpace) -> Result<Vec<(Bytes, Bytes)>, String> {
        if self.open.iter().any(|map| map.space == *space) {
            return Err(format!("the bird has {space} already; give each map a name of its own"));
        }
        if self.open.len() == MAX_MAPS {
            return Err(format!("a bird has at most {MAX_MAPS} maps; use an enum as a key"));
        }
        Ok(self.loaded.get(space).cloned().unwrap_or_default())
    }

    pub(crate) fn attach(
        &mut self,
        space: KeySpace,
        entries: Rc<dyn AnyEntries>,
        downgrader: Option<Downgrader>,
        unknown: Option<Box<UnknownFields>>,
    ) -> MapId {
        let loaded = self.loaded.remove(&space).unwrap_or_default();
        let sizes =
            loaded.iter().map(|(key, value)| (xxh3_64(key), key.len() + value.len())).collect();
        let stranded = downgrader.map(|downgrader| StrandedEntries::new(downgrader, &loaded));
        // Most birds have one map, and a nest has many birds.
        self.open.reserve_exact(1);
        self.open.push(Map {
            space,
            entries,
            sizes,
            is_changed: false,
            prepared: None,
            stranded,
            unknown,
        });
        MapId(self.open.len() - 1)
    }

    /// Frees the maps that `hatch` hasn't asked for, and returns them.
    pub(super) fn take_unused(&mut self) -> impl Iterator<Item = KeySpace> + use<> {
        std::mem::take(&mut self.loaded).into_keys()
    }

    /// About how much memory the entries take, with their nodes and the tables of their sizes.
    pub(crate) fn weight(&self) -> usize {
        let unknown = self.open.iter().filter_map(|map| map.unknown.as_deref());
        self.usage.entries * 96
            + self.usage.bytes * 2
            + unknown.map(UnknownFields::weight).sum::<usize>()
    }

    /// Makes the open turn write the entries of this map that have changed.
    pub(crate) fn write(&mut self, MapId(index): MapId) {
        self.is_changed = true;
        self.open.get_mut(index).into_iter().for_each(|map| map.is_changed = true);
    }

    /// Lets the editor replace a value in the open turn. If it does, returns the old entry.
    pub(crate) fn edit(
        &mut self,
        space: &KeySpace,
        editor: &mut Editor<'_>,
    ) -> Result<Option<Part>, String> {
        let index = self.open.iter().position(|map| map.space == *space);
        let index = index.ok_or_else(|| format!("the bird doesn't have {space}"))?;
        let Some((key, old)) = self.open[index].entries.edit(editor)? else { return Ok(None) };
        self.write(MapId(index));
        let whole = self.open[index].unknown.as_ref().and_then(|unknown| unknown.whole_entry(&key));
        Ok(Some(Part::Entry(space.stored_key(&key), whole.or(Some(old)))))
    }

    /// Visits the changes to one map that the open turn has prepared. Returns whether it removes all
    /// other entries of that map.
    pub(crate) fn visit_prepared(
        &self,
        space: &KeySpace,
        visit: &mut Visit<'_>,
    ) -> Result<bool, String> {
        let map = self.open.iter().find(|map| map.space == *space);
        let map =
            map.ok_or_else(|| format!("the bird doesn't have {space}; check the option `map`"))?;
        let clears_all = self.is_changed && !self.has_map;
        let Some(changes) = &map.prepared else { return Ok(clears_all) };
        let mut removed = changes.entries.iter().filter(|(_, value)| value.is_none());
        removed.try_for_each(|(key, _)| visit(key, None))?;
        map.entries.visit_written(visit)?;
        Ok(clears_all || changes.clears_entries)
    }

    /// The downgrade of each map that has stranded entries, which are sealed entries that can't be downgraded.
    pub(crate) fn stranded(&self) -> impl Iterator<Item = Downgrader> {
        self.open.iter().filter_map(|map| map.stranded.as_ref()?.any())
    }

    /// Adds the old values of the entries that the prepared changes strand.
    pub(super) fn add_last_before_stranding(&self, parts: &mut Vec<Part>) {
        for map in &self.open {
            let (Some(stranded), Some(changes)) = (&map.stranded, &map.prepared) else { continue };
            let before = map.entries.before_turn(&stranded.added_by(changes)).into_iter();
            let fitting = before.filter(|(_, value)| !stranded.strands(value));
            parts.extend(
                fitting.map(|(key, value)| Part::Entry(map.space.stored_key(&key), Some(value))),
            );
        }
    }

    /// The sealed entries from which the prepared changes drop a field that this build doesn't know.
    pub(super) fn losing_fields(&self) -> impl Iterator<Item = Part> {
        self.open.iter().filter(|map| map.prepared.is_some()).flat_map(|map| {
            let values = map.unknown.iter().flat_map(|unknown| unknown.to_copy());
            values.map(|(key, version, value)| {
                let value = codec::with_version(version, value.clone());
                Part::Entry(map.space.stored_key(key), Some(value))
            })
        })
    }

    /// The number of entries in this map before the open turn.
    pub(crate) fn sealed_len(&self, space: &KeySpace) -> usize {
        self.open.iter().find(|map| map.space == *space).map_or(0, |map| map.sizes.len())
    }

    /// Whether the bird has a named map in the store once the open turn is sealed.
    fn will_have_named(&self) -> bool {
        self.has_named || self.open.iter().any(|map| map.is_changed && map.space.name().is_some())
    }

    fn check_store(&self, gate: &Gate) -> Result<(), String> {
        if self.will_have_named() {
            gate.storage().store.capabilities().require(Capabilities::NAMED_MAPS)?;
        }
        Ok(())
    }
}

impl Participant for Maps {
    fn load(bird: &mut Committed) -> Self {
        let mut loaded = SortedMap::<_, Vec<_>>::new();
        let mut usage = Usage::default();
        for (key, value) in std::mem::take(&mut bird.entries) {
            let (space, key) = KeySpace::split(&key);
            usage.add(key.len() + value.len());
            loaded.entry(space).or_default().push((key, value));
        }
        let Record { has_map, has_named_maps: has_named, .. } = bird.record;
        Self { loaded, usage, prepared_usage: usage, has_map, has_named, ..Self::default() }
    }

    fn has_changes(&self) -> bool {
        self.is_changed
    }

    fn prepare(&mut self, turn: Turn<'_>) -> Result<(), Unsealed> {
        if !self.is_changed || turn.deletes {
            return Ok(());
        }
        self.check_store(turn.gate).map_err(unstorable)?;
        let mut usage = self.usage;
        let mut written = Usage::default();
        for map in self.open.iter_mut().filter(|map| map.is_changed) {
            map.unknown.iter_mut().for_each(|unknown| unknown.discard());
            let changes = map.entries.changes(turn.gate, map.unknown.as_deref_mut())?;
            map.count(&changes, &mut usage, &mut written);
            map.prepared = Some(changes);
        }
        self.prepared_usage = usage;
        usage.check(turn.gate, written).map_err(unstorable)
    }

    fn seal(&mut self, turn: Turn<'_>, changes: &mut Changes) {
        if !std::mem::take(&mut self.is_changed) || turn.deletes {
            return;
        }
        self.usage = self.prepared_usage;
        self.has_named = self.will_have_named();
        // A build without maps may have deleted an earlier bird, and left its entries behind.
        changes.clears_entries |= !std::mem::replace(&mut self.has_map, true);
        for map in &mut self.open {
            if let Some(own) = map.prepared.take() {
                map.keep(&own);
                changes.absorb(if self.has_named { map.space.to_store_changes(own) } else { own });
            }
        }
    }

    fn discard(&mut self) -> Result<(), String> {
        self.is_changed = false;
        self.open.iter_mut().filter(|map| map.is_changed).try_for_each(|map| {
            map.is_changed = false;
            map.prepared = None;
            if planted(Bug::KeptEntries) { Ok(()) } else { map.entries.restore() }
        })
    }

    fn record(&self, record: &mut Record) {
        record.has_map = self.has_map;
        record.has_named_maps = self.has_named;
    }

    fn close(&mut self, _: &Gate) {
        drop(std::mem::take(&mut self.open));
    }
}

impl Map {
    /// Applies changes of this map to the bird's `usage`, and adds them to what the turn has `written`.
    fn count(&self, changes: &Changes, usage: &mut Usage, written: &mut Usage) {
        if changes.clears_entries {
            self.sizes.values().for_each(|size| usage.remove(*size));
        }
        for (key, value) in &changes.entries {
            let size = key.len() + value.as_ref().map_or(0, Bytes::len);
            let old = self.sizes.get(&xxh3_64(key)).filter(|_| !changes.clears_entries);
            old.into_iter().for_each(|old| usage.remove(*old));
            value.iter().for_each(|_| usage.add(size));
            written.add(size);
        }
    }

    fn keep(&mut self, changes: &Changes) {
        self.is_changed = false;
        self.entries.keep();
        self.unknown.iter_mut().for_each(|unknown| unknown.seal());
        self.stranded.iter_mut().for_each(|stranded| stranded.keep(changes));
        if changes.clears_entries {
            self.sizes = HashMap::new();
        }
        for (key, value) in &changes.entries {
            match value {
                Some(value) => self.sizes.insert(xxh3_64(key), key.len() + value.len()),
                None => self.sizes.remove(&xxh3_64(key)),
            };
        }
    }
}

impl Usage {
    const fn add(&mut self, size: usize) {
        *self = Self { entries: self.entries + 1, bytes: self.bytes + size };
    }

    const fn remove(&mut self, size: usize) {
        *self = Self {
            entries: self.entries.saturating_sub(1),
            bytes: self.bytes.saturating_sub(size),
        };
    }

    fn check(self, gate: &Gate, written: Self) -> Result<(), String> {
        let Self { entries, bytes } = written;
        if entries > MAX_CHANGES_PER_TURN {
            return Err(format!(
                "one turn can change {MAX_CHANGES_PER_TURN} entries, not {entries}"
            ));
        }
        if bytes > MAX_BYTES_PER_TURN {
            return Err(format!(
                "one turn can change {}, not {}",
                Size(MAX_BYTES_PER_TURN),
                Size(bytes)
            ));
        }
        let Self { entries, bytes } = self;
        let too_much = |have: &dyn Display, limit: &dyn Display| {
            format!(
                "its maps would have {have}, more than the limit of {limit}. Remove entries, or keep \
                 a history in a log"
            )
        };
        if entries > MAX_ENTRIES {
            return Err(too_much(&format_args!("{entries} entries"), &MAX_ENTRIES));
        }
        if bytes > MAX_BYTES {
            return Err(too_much(&Size(bytes), &Size(MAX_BYTES)));
        }
        Limit::Entries.watch(gate, entries, MAX_ENTRIES);
        Limit::MapBytes.watch(gate, bytes, MAX_BYTES);
        Ok(())
    }
}
