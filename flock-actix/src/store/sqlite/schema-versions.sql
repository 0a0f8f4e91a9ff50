-- Refuses the first row of a nest with wire version 1 while a nest of a later version has a fresh row. Later versions make
-- this check themselves. The highest 28 bits of a row's id tell the version: see `cluster/directory/row_id.rs`.
--
-- A nest that already has a row may always renew it. A starting nest tries again for 10 s, which outlasts a dead nest's row.
CREATE TRIGGER IF NOT EXISTS flock_refuse_version_1 BEFORE INSERT ON flock_nests
WHEN (NEW.id >> 36) & 0xfffffff NOT BETWEEN 0xf10c4ba AND 0xf10c4bf
    AND NOT EXISTS (SELECT 1 FROM flock_nests WHERE flock = NEW.flock AND id = NEW.id)
    AND EXISTS (SELECT 1 FROM flock_nests WHERE flock = NEW.flock AND (id >> 36) & 0xfffffff BETWEEN 0xf10c4ba AND 0xf10c4bf
        AND announced_at > NEW.announced_at - 6000000)
BEGIN
    SELECT RAISE(ABORT, 'a newer version of Flock runs on this store: stop all its nests before you start this version');
END;
