-- What kept copies and erasure need. Copies are receipts, so nests that lack this can share the store. `01-birds.sql`
-- explains the functions and their settings.

SET LOCAL lock_timeout = 3000;

-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE FUNCTION flock_list_receipts(in_flock text, in_name text, after_key bytea, before_key bytea, most bigint)
RETURNS TABLE (receipt_key bytea, receipt_value bytea, micros_left bigint) LANGUAGE plpgsql
SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    -- The index by expiry can't serve a difference.
    RETURN QUERY SELECT key, value, (extract(epoch FROM expires_at - now()) * 1e6)::bigint FROM flock_receipts
        WHERE flock = in_flock AND name = in_name AND key > after_key AND key < before_key
          AND expires_at - now() > interval '0'
        ORDER BY key LIMIT most;
END $$;

CREATE FUNCTION flock_remove_copies() RETURNS trigger LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    DELETE FROM flock_receipts WHERE flock = NEW.flock AND name = NEW.name AND key >= 'c'::bytea AND key < 'd'::bytea;
    RETURN NULL;
END $$;

-- A `VACUUM` or a new index may take hours. While this waits for them, commits go on. Autovacuum gives way after a second.
-- In a block, because a bare `LOCK` fails outside a transaction.
DO $$ BEGIN
    SET LOCAL lock_timeout = 1500;
    LOCK flock_birds IN SHARE UPDATE EXCLUSIVE MODE;
END $$;

-- A trigger, so that no deletion leaves copies. Last, because commits wait from here on.
CREATE TRIGGER flock_remove_copies AFTER UPDATE ON flock_birds FOR EACH ROW
    WHEN (NEW.status = 'deleted') EXECUTE FUNCTION flock_remove_copies();
