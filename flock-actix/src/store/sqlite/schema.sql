-- Format 1. Times are microseconds since 1970.

-- With a rowid, because a table without one is slow for rows of more than about 200 bytes.
CREATE TABLE flock_birds (
    flock      TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    species    TEXT    NOT NULL,
    stamp      INTEGER NOT NULL,
    status     TEXT    NOT NULL, -- live, stopped or deleted
    slot       INTEGER NOT NULL,
    wake_at    INTEGER,
    deleted_at INTEGER,
    record     BLOB    NOT NULL,
    PRIMARY KEY (flock, name)
) STRICT;
CREATE INDEX flock_birds_due ON flock_birds (flock, species, wake_at, name, slot) WHERE wake_at IS NOT NULL;
CREATE INDEX flock_birds_listed ON flock_birds (flock, species, name, status) WHERE status <> 'deleted';
CREATE INDEX flock_birds_deleted ON flock_birds (flock, deleted_at) WHERE deleted_at IS NOT NULL;

CREATE TABLE flock_nests (
    flock        TEXT    NOT NULL,
    id           INTEGER NOT NULL,
    name         TEXT    NOT NULL,
    address      TEXT,
    announced_at INTEGER NOT NULL,
    PRIMARY KEY (flock, id)
) STRICT, WITHOUT ROWID;
