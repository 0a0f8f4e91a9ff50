-- The ranges of entries that are trash, and have yet to be removed together with their view rows. `low` moves up as that
-- goes on, and the table is empty at other times.
CREATE TABLE IF NOT EXISTS flock_trash (
    flock TEXT NOT NULL,
    name  TEXT NOT NULL,
    low   BLOB NOT NULL,
    high  BLOB NOT NULL,
    PRIMARY KEY (flock, name, high)
) STRICT, WITHOUT ROWID;
