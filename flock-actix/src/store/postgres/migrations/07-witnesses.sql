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

    -- `TRUNCATE flock_birds` leaves all views empty and complete, so its trigger spares the witnesses.
    EXECUTE regexp_replace(pg_get_functiondef('flock_view_notice'::regproc),
        '(DELETE FROM flock_view_(?:rows|gaps));', $spare$\1 WHERE view_id <> 0;$spare$, 'g');
END $$;
