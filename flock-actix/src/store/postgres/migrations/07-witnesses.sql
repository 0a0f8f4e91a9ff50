-- A dump can leave out the rows of a table. So `flock_view_rows` and `flock_view_gaps` each have one row of no view, the
-- witness, and all views are incomplete while one is missing. Nests that don't know this can share the store.

-- Queries of views wait behind this transaction.
SET LOCAL lock_timeout = 100;

DO $$ BEGIN
    -- Without `WITH`, the view would lose the options that an administrator has set.
    EXECUTE format($view$
        CREATE OR REPLACE VIEW flock_view_missing %s AS
        SELECT id, flock, name, is_shown, unseen + (
            SELECT count(*) FROM flock_view_gaps AS g WHERE g.view_id = v.id AND (g.name <= v.scanned_to) IS NOT FALSE
        ) AS missing, unseen + (SELECT count(*) FROM (
            SELECT FROM flock_view_gaps AS g WHERE g.view_id = v.id AND (g.name <= v.scanned_to) IS NOT FALSE LIMIT 10000) AS few
        ) AS at_least FROM (
            SELECT *, CASE WHEN scanned_to IS NULL
                AND EXISTS (SELECT FROM flock_view_rows WHERE view_id = 0 AND name = '' AND source = '' AND number = 0)
                AND EXISTS (SELECT FROM flock_view_gaps WHERE view_id = 0 AND name = '')
            THEN 0 ELSE greatest(unscanned, 1) END AS unseen FROM flock_views WHERE is_active
        ) AS v$view$, (
        SELECT 'WITH (' || string_agg(format('%I = %L', option_name, option_value), ', ') || ')'
        FROM pg_class, pg_options_to_table(reloptions) WHERE oid = 'flock_view_missing'::regclass));
END $$;

-- `TRUNCATE flock_birds` leaves all views empty and complete, so its trigger now spares the witnesses.
CREATE OR REPLACE FUNCTION flock_view_notice() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET lock_timeout = 3000 SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET row_security = off
AS $$ BEGIN
    -- Until the function ends. The schema may have been renamed.
    PERFORM set_config('search_path', format('%I, pg_temp', TG_TABLE_SCHEMA), true);
    PERFORM flock_view_lock(false);
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM flock_view_gaps WHERE view_id <> 0;
        DELETE FROM flock_view_rows WHERE view_id <> 0;
    ELSIF TG_OP = 'DELETE' THEN
        PERFORM flock_view_erase(id, OLD.name) FROM flock_views WHERE flock = OLD.flock;
    ELSIF NEW.status = 'deleted' THEN
        PERFORM flock_view_erase(id, NEW.name) FROM flock_views WHERE flock = NEW.flock;
    ELSE
        PERFORM flock_view_outdate(id, ARRAY[NEW.name]) FROM flock_views
            WHERE flock = NEW.flock AND species = NEW.species AND is_active;
    END IF;
    RETURN NULL;
END $$;

INSERT INTO flock_view_rows VALUES (0, '', '', 0, '', '', '{}') ON CONFLICT DO NOTHING;
INSERT INTO flock_view_gaps (view_id, name) VALUES (0, '') ON CONFLICT DO NOTHING;
