CREATE PROCEDURE pg_temp.replace_table(tab regclass, query text, visible text DEFAULT NULL) LANGUAGE plpgsql AS $$
DECLARE
    t pg_class := (SELECT c FROM pg_class AS c WHERE oid = tab);
    target text := format('%s.%I', t.relnamespace::regnamespace, t.relname);
    in_the_way text;
    steps text[];
    step text;
BEGIN
    SELECT string_agg(what, '; ') INTO in_the_way FROM (
        SELECT pg_describe_object(classid, objid, 0) FROM pg_depend
        WHERE refclassid = 'pg_class'::regclass AND refobjid = tab
            AND classid <> ALL ('{pg_type, pg_attrdef, pg_statistic_ext, pg_publication_rel}'::regclass[])
            AND (classid, objid) NOT IN (
                SELECT tableoid, oid FROM pg_class WHERE relkind IN ('i', 'S', 't') -- indexes, sequences, TOAST
                UNION ALL SELECT tableoid, oid FROM pg_constraint WHERE contype <> 'f'
                UNION ALL SELECT tableoid, oid FROM pg_policy WHERE polrelid = tab
                UNION ALL SELECT r.tableoid, r.oid FROM pg_rewrite AS r JOIN pg_class AS v ON v.oid = ev_class
                    WHERE relkind = 'v' AND rulename = '_RETURN')
        UNION SELECT format('the grant on the column %I by %s', attname, grantor::regrole)
        FROM pg_attribute, aclexplode(attacl) WHERE attrelid = tab AND NOT attisdropped AND grantor <> t.relowner
        UNION SELECT 'publication ' || pubname FROM pg_publication_tables
        WHERE format('%I.%I', schemaname, tablename) = target
    ) AS found (what);
    IF in_the_way IS NOT NULL THEN
        RAISE 'these would stay with the old table %, so remove them first: %', tab, in_the_way;
    ELSIF t.relrowsecurity AND visible IS NULL THEN
        RAISE '% has row-level security, so pass its policies as the argument "visible"', tab;
    ELSIF t.relrowsecurity AND t.relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = 'flock_birds'::regclass) THEN
        RAISE 'readers of % might get around its policies, so give Flock a schema of its own', tab;
    END IF;

    -- The views and the grants, written down while the table still has its name.
    steps := ARRAY(
        SELECT DISTINCT format('CREATE OR REPLACE VIEW %s %s AS %s', v.oid::regclass,
            'WITH (' || array_to_string(reloptions, ', ') || ')', pg_get_viewdef(v.oid))
        FROM pg_depend JOIN pg_rewrite AS r ON (classid, objid) = (r.tableoid, r.oid) JOIN pg_class AS v ON v.oid = ev_class
        WHERE refclassid = 'pg_class'::regclass AND refobjid = tab
    ) || ARRAY(
        SELECT format('GRANT SELECT %s ON %s TO %s %s', '(' || quote_ident(field) || ')', target,
            coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'), CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
        FROM (SELECT NULL, t.relacl UNION ALL SELECT attname, attacl FROM pg_attribute WHERE attrelid = tab AND NOT attisdropped)
            AS rights (field, acl), aclexplode(acl)
        WHERE privilege_type = 'SELECT');

    EXECUTE format('ALTER TABLE %s RENAME TO %I', tab, 'old_' || t.relname);
    EXECUTE format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', tab);
    EXECUTE format('CREATE VIEW %s WITH (security_barrier) AS SELECT * FROM (%s) AS %I WHERE %s',
        target, query, t.relname, coalesce(visible, 'true'));
    EXECUTE format('ALTER VIEW %s OWNER TO %s', target, t.relowner::regrole);

    -- Only the owner keeps the old table, and the new view loses its default privileges.
    FOR step IN
        SELECT DISTINCT coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')
        FROM (SELECT relacl FROM pg_class WHERE oid IN (tab, target::regclass)
            UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = tab) AS rights (acl), aclexplode(acl)
        WHERE grantee <> t.relowner
    LOOP
        EXECUTE format('REVOKE ALL ON %s, %s FROM %s CASCADE', tab, target, step);
    END LOOP;
    FOREACH step IN ARRAY steps LOOP
        EXECUTE step;
    END LOOP;
    EXECUTE format('SELECT FROM %s LIMIT 0', target); -- fails if the owner can't read Flock's views
END $$;
