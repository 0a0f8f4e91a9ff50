//! Finds the rows that row-level security hides from the URL's user, and the permissions that the user lacks.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;

/// Flock's tables, each with the privileges that a nest needs on it.
const TABLES: &str = "
    tables AS (
        SELECT to_regclass('flock_' || name)::oid AS id, privilege, command
        FROM unnest('{format,birds,entries,receipts,nests}'::text[]) AS name,
            (VALUES ('SELECT', 'r'), ('INSERT', 'a'), ('UPDATE', 'w'), ('DELETE', 'd'))
                AS needed (privilege, command)
        WHERE name <> 'format' OR privilege = 'SELECT')";

/// Two kinds of policy hide nothing from a nest. One is `true`. The other reads only the column
/// `flock`, and also guards `flock_nests`: a nest that it excludes can't start.
const HIDDEN_TABLES: &str = "
    policies AS (
        SELECT polrelid, polpermissive, polcmd::text, pg_get_expr(polqual, polrelid) AS rule,
            (SELECT bool_and(attname = 'flock')
             FROM pg_depend JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
             WHERE classid = 'pg_policy'::regclass AND objid = p.oid AND refobjid = polrelid) AS is_by_flock
        FROM pg_policy AS p
        WHERE polrelid IN (SELECT id FROM tables) AND row_security_active(polrelid) AND polqual IS NOT NULL
          AND EXISTS (SELECT FROM unnest(polroles) AS r WHERE r = 0 OR pg_has_role(r, 'USAGE'))),
    judged AS (
        SELECT *, (rule = 'true' OR is_by_flock AND (
            SELECT bool_and(n.rule = p.rule) FROM policies AS n WHERE n.polrelid = to_regclass('flock_nests')
        )) IS TRUE AS is_harmless FROM policies AS p)
    SELECT string_agg(DISTINCT id::regclass::text, ', '), quote_ident(current_user) FROM tables
    WHERE row_security_active(id) AND command <> 'a' AND (
        SELECT bool_or(polpermissive AND is_harmless) AND bool_and(polpermissive OR is_harmless)
        FROM judged WHERE polrelid = id AND polcmd IN ('*', command)) IS NOT TRUE";

const MISSING_PERMISSIONS: &str = "
    missing (permission) AS (
        SELECT string_agg(privilege, ', ' ORDER BY privilege) || ' ON ' || id::regclass::text FROM tables
        WHERE NOT has_table_privilege(id, privilege) GROUP BY id
        UNION ALL
        SELECT 'EXECUTE ON FUNCTION ' || string_agg(proname::text, ', ' ORDER BY proname) FROM pg_proc
        WHERE starts_with(proname::text, 'flock_') AND NOT prosecdef AND pg_function_is_visible(oid)
          AND NOT has_function_privilege(oid, 'EXECUTE')
        UNION ALL
        SELECT 'CREATE ON SCHEMA ' || quote_ident(current_schema)
        WHERE EXISTS (SELECT FROM tables WHERE id IS NULL) AND NOT has_schema_privilege(current_schema, 'CREATE'))
    SELECT string_agg(permission, '; ' ORDER BY permission), quote_ident(current_user) FROM missing";

/// Fails if row-level security may hide rows. A bird whose row is hidden would look new.
pub(super) async fn check_row_security(db: &Client) -> Result<(), Failure> {
    let Some((tables, user)) = ask(db, HIDDEN_TABLES).await? else { return Ok(()) };
    let text = format!(
        "row-level security may hide rows of {tables} from the user {user}. Connect as their \
         owner, or give each table a policy `TO {user} USING (true)` and no restrictive one"
    );
    Err(StoreError::misconfigured(text).into())
}

/// If a statement has failed for lack of a permission, returns an error that names all that are missing. The server's
/// own error names only one object, and no privilege.
pub(super) async fn explain(db: &Client, failure: &Failure) -> Option<StoreError> {
    failure.code().filter(|code| **code == SqlState::INSUFFICIENT_PRIVILEGE)?;
    let (missing, user) = ask(db, MISSING_PERMISSIONS).await.ok()??;
    let text = format!("{}. Grant the user {user}: {missing}", failure.text());
    Some(StoreError::misconfigured(text))
}

/// Returns what the query has found, if anything, and the user's name.
async fn ask(db: &Client, query: &str) -> Result<Option<(String, String)>, Failure> {
    let row = db.query_typed_one(&format!("WITH {TABLES}, {query}"), &[]).await?;
    Ok(row.try_get::<_, Option<String>>(0)?.zip(row.try_get(1)?))
}
