//! Finds the stored birds that no call and no wake-up reaches, as after a species was renamed or removed. If a
//! species of this nest lists their species as a former name, it takes them over.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::base::runtime::lock;
use crate::base::runtime::panics::caught;
use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::species::Species;
use crate::durable::format::record::{CreationId, Record};
use crate::durable::format::wake_at::Rows;
use crate::durable::outbox::sleeping;
use crate::durable::storage::Storage;
use crate::durable::storage::gate::{BaseRow, Gate};
use crate::durable::storage::version::Version;
use crate::durable::unreachable_birds::{Cause, UnreachableBirds};
use crate::store::views::Kept;
use crate::store::{SLOTS, StoreError};

/// The pause between two checks, and the shorter one while there are unreachable birds or rows to take over.
const LOOK_EVERY: Duration = Duration::from_secs(30);
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(3);
const SETTLE_EVERY: Duration = Duration::from_millis(100);

/// How many rows are taken over at a time.
const PAGE: usize = 256;

/// How many names are tried on each side of a species' prefix.
const SAMPLE: usize = 8;

struct Finder<'a> {
    plane: &'a Arc<DataPlane>,
    storage: &'a Arc<Storage>,
}

pub(super) async fn keep_looking(plane: Arc<DataPlane>, core: Arc<Core>, storage: Arc<Storage>) {
    // Until then, this nest doesn't know the species of the others.
    while !lock(&core.status).has_settled && !plane.is_closed() {
        sleep(SETTLE_EVERY).await;
    }
    let finder = Finder { plane: &plane, storage: &storage };
    while !plane.is_closed() {
        // Commits and loads report a store that fails.
        let is_clean = finder.check_all_species().await.unwrap_or_else(|error| {
            tracing::debug!("can't look for stored birds that no nest runs: {error}");
            false
        });
        sleep(if is_clean { LOOK_EVERY } else { LOOK_AGAIN_AFTER }).await;
    }
}

impl Finder<'_> {
    /// Returns whether no bird is unreachable, and no row is left to take over.
    async fn check_all_species(&self) -> Result<bool, StoreError> {
        let Self { plane, storage } = *self;
        let own = || plane.all_species().filter(|species| species.rules.durable);
        let listed = storage.store.species(&storage.flock).await?;
        let mut found = Vec::new();
        let mut is_clean = true;
        for species in own() {
            for name in species.also_stored_as {
                if listed.as_ref().is_none_or(|all| all.iter().any(|stored| stored == name)) {
                    is_clean &= self.take_over(name, species).await?;
                }
            }
        }
        for name in listed.into_iter().flatten() {
            found.extend(match own().find(|species| species.name == name) {
                Some(species) => self.find_without_id(species).await?,
                None if plane.view().is_durable(SpeciesId::of(&name)) => None,
                None => self.find_of_unknown(name).await?,
            });
        }
        is_clean &= found.is_empty();
        storage.unreachable_birds.set(found);
        Ok(is_clean)
    }

    async fn find_of_unknown(
        &self,
        species: String,
    ) -> Result<Option<UnreachableBirds>, StoreError> {
        if let Some(example) = self.listed(&species, None, 1).await?.pop() {
            return Ok(Some(UnreachableBirds { species, example, cause: Cause::UnknownSpecies }));
        }
        // Only deleted birds are left, whose messages need no species to be delivered.
        let mut deliveries = JoinSet::new();
        for name in self.with_wake_ups(&species).await? {
            let plane = self.plane.clone();
            let storage = self.storage.clone();
            deliveries.spawn(async move { sleeping::deliver(&plane, &storage, &name).await });
        }
        deliveries.join_all().await;
        Ok(None)
    }

    /// Looks for a bird that a call has created, and whose name the species no longer accepts.
    async fn find_without_id(
        &self,
        species: &Species,
    ) -> Result<Option<UnreachableBirds>, StoreError> {
        let Some(args_of_name) = species.args_of_name else { return Ok(None) };
        let mut names = self.listed(species.name, None, SAMPLE).await?;
        let beyond =
            species.prefix.and_then(|prefix| BirdName::new(&format!("{prefix}{}", char::MAX)).ok());
        if beyond.is_some() {
            names.extend(self.listed(species.name, beyond.as_ref(), SAMPLE).await?);
        }
        names.retain(|name| matches!(caught(|| args_of_name(name.as_str())), Ok(None)));
        for example in names {
            let record =
                self.storage.reads.load(&example).await?.map(|row| Record::decode(&row.record));
            if let Some(Ok(Record { creation_id: CreationId::Call(_), .. })) = record {
                return Ok(Some(UnreachableBirds {
                    species: species.shown_as.into(),
                    example,
                    cause: Cause::NoId,
                }));
            }
        }
        Ok(None)
    }

    /// Moves the rows that are stored under `name` to a species, unless a nest still runs birds under that
    /// name. Returns whether none is left.
    async fn take_over(&self, name: &str, species: &Species) -> Result<bool, StoreError> {
        while !self.plane.view().is_durable(SpeciesId::of(name)) && !self.plane.is_closed() {
            let mut birds = self.listed(name, None, PAGE).await?;
            if birds.is_empty() {
                birds = self.with_wake_ups(name).await?;
            }
            if birds.is_empty() {
                return Ok(true);
            }
            let begin = |bird| relabel(self.storage.clone(), bird, name.into(), species.name);
            let moved = birds.into_iter().map(begin).collect::<JoinSet<_>>().join_all().await;
            if !moved.contains(&Some(())) {
                break;
            }
        }
        Ok(false)
    }

    async fn listed(
        &self,
        species: &str,
        after: Option<&BirdName>,
        limit: usize,
    ) -> Result<Vec<BirdName>, StoreError> {
        let page = self.storage.store.list(&self.storage.flock, species, after, limit).await?;
        Ok(page.into_iter().map(|bird| bird.name).collect())
    }

    async fn with_wake_ups(&self, species: &str) -> Result<Vec<BirdName>, StoreError> {
        let query = Rows::All.query(species, 0..SLOTS, PAGE);
        let page = self.storage.store.due(&self.storage.flock, &query).await?;
        Ok(page.into_iter().map(|bird| bird.name).collect())
    }
}

/// Changes only the species of a row. The views of its new species then lack the bird, and fill it in.
async fn relabel(
    storage: Arc<Storage>,
    bird: BirdName,
    from: String,
    to: &'static str,
) -> Option<()> {
    let row = storage.reads.load(&bird).await.ok()?.filter(|row| row.species == from)?;
    let gate = Gate::new(storage, bird, to.into(), BaseRow::of(Some(&row)));
    gate.commit_alone(Version::unchanged(Some(&row)).keeping(Kept::None)).await.ok()
}
