//! Applies the migrations that a nest can do without, and tells of those that it couldn't apply.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::base::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::functions::{Functions, UsableFunctions};
use crate::store::postgres::migrations::{Migration, SchemaPart};
use crate::store::postgres::schema::applied::AppliedMigrations;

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
    parts: Vec<SchemaPart>,
    applied: AppliedMigrations,
    usable: UsableFunctions,
    postponed: Vec<Postponed>,
}

/// A migration of this part has failed, although the user may have the rights for it.
#[derive(Debug)]
struct Postponed {
    part: SchemaPart,
    until: Instant,
    why: String,
}

impl Migrator {
    /// Whether the store had the migration at this nest's last check.
    pub(in crate::store::postgres) fn has(&self, migration: Migration) -> bool {
        lock(&self.0).applied.has(migration)
    }

    pub(in crate::store::postgres) fn uses(&self, part: SchemaPart) -> bool {
        lock(&self.0).parts.contains(&part)
    }

    pub(in crate::store::postgres) fn functions(&self) -> Functions {
        lock(&self.0).usable.functions
    }

    /// For a store that is only read.
    pub(in crate::store::postgres) fn set_functions(&self, functions: Functions) {
        lock(&self.0).usable.functions = functions;
    }

    /// Applies as many migrations of a part as it can. [`Self::check`] keeps checking for the others. The store must
    /// have the part's first migration.
    pub(in crate::store::postgres) async fn use_part(
        &self,
        db: &Client,
        part: SchemaPart,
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
    pub(in crate::store::postgres) async fn check(&self, db: &Client) -> Result<(), Failure> {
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
        let applied = AppliedMigrations::find(db).await?;
        let mut usable = UsableFunctions::find(db, &applied).await?;
        let mut state = lock(&self.0);
        // No capability may go away.
        usable.functions = usable.functions.max(state.usable.functions);
        state.usable = usable;
        state.applied = applied;
        Ok(())
    }

    /// Names the migrations that this nest does without, and those that are only partially applied.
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
        if !state.usable.missing_rights.is_empty() {
            let (migrations, rights): (Vec<_>, Vec<_>) =
                state.usable.missing_rights.iter().cloned().unzip();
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
pub(super) async fn catch_up(db: &Client, part: SchemaPart) -> Result<(), Failure> {
    let mut applied = AppliedMigrations::find(db).await?;
    // Asks first, because the server would log each refusal.
    if part.migrations().all(|migration| applied.is_complete(migration))
        || !db.query_typed_one(MAY_CREATE, &[]).await?.try_get::<_, bool>(0)?
    {
        return Ok(());
    }
    for migration in part.migrations() {
        if applied.is_complete(migration) {
            continue;
        }
        match applied.step(migration).apply(db).await {
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => break,
            has_run => has_run?,
        };
        if applied.is_begun(migration) {
            // It may have created a function again, which a later migration must replace.
            applied = AppliedMigrations::find(db).await?;
        }
    }
    Ok(())
}

fn describe(applied: &AppliedMigrations, pending: Vec<Migration>) -> String {
    let (partial, absent): (Vec<_>, Vec<_>) =
        pending.into_iter().partition(|migration| applied.is_begun(*migration));
    let groups = [("the store has only a part of", partial), ("this nest does without", absent)];
    let groups = groups.into_iter().filter(|(_, migrations)| !migrations.is_empty());
    let clauses =
        groups.map(|(words, migrations)| format!("{words} the migrations {}", names(migrations)));
    clauses.collect::<Vec<_>>().join(", and ")
}

fn names(mut migrations: Vec<Migration>) -> String {
    migrations.dedup();
    migrations.iter().map(|migration| migration.name()).collect::<Vec<_>>().join(", ")
}
