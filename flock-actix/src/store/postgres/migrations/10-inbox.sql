-- The tables for inboxes, which the first nest with an inbox method creates. Each flock also gets a view with a rule.
-- `01-birds.sql` explains the functions and their settings.

-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE TABLE flock_inboxes (name text PRIMARY KEY, flock text NOT NULL, format integer NOT NULL);

-- `args` is a text, because PostgreSQL assigns `text`, `json` and `jsonb` to that without a cast. An identity needs no
-- right on its sequence. A vacuum that shortens the table would lock out the commits.
CREATE TABLE flock_inbox (
    id          bigint           GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    flock       text COLLATE "C" NOT NULL,
    bird        text COLLATE "C" NOT NULL CONSTRAINT bird_has_1_to_1024_bytes CHECK (octet_length(bird) BETWEEN 1 AND 1024),
    method      text COLLATE "C" NOT NULL CONSTRAINT method_has_1_to_255_bytes CHECK (octet_length(method) BETWEEN 1 AND 255),
    args        text             NOT NULL CONSTRAINT args_have_up_to_64_kib CHECK (octet_length(args) <= 65536),
    key         bytea            NOT NULL DEFAULT substr(sha256(float8send(random()) || timestamptz_send(clock_timestamp())), 1, 16),
    inserted_at timestamptz      NOT NULL DEFAULT now(),
    error       text,
    failures    integer          NOT NULL DEFAULT 0,
    failed_at   bigint,
    retry_at    bigint
) WITH (vacuum_truncate = off);
CREATE INDEX flock_inboxed_birds ON flock_inbox (flock, bird, id);
CREATE INDEX flock_inboxed_ready ON flock_inbox (flock, bird) WHERE error IS NULL;
CREATE INDEX flock_inboxed_set_back ON flock_inbox (flock, retry_at) WHERE error IS NOT NULL;

-- Without `after_bird` and `due_until`, it picks the newest rows.
CREATE FUNCTION flock_inbox_heads(in_flock text, after_bird text, due_until bigint, most bigint)
RETURNS SETOF flock_inbox LANGUAGE plpgsql STABLE AS $$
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
        birds := ARRAY(SELECT bird FROM flock_inbox WHERE flock = in_flock AND error IS NOT NULL AND retry_at <= due_until
            ORDER BY retry_at LIMIT most);
    ELSE
        birds := ARRAY(SELECT bird FROM (SELECT flock, bird FROM flock_inbox ORDER BY id DESC LIMIT most) AS newest
            WHERE flock = in_flock);
    END IF;
    -- With `=`, the planner could walk through the primary key instead.
    RETURN QUERY SELECT head.* FROM unnest(birds) AS name, LATERAL (
        SELECT * FROM flock_inbox WHERE flock = in_flock AND bird BETWEEN name AND name ORDER BY bird, id LIMIT 1) AS head;
END $$;

CREATE FUNCTION flock_inbox_set_back(
    ids bigint[], keys bytea[], errors text[], counts bigint[], failed_ats bigint[], retry_ats bigint[]
) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        UPDATE flock_inbox SET error = errors[n], failures = counts[n], failed_at = failed_ats[n], retry_at = retry_ats[n]
            WHERE id = (SELECT id FROM flock_inbox WHERE id = ids[n] AND key = keys[n] FOR UPDATE SKIP LOCKED);
    END LOOP;
END $$;

-- Follows `flock_commit` in its statement, and passes the accepted positions on.
CREATE FUNCTION flock_inbox_take(in_flock text, accepted bigint[], places bigint[], ids bigint[], keys bytea[])
RETURNS bigint[] LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM flock_inbox WHERE id = ANY (ARRAY(SELECT n FROM unnest(places, ids) AS u (place, n) WHERE place = ANY (accepted)))
        AND key = ANY (keys);
    RETURN accepted;
END $$;

DO $$
DECLARE
    operation text;
BEGIN
    FOREACH operation IN ARRAY '{heads,set_back,take}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET lock_timeout = %s SET plan_cache_mode = force_generic_plan
            SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET row_security = off',
            'flock_inbox_' || operation, CASE operation WHEN 'take' THEN 100 ELSE 3000 END);
    END LOOP;
END $$;
