-- The tables for views, which the first nest with a view creates. `store/views.rs` has their rules.

-- `is_keeping` is 1 only within a transaction that looks after the views itself.
CREATE TABLE flock_view_format (version INTEGER PRIMARY KEY, is_keeping INTEGER NOT NULL) STRICT;
INSERT INTO flock_view_format VALUES (1, 0);

CREATE TABLE flock_views (
    id          INTEGER PRIMARY KEY,
    flock       TEXT    NOT NULL,
    name        TEXT    NOT NULL,
    species     TEXT    NOT NULL,
    number      INTEGER NOT NULL, -- in the order of adding
    scanned_to  TEXT,             -- NULL when the scan is over
    unscanned   INTEGER NOT NULL,
    filler      INTEGER NOT NULL,
    declared_at INTEGER NOT NULL, -- microseconds since 1970
    is_shown    INTEGER NOT NULL,
    is_active   INTEGER NOT NULL
) STRICT;

CREATE TABLE flock_view_rows (
    view_id INTEGER NOT NULL,
    name    TEXT    NOT NULL,
    source  BLOB    NOT NULL,
    number  INTEGER NOT NULL, -- among the rows of the source, from 0
    place   BLOB    NOT NULL,
    value   BLOB    NOT NULL,
    columns TEXT    NOT NULL,
    PRIMARY KEY (view_id, name, source, number)
) STRICT;
-- It has all that a query returns. Each row would otherwise cost another page of the file.
CREATE INDEX flock_view_rows_sorted ON flock_view_rows (view_id, place, name, value);

CREATE TABLE flock_view_gaps (
    view_id INTEGER NOT NULL,
    name    TEXT    NOT NULL,
    claim   INTEGER,
    error   TEXT,
    PRIMARY KEY (view_id, name)
) STRICT, WITHOUT ROWID;

-- For a row that is deleted by hand. `views/catalog.rs` has the triggers for other writes.
CREATE TRIGGER flock_view_delete AFTER DELETE ON flock_birds WHEN OLD.status <> 'deleted' BEGIN
    DELETE FROM flock_view_rows WHERE name = OLD.name AND view_id IN (SELECT id FROM flock_views WHERE flock = OLD.flock);
    DELETE FROM flock_view_gaps WHERE name = OLD.name AND view_id IN (SELECT id FROM flock_views WHERE flock = OLD.flock);
END;

-- `at_least` stops counting, so that a query fails quickly.
CREATE VIEW flock_view_missing AS
    SELECT id, flock, name, is_shown, CASE WHEN scanned_to IS NULL THEN 0 ELSE max(unscanned, 1) END + (
        SELECT count(*) FROM flock_view_gaps AS g WHERE g.view_id = v.id AND (g.name <= v.scanned_to) IS NOT 0
    ) AS missing, CASE WHEN scanned_to IS NULL THEN 0 ELSE max(unscanned, 1) END + (SELECT count(*) FROM (
        SELECT 1 FROM flock_view_gaps AS g WHERE g.view_id = v.id AND (g.name <= v.scanned_to) IS NOT 0 LIMIT 10000)
    ) AS at_least FROM flock_views AS v WHERE is_active;

CREATE VIEW flock_view_status AS SELECT flock, name, missing FROM flock_view_missing WHERE is_shown;
