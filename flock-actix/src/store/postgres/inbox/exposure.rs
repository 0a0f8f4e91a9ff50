//! Finds the roles that are locked out of the inbox's table, but can change it through a view.
//!
//! A nest with an inbox method checks every 5 s, and names up to ten roles.
//!
//! | a role counts as locked out if | if it is meant to call birds |
//! |---|---|
//! | `flock_inbox` has row-level security, and the role has no policy that is `true` | `CREATE POLICY billing ON flock_inbox FOR INSERT TO billing WITH CHECK (true)` |
//! | outside `public`, default privileges give it the right, and it lacks that on `flock_inbox` | grant it the right on `flock_inbox` |

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::store::inbox::sql::Names;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::session::Values;

/// How many roles a warning names.
const NAMED: usize = 10;

/// A role counts as locked out in two cases. Row-level security is on, and no policy lets all its rows in. Or default
/// privileges gave it the right on both relations, and it has lost only that on the table. A role that has only ever
/// had a right on the view is meant to use it. So is each role in `public`, where Flock revokes default privileges.
const EXPOSED: &str = "
    WITH views AS (
        SELECT oid AS id, relowner AS owner, EXISTS (
            SELECT FROM pg_options_to_table(reloptions)
            WHERE CASE option_name WHEN 'security_invoker' THEN option_value::boolean END) AS is_locked
        FROM pg_class WHERE oid IN (to_regclass($1), to_regclass($2))),
    ways AS (
        SELECT * FROM views, (VALUES ('INSERT', 'a'), ('DELETE', 'd')) AS changes (privilege, command)
        WHERE NOT CASE command WHEN 'a' THEN (SELECT bool_or(is_locked) FROM views) ELSE is_locked END),
    judged AS (
        SELECT id, rolname,
            t.relrowsecurity AND NOT rolbypassrls AND (
                SELECT bool_or(polpermissive AND is_true) AND bool_and(polpermissive OR is_true)
                FROM pg_policy, LATERAL (SELECT pg_get_expr(
                    CASE command WHEN 'a' THEN coalesce(polwithcheck, polqual) ELSE polqual END, polrelid) = 'true'
                ) AS rule (is_true)
                WHERE polrelid = t.oid AND polcmd::text IN ('*', command)
                    AND EXISTS (SELECT FROM unnest(polroles) AS one WHERE one = 0 OR pg_has_role(r.oid, one, 'USAGE'))
            ) IS NOT TRUE AS by_policy,
            t.relnamespace IS DISTINCT FROM to_regnamespace('public') AND NOT has_table_privilege(r.oid, t.oid, privilege) AND EXISTS (
                SELECT FROM pg_default_acl, aclexplode(defaclacl)
                WHERE defaclobjtype = 'r' AND defaclrole = owner AND defaclnamespace IN (0, t.relnamespace)
                    AND privilege_type = privilege AND (grantee = 0 OR pg_has_role(r.oid, grantee, 'USAGE'))) AS by_revoke
        FROM ways, pg_class AS t, pg_roles AS r
        WHERE t.oid = to_regclass('flock_inbox') AND (t.relrowsecurity OR EXISTS (SELECT FROM pg_default_acl))
            AND NOT starts_with(rolname::text, 'pg_') AND NOT pg_has_role(r.oid, t.relowner, 'USAGE')
            AND CASE command WHEN 'a' THEN has_any_column_privilege(r.oid, id, 'INSERT')
                ELSE has_table_privilege(r.oid, id, 'DELETE') END)
    SELECT array_agg(DISTINCT convert_to(quote_ident(rolname), 'SQL_ASCII')), string_agg(DISTINCT id::regclass::text, ' and '),
        bool_or(by_policy)
    FROM judged WHERE by_policy OR by_revoke HAVING count(*) > 0";

/// Returns the warning, if there is such a role.
pub(super) async fn find(
    db: &Client,
    Names { inbox, calls }: &Names,
) -> Result<Option<String>, Failure> {
    let values: &Values<'_> = &[(inbox, Type::TEXT), (calls, Type::TEXT)];
    let Some(row) = db.query_typed(EXPOSED, values).await?.pop() else { return Ok(None) };
    let all: Vec<&[u8]> = row.try_get(0)?;
    let mut roles: Vec<_> =
        all.iter().take(NAMED).map(|role| String::from_utf8_lossy(role)).collect();
    roles.extend((all.len() > NAMED).then(|| format!("and {} more", all.len() - NAMED).into()));
    let views: &str = row.try_get(1)?;
    let allow = if row.try_get(2)? {
        "give it a policy on flock_inbox that is `true`"
    } else {
        "grant it the same on flock_inbox"
    };
    Ok(Some(format!(
        "these roles are locked out of the table flock_inbox, but can insert or delete calls to birds through \
         {views}: {}. Revoke their rights there, or set `security_invoker` there. If a role is meant to call \
         birds, {allow}",
        roles.join(", ")
    )))
}
