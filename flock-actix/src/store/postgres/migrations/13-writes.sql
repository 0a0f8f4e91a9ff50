-- Makes small commits and wakes cheap. It stores nothing new, so nests that lack it can share the store. `01-birds.sql`
-- explains the settings.
--
-- Most batches have one or two birds, and then starting a statement costs more than its rows. So these functions skip
-- each statement that has nothing to do, and leave rare work to the older functions. They read their arrays by
-- subscript, because `unnest` in `FROM` would copy each array into a temporary table.

-- Does what `flock_try_commit`, `flock_try_clear`, `flock_try_change`, `flock_view_commit` and `flock_view_put` do in turn,
-- and returns the accepted positions. A group of arrays is NULL if the batch has no such change, and `kinds` is NULL if the
-- nest doesn't use the tables for views.
CREATE FUNCTION flock_write(
    in_flock text, names text[], species_names text[], seens bigint[], stamps bigint[], statuses text[],
    slots smallint[], wake_ats bigint[], records bytea[],
    range_places bigint[], range_names text[], range_lows bytea[], range_highs bytea[],
    entry_places bigint[], entry_keys bytea[], entry_values bytea[],
    receipt_places bigint[], receipt_keys bytea[], receipt_values bytea[], receipt_lives float8[],
    kinds bigint[], kind_species text[], kept_kinds bigint[], kept_views bigint[],
    part_writes bigint[], part_views bigint[], part_names text[], part_sources bytea[], part_kept integer[],
    row_writes bigint[], row_views bigint[], row_names text[], row_sources bytea[], row_numbers integer[],
    row_places bytea[], row_values bytea[], row_columns text[]
) RETURNS bigint[] LANGUAGE plpgsql
SET lock_timeout = 100 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    firsts integer[] := array_positions(seens, NULL);
    is_accepted boolean[] := array_fill(false, ARRAY[cardinality(names)]);
    rest integer[];
    accepted bigint[];
    views bigint[];
    written bigint;
    i integer;
    -- An assignment is cheaper than `PERFORM`.
    setting text;
