//! Upgrades the inbox that this nest has opened, and tells what is wrong with it.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::base::runtime::lock;
use crate::store::inbox::sql::Names;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::inbox::{calls, exposure};
use crate::store::postgres::schema::DdlStep;

/// An attempt can hold up inserts for 100 ms.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(10);

const MAY_UPGRADE: &str = "
    SELECT EXISTS (SELECT FROM pg_class WHERE oid = to_regclass($1)
        AND pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE'))";

#[derive(Debug, Default)]
pub(in crate::store::postgres) struct Upkeep {
    flock: OnceLock<String>,
    upgrade: Mutex<Upgrade>,
    exposure: Mutex<Option<String>>,
}

#[derive(Clone, Debug, Default)]
enum Upgrade {
    /// Also while the store lacks the migration, which has a warning of its own.
    #[default]
    NotTried,
    Forbidden {
        step: String,
    },
    Postponed {
        step: String,
        error: String,
        until: Instant,
    },
    Done,
}

impl Upkeep {
    pub(super) fn on_open(&self, flock: &str) {
        self.flock.get_or_init(|| flock.into());
    }

    pub(super) fn is_open(&self) -> bool {
        self.flock.get().is_some()
    }

    pub(super) async fn check(&self, db: &Client, has_migration: bool) -> Result<(), Failure> {
        let Some(flock) = self.flock.get() else { return Ok(()) };
        let last = lock(&self.upgrade).clone();
        if has_migration && !matches!(last, Upgrade::Done) {
            let next = upgrade(db, flock, last).await?;
            *lock(&self.upgrade) = next;
        }
        match exposure::find(db, &Names::of(flock)?, has_migration).await {
            // A server may close its catalog to this user, and a role may be dropped meanwhile.
            Err(failure) if failure.is_rolled_back() => {
                tracing::debug!("can't check who may use the inbox: {}", failure.text());
            }
            found => *lock(&self.exposure) = found?,
        }
        Ok(())
    }

    pub(in crate::store::postgres) fn warning(&self) -> Option<String> {
        let apply = "apply the DDL that the program prints with `Builder::pending_ddl`";
        let upgrade = match &*lock(&self.upgrade) {
            Upgrade::NotTried | Upgrade::Done => None,
            Upgrade::Forbidden { step } => Some(format!(
                "the inbox lacks {step}, which this nest's user may not create. As the inbox's owner, {apply}"
            )),
            Upgrade::Postponed { step, error, .. } => Some(format!(
                "the inbox lacks {step}. This nest tries again after the error \"{error}\". Wait, or {apply}"
            )),
        };
        let warnings = [lock(&self.exposure).clone(), upgrade];
        warnings.into_iter().flatten().reduce(|first, second| format!("{first}. Also, {second}"))
    }
}

/// Applies the steps that are pending, up to the first that fails.
async fn upgrade(db: &Client, flock: &str, last: Upgrade) -> Result<Upgrade, Failure> {
    let Names { inbox, .. } = Names::of(flock)?;
    for step in calls::steps(flock)? {
        if step.is_done(db).await? {
            continue;
        }
        if matches!(last, Upgrade::Postponed { until, .. } if until > Instant::now()) {
            return Ok(last);
        }
        // Asks first, because the server would log each refusal.
        if !db.query_typed_one(MAY_UPGRADE, &[(&inbox, Type::TEXT)]).await?.try_get::<_, bool>(0)? {
            return Ok(Upgrade::Forbidden { step: step.title });
        }
        match step.apply(db).await {
            Err(failure) if failure.is_rolled_back() => return Ok(postponed(step, &failure)),
            applied => applied?,
        };
    }
    Ok(Upgrade::Done)
}

fn postponed(step: DdlStep, failure: &Failure) -> Upgrade {
    let until = Instant::now() + TRY_AGAIN_AFTER;
    Upgrade::Postponed { step: step.title, error: failure.text(), until }
}
