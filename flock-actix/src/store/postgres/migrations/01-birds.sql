-- Format 1.

-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE TABLE flock_format (version integer PRIMARY KEY);
INSERT INTO flock_format VALUES (1) ON CONFLICT DO NOTHING;

-- The free space lets a new version of a row stay on its page, and then no index is written.
CREATE TABLE flock_birds (
    flock      text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    species    text COLLATE "C" NOT NULL,
    stamp      bigint           NOT NULL,
    status     text COLLATE "C" NOT NULL, -- live, stopped or deleted
    slot       smallint         NOT NULL,
    wake_at    bigint,                    -- microseconds since 1970
    deleted_at timestamptz,
    record     bytea            NOT NULL,
    PRIMARY KEY (flock, name)
) WITH (fillfactor = 70);
CREATE INDEX flock_birds_due ON flock_birds (flock, species, wake_at, name, slot) WHERE wake_at IS NOT NULL;
CREATE INDEX flock_birds_listed ON flock_birds (flock, species, name) WHERE status <> 'deleted';
CREATE INDEX flock_birds_deleted ON flock_birds (flock, deleted_at) WHERE deleted_at IS NOT NULL;

CREATE TABLE flock_nests (
    flock        text COLLATE "C" NOT NULL,
    id           bigint           NOT NULL,
    name         text             NOT NULL,
    address      text,
    announced_at timestamptz      NOT NULL,
    PRIMARY KEY (flock, id)
);

-- Each operation is a function, because the server keeps a function's plans and applies its settings, also behind a
-- pooler. The settings are at the end. No function returns a table's row type: the server would lock that table
-- before it applies `lock_timeout`.

-- Locks the rows in the order of the arrays, so batches that are sorted can't deadlock. Returns the positions of the
-- accepted writes, counted from 1.
CREATE FUNCTION flock_commit(
    in_flock text, names text[], species_names text[], seens bigint[], stamps bigint[], statuses text[],
    slots smallint[], wake_ats bigint[], records bytea[]
) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
DECLARE
    w record;
    is_written boolean;
BEGIN
    -- For this transaction only. Every other value waits for the disk already.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;

    -- Without first writes, one statement does it, and faster. The conditions avoid `=`, so that the only plan is one
    -- look-up for each write, in their order.
    IF array_position(seens, NULL) IS NULL THEN
        RETURN QUERY UPDATE flock_birds AS b
            SET species = u.species, stamp = u.stamp, status = u.status, wake_at = u.wake_at,
                deleted_at = CASE u.status WHEN 'deleted' THEN now() END, record = u.record
            FROM unnest(array_fill(in_flock, ARRAY[cardinality(names)]), names, species_names, seens, stamps, statuses,
                wake_ats, records) WITH ORDINALITY AS u (flock, name, species, seen, stamp, status, wake_at, record, place)
            WHERE b.flock = ANY (ARRAY[u.flock]) AND b.name BETWEEN u.name AND u.name
              AND (b.stamp = u.seen OR b.stamp = u.stamp)
            RETURNING u.place;
        RETURN;
    END IF;

    -- Each statement sees the latest commits, so a repeated first write finds the row of an attempt that was running.
    FOR w IN
        SELECT *, CASE status WHEN 'deleted' THEN now() END AS deleted_at
        FROM unnest(names, species_names, seens, stamps, statuses, slots, wake_ats, records)
            WITH ORDINALITY AS batch (name, species, seen, stamp, status, slot, wake_at, record, place)
    LOOP
        is_written := false;
        IF w.seen IS NULL THEN
            INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, deleted_at, record)
            VALUES (in_flock, w.name, w.species, w.stamp, w.status, w.slot, w.wake_at, w.deleted_at, w.record)
            ON CONFLICT DO NOTHING;
            is_written := FOUND;
        END IF;
        IF NOT is_written THEN
            UPDATE flock_birds
            SET species = w.species, stamp = w.stamp, status = w.status, wake_at = w.wake_at,
                deleted_at = w.deleted_at, record = w.record
            WHERE flock = in_flock AND name = w.name AND (stamp = w.seen OR stamp = w.stamp);
            is_written := FOUND;
        END IF;
        IF is_written THEN
            RETURN NEXT w.place;
        END IF;
    END LOOP;
END
$$;

-- `OFFSET 0` forces one look-up for each name, instead of a join with all rows of the flock.
CREATE FUNCTION flock_load(in_flock text, names text[])
RETURNS TABLE (name text, species text, stamp bigint, status text, wake_at bigint, record bytea)
LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT b.name, b.species, b.stamp, b.status, b.wake_at, b.record FROM unnest(names) AS wanted,
        LATERAL (SELECT * FROM flock_birds AS f WHERE f.flock = in_flock AND f.name = wanted OFFSET 0) AS b;
END $$;

CREATE FUNCTION flock_due(
    in_flock text, in_species text, after_at bigint, after_name text, until bigint, first_slot integer,
    end_slot integer, most bigint
) RETURNS TABLE (due_at bigint, bird text) LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT wake_at, name FROM flock_birds
        WHERE flock = in_flock AND species = in_species AND (wake_at, name) > (after_at, after_name)
          AND wake_at <= until AND slot >= first_slot AND slot < end_slot
        ORDER BY wake_at, name LIMIT most;
END $$;

-- With `species = in_species`, the primary key would give the right order, too, and might be read through all species.
CREATE FUNCTION flock_list(in_flock text, in_species text, after_name text, most bigint)
RETURNS TABLE (bird text, bird_status text) LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT name, status FROM flock_birds
        WHERE flock = in_flock AND (species, name) > (in_species, after_name) AND species <= in_species
          AND status <> 'deleted'
        ORDER BY species, name LIMIT most;
END $$;

CREATE FUNCTION flock_announce(in_flock text, in_id bigint, in_name text, in_address text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO flock_nests (flock, id, name, address, announced_at) VALUES (in_flock, in_id, in_name, in_address, now())
        ON CONFLICT (flock, id) DO UPDATE SET name = in_name, address = in_address, announced_at = now();
END $$;

CREATE FUNCTION flock_withdraw(in_flock text, in_id bigint) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM flock_nests WHERE flock = in_flock AND id = in_id;
END $$;

CREATE FUNCTION flock_announced(in_flock text)
RETURNS TABLE (id bigint, name text, address text, announced_at timestamptz) LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT n.id, n.name, n.address, n.announced_at FROM flock_nests AS n WHERE n.flock = in_flock;
END $$;

-- Skips the rows that others are writing, so it can't be part of a deadlock. Returns the number of removed markers.
CREATE FUNCTION flock_expire(in_flock text, older_than interval, most bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    removed bigint;
BEGIN
    DELETE FROM flock_nests WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM flock_nests WHERE flock = in_flock AND announced_at < now() - older_than
        FOR UPDATE SKIP LOCKED));
    DELETE FROM flock_birds WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM flock_birds WHERE flock = in_flock AND deleted_at < now() - older_than
        ORDER BY deleted_at LIMIT most FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS removed = ROW_COUNT;
    RETURN removed;
END $$;

-- The planner is left with one choice, the index in its order, whatever the statistics say about a table that grows.
--
-- The server doesn't notice a closed connection while it waits for a lock. Without `lock_timeout`, sessions that nests
-- have given up would use up its connections. A cancel request is no remedy: it can crash PgBouncer 1.18.
DO $$
DECLARE
    operation text;
BEGIN
    FOREACH operation IN ARRAY '{commit,load,due,list,announce,withdraw,announced,expire}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
            SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off',
            'flock_' || operation);
    END LOOP;
END $$;
