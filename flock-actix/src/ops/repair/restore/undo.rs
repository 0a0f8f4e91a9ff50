//! Undoes the upgrades of a species' states and entries, a page of birds for each request.
//!
//! A bird with an entry in the new version needs `--changed`. One with an entry that the release has added
//! also needs `--force`, which removes it. Entries that the release has removed aren't put back;
//! `flockctl copies` has their old values. `old_build.rs` has the rules for logs and arguments.

use std::sync::{Arc, Mutex};

use flock_proto::BirdName;
use serde::Deserialize;

use crate::base::collections::btree_map;
use crate::base::documents::refusal::Refusal;
use crate::base::documents::repairs::{Left, Page, Since};
use crate::base::runtime::lock;
use crate::base::runtime::tasks::{self, BoxFuture};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::species::wire_name;
use crate::durable::format::copies::read::Copies;
use crate::durable::format::copies::{Content, Head, Part, Reason};
use crate::durable::format::key_space::is_item;
use crate::durable::format::record::Record;
use crate::durable::logs::operators as logs;
use crate::durable::storage::Storage;
use crate::durable::storage::reads::FirstRead;
use crate::ops::check::reader::Reader;
use crate::ops::inspector::walk::require;
use crate::ops::inspector::{Inspector, walk};
use crate::ops::repair::restore::Restore;
use crate::ops::repair::restore::old_build::OldBuild;
use crate::ops::repair::restore::old_entries::{MapVersions, OldEntries, upgraded, version_of};
use crate::ops::repair::restore::target::{BirdInStore, Source};
use crate::store::Capabilities;

/// A page names at most this many [other maps](Page::other_maps).
const OTHER_MAPS: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) species: String,
    /// The version to which the release has upgraded the states.
    version: Option<u32>,
    /// The same for the values of maps.
    #[serde(default)]
    maps: MapVersions,
    /// The `next` of the previous page.
    after: Option<BirdName>,
    /// Without this, nothing is written.
    #[serde(default)]
    pub(crate) apply: bool,
    /// Whether the birds that have changed since their upgrade lose these changes.
    #[serde(default)]
    pub(crate) changed: bool,
    #[serde(default)]
    pub(crate) force: bool,
    /// Whether to include the birds that the old build may still be unable to hatch.
    #[serde(default)]
    pub(crate) stranded: bool,
}

/// What is lost by undoing the upgrade of one bird.
struct UndoCost {
    loses_changes: bool,
    splits_transaction: bool,
}

struct Undo {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    request: Request,
    /// `None` if this nest lacks the species.
    reader: Option<Arc<Reader>>,
    other_maps: Mutex<MapVersions>,
}

impl Request {
    /// The versions, for the log.
    pub(crate) fn versions(&self) -> String {
        let maps =
            self.maps.iter().map(|(map, version)| format!("version {version} of the map {map:?}"));
        let state = self.version.map(|version| format!("version {version}"));
        state.into_iter().chain(maps).collect::<Vec<_>>().join(" and ")
    }

    fn check(&self) -> Result<(), Refusal> {
        let why = match self {
            Self { version: None, maps, .. } if maps.is_empty() => "name a `version`, or `maps`",
            Self { maps, .. } if maps.values().any(|version| *version < 2) => {
                "an upgraded map has at least version 2"
            }
            _ => return Ok(()),
        };
        Err(Refusal::Invalid(why.into()))
    }
}

impl Inspector {
    pub(crate) async fn undo_upgrade(&self, mut request: Request) -> Result<Page, Refusal> {
        request.species = wire_name(self.flock.plane(), &request.species).into();
        request.check()?;
        let reader =
            self.state.readers.iter().find(|reader| reader.is_for(&request.species)).cloned();
        let other_maps = Mutex::default();
        self.spawn_on_store(|plane, storage| {
            Undo { plane, storage, request, reader, other_maps }.page()
        })
        .await
    }
}

impl Undo {
    async fn page(self) -> Result<Page, Refusal> {
        let storage = &self.storage;
        let Request { species, after, .. } = &self.request;
        require(storage, Capabilities::COPIES)?;
        let birds = walk::page(storage, species, after.as_ref(), |name| self.undo(name)).await?;
        let mut page = Page {
            read: birds.len() as u64,
            next: birds.last().map(|(name, _)| name.clone()),
            other_maps: btree_map(lock(&self.other_maps).clone()),
            ..Page::default()
        };
        for (name, outcome) in birds {
            match outcome {
                Ok(None) => {}
                Ok(Some(UndoCost { loses_changes, splits_transaction })) => {
                    page.undone += 1;
                    page.splitting.extend(splits_transaction.then(|| name.clone()));
                    page.losing.extend(loses_changes.then_some(name));
                }
                Err(refusal) => page.left.push(Left::new(name, refusal)),
            }
        }
        Ok(page)
    }

