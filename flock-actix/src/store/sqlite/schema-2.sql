-- What format 2 adds. Times are microseconds since 1970.

-- Without a rowid, so that a bird's entries lie together, and a change writes one page.
CREATE TABLE IF NOT EXISTS flock_entries (
    flock TEXT NOT NULL,
    name  TEXT NOT NULL,
    key   BLOB NOT NULL,
    value BLOB NOT NULL,
    PRIMARY KEY (flock, name, key)
) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS flock_receipts (
    flock      TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    key        BLOB    NOT NULL,
    expires_at INTEGER NOT NULL,
    value      BLOB    NOT NULL,
    PRIMARY KEY (flock, name, key)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS flock_receipts_expiring ON flock_receipts (flock, expires_at);
