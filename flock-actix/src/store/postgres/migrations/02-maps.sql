-- What format 2 adds. `01-birds.sql` explains the functions and their settings.

-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE TABLE flock_entries (
    flock text COLLATE "C" NOT NULL,
    name  text COLLATE "C" NOT NULL,
    key   bytea            NOT NULL,
    value bytea            NOT NULL,
    PRIMARY KEY (flock, name, key)
);

CREATE TABLE flock_receipts (
    flock      text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    key        bytea            NOT NULL,
    expires_at timestamptz      NOT NULL,
    value      bytea            NOT NULL,
    PRIMARY KEY (flock, name, key)
);
-- Partial, so that the planner can't take this index for the look-up of a key.
CREATE INDEX flock_receipts_expiring ON flock_receipts (flock, expires_at) WHERE expires_at > '-infinity';

-- Takes the positions that `flock_commit` has returned in the same statement, and returns them again. Each change has
-- the position of its write. The lock on a bird's row covers its entries and receipts.
CREATE FUNCTION flock_change(
    in_flock text, accepted bigint[],
    kept_places bigint[], kept_names text[],
    cleared_places bigint[], cleared_names text[],
    entry_places bigint[], entry_names text[], entry_keys bytea[], entry_values bytea[],
    receipt_places bigint[], receipt_names text[], receipt_keys bytea[], receipt_values bytea[], receipt_lives float8[]
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    c record;
BEGIN
    -- A deletion marker with an outbox must not expire.
    FOR c IN SELECT * FROM unnest(kept_places, kept_names) AS u (place, name) WHERE place = ANY (accepted) LOOP
        UPDATE flock_birds SET deleted_at = NULL WHERE flock = in_flock AND name = c.name;
    END LOOP;
    FOR c IN SELECT * FROM unnest(cleared_places, cleared_names) AS u (place, name) WHERE place = ANY (accepted) LOOP
        DELETE FROM flock_entries WHERE flock = in_flock AND name = c.name;
    END LOOP;
    IF cardinality(entry_places) > 0 THEN
        FOR c IN
            SELECT * FROM unnest(entry_places, entry_names, entry_keys, entry_values) AS u (place, name, key, value)
            WHERE value IS NULL AND place = ANY (accepted)
        LOOP
            DELETE FROM flock_entries WHERE flock = in_flock AND name = c.name AND key = c.key;
        END LOOP;
        INSERT INTO flock_entries (flock, name, key, value)
            SELECT in_flock, name, key, value
            FROM unnest(entry_places, entry_names, entry_keys, entry_values) AS u (place, name, key, value)
            WHERE value IS NOT NULL AND place = ANY (accepted)
            ON CONFLICT (flock, name, key) DO UPDATE SET value = excluded.value;
    END IF;
    IF cardinality(receipt_places) > 0 THEN
        INSERT INTO flock_receipts (flock, name, key, expires_at, value)
            SELECT in_flock, name, key, now() + make_interval(secs => life), value
            FROM unnest(receipt_places, receipt_names, receipt_keys, receipt_values, receipt_lives)
                AS u (place, name, key, value, life)
            WHERE place = ANY (accepted)
            ON CONFLICT (flock, name, key) DO UPDATE SET expires_at = excluded.expires_at, value = excluded.value;
    END IF;
    RETURN accepted;
END
$$;

CREATE FUNCTION flock_load_entries(in_flock text, in_name text, after_key bytea, most bigint)
RETURNS TABLE (entry_key bytea, entry_value bytea) LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT key, value FROM flock_entries WHERE flock = in_flock AND name = in_name AND key > after_key
        ORDER BY key LIMIT most;
END $$;

-- Returns one row for each key, in their order.
CREATE FUNCTION flock_load_receipts(in_flock text, names text[], keys bytea[])
RETURNS SETOF bytea LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT (
        SELECT CASE WHEN r.expires_at > now() THEN r.value END FROM flock_receipts AS r
        WHERE r.flock = in_flock AND r.name = u.name AND r.key = u.key
    ) FROM unnest(names, keys) WITH ORDINALITY AS u (name, key, place) ORDER BY u.place;
END $$;

-- Returns the number of removed receipts.
CREATE FUNCTION flock_expire_receipts(in_flock text, most bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    removed bigint;
BEGIN
    DELETE FROM flock_receipts WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM flock_receipts WHERE flock = in_flock AND expires_at > '-infinity' AND expires_at <= now()
        ORDER BY expires_at LIMIT most FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS removed = ROW_COUNT;
    RETURN removed;
END $$;

DO $$
DECLARE
    operation text;
BEGIN
    FOREACH operation IN ARRAY '{change,load_entries,load_receipts,expire_receipts}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
            SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off',
            'flock_' || operation);
    END LOOP;
END $$;
