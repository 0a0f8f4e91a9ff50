
-- Without the triggers, views have missed writes. So the rows of deleted birds go, and all scans begin again.
SELECT flock_view_lock(true);
DELETE FROM flock_view_rows AS r USING flock_views AS v WHERE v.id = r.view_id
    AND NOT EXISTS (SELECT FROM flock_birds AS b WHERE b.flock = v.flock AND b.name = r.name AND status <> 'deleted');
UPDATE flock_views SET scanned_to = '', unscanned = (SELECT count(*) FROM flock_list(flock, species, '', 10000)) WHERE is_active;
UPDATE flock_view_gaps SET claim = NULL WHERE claim IS NOT NULL;