BEGIN
    IF current_setting('synchronous_commit') = 'off' THEN
        setting := set_config('synchronous_commit', 'on', true);
    END IF;
    IF kinds IS NOT NULL THEN
        setting := set_config('flock.keeps_views', in_flock, true);
    END IF;

    -- Both statements lock rows in the order of the arrays, and an update never waits for an insert. So sorted batches
    -- can't deadlock. A deletion marker with an outbox has a `wake_at`, and must not expire.
    IF cardinality(firsts) > 0 THEN
        INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, deleted_at, record)
            SELECT in_flock, names[n], species_names[n], stamps[n], statuses[n], slots[n], wake_ats[n],
                CASE WHEN statuses[n] = 'deleted' AND wake_ats[n] IS NULL THEN now() END, records[n]
            FROM (SELECT unnest(firsts) AS n) AS batch
            ON CONFLICT DO NOTHING;
        GET DIAGNOSTICS written = ROW_COUNT;
        -- Otherwise the update takes the new rows for repeats.
        IF written = cardinality(firsts) THEN
            FOREACH i IN ARRAY firsts LOOP
                is_accepted[i] := true;
            END LOOP;
        END IF;
    END IF;
    -- This statement sees the latest commits, so a repeated first write finds the row of an attempt that was running. The
    -- conditions avoid `=`, so that the only plan is one look-up for each write.
    rest := array_positions(is_accepted, false);
    IF cardinality(rest) > 0 THEN
        UPDATE flock_birds AS b
            SET species = species_names[n], stamp = stamps[n], status = statuses[n], wake_at = wake_ats[n],
                deleted_at = CASE WHEN statuses[n] = 'deleted' AND wake_ats[n] IS NULL THEN now() END,
                record = CASE WHEN b.record = records[n] THEN b.record ELSE records[n] END
            FROM (SELECT in_flock AS flock, unnest(rest) AS n) AS batch
            WHERE b.flock = ANY (ARRAY[batch.flock]) AND b.name BETWEEN names[n] AND names[n]
              AND (b.stamp = seens[n] OR b.stamp = stamps[n]);
        GET DIAGNOSTICS written = ROW_COUNT;
        IF written = cardinality(rest) THEN
            is_accepted := array_fill(true, ARRAY[cardinality(names)]);
        ELSE
            FOREACH i IN ARRAY rest LOOP
                PERFORM FROM flock_birds WHERE flock = in_flock AND name = names[i] AND stamp = stamps[i] FOR NO KEY UPDATE;
                is_accepted[i] := FOUND;
            END LOOP;
        END IF;
    END IF;
    accepted := array_positions(is_accepted, true)::bigint[];

    IF range_places IS NOT NULL THEN
        accepted := flock_try_clear(in_flock, accepted, range_places, range_names, range_lows, range_highs);
    END IF;
    IF entry_places IS NOT NULL THEN
        FOREACH i IN ARRAY array_positions(entry_values, NULL) LOOP
            CONTINUE WHEN NOT is_accepted[entry_places[i]];
            DELETE FROM flock_entries WHERE flock = in_flock AND name = names[entry_places[i]] AND key = entry_keys[i];
        END LOOP;
        INSERT INTO flock_entries (flock, name, key, value)
            SELECT in_flock, names[entry_places[n]], entry_keys[n], entry_values[n]
            FROM (SELECT generate_subscripts(entry_places, 1) AS n) AS batch
            WHERE is_accepted[entry_places[n]] AND entry_values[n] IS NOT NULL
            ON CONFLICT (flock, name, key) DO UPDATE SET value = excluded.value;
    END IF;
    IF receipt_places IS NOT NULL THEN
        INSERT INTO flock_receipts (flock, name, key, expires_at, value)
            SELECT in_flock, names[receipt_places[n]], receipt_keys[n], now() + make_interval(secs => receipt_lives[n]),
                receipt_values[n]
            FROM (SELECT generate_subscripts(receipt_places, 1) AS n) AS batch
            WHERE is_accepted[receipt_places[n]]
            ON CONFLICT (flock, name, key) DO UPDATE SET expires_at = excluded.expires_at, value = excluded.value;
    END IF;
    IF kinds IS NULL THEN
        RETURN accepted;
    END IF;

    -- The list is read after the lock of `flock_view_lock` is taken. It has a NULL for a view in which a write may leave a gap.
    IF current_setting('transaction_isolation') = 'read committed'
        AND NOT row_security_active('flock_views'::regclass)
        AND NOT row_security_active('flock_view_rows'::regclass)
        AND NOT row_security_active('flock_view_gaps'::regclass)
        AND pg_try_advisory_xact_lock_shared(1181508459, 1)
    THEN
        views := ARRAY(
            SELECT CASE WHEN array_positions(kind_species, species) <@ ARRAY[kept_kinds[array_position(kept_views, id)]::integer]
                THEN id END
            FROM flock_views WHERE flock = in_flock AND is_active);
    END IF;
    IF views IS NULL OR array_position(views, NULL) IS NOT NULL THEN
        views := flock_view_commit(in_flock, accepted, names, kinds, kind_species, kept_kinds, kept_views);
    ELSIF part_writes IS NULL THEN
        RETURN accepted;
    ELSE
        -- Usually there is neither a gap nor a row to remove.
        PERFORM FROM (SELECT generate_subscripts(part_writes, 1) AS n) AS batch
        WHERE EXISTS (SELECT FROM flock_view_gaps WHERE view_id = part_views[n] AND name = part_names[n] OFFSET 0)
           OR EXISTS (SELECT FROM flock_view_rows WHERE view_id = part_views[n] AND name = part_names[n]
                AND (source, number) >= (coalesce(part_sources[n], ''), part_kept[n])
                AND source <= coalesce(part_sources[n], decode('ffff', 'hex')) OFFSET 0)
        LIMIT 1;
        IF NOT FOUND THEN
            INSERT INTO flock_view_rows AS r (view_id, name, source, number, place, value, columns)
                SELECT row_views[n], row_names[n], row_sources[n], row_numbers[n], row_places[n], row_values[n],
                    row_columns[n]::jsonb
                FROM (SELECT generate_subscripts(row_writes, 1) AS n) AS batch
                WHERE is_accepted[row_writes[n]] AND row_views[n] = ANY (views)
                ON CONFLICT (view_id, name, source, number) DO UPDATE
                SET place = excluded.place, value = excluded.value, columns = excluded.columns
                WHERE (r.place, r.value, r.columns) <> (excluded.place, excluded.value, excluded.columns);
            RETURN accepted;
        END IF;
    END IF;
    RETURN flock_view_put(views, accepted, part_writes, part_views, part_names, part_sources, part_kept,
        row_writes, row_views, row_names, row_sources, row_numbers, row_places, row_values, row_columns);
