-- Optional functions for batches. They store nothing new, so they belong to no format, and nests that lack them can
-- share the store. `01-birds.sql` explains the functions and their settings.

-- Like `flock_commit`, but a record that hasn't changed keeps its place in TOAST, and so costs no WAL.
--
-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE FUNCTION flock_try_commit(
    in_flock text, names text[], species_names text[], seens bigint[], stamps bigint[], statuses text[],
    slots smallint[], wake_ats bigint[], records bytea[]
) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
DECLARE
    w record;
    is_written boolean;
BEGIN
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;

    IF array_position(seens, NULL) IS NULL THEN
        RETURN QUERY UPDATE flock_birds AS b
            SET species = u.species, stamp = u.stamp, status = u.status, wake_at = u.wake_at,
                deleted_at = CASE u.status WHEN 'deleted' THEN now() END,
                record = CASE WHEN b.record = u.record THEN b.record ELSE u.record END
            FROM unnest(array_fill(in_flock, ARRAY[cardinality(names)]), names, species_names, seens, stamps, statuses,
                wake_ats, records) WITH ORDINALITY AS u (flock, name, species, seen, stamp, status, wake_at, record, place)
            WHERE b.flock = ANY (ARRAY[u.flock]) AND b.name BETWEEN u.name AND u.name
              AND (b.stamp = u.seen OR b.stamp = u.stamp)
            RETURNING u.place;
        RETURN;
    END IF;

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
                deleted_at = w.deleted_at, record = CASE WHEN record = w.record THEN record ELSE w.record END
            WHERE flock = in_flock AND name = w.name AND (stamp = w.seen OR stamp = w.stamp);
            is_written := FOUND;
        END IF;
        IF is_written THEN
            RETURN NEXT w.place;
        END IF;
    END LOOP;
END
$$;

-- One query, so a row and its entries are from the same moment. `entries` has keys and values in turns. A last row
-- without a name says that row-level security is on.
CREATE FUNCTION flock_preview(in_flock text, names text[], most_entries bigint, most_bytes bigint)
RETURNS TABLE (name text, species text, stamp bigint, status text, wake_at bigint, record bytea, size integer, entries bytea[])
LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT b.name, b.species, b.stamp, b.status, b.wake_at,
        CASE WHEN octet_length(b.record) <= most_bytes THEN b.record END, octet_length(b.record),
        CASE WHEN most_entries > 0 AND octet_length(b.record) <= most_bytes THEN (
            SELECT CASE
                WHEN count(*) = 0 THEN '{}'
                WHEN count(*) <= most_entries AND sum(first.bytes) <= most_bytes THEN ARRAY(
                    SELECT unnest(ARRAY[e.key, e.value]) FROM flock_entries AS e
                    WHERE e.flock = in_flock AND e.name = b.name)
                END
            FROM (SELECT octet_length(e.key) + octet_length(e.value) AS bytes FROM flock_entries AS e
                WHERE e.flock = in_flock AND e.name = b.name LIMIT most_entries + 1) AS first
        ) END
        FROM unnest(names) AS wanted,
            LATERAL (SELECT * FROM flock_birds AS f WHERE f.flock = in_flock AND f.name = wanted OFFSET 0) AS b;
    IF row_security_active('flock_birds') OR row_security_active('flock_entries') OR row_security_active('flock_receipts') THEN
        RETURN NEXT;
    END IF;
END $$;

-- Like `flock_change`.
CREATE FUNCTION flock_try_change(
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

-- Like `flock_clear`.
CREATE FUNCTION flock_try_clear(in_flock text, accepted bigint[], places bigint[], names text[], lows bytea[], highs bytea[])
RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    c record;
BEGIN
    FOR c IN SELECT * FROM unnest(places, names, lows, highs) AS u (place, name, low, high) WHERE place = ANY (accepted) LOOP
        DELETE FROM flock_entries WHERE flock = in_flock AND name = c.name AND key >= c.low AND key < c.high;
    END LOOP;
    RETURN accepted;
END
$$;

-- A batch holds up all commits of its nest, so the functions `flock_try_*` wait only briefly for a lock.
DO $$
DECLARE
    operation text;
BEGIN
    FOREACH operation IN ARRAY '{try_commit,try_change,try_clear,preview}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET lock_timeout = %s SET plan_cache_mode = force_generic_plan
            SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off',
            'flock_' || operation, CASE operation WHEN 'preview' THEN 3000 ELSE 100 END);
    END LOOP;
END $$;
