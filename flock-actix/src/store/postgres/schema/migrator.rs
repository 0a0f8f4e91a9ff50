//! Applies the migrations that a store lacks, or says why that fails and what to do.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Blocker};
use crate::store::postgres::migrations::{Migration, SchemaPart};
use crate::store::postgres::schema::applied::AppliedMigrations;
use crate::store::postgres::session::Session;

const MAY_CREATE: &str = "
    SELECT has_schema_privilege(relnamespace, 'CREATE') FROM pg_class WHERE oid = 'flock_format'::regclass";

/// Completes the migrations of a part, whose first one the store must have. Runs no DDL if none is pending.
pub(in crate::store::postgres) async fn migrate(
    db: &Session,
    part: SchemaPart,
) -> Result<(), Failure> {
    let mut applied = AppliedMigrations::find(db).await?;
    let needed = applied.needed_for(part);
    if needed.iter().all(|migration| applied.is_complete(*migration)) {
        return Ok(());
    }
    // Asks first, because the server would log each refusal.
    if !db.query_typed_one(MAY_CREATE, &[]).await?.try_get::<_, bool>(0)? {
        return Err(forbidden(&applied, &needed, "it lacks CREATE on the schema"));
    }
    for (at, &migration) in needed.iter().enumerate() {
        if applied.is_complete(migration) {
            continue;
        }
        let step = applied.step(migration);
        match step.apply(db).await {
            Err(failure) if failure.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                return Err(forbidden(&applied, &needed[at..], &failure.text()));
            }
            Err(failure) => {
                let blocker = match migration {
                    Migration::Witnesses => Blocker::Readers(&["flock_view_missing"]),
                    Migration::Calls => Blocker::Readers(&["flock_inbox"]),
                    _ => Blocker::Maintenance,
                };
                return Err(explain_wait(db, &step.title, failure, blocker).await);
            }
            Ok(_) => {}
        }
        if applied.is_begun(migration) {
            // It may have created a function again, which a later migration must replace.
            applied = AppliedMigrations::find(db).await?;
        }
    }
    Ok(())
}

/// If the step with this title has failed on a lock, names the step and the lock's holders.
pub(in crate::store::postgres) async fn explain_wait(
    db: &Client,
    title: &str,
    failure: Failure,
    blocker: Blocker<'_>,
) -> Failure {
    if !failure.is_lock_timeout() {
        return failure;
    }
    let advice = holders::find(db, &[blocker]).await.unwrap_or_else(|| blocker.advice().into());
    StoreError::unavailable(format!("the store lacks {title}: {}", failure.text()))
        .and(advice)
        .into()
}

fn forbidden(applied: &AppliedMigrations, needed: &[Migration], why: &str) -> Failure {
    let pending = needed.iter().filter(|migration| !applied.is_complete(**migration));
    let names = pending.map(|&migration| {
        let share = if applied.is_begun(migration) { " (in part)" } else { "" };
        format!("{}{share}", migration.name())
    });
    StoreError::misconfigured(format!(
        "the store lacks the migrations {}, and the URL's user may not apply them: {why}. As the \
         tables' owner, apply what `flockctl store schema` prints",
        names.collect::<Vec<_>>().join(", ")
    ))
    .into()
}