END $$;

-- Each role that may commit needs the new function, too.
DO $$
DECLARE
    writer text;
BEGIN
    FOR writer IN SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE oid = 'flock_try_commit'::regproc
    LOOP
        EXECUTE 'GRANT EXECUTE ON FUNCTION flock_write TO ' || writer;
    END LOOP;
END $$;

-- Returns the rows that `09-wakes.sql` describes, in any order. A bird without entries needs only the first statement.
CREATE OR REPLACE FUNCTION flock_wake(in_flock text, names text[], most_entries bigint, most_bytes bigint, most_keys bigint)
RETURNS TABLE (name text, species text, stamp bigint, status text, wake_at bigint, record bytea, size integer, entries bytea[])
LANGUAGE plpgsql
SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    has_entries boolean;
    keys bytea[];
    with_entries text[];
BEGIN
    FOR name, species, stamp, status, wake_at, record, size, has_entries, keys IN
        SELECT wanted, b.species, b.stamp, b.status, b.wake_at,
            CASE WHEN octet_length(b.record) <= most_bytes THEN b.record END, octet_length(b.record),
            b.stamp IS NOT NULL AND EXISTS (SELECT FROM flock_entries AS e WHERE e.flock = in_flock AND e.name = wanted OFFSET 0),
            ARRAY(SELECT key FROM flock_receipts AS r WHERE r.flock = in_flock AND r.name = wanted LIMIT most_keys + 1)
        FROM (SELECT unnest(names) AS wanted) AS batch LEFT JOIN LATERAL (
            SELECT f.species, f.stamp, f.status, f.wake_at, f.record FROM flock_birds AS f
            WHERE f.flock = in_flock AND f.name = wanted OFFSET 0) AS b ON true
    LOOP
        IF has_entries THEN
            with_entries := array_append(with_entries, name);
            CONTINUE;
        END IF;
        IF species IS NOT NULL THEN
            entries := CASE WHEN most_entries > 0 AND size <= most_bytes THEN '{}'::bytea[] END;
            RETURN NEXT;
        END IF;
        IF cardinality(keys) > 0 THEN
            species := NULL;
            record := NULL;
            entries := keys;
            RETURN NEXT;
        END IF;
    END LOOP;
    IF with_entries IS NOT NULL THEN
        -- `flock_preview` also reports row-level security. The keys are read again, so that they are no older than the rows.
        RETURN QUERY SELECT * FROM flock_preview(in_flock, with_entries, most_entries, most_bytes);
        RETURN QUERY SELECT wanted, NULL::text, NULL::bigint, NULL::text, NULL::bigint, NULL::bytea, NULL::integer, ARRAY(
            SELECT key FROM flock_receipts AS r WHERE r.flock = in_flock AND r.name = wanted LIMIT most_keys + 1
        ) FROM (SELECT unnest(with_entries) AS wanted) AS batch;
    ELSIF row_security_active('flock_birds'::regclass) OR row_security_active('flock_entries'::regclass)
        OR row_security_active('flock_receipts'::regclass)
    THEN
        name := NULL;
        RETURN NEXT;
    END IF;
END $$;
