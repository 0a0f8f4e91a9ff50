//! Applies the migrations that a nest can do without, and tells of those that it couldn't apply.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::functions::{Functions, Reach};
use crate::store::postgres::migrations::{Migration, Part};
use crate::store::postgres::schema::applied::Applied;

/// An attempt can make others wait for as long as the migration waits for its lock.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(30);

const MAY_CREATE: &str = "
    SELECT has_schema_privilege(relnamespace, 'CREATE') FROM pg_class WHERE oid = 'flock_format'::regclass";

/// What a nest knows of the store's migrations.
#[derive(Debug, Default)]
pub(in crate::store::postgres) struct Migrator(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The parts that this nest uses.
    parts: Vec<Part>,
    applied: Applied,
    reach: Reach,
    postponed: Vec<Postponed>,
}

/// A migration of this part has failed, although the user may have the rights for it.
#[derive(Debug)]
struct Postponed {
    part: Part,
    until: Instant,
    why: String,
}

impl Migrator {
    /// Whether the store had the migration when this nest last looked.
    pub(in crate::store::postgres) fn has(&self, migration: Migration) -> bool {
        lock(&self.0).applied.has(migration)
    }

    pub(in crate::store::postgres) fn uses(&self, part: Part) -> bool {
        lock(&self.0).parts.contains(&part)
    }

    pub(in crate::store::postgres) fn functions(&self) -> Functions {
        lock(&self.0).reach.functions
    }

    /// For a store that is only read.
    pub(in crate::store::postgres) fn set_functions(&self, functions: Functions) {
        lock(&self.0).reach.functions = functions;
    }

    /// Applies what it can of a part whose first migration the store has, and watches the rest.
    pub(in crate::store::postgres) async fn use_part(
        &self,
        db: &Client,
        part: Part,
    ) -> Result<(), Failure> {
        let postponed = match catch_up(db, part).await {
            Ok(()) => None,
            Err(failure) if failure.is_rolled_back() => {
                let until = Instant::now() + TRY_AGAIN_AFTER;
                Some(Postponed { part, until, why: failure.text() })
            }
            Err(failure) => return Err(failure),
        };
        self.refresh(db).await?;
        let mut state = lock(&self.0);
        state.postponed.retain(|earlier| earlier.part != part);
        state.postponed.extend(postponed);
        if !state.parts.contains(&part) {
            state.parts.push(part);
        }
        Ok(())
    }

    /// Notices what an administrator has applied or granted, and tries again what was postponed.
    pub(in crate::store::postgres) async fn look(&self, db: &Client) -> Result<(), Failure> {
        if self.warning().is_none() {
            return Ok(());
        }
        let now = Instant::now();
        let due =
            lock(&self.0).postponed.iter().find(|retry| retry.until <= now).map(|retry| retry.part);
        match due {
            Some(part) => self.use_part(db, part).await,
            None => self.refresh(db).await,
        }
    }

    async fn refresh(&self, db: &Client) -> Result<(), Failure> {
        let applied = Applied::find(db).await?;
        let mut reach = Reach::find(db, &applied).await?;
        let mut state = lock(&self.0);
        // No capability may go away.
        reach.functions = reach.functions.max(state.reach.functions);
        state.reach = reach;
        state.applied = applied;
        Ok(())
    }

    /// Names the migrations that this nest does without, and those that aren't whole.
    pub(in crate::store::postgres) fn warning(&self) -> Option<String> {
        let state = lock(&self.0);
        let pending = state.applied.pending(&state.parts);
        let mut sentences = Vec::new();
        if !pending.is_empty() {
            let postponed = state
                .postponed
                .iter()
                .find(|retry| pending.iter().any(|one| one.part() == retry.part));
            let cause = match postponed {
                Some(retry) => {
                    format!("It tries again after the error \"{}\". Wait, or apply", retry.why)
                }
                None if pending
                    .iter()
                    .all(|migration| !state.parts.contains(&migration.part())) =>
                {
                    "As the tables' owner, apply".into()
                }
                None => "Its user may not run their DDL. As the tables' owner, apply".into(),
            };
            let lacks = describe(&state.applied, pending);
            sentences.push(format!("{lacks}. {cause} what `flockctl store schema` prints"));
        }
        if !state.reach.lacks.is_empty() {
            let (migrations, rights): (Vec<_>, Vec<_>) = state.reach.lacks.iter().cloned().unzip();
            sentences.push(format!(
                "this nest can't use the migrations {}. Grant its user: {}",
                names(migrations),
                rights.join("; ")
            ));
        }
        (!sentences.is_empty()).then(|| sentences.join(". Also, "))
    }
}

/// Applies the pending migrations of a part, up to the first for which the user lacks a right.
pub(super) async fn catch_up(db: &Client, part: Part) -> Result<(), Failure> {
    let mut applied = Applied::find(db).await?;
    // Asks first, because the server would log each refusal.
    if part.migrations().all(|migration| applied.is_whole(migration))
        || !db.query_typed_one(MAY_CREATE, &[]).await?.try_get::<_, bool>(0)?
    {
        return Ok(());
    }
    for migration in part.migrations() {
        if applied.is_whole(migration) {
            continue;
        }
        match applied.step(migration).apply(db).await {
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => break,
            has_run => has_run?,
        };
        if applied.is_begun(migration) {
            // It may have created a function again, which a later migration must replace.
            applied = Applied::find(db).await?;
        }
    }
    Ok(())
}

fn describe(applied: &Applied, pending: Vec<Migration>) -> String {
    let (halves, absent): (Vec<_>, Vec<_>) =
        pending.into_iter().partition(|migration| applied.is_begun(*migration));
    let groups = [("the store has only a part of", halves), ("this nest does without", absent)];
    let groups = groups.into_iter().filter(|(_, migrations)| !migrations.is_empty());
    let clauses =
        groups.map(|(words, migrations)| format!("{words} the migrations {}", names(migrations)));
    clauses.collect::<Vec<_>>().join(", and ")
}

fn names(mut migrations: Vec<Migration>) -> String {
    migrations.dedup();
    migrations.iter().map(|migration| migration.name()).collect::<Vec<_>>().join(", ")
}
