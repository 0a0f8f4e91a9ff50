-- Lets the writes of a transaction across birds commit together or not at all. It stores nothing new, so nests that lack
-- it can share the store.

-- Follows `flock_write` in its statement, and returns `accepted`. The batch has `writes` writes, of which those at `places`
-- belong to `groups`. If some groups are only partly accepted, an error rolls the statement back. Its detail lists them,
-- and the nest sends the batch again without them.
--
-- That is rare, whereas a savepoint or an earlier look at the stamps would slow every commit. The function reads no table,
-- so it needs no settings.
CREATE FUNCTION flock_check_groups(accepted bigint[], writes integer, places bigint[], groups bigint[])
RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    split_groups bigint[];
BEGIN
    IF cardinality(accepted) = writes THEN
        RETURN accepted;
    END IF;
    split_groups := ARRAY(
        SELECT id FROM unnest(places, groups) AS batch (place, id)
        GROUP BY id HAVING bool_or(place = ANY (accepted)) AND NOT bool_and(place = ANY (accepted)));
    IF cardinality(split_groups) > 0 THEN
        RAISE SQLSTATE 'ZF001' USING
            MESSAGE = 'Flock rolls back a transaction across birds, because one of their rows has changed',
            DETAIL = array_to_string(split_groups, ','),
            HINT = 'The nest handles this error. No action is needed.';
    END IF;
    RETURN accepted;
END $$;

-- Each role that may commit needs the new function, too.
DO $$
DECLARE
    writer text;
BEGIN
    FOR writer IN SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE oid = 'flock_write'::regproc
    LOOP
        EXECUTE 'GRANT EXECUTE ON FUNCTION flock_check_groups TO ' || writer;
    END LOOP;
END $$;
