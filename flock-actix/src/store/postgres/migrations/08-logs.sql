-- What logs add. `01-birds.sql` explains the functions and their settings.
--
-- The lock on a bird's row covers its trash. So a fill can't make view rows of entries that are being removed.

-- The ranges of entries that are trash, and have yet to be removed together with their view rows. `low` moves up as that
-- goes on, and the table is empty at other times.
--
-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE TABLE flock_trash (
    flock text COLLATE "C" NOT NULL,
    name  text COLLATE "C" NOT NULL,
    low   bytea            NOT NULL,
    high  bytea            NOT NULL,
    PRIMARY KEY (flock, name, high)
) WITH (vacuum_truncate = off);

-- Removes up to `most` entries of a range, and notes the rest of it.
CREATE FUNCTION flock_trash_first(in_flock text, in_name text, in_low bytea, in_high bytea, most bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    rest bytea := coalesce((
        SELECT key FROM flock_entries WHERE flock = in_flock AND name = in_name AND key >= in_low AND key < in_high
        ORDER BY key OFFSET most LIMIT 1), in_high);
    in_view bigint;
BEGIN
    DELETE FROM flock_entries WHERE flock = in_flock AND name = in_name AND key >= in_low AND key < rest;
    IF to_regclass('flock_view_rows') IS NOT NULL THEN
        FOR in_view IN SELECT id FROM flock_views WHERE flock = in_flock LOOP
            DELETE FROM flock_view_rows WHERE view_id = in_view AND name = in_name AND source >= in_low AND source < rest;
        END LOOP;
    END IF;
    IF rest < in_high THEN
        INSERT INTO flock_trash AS t VALUES (in_flock, in_name, rest, in_high)
            ON CONFLICT (flock, name, high) DO UPDATE SET low = least(t.low, rest);
    END IF;
END $$;

-- Follows `flock_commit` in its statement, and passes the accepted positions on. It also removes deleted birds from the
-- views in place of `flock_view_commit`, which would remove the rows of a long log all at once.
CREATE FUNCTION flock_add_trash(
    in_flock text, accepted bigint[], places bigint[], names text[], lows bytea[], highs bytea[],
    deleted_places bigint[], deleted_names text[], most bigint
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    c record;
    in_view bigint;
BEGIN
    PERFORM flock_trash_first(in_flock, name, low, high, most)
        FROM unnest(places, names, lows, highs) AS u (place, name, low, high) WHERE place = ANY (accepted);
    FOR c IN
        SELECT name, decode(CASE WHEN EXISTS (SELECT FROM flock_trash AS t WHERE t.flock = in_flock AND t.name = u.name OFFSET 0)
            THEN 'ff01' ELSE 'ffff' END, 'hex') AS high
        FROM unnest(deleted_places, deleted_names) AS u (place, name) WHERE place = ANY (accepted)
    LOOP
        PERFORM flock_view_lock(false);
        FOR in_view IN SELECT id FROM flock_views WHERE flock = in_flock LOOP
            DELETE FROM flock_view_gaps WHERE view_id = in_view AND name = c.name;
            DELETE FROM flock_view_rows WHERE view_id = in_view AND name = c.name AND source < c.high;
        END LOOP;
    END LOOP;
    RETURN accepted;
END $$;

-- Removes one piece, and returns whether it has. Commits needn't wait for its disk: if it is lost, the trash is back.
CREATE FUNCTION flock_sweep(in_flock text, most bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    c flock_trash;
BEGIN
    FOR c IN SELECT * FROM flock_trash WHERE flock = in_flock LIMIT 8 LOOP
        BEGIN
            PERFORM set_config('synchronous_commit', 'off', true);
            PERFORM FROM flock_birds WHERE flock = in_flock AND name = c.name FOR NO KEY UPDATE;
            DELETE FROM flock_trash WHERE flock = in_flock AND name = c.name AND high = c.high RETURNING low INTO c.low;
            CONTINUE WHEN NOT FOUND;
            PERFORM flock_trash_first(in_flock, c.name, c.low, c.high, most);
            RETURN true;
        EXCEPTION WHEN lock_not_available THEN
            -- Somebody holds this bird, so another one gets the turn.
        END;
    END LOOP;
    RETURN false;
END $$;

-- Takes the place of `flock_view_read`.
CREATE FUNCTION flock_read_without_trash(
    in_flock text, in_view bigint, in_low bytea, in_high bytea, most bigint, descends boolean,
    OUT missing bigint, OUT total bigint, OUT names text[], OUT places bytea[], OUT row_values bytea[]
) LANGUAGE plpgsql STABLE AS $$
DECLARE
    kept text;
BEGIN
    IF NOT EXISTS (SELECT FROM flock_trash WHERE flock = in_flock) THEN
        SELECT * INTO missing, total, names, places, row_values
            FROM flock_view_read(in_flock, in_view, in_low, in_high, most, descends);
        RETURN;
    END IF;
    SELECT m.at_least INTO missing FROM flock_view_missing AS m WHERE flock = in_flock AND id = in_view;
    kept := format($kept$
        SELECT name, place, value FROM flock_view_rows AS r
        WHERE view_id = $2 AND place > '' AND place >= $3 AND place < $4 AND NOT EXISTS (
            SELECT FROM flock_trash AS t WHERE t.flock = $1 AND t.name = r.name AND r.source >= t.low AND r.source < t.high)
        ORDER BY place %s LIMIT $5$kept$, CASE WHEN descends THEN 'DESC' END);
    IF most IS NULL THEN
        EXECUTE format('SELECT count(*) FROM (%s) AS r', kept) INTO total USING in_flock, in_view, in_low, in_high, most;
    ELSE
        EXECUTE format('SELECT array_agg(name), array_agg(place), array_agg(value) FROM (%s) AS r', kept)
            INTO names, places, row_values USING in_flock, in_view, in_low, in_high, most;
    END IF;
END $$;

DO $$
DECLARE
    operation text;
BEGIN
    FOREACH operation IN ARRAY '{add_trash,sweep,read_without_trash}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET lock_timeout = %s SET plan_cache_mode = force_generic_plan
            SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off',
            'flock_' || operation, CASE operation WHEN 'sweep' THEN 200 ELSE 3000 END);
    END LOOP;
END $$;