    /// Returns `None` if the bird has none of the versions.
    fn undo(&self, name: BirdName) -> BoxFuture<'_, Result<Option<UndoCost>, Refusal>> {
        tasks::erased(async move {
            let mut bird = self.read(&name).await?;
            let old_build = (!self.request.stranded).then(|| self.old_build(&name, &bird.content));
            let source = self.source(&name, &mut bird.content).await;
            self.note_other_maps(&bird.content);
            // The restore repeats this check on the row that it overwrites. It is done here, too, to cover the birds
            // that need no restore.
            if let Some(old_build) = &old_build {
                match source {
                    Ok(None) => old_build.check_untouched(&name, &bird)?,
                    _ => old_build.check(&name, &bird)?,
                }
            }
            let Some((source, expects)) = source? else { return Ok(None) };
            let restore = Restore {
                plane: self.plane.clone(),
                storage: self.storage.clone(),
                name,
                source,
                expects,
                is_forced: self.request.force,
                old_build,
            };
            let plan = if self.request.apply {
                restore.apply().await?.0
            } else {
                restore.plan().await.and_then(|plan| restore.check(&plan).map(|()| plan))?
            };
            let splits_transaction = plan.target.effects == Since::Transaction;
            Ok(Some(UndoCost { loses_changes: plan.loses_changes(), splits_transaction }))
        })
    }

    /// Tells from the bird's values whether this nest runs the old build. It doesn't if it can read one in the new
    /// version.
    fn old_build(&self, name: &BirdName, bird: &Content) -> OldBuild {
        let Request { version, maps, .. } = &self.request;
        let new_state = bird.state.as_ref().filter(|state| Some(state.version) == *version);
        let is_new = |reader: &Reader| {
            let read = |key| reader.read_entry(name, key, &bird.entries[key]);
            new_state.is_some_and(|state| reader.reads_state(state))
                || upgraded(bird, maps).filter_map(read).any(|result| result.is_ok())
        };
        OldBuild(self.reader.clone().filter(|reader| !is_new(reader)))
    }

    /// Reads a bird without pausing it, so the entries may be newer than the state.
    async fn read(&self, name: &BirdName) -> Result<BirdInStore, Refusal> {
        let storage = &self.storage;
        let FirstRead { row, entries, .. } =
            storage.client.with_retries(|| storage.reads.bird(name, None)).await?;
        let Some(row) = row.filter(|row| !row.record.is_empty()) else {
            return Ok(BirdInStore::default());
        };
        let record = Record::decode(&row.record).map_err(Refusal::Impossible)?;
        let items = logs::newest(storage, &row, entries.as_ref()).await?.unwrap_or_default();
        let entries = match entries {
            _ if !record.has_map => Vec::new(),
            Some(entries) => entries.into_iter().filter(|(key, _)| !is_item(key)).collect(),
            None => storage.reads.pages(name).await?,
        };
        let content = Content { state: record.state.clone(), entries: btree_map(entries) };
        Ok(BirdInStore { row: Some(row), record: Some(record), content, items })
    }

    fn note_other_maps(&self, bird: &Content) {
        let mut others = lock(&self.other_maps);
        for (map, version) in bird.entries.iter().map(|(key, value)| version_of(key, value)) {
            let is_covered = self.request.maps.get(&map).is_some_and(|named| version <= *named);
            let is_higher = version > others.get(&map).copied().unwrap_or(1);
            if is_higher && !is_covered && others.len() < OTHER_MAPS {
                others.insert(map, version);
            }
        }
    }

    /// Returns what to restore, and the digest that the bird must still have then. As a side effect, it resets the
    /// entries in `bird` to those from before the upgrade of its state.
    async fn source(
        &self,
        name: &BirdName,
        bird: &mut Content,
    ) -> Result<Option<(Source, Option<u64>)>, Refusal> {
        let Request { version, maps, changed, force, .. } = &self.request;
        let has_new_state =
            bird.state.as_ref().is_some_and(|state| Some(state.version) == *version);
        if !has_new_state && !OldEntries::is_needed(bird, maps) {
            return Ok(None);
        }
        let copies = Copies { storage: &self.storage, name };
        let digest = bird.digest();
        let listed = copies.list().await?;
        let mut heads = Vec::new();
        let mut parts = Vec::new();
        let mut expects = None;
        let mut removes_entries = false;
        if has_new_state {
            let newest = listed.iter().find_map(|copy| match copy.head.reason {
                Reason::Upgrade { to, left, .. } if Some(to) == *version => Some((copy, left)),
                _ => None,
            });
            let (copy, left) = newest.ok_or(Refusal::NoSuchCopy)?;
            parts = copies.parts(copy.id, usize::MAX).await?;
            for part in parts.iter().cloned() {
                if let Part::Entry(key, value) = part {
                    bird.set_entry(key, value);
                }
            }
            heads.push(copy.head.clone());
            expects = (!changed).then_some(left);
        }
        if OldEntries::is_needed(bird, maps) {
            // An entry gets its new version only when the bird writes it, so this bird has changed.
            if !changed {
                return Err(Refusal::Changed);
            }
            let old = OldEntries::find(copies, &listed, bird, maps).await?;
            if !old.without_copy.is_empty() && !force {
                return Err(Refusal::EntriesWithoutCopy(old.without_copy.len()));
            }
            removes_entries = !old.without_copy.is_empty();
            parts.extend(old.parts);
            parts.extend(old.without_copy.into_iter().map(|key| Part::Entry(key, None)));
            heads.extend(old.head);
            expects = Some(digest);
        }
        let unknown = Head { made_at: 0, reason: Reason::ChangedType, effects: None, patch: None };
        let mut oldest = heads.into_iter().min_by_key(|head| head.made_at).unwrap_or(unknown);
        if removes_entries {
            // Nothing tells when they were added, so any keyed call may have added one.
            oldest.made_at = 0;
        }
        Ok(Some((Source::Copy(oldest, parts), expects)))
    }
}

impl Left {
    fn new(name: BirdName, refusal: Refusal) -> Self {
        let (cause, why) = match refusal {
            Refusal::Changed => ("changed", "it has changed since its upgrade".into()),
            Refusal::Effects(_) => ("effects", refusal.to_string()),
            Refusal::EntriesWithoutCopy(_) => ("new_entries", refusal.to_string()),
            Refusal::Stranded(_) => {
                ("stranded", format!("{refusal}; --stranded includes such birds"))
            }
            Refusal::NoSuchCopy => {
                ("no_copy", "it was created with this version, or its copy has expired".into())
            }
            _ => ("failed", format!("{:#}", anyhow::Error::from(refusal))),
        };
        Self { name, cause: cause.into(), why }
    }
}
