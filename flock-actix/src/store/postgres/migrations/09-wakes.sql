-- An optional function, which belongs to no format. `01-birds.sql` explains the settings.

-- Returns the rows of `flock_preview`, and then a row without a species for each name that has receipts. Its `entries`
-- are their keys, or one more than `most_keys` of them. The second statement sees all that the first has seen.
CREATE FUNCTION flock_wake(in_flock text, names text[], most_entries bigint, most_bytes bigint, most_keys bigint)
RETURNS TABLE (name text, species text, stamp bigint, status text, wake_at bigint, record bytea, size integer, entries bytea[])
LANGUAGE plpgsql
SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT * FROM flock_preview(in_flock, names, most_entries, most_bytes);
    RETURN QUERY SELECT wanted, NULL::text, NULL::bigint, NULL::text, NULL::bigint, NULL::bytea, NULL::integer, first.keys
        FROM unnest(names) AS wanted, LATERAL (SELECT ARRAY(
            SELECT key FROM flock_receipts AS r WHERE r.flock = in_flock AND r.name = wanted LIMIT most_keys + 1
        ) AS keys OFFSET 0) AS first
        WHERE cardinality(first.keys) > 0;
END $$;
