-- What format 3 adds. `01-birds.sql` explains the functions and their settings.

-- Runs between `flock_commit` and `flock_change`, and passes the accepted positions on. A plain statement could wait for
-- a lock without limit, and would miss the entries of a commit for which `flock_commit` has waited.
CREATE FUNCTION flock_clear(in_flock text, accepted bigint[], places bigint[], names text[], lows bytea[], highs bytea[])
RETURNS bigint[] LANGUAGE plpgsql
SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    c record;
BEGIN
    FOR c IN SELECT * FROM unnest(places, names, lows, highs) AS u (place, name, low, high) WHERE place = ANY (accepted) LOOP
        DELETE FROM flock_entries WHERE flock = in_flock AND name = c.name AND key >= c.low AND key < c.high;
    END LOOP;
    RETURN accepted;
END
$$;
