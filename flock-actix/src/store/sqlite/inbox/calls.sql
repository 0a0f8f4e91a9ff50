-- A table, because an insert into a view tells its client neither an id nor a count. Triggers keep it equal to the
-- flock's rows of `flock_inbox`. They run in the user's own SQLite, which may be older than Flock's.
CREATE TABLE IF NOT EXISTS {calls} (
    id          INTEGER PRIMARY KEY AUTOINCREMENT,
    bird        TEXT NOT NULL CONSTRAINT bird_has_1_to_1024_bytes CHECK (length(CAST(bird AS BLOB)) BETWEEN 1 AND 1024),
    method      TEXT NOT NULL CONSTRAINT method_has_1_to_255_bytes CHECK (length(CAST(method AS BLOB)) BETWEEN 1 AND 255),
    args        TEXT DEFAULT '{}' CONSTRAINT args_have_up_to_64_kib CHECK (length(CAST(args AS BLOB)) <= 65536),
    inserted_at TEXT DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
    inbox_id    INTEGER UNIQUE
) STRICT;

-- A tool may have copied the table without its triggers.
DELETE FROM {calls};
INSERT INTO {calls} (bird, method, args, inserted_at, inbox_id)
SELECT bird, method, args, strftime('%Y-%m-%d %H:%M:%f', inserted_at / 1e6, 'unixepoch'), id
FROM flock_inbox WHERE flock = {flock} ORDER BY id;

-- An ORM that saves an object again inserts it with its id if the call has already taken effect. An id that is yet to be
-- chosen is -1 here.
CREATE TRIGGER {calls}_check BEFORE INSERT ON {calls}
WHEN NEW.id <> -1 OR NEW.inbox_id IS NOT NULL AND NOT EXISTS (SELECT 1 FROM flock_inbox WHERE id = NEW.inbox_id AND flock = {flock})
BEGIN
    SELECT RAISE(ABORT, 'the inbox gives each call its id, and a call can''t be saved twice. Leave out id and inbox_id. In an ORM, create a new object for each call');
END;

CREATE TRIGGER {calls}_insert AFTER INSERT ON {calls} WHEN NEW.inbox_id IS NULL BEGIN
    INSERT INTO flock_inbox (flock, bird, method, args) VALUES ({flock}, NEW.bird, NEW.method, coalesce(NEW.args, '{}'));
END;

-- Only the trigger `…_corrected` changes a call, to what `flock_inbox` has.
CREATE TRIGGER {calls}_update BEFORE UPDATE ON {calls}
WHEN OLD.inbox_id IS NOT NULL AND ((NEW.bird, NEW.method, NEW.args) IS (OLD.bird, OLD.method, OLD.args)
    OR (NEW.bird, NEW.method, NEW.args) IS NOT (SELECT bird, method, args FROM flock_inbox WHERE id = OLD.inbox_id))
BEGIN
    SELECT RAISE(ABORT, 'a call that waits in the inbox can''t be changed. Insert a new row for each call, and delete a row to withdraw it');
END;

CREATE TRIGGER {calls}_delete AFTER DELETE ON {calls} BEGIN
    DELETE FROM flock_inbox WHERE id = OLD.inbox_id;
END;

-- A row that came through the table is there already, without its `inbox_id`.
CREATE TRIGGER {calls}_added AFTER INSERT ON flock_inbox WHEN NEW.flock = {flock} BEGIN
    UPDATE {calls} SET inbox_id = NEW.id, args = NEW.args, inserted_at = strftime('%Y-%m-%d %H:%M:%f', NEW.inserted_at / 1e6, 'unixepoch')
    WHERE inbox_id IS NULL;
    INSERT INTO {calls} (bird, method, args, inserted_at, inbox_id)
    SELECT NEW.bird, NEW.method, NEW.args, strftime('%Y-%m-%d %H:%M:%f', NEW.inserted_at / 1e6, 'unixepoch'), NEW.id
    WHERE changes() = 0;
END;

CREATE TRIGGER {calls}_corrected AFTER UPDATE OF bird, method, args ON flock_inbox
WHEN NEW.flock = {flock} AND (NEW.bird, NEW.method, NEW.args) IS NOT (OLD.bird, OLD.method, OLD.args)
BEGIN
    UPDATE {calls} SET bird = NEW.bird, method = NEW.method, args = NEW.args WHERE inbox_id = NEW.id;
END;

CREATE TRIGGER {calls}_removed AFTER DELETE ON flock_inbox WHEN OLD.flock = {flock} BEGIN
    DELETE FROM {calls} WHERE inbox_id = OLD.id;
END;

-- The view has no id. But a statement selects all equal rows or none, so each time this can remove the first.
CREATE TRIGGER IF NOT EXISTS {inbox}_delete INSTEAD OF DELETE ON {inbox} BEGIN
    DELETE FROM flock_inbox WHERE id = (
        SELECT id FROM flock_inbox INDEXED BY flock_inboxed_birds
        WHERE flock = {flock} AND bird = OLD.bird AND method = OLD.method AND args = OLD.args ORDER BY id LIMIT 1);
END;
