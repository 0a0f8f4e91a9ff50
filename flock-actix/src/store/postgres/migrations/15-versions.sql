-- Refuses the first row of a nest with wire version 1 while a nest of a later version has a fresh row. Later versions make
-- this check themselves. The highest 28 bits of a row's id tell the version: see `cluster/directory/row_id.rs`.
--
-- A nest that already has a row may always renew it. A starting nest tries again for 10 s, which outlasts a dead nest's row.
CREATE OR REPLACE FUNCTION flock_announce(in_flock text, in_id bigint, in_name text, in_address text)
RETURNS void LANGUAGE plpgsql
SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    IF (in_id >> 36) & 268435455 NOT BETWEEN 252757178 AND 252757183 THEN
        IF NOT EXISTS (SELECT FROM flock_nests WHERE flock = in_flock AND id = in_id) AND EXISTS (
            SELECT FROM flock_nests WHERE flock = in_flock AND (id >> 36) & 268435455 BETWEEN 252757178 AND 252757183
                AND announced_at > now() - interval '6 seconds')
        THEN
            RAISE 'a newer version of Flock runs on this store: stop all its nests before you start this version';
        END IF;
    END IF;
    INSERT INTO flock_nests (flock, id, name, address, announced_at) VALUES (in_flock, in_id, in_name, in_address, now())
        ON CONFLICT (flock, id) DO UPDATE SET name = in_name, address = in_address, announced_at = now();
END $$;
