-- A bird's kept copies are the receipts whose keys begin with "c". A trigger removes them, because other programs may delete
-- birds, too. The usual write doesn't set `status`, and so doesn't pay for it.
CREATE TRIGGER IF NOT EXISTS flock_remove_copies AFTER UPDATE OF status ON flock_birds WHEN NEW.status = 'deleted'
BEGIN
    DELETE FROM flock_receipts WHERE flock = NEW.flock AND name = NEW.name AND key >= x'63' AND key < x'64';
END;
