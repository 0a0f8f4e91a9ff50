-- Creates or changes one database view, and keeps what its administrators have set. `database_views.rs` puts the
-- arguments into a setting. This is no stored function, so it works in a store that any version has created.
DO $$
DECLARE
    wanted jsonb := current_setting('flock.database_view')::jsonb;
    home regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'flock_views'::regclass);
    target text := format('%s.%I', home, wanted ->> 'name');
    names text[] := 'bird'::text || ARRAY(SELECT it ->> 'name' FROM jsonb_array_elements(wanted -> 'columns') AS it);
    is_checked boolean := (wanted ->> 'is_checked')::boolean;
    source text := wanted ->> 'source';
    query text := wanted ->> 'query';
    -- The comment tells whether the view is current. It is kept up until somebody replaces it.
    signature text := (wanted ->> 'mark') || md5(wanted ->> 'signed') || (wanted ->> 'suffix');
    any_signature text := '^' || (wanted ->> 'mark') || '[0-9a-f]{32}[+]?$';
    remark text := obj_description(to_regclass(target), 'pg_class');
    own_role text := current_setting('role');
    -- Lists the statements that grant the rights on the view $1 and its columns $2, each as its grantor. A superuser
    -- grants in the owner's name.
    list_grants text := $list$
        SELECT ARRAY(
            SELECT format('SET LOCAL ROLE %s; GRANT %s %s ON %s TO %s %s',
                CASE WHEN grantor = relowner AND current_setting('is_superuser')::boolean
                    THEN quote_ident(current_user) ELSE grantor::regrole::text END,
                privilege_type, '(' || quote_ident(field) || ')', $1,
                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
            FROM pg_class AS c, LATERAL (
                SELECT NULL, coalesce(relacl, acldefault('r', relowner))
                UNION ALL SELECT attname::text, attacl FROM pg_attribute WHERE attrelid = c.oid AND attname = ANY ($2)
            ) AS rights (field, acl), aclexplode(acl) WITH ORDINALITY
            WHERE c.oid = $1::regclass ORDER BY field NULLS FIRST, ordinality)$list$;
    definition text := (SELECT pg_get_viewdef(oid) FROM pg_class WHERE oid = to_regclass(target) AND relkind = 'v');
    may_skip_check boolean := is_checked AND current_setting('server_version_num')::integer >= 160000
        AND strpos(definition, 'OFFSET 0) once') = 0;
    -- For each version that this build keeps up, whether the view reads it.
    reads boolean[] := ARRAY(SELECT strpos(definition, id) > 0 FROM jsonb_array_elements_text(wanted -> 'versions') AS id);
    is_wider boolean := (SELECT relnatts FROM pg_class WHERE oid = to_regclass(target)) > cardinality(names);
    shown_id bigint;
    shown flock_views;
    previous pg_class;
    options text;
    is_needed boolean;
    is_rollback boolean;
    fits boolean;
    select_list text;
    additions text[];
    grants text[];
    new_grants text[];
    step text;
    dependents text;
BEGIN
    IF remark = signature AND NOT may_skip_check THEN
        RETURN;
    ELSIF to_regclass(target) IS NULL THEN
        EXECUTE format('CREATE VIEW %s AS %s; COMMENT ON VIEW %1$s IS %3$L', target, query, signature);
        RETURN;
    END IF;

    -- Without Flock's comment, the definition tells whose view this is, and which version it shows.
    shown_id := substring(definition FROM $pattern$flock_view_rows\) r\s+WHERE \(+(?:r\.)?view_id = '?(-?\d+)$pattern$);
    SELECT * INTO shown FROM flock_views WHERE id = shown_id;
    IF starts_with(remark, wanted ->> 'mark') IS NOT TRUE AND (
        shown_id IS NULL OR remark ~ '^Made by Flock: ' OR shown.flock <> wanted ->> 'flock' OR shown.name <> wanted ->> 'view'
    ) THEN
        RAISE '% is the name of another table or view. Rename one of the two', target;
    ELSIF (is_wider OR (remark ~ any_signature) IS NOT TRUE) AND true = ALL (reads) AND NOT may_skip_check AND NOT EXISTS (
        SELECT FROM jsonb_array_elements(wanted -> 'columns') AS it WHERE strpos(definition, quote_literal(it ->> 'key')) = 0
    ) THEN
        RETURN;
    END IF;

    -- Changes nothing, but locks the view before its settings are read. `LOCK` would lock the tables below it, too.
    EXECUTE format('ALTER VIEW %s SET SCHEMA %s', target, home);
    SELECT * INTO previous FROM pg_class WHERE oid = to_regclass(target);
    remark := obj_description(previous.oid, 'pg_class');
    remark := CASE WHEN remark ~ any_signature THEN signature ELSE remark END;
    options := (SELECT 'WITH (' || string_agg(format('%I = %L', option_name, option_value), ', ') || ')'
        FROM pg_options_to_table(previous.reloptions));
    is_needed := EXISTS (
        SELECT FROM pg_depend WHERE deptype = 'n'
            AND (refclassid, refobjid) IN (('pg_class'::regclass, previous.oid), ('pg_type'::regclass, previous.reltype))
            AND (classid, objid) NOT IN (SELECT tableoid, oid FROM pg_rewrite WHERE ev_class = previous.oid));
    is_rollback := shown.number > (SELECT number FROM flock_views WHERE id = (wanted ->> 'id')::bigint);

    -- PostgreSQL changes a view in place if its columns stay where they are. So new ones go last. A column that a
    -- rollback takes away stays as NULL, if that saves an object which depends only on other columns. So does each
    -- column of a build that shares its rows with this one.
    SELECT string_agg(coalesce(it ->> 'sql', format('NULL::%s AS %I', format_type(atttypid, atttypmod), attname)), ', '
            ORDER BY attnum, place),
        bool_and(it IS NOT NULL OR true = ANY (reads) OR is_needed AND (
            strpos(definition, '''' || attname || ':') = 0 -- It is NULL already.
            OR is_rollback IS TRUE AND NOT EXISTS (
                SELECT FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = previous.oid AND refobjsubid = attnum)))
        INTO select_list, fits
        FROM (SELECT * FROM pg_attribute WHERE attrelid = previous.oid AND attnum > 1) AS present
            FULL JOIN jsonb_array_elements(wanted -> 'columns') WITH ORDINALITY AS fields (it, place) ON attname = it ->> 'name';
    IF fits IS NOT FALSE THEN
        BEGIN
            EXECUTE format('CREATE OR REPLACE VIEW %s %s AS SELECT %s %s; COMMENT ON VIEW %1$s IS %5$L',
                target, options, concat_ws(', ', 'r.name AS bird', select_list), source, remark);
            RETURN;
        EXCEPTION WHEN invalid_table_definition THEN
            -- A column has another type.
        END;
    END IF;

    -- The view is made anew, with all that belongs to it and to the columns that stay.
    additions := ARRAY(
        WITH fields AS (SELECT attnum, attname FROM pg_attribute WHERE attrelid = previous.oid AND attname = ANY (names))
        SELECT statement FROM (
            SELECT 1, format('COMMENT ON VIEW %s IS %L', target, remark)
            UNION ALL SELECT 1, format('COMMENT ON COLUMN %s.%I IS %L', target, attname, col_description(previous.oid, attnum))
                FROM fields WHERE col_description(previous.oid, attnum) IS NOT NULL
            UNION ALL SELECT 1, format('ALTER VIEW %s ALTER %I SET DEFAULT %s', target, attname, pg_get_expr(adbin, adrelid))
                FROM pg_attrdef JOIN fields ON attnum = adnum WHERE adrelid = previous.oid
            UNION ALL SELECT 1, format('SECURITY LABEL FOR %I ON %s IS %L', provider,
                    coalesce('COLUMN ' || target || '.' || quote_ident(attname), 'VIEW ' || target), label)
                FROM pg_seclabel LEFT JOIN fields ON attnum = objsubid
                WHERE classoid = 'pg_class'::regclass AND objoid = previous.oid AND (objsubid = 0 OR attname IS NOT NULL)
            UNION ALL SELECT 2, format('%s; COMMENT ON TRIGGER %I ON %s IS %L',
                    pg_get_triggerdef(oid), tgname, target, obj_description(oid, 'pg_trigger'))
                FROM pg_trigger WHERE tgrelid = previous.oid
            UNION ALL SELECT 2, format('%s COMMENT ON RULE %I ON %s IS %L',
                    pg_get_ruledef(oid), rulename, target, obj_description(oid, 'pg_rewrite'))
                FROM pg_rewrite WHERE ev_class = previous.oid AND rulename <> '_RETURN'
        ) AS statements (stage, statement) ORDER BY stage);
    EXECUTE list_grants INTO grants USING target, names;
    EXECUTE format('DROP VIEW %s; CREATE VIEW %1$s %s AS %s', target, options, query);
    FOREACH step IN ARRAY additions LOOP
        EXECUTE step;
    END LOOP;
    EXECUTE format('ALTER VIEW %s OWNER TO %s', target, previous.relowner::regrole);

    EXECUTE list_grants INTO new_grants USING target, names;
    IF previous.relacl IS NULL AND new_grants = grants THEN
        RETURN;
    END IF;
    -- The new view has got the default privileges, which may have been revoked from the old one.
    EXECUTE (
        SELECT format('REVOKE ALL ON %s FROM %s', target,
            concat_ws(', ', 'PUBLIC', string_agg(DISTINCT nullif(grantee, 0)::regrole::text, ', ')))
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) WHERE oid = to_regclass(target));
    FOREACH step IN ARRAY grants LOOP
        EXECUTE step;
    END LOOP;
    PERFORM set_config('role', own_role, true);
    EXECUTE list_grants INTO new_grants USING target, names;
    IF NOT (new_grants @> grants AND new_grants <@ grants) THEN
        RAISE '% must be made anew, but its rights can''t be granted as they are. Let only its owner grant them', target;
    END IF;
EXCEPTION
    WHEN dependent_objects_still_exist THEN
        GET STACKED DIAGNOSTICS dependents = PG_EXCEPTION_DETAIL;
        RAISE '% loses a column or the type of one, so it must be made anew, but other objects depend on it. Drop them, '
            'and create them again afterwards: %', target, replace(dependents, E'\n', '; ');
    WHEN insufficient_privilege THEN
        RAISE 'the user % can''t create or change %: %. It needs CREATE on the schema. For a change, it must also be a member '
            'of the view''s owner% and of each role that has granted a right on it, and the owner needs CREATE, too. Instead, you can apply the '
            'DDL that the program prints with `Builder::pending_ddl`',
            quote_ident(current_user), target, SQLERRM,
            coalesce((SELECT ' ' || relowner::regrole FROM pg_class WHERE oid = to_regclass(target)), '');
END $$;
