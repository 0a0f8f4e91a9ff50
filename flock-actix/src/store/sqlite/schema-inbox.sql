-- The tables for inboxes, which the first nest with an inbox method creates. Each flock also gets a view with a trigger.
-- The defaults run in the user's own SQLite, which may be older than Flock's.

CREATE TABLE flock_inboxes (name TEXT PRIMARY KEY, flock TEXT NOT NULL, format INTEGER NOT NULL) STRICT;

CREATE TABLE flock_inbox (
    id          INTEGER PRIMARY KEY AUTOINCREMENT,
    flock       TEXT    NOT NULL,
    bird        TEXT    NOT NULL CONSTRAINT bird_has_1_to_1024_bytes CHECK (length(CAST(bird AS BLOB)) BETWEEN 1 AND 1024),
    method      TEXT    NOT NULL CONSTRAINT method_has_1_to_255_bytes CHECK (length(CAST(method AS BLOB)) BETWEEN 1 AND 255),
    args        TEXT    NOT NULL CONSTRAINT args_have_up_to_64_kib CHECK (length(CAST(args AS BLOB)) <= 65536),
    key         BLOB    NOT NULL DEFAULT (randomblob(16)),
    inserted_at INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000000 AS INTEGER)),
    error       TEXT,
    failures    INTEGER NOT NULL DEFAULT 0,
    failed_at   INTEGER,
    retry_at    INTEGER
) STRICT;
CREATE INDEX flock_inboxed_birds ON flock_inbox (flock, bird);
CREATE INDEX flock_inboxed_ready ON flock_inbox (flock, bird, error) WHERE error IS NULL;
CREATE INDEX flock_inboxed_set_back ON flock_inbox (flock, retry_at) WHERE error IS NOT NULL;
