//! Puts a bird's state and maps back, from a kept copy or from an export, while the flock runs.
//!
//! A restore is a new commit. It rewinds neither outbox, jobs nor reminders, and keeps a copy of what
//! it overwrites. If the bird loses changes, it is flagged. A running bird first finishes its calls, and its rows
//! in views change in the same commit.
//!
//! - `request`: what the API takes and answers.
//! - `target`: the bird as it is, and as the restore would leave it. `differences`: lists how these differ.
//! - `undo`: undoes the upgrades of a species. `old_entries`: finds the old values of upgraded entries.
//! - `old_build`: finds the birds that the old build couldn't hatch even then.

mod differences;
mod old_build;
mod old_entries;
pub(crate) mod request;
mod target;
pub(crate) mod undo;

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId, Time};

use crate::base::documents::refusal::Refusal;
use crate::base::documents::repairs::{Differences, Report, Since};
use crate::base::error::RequestError;
use crate::base::runtime::tasks::{self, BoxFuture};
use crate::cluster::delivery::DataPlane;
use crate::durable::calls::operators as calls;
use crate::durable::flags::operators as flags;
use crate::durable::format::copies::{CopyId, Head, Reason};
use crate::durable::logs::operators as logs;
use crate::durable::signals::rewrite::{self, Rewrite};
use crate::durable::signals::wake;
use crate::durable::storage::Storage;
use crate::durable::storage::client::RETRY_WINDOW;
use crate::durable::storage::gate::{BaseRow, Gate};
use crate::durable::storage::version::Version;
use crate::durable::views::operators::{RestoredBird, left_to_fill};
use crate::ops::inspector::{Inspector, stored};
use crate::ops::repair::restore::old_build::OldBuild;
use crate::ops::repair::restore::request::Request;
use crate::ops::repair::restore::target::{BirdInStore, Source, Target};
use crate::store::views::ViewChanges;
use crate::store::{Capabilities, Changes, StoreError};

/// A restore begins no further write after this time.
const WITHIN: Duration = Duration::from_secs(15);

const KEYS_STAY: &str =
    "This store can't list keys, so the repeat of a discarded call still gets its answer.";

struct Restore {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    name: BirdName,
    source: Source,
    /// The digest that the bird must still have.
    expects: Option<u64>,
    /// Whether to go on although effects may repeat, or although the restore can't be undone.
    is_forced: bool,
    /// The build that must be able to hatch the bird afterwards.
    old_build: Option<OldBuild>,
}

/// What a restore would do to the bird as it was read.
struct Plan {
    now: BirdInStore,
    target: Target,
    views: ViewChanges,
}

impl Inspector {
    /// Shows what a restore changes, and makes it if the request says so.
    pub(crate) async fn restore(&self, request: Request) -> Result<Report, Refusal> {
        self.spawn_on_store(|plane, storage| async move {
            let Request { name, copy, export, apply, force, expect } = request;
            let source = Source::new(&storage, &name, copy, export).await?;
            let expects = expect.map(|digest| u64::from_str_radix(&digest, 16)).transpose();
            let expects =
                expects.map_err(|_| Refusal::Invalid("`expect` isn't a digest".into()))?;
            let restore = Restore {
                plane,
                storage,
                name,
                source,
                expects,
                is_forced: force,
                old_build: None,
            };
            if apply {
                return restore.apply().await.map(|(plan, undo)| restore.report(&plan, true, undo));
            }
            let plan = restore.plan().await?;
            let mut report = restore.report(&plan, false, None);
            report.notes.extend(restore.notes_on_views(&plan).await?);
            Ok(report)
        })
        .await
    }
}

impl Restore {
    async fn plan(&self) -> Result<Plan, Refusal> {
        self.plan_by(&mut Rewrite::new(&self.plane, &self.name, self.plane.now() + WITHIN)).await
    }

