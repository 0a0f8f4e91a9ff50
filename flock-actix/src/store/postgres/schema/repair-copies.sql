
-- Without the trigger, deleted birds have kept their copies.
DELETE FROM flock_receipts AS r WHERE key >= 'c'::bytea AND key < 'd'::bytea
    AND NOT EXISTS (SELECT FROM flock_birds AS b WHERE b.flock = r.flock AND b.name = r.name AND status <> 'deleted');
