//! Takes back the upgrades of a species to one version, a page of birds for each request.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::BirdName;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::delivery::DataPlane;
use crate::delivery::species::wire_name;
use crate::durable::copies::Reason;
use crate::durable::copies::read::Copies;
use crate::durable::record::Record;
use crate::durable::storage::{Operation, Storage};
use crate::error::RequestError;
use crate::inspector::Inspector;
use crate::inspector::restore::Restore;
use crate::inspector::restore::request::Refusal;
use crate::inspector::restore::target::Source;
use crate::store::Capabilities;

/// A request takes no further birds after this many, or this long.
const PAGE: usize = 2048;
const PAGE_TIME: Duration = Duration::from_secs(2);

/// Each of these birds is in memory with its maps.
const AT_ONCE: usize = 16;

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) species: String,
    /// The version to which the birds were upgraded.
    pub(crate) version: u32,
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
}

#[derive(Default, Serialize)]
pub(crate) struct Page {
    /// How many birds of the species it has looked at.
    read: usize,
    /// How many were put back, or would be.
    pub(crate) undone: usize,
    /// The birds that stay at the version.
    pub(crate) left: Vec<Left>,
    next: Option<BirdName>,
}

#[derive(Serialize)]
pub(crate) struct Left {
    name: BirdName,
    cause: &'static str,
    why: String,
}

struct Undo {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    request: Request,
}

impl Inspector {
    pub(crate) async fn undo_upgrade(&self, mut request: Request) -> Result<Page, Refusal> {
        request.species = wire_name(self.flock.plane(), &request.species).into();
        self.beside(|plane, storage| Undo { plane, storage, request }.page()).await
    }
}

impl Undo {
    async fn page(self) -> Result<Page, Refusal> {
        let (storage, Request { species, after, .. }) = (&self.storage, &self.request);
        storage
            .store
            .capabilities()
            .require(Capabilities::COPIES)
            .map_err(RequestError::StoreLacks)?;
        BirdName::new(species).map_err(RequestError::from)?;
        let birds = storage
            .run(Operation::Read, |it, flock| it.browse(flock, species, after.as_ref(), PAGE));
        let (birds, until) = (birds.await?, storage.now() + PAGE_TIME);
        let mut page = Page::default();
        for birds in birds.chunks(AT_ONCE) {
            let outcomes = join_all(birds.iter().map(|it| self.undo(&it.name))).await;
            for (bird, outcome) in birds.iter().zip(outcomes) {
                match outcome {
                    Ok(is_undone) => page.undone += usize::from(is_undone),
                    Err(refusal) => page.left.push(Left::new(bird.name.clone(), refusal)),
                }
            }
            (page.read, page.next) =
                (page.read + birds.len(), birds.last().map(|it| it.name.clone()));
            if storage.now() >= until {
                break;
            }
        }
        Ok(page)
    }

    /// Returns `false` for a bird of another version.
    async fn undo(&self, name: &BirdName) -> Result<bool, Refusal> {
        let Self { plane, storage, request } = self;
        let Some(row) = storage.load_patiently(name).await? else { return Ok(false) };
        let record = (!row.record.is_empty()).then(|| Record::decode(&row.record)).transpose();
        let state = record.map_err(Refusal::Impossible)?.and_then(|it| it.state);
        if state.is_none_or(|it| it.version != request.version) {
            return Ok(false);
        }
        let copies = Copies { storage, name };
        let newest = copies.list().await?.into_iter().find_map(|copy| match copy.head.reason {
            Reason::Upgrade { to, left, .. } if to == request.version => Some((copy, left)),
            _ => None,
        });
        let (copy, left) = newest.ok_or(Refusal::NoSuchCopy)?;
        let restore = Restore {
            plane: plane.clone(),
            storage: storage.clone(),
            name: name.clone(),
            source: Source::of_copy(copies, copy).await?,
            expects: (!request.changed).then_some(left),
            is_forced: request.force,
        };
        match request.apply {
            true => restore.apply().await.map(|_| true),
            false => restore.check(&restore.plan().await?).map(|()| true),
        }
    }
}

impl Left {
    fn new(name: BirdName, refusal: Refusal) -> Self {
        let (cause, why) = match refusal {
            Refusal::Changed => ("changed", "it has changed since its upgrade".into()),
            Refusal::Effects(_) => ("effects", refusal.to_string()),
            Refusal::NoSuchCopy => {
                ("no_copy", "it was created with this version, or its copy has expired".into())
            }
            _ => ("failed", format!("{:#}", anyhow::Error::from(refusal))),
        };
        Self { name, cause, why }
    }
}