    fn plan_by<'a>(&'a self, rewrite: &'a mut Rewrite<'_>) -> BoxFuture<'a, Result<Plan, Refusal>> {
        tasks::erased(async move {
            let now = BirdInStore::read(&self.storage, &self.name, rewrite).await?;
            if let Some(old_build) = &self.old_build {
                old_build.check(&self.name, &now)?;
            }
            if self.expects.is_some_and(|digest| digest != now.content.digest()) {
                return Err(Refusal::Changed);
            }
            let target = self.source.target(&self.storage, &self.name, &now).await?;
            let views = self.view_changes(&now, &target).await?;
            Ok(Plan { now, target, views })
        })
    }

    async fn view_changes(
        &self,
        now: &BirdInStore,
        target: &Target,
    ) -> Result<ViewChanges, StoreError> {
        if target.record.is_err() {
            return Ok(ViewChanges::default());
        }
        let bird = RestoredBird {
            name: self.name.clone(),
            before: now.content.clone(),
            after: target.content.clone(),
            was_damaged: now.damage().is_some(),
        };
        bird.view_changes(&target.species, &self.plane, &self.storage).await
    }

    async fn notes_on_views(&self, plan: &Plan) -> Result<Vec<String>, StoreError> {
        let views = left_to_fill(&self.storage, &plan.target.species, &plan.views.kept);
        let advice = match self.plane.species(SpeciesId::of(&plan.target.species)) {
            Some(_) => "This nest can't compute them for the restore's commit.",
            None => "To avoid that, send the restore to a nest that has the species.",
        };
        let note = |view| {
            format!("Queries of the view {view} fail until it has the bird's new rows. {advice}")
        };
        Ok(views.await?.into_iter().map(note).collect())
    }

    /// Returns what it has done, and the copy that undoes it.
    async fn apply(&self) -> Result<(Plan, Option<CopyId>), Refusal> {
        let plan = self.plan().await?;
        if plan.changes_nothing() {
            return Ok((plan, None));
        }
        self.check(&plan)?;
        let species = SpeciesId::of(&plan.target.species);
        if !rewrite::end_instance(&self.plane, &self.name, species).await {
            return self.write(Some(plan)).await;
        }
        let written = self.write(None).await;
        if !matches!(written, Ok((_, Some(_)))) {
            // The bird waits for this message before it hatches again.
            wake::check_row(&self.plane, &self.name, species, RETRY_WINDOW).await;
        }
        written
    }

    /// Commits the `first` plan, or a new one if there is none or the bird has changed since.
    async fn write(&self, mut first: Option<Plan>) -> Result<(Plan, Option<CopyId>), Refusal> {
        let deadline = self.plane.now() + WITHIN;
        let mut rewrite = Rewrite::new(&self.plane, &self.name, deadline);
        loop {
            let plan = match first.take() {
                Some(plan) => plan,
                None => self.plan_by(&mut rewrite).await?,
            };
            if plan.changes_nothing() {
                return Ok((plan, None));
            }
            self.check(&plan)?;
            // Before the commit, so that no crash leaves a loss without its flag.
            self.flag_loss(&plan).await?;
            let mut changes = self.discarded_keys(&plan).await?;
            let Plan { now, target, views } = &plan;
            let id = SpeciesId::of(&target.species);
            let base = BaseRow::of(now.row.as_ref());
            let gate =
                Gate::new(self.storage.clone(), self.name.clone(), target.species.clone(), base);
            if changes.receipts.len() >= calls::AT_ONCE {
                rewrite
                    .commit(gate, id, Version::unchanged(now.row.as_ref()).after(changes))
                    .await?;
                continue;
            }
            let (undo, copy) = self.copy_of(&plan).unzip();
            changes.absorb(copy.unwrap_or_default());
            changes.views = views.clone();
            match rewrite.commit(gate, id, target.version(now, changes)).await {
                Ok(false) => {}
                committed => {
                    self.lower_stranded(now);
                    let rehatched = self.end_old_instance(id, deadline).await;
                    committed.and(rehatched)?;
                    if !now.exists() {
                        // A flag on a name without a bird is removed, so it is raised again now that the bird exists.
                        self.flag_loss(&plan).await?;
                    }
                    return Ok((plan, undo));
                }
            }
        }
    }

    /// Clears the flags for stranded values, which the restore may have replaced. The bird's next instance raises them
    /// again if they still apply. Flags for the items of its logs stay, because a restore doesn't change logs.
    fn lower_stranded(&self, bird: &BirdInStore) {
        flags::unstrand(&self.storage, &self.name, |version| {
            logs::may_have_version(bird.record.as_ref(), &bird.items, version)
        });
    }

    async fn flag_loss(&self, Plan { target, .. }: &Plan) -> Result<(), StoreError> {
        if !target.loses_changes {
            return Ok(());
        }
        flags::raise_loss(&self.storage, &self.name, &target.species).await
    }

    async fn discarded_keys(&self, plan: &Plan) -> Result<Changes, StoreError> {
        if !plan.target.loses_changes || self.keeps_copies().is_err() {
            return Ok(Changes::default());
        }
        let life = self.plane.settings.keep_keys_for;
        calls::discard(&self.storage, &self.name, &self.source.calls_to_keep(), life).await
    }

    fn keeps_copies(&self) -> Result<(), String> {
        self.storage.store.capabilities().require(Capabilities::COPIES)
    }

    fn check(&self, Plan { target, .. }: &Plan) -> Result<(), Refusal> {
        target.check_store(&self.storage)?;
        match (target.effects, self.keeps_copies()) {
            _ if self.is_forced => Ok(()),
            (Since::None, kept) => kept.map_err(Refusal::NoUndo),
            (since, _) => Err(Refusal::Effects(since)),
        }
    }

    /// A copy of all that the plan overwrites. A bird that didn't exist needs none.
    fn copy_of(&self, Plan { now, target, .. }: &Plan) -> Option<(CopyId, Changes)> {
        self.keeps_copies().ok().filter(|()| now.exists())?;
        let id = CopyId::new(&self.storage);
        let life = self.storage.keep_copies_for;
        let made_at = self.storage.clocks.system_time();
        let mut changes = Changes::default();
        let head = Head { made_at, reason: Reason::Restore, effects: now.effects(), patch: None };
        id.write_head(&head, life, &mut changes);
        let parts = now.content.parts_unlike(&target.content).into_iter().chain(now.damage());
        parts.for_each(|part| id.write_part(part, life, &mut changes));
        Some((id, changes))
    }

    /// Makes a running bird hatch from the new row, which also gives its followers a new snapshot.
    async fn end_old_instance(
        &self,
        species: SpeciesId,
        deadline: Time,
    ) -> Result<(), RequestError> {
        while !wake::check_row(&self.plane, &self.name, species, RETRY_WINDOW).await {
            if self.plane.now() >= deadline {
                return Err(RequestError::TimedOut);
            }
            self.plane.side.pause(RETRY_WINDOW / 20).await;
        }
        Ok(())
    }

    fn report(&self, plan: &Plan, done: bool, undo: Option<CopyId>) -> Report {
        let Plan { now, target, .. } = plan;
        let withheld = stored::why_withheld(&self.plane, &target.species, true);
        Report {
            done,
            changes: !plan.changes_nothing(),
            loses_changes: plan.loses_changes(),
            differences: Differences::between(&now.content, &target.content, withheld),
            notes: target
                .notes
                .iter()
                .copied()
                .chain(self.keeps_copies().err().map(|_| KEYS_STAY))
                .map(String::from)
                .collect(),
            effects: target.effects,
            digest: format!("{:x}", now.content.digest()),
            undo: undo.map(|copy| copy.to_string()),
        }
    }
}

impl Plan {
    fn loses_changes(&self) -> bool {
        self.target.loses_changes && !self.changes_nothing()
    }

    fn changes_nothing(&self) -> bool {
        self.now.record.is_some()
            && self.target.record.is_ok()
            && self.now.content == self.target.content
    }
}
