-- Lets a row of the inbox take effect only in the commit that removes it, and retries only the heads of birds.

-- Precedes `flock_commit` in its statement, and locks the rows that the writes require. Returns `seens`. A write that
-- lacks a row gets its own stamp there, so that it is accepted only as a repeat.
CREATE FUNCTION flock_inbox_claim(seens bigint[], stamps bigint[], places bigint[], ids bigint[], keys bytea[])
RETURNS bigint[] LANGUAGE plpgsql SET lock_timeout = 100 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET row_security = off AS $$ BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        PERFORM FROM flock_inbox WHERE id = ids[n] AND key = keys[n] FOR UPDATE;
        IF NOT FOUND THEN
            seens[places[n]] := stamps[places[n]];
        END IF;
    END LOOP;
    RETURN seens;
END $$;

-- Each role that may take rows needs the new function, too.
DO $$
DECLARE
    taker text;
BEGIN
    FOR taker IN SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE oid = 'flock_inbox_take'::regproc
    LOOP
        EXECUTE 'GRANT EXECUTE ON FUNCTION flock_inbox_claim TO ' || taker;
    END LOOP;
END $$;

-- Without `after_bird` and `due_until`, it picks the newest rows. A due row behind another one takes no place.
CREATE OR REPLACE FUNCTION flock_inbox_heads(in_flock text, after_bird text, due_until bigint, most bigint)
RETURNS SETOF flock_inbox LANGUAGE plpgsql STABLE SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET row_security = off AS $$
DECLARE
    birds text[];
BEGIN
    IF after_bird IS NOT NULL THEN
        -- Skips from one bird to the next, however many rows each has.
        birds := ARRAY(
            WITH RECURSIVE picked (name) AS (
                SELECT after_bird COLLATE "C" UNION ALL SELECT (
                    SELECT bird FROM flock_inbox WHERE flock = in_flock AND error IS NULL AND bird > name ORDER BY bird LIMIT 1
                ) FROM picked WHERE name IS NOT NULL)
            SELECT name FROM picked OFFSET 1 LIMIT most);
    ELSIF due_until IS NOT NULL THEN
        birds := ARRAY(SELECT bird FROM flock_inbox AS due WHERE flock = in_flock AND error IS NOT NULL AND retry_at <= due_until
            AND id = (SELECT id FROM flock_inbox WHERE flock = in_flock AND bird BETWEEN due.bird AND due.bird ORDER BY bird, id LIMIT 1)
            ORDER BY retry_at LIMIT most);
    ELSE
        birds := ARRAY(SELECT bird FROM (SELECT flock, bird FROM flock_inbox ORDER BY id DESC LIMIT most) AS newest
            WHERE flock = in_flock);
    END IF;
    -- With `=`, the planner could walk through the primary key instead.
    RETURN QUERY SELECT head.* FROM unnest(birds) AS name, LATERAL (
        SELECT * FROM flock_inbox WHERE flock = in_flock AND bird BETWEEN name AND name ORDER BY bird, id LIMIT 1) AS head;
END $$;
