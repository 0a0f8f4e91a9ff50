//! Finds out which of the functions for birds a user can call.

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;

/// The functions that a user can call. Each variant includes those before it.
///
/// A nest has them all. A check has fewer if it reads a store that isn't migrated yet, or as a user with fewer rights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Functions {
    #[default]
    Basic,
    WithPreview,
    WithLogs,
    All,
}

/// The functions and tables that a nest needs beyond those of the first two migrations.
const NEEDED: &[&str] = &[
    "flock_clear",
    "flock_try_commit",
    "flock_try_change",
    "flock_try_clear",
    "flock_preview",
    "flock_list_receipts",
    "flock_trash",
    "flock_trash_first",
    "flock_add_trash",
    "flock_sweep",
    "flock_read_without_trash",
    "flock_wake",
    "flock_write",
    "flock_check_groups",
];

/// Returns the rights on these objects that the user lacks, if any, and the user's name.
const MISSING_RIGHTS: &str = "
    SELECT string_agg(lack, '; ' ORDER BY lack), quote_ident(current_user) FROM (
        SELECT 'EXECUTE ON FUNCTION ' || string_agg(name, ', ') FROM unnest($1) AS name
        WHERE NOT has_function_privilege(to_regproc(name), 'EXECUTE')
        UNION ALL
        SELECT string_agg(privilege, ', ') || ' ON ' || name
        FROM unnest($1) AS name, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege
        WHERE NOT has_table_privilege(to_regclass(name), privilege) GROUP BY name
    ) AS lacks (lack)";

/// Fails unless the user has the rights for [`Functions::All`].
pub(super) async fn check_rights(db: &Client) -> Result<(), Failure> {
    let row = db.query_typed_one(MISSING_RIGHTS, &[(&NEEDED, Type::TEXT_ARRAY)]).await?;
    let Some(missing) = row.try_get::<_, Option<&str>>(0)? else { return Ok(()) };
    let user: &str = row.try_get(1)?;
    let text = format!("the URL's user lacks rights. Grant the user {user}: {missing}");
    Err(StoreError::misconfigured(text).into())
}

impl Functions {
    pub(super) async fn for_reading(db: &Client) -> Result<Self, Failure> {
        let sql = "SELECT has_table_privilege(to_regclass('flock_trash'), 'SELECT') IS TRUE,
                          has_function_privilege(to_regproc('flock_preview'), 'EXECUTE') IS TRUE";
        let row = db.query_typed_one(sql, &[]).await?;
        Ok(match (row.try_get(0)?, row.try_get(1)?) {
            (true, _) => Self::WithLogs,
            (false, true) => Self::WithPreview,
            (false, false) => Self::Basic,
        })
    }
}
