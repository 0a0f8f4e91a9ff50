-- The statements that take the default privileges of `public` from Flock's objects, each with the objects' owner.
WITH store AS (
    SELECT relnamespace, relowner AS store_owner, remark, obj_description(oid, 'pg_class') IS NOT DISTINCT FROM remark AS has_remark
    FROM pg_class, concat('Flock has revoked default privileges in the store ', oid) AS remark
    WHERE oid = to_regclass('flock_format') AND relnamespace = to_regnamespace('public') AND EXISTS (SELECT FROM pg_default_acl)
), relations AS (
    SELECT c.* FROM pg_class AS c JOIN store USING (relnamespace)
    WHERE CASE
            WHEN c.relname = ANY ('{flock_inbox_id_seq,{names}}') THEN true
            WHEN c.relkind <> 'v' THEN false
            -- The views of an inbox.
            WHEN EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid AND rulename = 'flock_insert'
                UNION ALL SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'flock_insert') THEN true
            -- The database views of tables and views, whose comment may have been replaced.
            WHEN starts_with(obj_description(c.oid, 'pg_class'), 'Made by Flock: ') THEN true
            WHEN EXISTS (SELECT FROM pg_rewrite AS r JOIN pg_depend ON classid = r.tableoid AND objid = r.oid
                WHERE ev_class = c.oid AND refobjid = to_regclass('flock_view_rows'))
            THEN pg_get_viewdef(c.oid) ~ 'flock_view_rows[)] r[[:space:]]+WHERE' END
), objects (name, kind, code, marker, owner, acl) AS (
    SELECT quote_ident(relname), 'TABLE', 'r', 'SELECT', relowner, relacl FROM relations WHERE relkind <> 'S'
    UNION ALL SELECT quote_ident(relname), 'SEQUENCE', 'S', 'SELECT', relowner, relacl FROM relations WHERE relkind = 'S'
    -- Default privileges add nothing to a function that everybody may call.
    UNION ALL SELECT quote_ident(proname), 'FUNCTION', 'f', 'EXECUTE', proowner, proacl FROM pg_proc
    WHERE proname = ANY ('{{names}}') AND pronamespace = (SELECT relnamespace FROM store)
        AND NOT has_function_privilege('public', oid, 'EXECUTE')
), grants AS (
    SELECT name, kind, code, marker, owner, grantee, string_agg(privilege_type, ', ' ORDER BY privilege_type) AS privileges,
        array_agg(DISTINCT privilege_type || is_grantable) AS rights,
        min(ARRAY(SELECT other.grantee FROM aclexplode(acl) AS other)) AS all_grantees
    FROM store, objects, aclexplode(acl) WHERE grantor = owner AND grantee <> owner
        -- The owner's only grant option marks an object whose default privileges were revoked before.
        AND NOT (has_remark AND (SELECT count(*) FROM aclexplode(acl) AS own WHERE own.grantee = owner AND own.is_grantable) = 1)
    GROUP BY name, kind, code, marker, owner, grantee
), unwanted AS (
    SELECT grants.*, nest.oid AS nest, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role, needs_other_role
    FROM grants, pg_roles AS nest, LATERAL (
        SELECT NOT pg_has_role(nest.oid, owner, 'USAGE') AND nest.oid <> ALL (all_grantees)
    ) AS access (needs_other_role)
    WHERE {is_nest} AND grantee <> nest.oid
        AND (grantee = 0 OR NOT (needs_other_role AND pg_has_role(nest.oid, grantee, 'USAGE')))
        AND rights = (
            SELECT array_agg(DISTINCT privilege_type || is_grantable) FROM (
                SELECT privilege_type, bool_or(is_grantable) AS is_grantable FROM pg_default_acl, aclexplode(defaclacl) AS given
                WHERE defaclrole = owner AND defaclobjtype::text = code AND defaclnamespace IN (0, to_regnamespace('public'))
                    AND given.grantee = grants.grantee GROUP BY privilege_type) AS defaults)
), revoked AS (
    SELECT owner, kind, privileges, role, string_agg(name, ', ' ORDER BY name) AS names FROM unwanted GROUP BY owner, kind, privileges, role
)
SELECT statement, owner FROM (
    SELECT 1, format('GRANT %s ON %s %s TO %s', privileges, kind, string_agg(name, ', ' ORDER BY name), nest::regrole), owner
        FROM unwanted WHERE grantee = 0 AND needs_other_role GROUP BY owner, kind, privileges, nest
    UNION ALL SELECT 2, format('REVOKE %s ON %s %s FROM %s CASCADE', privileges, kind, names, string_agg(role, ', ' ORDER BY role)), owner
        FROM revoked GROUP BY owner, kind, privileges, names
    UNION ALL SELECT 3, format('GRANT %s ON %s %s TO %s WITH GRANT OPTION',
            marker, kind, string_agg(DISTINCT name, ', ' ORDER BY name), owner::regrole), owner
        FROM unwanted GROUP BY owner, kind, marker
    UNION ALL SELECT 4, format('COMMENT ON TABLE flock_format IS %L', remark), store_owner
        FROM store WHERE NOT has_remark AND EXISTS (SELECT FROM unwanted)
) AS statements (stage, statement, owner) ORDER BY stage, statement
