-- Format 1.

-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE TABLE flock_format (version integer PRIMARY KEY);
INSERT INTO flock_format VALUES (1);

-- The free space lets a new version of a row stay on its page, and then no index is written.
CREATE TABLE flock_birds (
    flock      text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    species    text COLLATE "C" NOT NULL,
    stamp      bigint           NOT NULL,
    status     text COLLATE "C" NOT NULL, -- live, stopped or deleted
    slot       smallint         NOT NULL,
    wake_at    bigint,                    -- microseconds since 1970
    deleted_at timestamptz,
    record     bytea            NOT NULL,
    PRIMARY KEY (flock, name)
) WITH (fillfactor = 70);
CREATE INDEX flock_birds_due ON flock_birds (flock, species, wake_at, name, slot) WHERE wake_at IS NOT NULL;
CREATE INDEX flock_birds_listed ON flock_birds (flock, species, name) WHERE status <> 'deleted';
CREATE INDEX flock_birds_deleted ON flock_birds (flock, deleted_at) WHERE deleted_at IS NOT NULL;

CREATE TABLE flock_nests (
    flock        text COLLATE "C" NOT NULL,
    id           bigint           NOT NULL,
    name         text             NOT NULL,
    address      text,
    announced_at timestamptz      NOT NULL,
    PRIMARY KEY (flock, id)
);

-- A function, because the server keeps its plans, also behind a pooler. A loop, because it locks the rows in the
-- order of the arrays, so batches that are sorted can't deadlock. And each of its statements sees the latest commits,
-- so a repeated first write finds the row of an attempt that was still running.
--
-- Without `enable_seqscan = off`, a plan that was made while the table was small would go on scanning it.
CREATE FUNCTION flock_commit(
    in_flock text, names text[], species_names text[], seens bigint[], stamps bigint[], statuses text[],
    slots smallint[], wake_ats bigint[], records bytea[]
) RETURNS boolean[] LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET lock_timeout = '3s'
AS $$
DECLARE
    w record;
    accepted boolean[] := '{}';
    is_written boolean;
BEGIN
    -- For this transaction only. Every other value waits for the disk already.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    FOR w IN
        SELECT *, CASE status WHEN 'deleted' THEN now() END AS deleted_at
        FROM unnest(names, species_names, seens, stamps, statuses, slots, wake_ats, records)
            AS batch (name, species, seen, stamp, status, slot, wake_at, record)
    LOOP
        is_written := false;
        IF w.seen IS NULL THEN
            INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, deleted_at, record)
            VALUES (in_flock, w.name, w.species, w.stamp, w.status, w.slot, w.wake_at, w.deleted_at, w.record)
            ON CONFLICT DO NOTHING;
            is_written := FOUND;
        END IF;
        IF NOT is_written THEN
            UPDATE flock_birds
            SET species = w.species, stamp = w.stamp, status = w.status, wake_at = w.wake_at,
                deleted_at = w.deleted_at, record = w.record
            WHERE flock = in_flock AND name = w.name AND (stamp = w.seen OR stamp = w.stamp);
            is_written := FOUND;
        END IF;
        accepted := array_append(accepted, is_written);
    END LOOP;
    RETURN accepted;
END
$$;
