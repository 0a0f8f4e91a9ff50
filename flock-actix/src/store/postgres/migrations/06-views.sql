-- The tables for views, which the first nest with a view creates. `store/views.rs` has their rules, and `01-birds.sql`
-- explains the functions and their settings.
--
-- The lock on a bird's row covers its view rows and its gaps.

SET LOCAL lock_timeout = 3000;

-- First, so that of several nests that start together, all but one fail here and change nothing.
CREATE TABLE flock_view_format (version integer PRIMARY KEY);
INSERT INTO flock_view_format VALUES (1) ON CONFLICT DO NOTHING;

CREATE TABLE flock_views (
    id          bigint           PRIMARY KEY,
    flock       text COLLATE "C" NOT NULL,
    name        text COLLATE "C" NOT NULL,
    species     text COLLATE "C" NOT NULL,
    number      bigint           NOT NULL, -- in the order of adding
    scanned_to  text COLLATE "C",          -- NULL when the scan is over
    unscanned   bigint           NOT NULL,
    filler      bigint           NOT NULL,
    declared_at timestamptz      NOT NULL,
    is_shown    boolean          NOT NULL,
    is_active   boolean          NOT NULL
) WITH (fillfactor = 50);

-- A vacuum that shortens a table would lock out the commits.
CREATE TABLE flock_view_rows (
    view_id bigint           NOT NULL,
    name    text COLLATE "C" NOT NULL,
    source  bytea            NOT NULL,
    number  integer          NOT NULL, -- among the rows of the source, from 0
    place   bytea            NOT NULL,
    value   bytea            NOT NULL,
    columns jsonb            NOT NULL,
    PRIMARY KEY (view_id, name, source, number)
) WITH (fillfactor = 85, vacuum_truncate = off);
-- Partial, so that the planner can't take this index for the look-up of a bird.
CREATE INDEX flock_view_rows_sorted ON flock_view_rows (view_id, place) WHERE place > '';

CREATE TABLE flock_view_gaps (
    view_id bigint           NOT NULL,
    name    text COLLATE "C" NOT NULL,
    claim   bigint,
    error   text,
    PRIMARY KEY (view_id, name)
) WITH (vacuum_truncate = off);

-- `at_least` stops counting, so that a query fails quickly. `07-witnesses.sql` replaces this definition.
CREATE VIEW flock_view_missing AS
    SELECT id, flock, name, is_shown, CASE WHEN scanned_to IS NULL THEN 0 ELSE greatest(unscanned, 1) END + (
        SELECT count(*) FROM flock_view_gaps AS g WHERE g.view_id = v.id AND (g.name <= v.scanned_to) IS NOT FALSE
    ) AS missing, CASE WHEN scanned_to IS NULL THEN 0 ELSE greatest(unscanned, 1) END + (SELECT count(*) FROM (
        SELECT FROM flock_view_gaps AS g WHERE g.view_id = v.id AND (g.name <= v.scanned_to) IS NOT FALSE LIMIT 10000) AS few
    ) AS at_least FROM flock_views AS v WHERE is_active;

CREATE VIEW flock_view_status AS SELECT flock, name, missing FROM flock_view_missing WHERE is_shown;

-- The database views call these two, as the user who reads them.
CREATE FUNCTION flock_view_check(complaint text) RETURNS boolean LANGUAGE plpgsql STABLE PARALLEL SAFE AS $$ BEGIN
    IF complaint IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = complaint;
    END IF;
    RETURN true;
END $$;

-- In days and a rest, because an interval is multiplied by a float.
CREATE FUNCTION flock_view_time(micros bigint) RETURNS timestamptz LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT timezone('UTC', date 'epoch' + (micros / 86400000000)::integer + micros % 86400000000 * interval '1 microsecond')
$$;
GRANT EXECUTE ON FUNCTION flock_view_check, flock_view_time TO PUBLIC;

-- A writer shares this lock before it reads `flock_views`, and whoever adds or removes a view takes it alone. So no
-- commit ends without knowing the views. A transaction whose snapshot is older than its lock fails, and is repeated.
CREATE FUNCTION flock_view_lock(is_alone boolean) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF is_alone THEN
        PERFORM pg_advisory_xact_lock(1181508459, 1);
        UPDATE flock_view_format SET version = version;
    ELSE
        PERFORM pg_advisory_xact_lock_shared(1181508459, 1);
        IF current_setting('transaction_isolation') <> 'read committed' THEN
            PERFORM FROM flock_view_format FOR SHARE;
        END IF;
    END IF;
END $$;

CREATE FUNCTION flock_view_erase(in_view bigint, in_name text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM flock_view_gaps WHERE view_id = in_view AND name = in_name;
    DELETE FROM flock_view_rows WHERE view_id = in_view AND name = in_name;
END $$;

-- A gap that stays the same costs no write, unless `flock_view_claim` needs that to notice an old snapshot.
CREATE FUNCTION flock_view_outdate(in_view bigint, names text[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO flock_view_gaps AS g (view_id, name) SELECT in_view, unnest(names)
        ON CONFLICT (view_id, name) DO UPDATE SET claim = NULL, error = NULL
        WHERE g.claim IS NOT NULL OR g.error IS NOT NULL OR current_setting('transaction_isolation') <> 'read committed';
END $$;

-- Replaces the rows of some sources, and returns `accepted` again. Each part and each row has the position of its write.
-- A part removes all but the first `kept` rows of its source. Without a source, it does so for the state, and removes all
-- other rows and the gap. A row that stays the same costs no write.
CREATE FUNCTION flock_view_put(
    views bigint[], accepted bigint[],
    part_writes bigint[], part_views bigint[], part_names text[], part_sources bytea[], part_kept integer[],
    row_writes bigint[], row_views bigint[], row_names text[], row_sources bytea[], row_numbers integer[],
    row_places bytea[], row_values bytea[], row_columns text[]
) RETURNS bigint[] LANGUAGE plpgsql AS $$ BEGIN
    IF cardinality(views) = 0 THEN
        RETURN accepted;
    END IF;
    WITH parts AS (
        SELECT * FROM unnest(part_writes, part_views, part_names, part_sources, part_kept) AS u (write, id, name, source, kept)
        WHERE (write IN (SELECT unnest(accepted))) IS TRUE AND id = ANY (views)
    ), gaps AS (
        DELETE FROM flock_view_gaps WHERE ctid = ANY (ARRAY(
            SELECT found.ctid FROM parts AS p, LATERAL (
                SELECT ctid FROM flock_view_gaps AS g WHERE g.view_id = p.id AND g.name = p.name OFFSET 0) AS found
            WHERE p.source IS NULL))
    )
    DELETE FROM flock_view_rows WHERE ctid = ANY (ARRAY(
        SELECT found.ctid FROM parts AS p, LATERAL (
            SELECT ctid FROM flock_view_rows AS r WHERE r.view_id = p.id AND r.name = p.name
                AND (r.source, r.number) >= (coalesce(p.source, ''), p.kept)
                AND r.source <= coalesce(p.source, decode('ffff', 'hex')) OFFSET 0) AS found));
    INSERT INTO flock_view_rows AS r (view_id, name, source, number, place, value, columns)
        SELECT id, name, source, number, place, value, columns::jsonb
        FROM unnest(row_writes, row_views, row_names, row_sources, row_numbers, row_places, row_values, row_columns)
            AS u (write, id, name, source, number, place, value, columns)
        WHERE (write IN (SELECT unnest(accepted))) IS TRUE AND id = ANY (views)
        ON CONFLICT (view_id, name, source, number) DO UPDATE
        SET place = excluded.place, value = excluded.value, columns = excluded.columns
        WHERE (r.place, r.value, r.columns) <> (excluded.place, excluded.value, excluded.columns);
    RETURN accepted;
END $$;

-- Follows `flock_commit` in its statement, and returns the active views. A write's `kind` is -1 for a deletion, 0 if it
-- keeps all views, and otherwise a position in `kind_species`. The last two arrays pair the kinds with the views they keep.
CREATE FUNCTION flock_view_commit(
    in_flock text, accepted bigint[], names text[], kinds bigint[], kind_species text[], kept_kinds bigint[], kept_views bigint[]
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    v record;
    active bigint[] := '{}';
BEGIN
    PERFORM flock_view_lock(false);
    FOR v IN
        SELECT id, is_active, ARRAY(
            SELECT kind FROM unnest(kind_species) WITH ORDINALITY AS k (name, kind)
            WHERE k.name = species AND (kind, id) NOT IN (SELECT * FROM unnest(kept_kinds, kept_views))) AS outdated
        FROM flock_views WHERE flock = in_flock
    LOOP
        IF -1 = ANY (kinds) THEN
            PERFORM flock_view_erase(v.id, names[write]) FROM unnest(accepted) AS write WHERE kinds[write] = -1;
        END IF;
        CONTINUE WHEN NOT v.is_active;
        active := active || v.id;
        IF cardinality(v.outdated) > 0 THEN
            PERFORM flock_view_outdate(v.id, ARRAY(
                SELECT names[write] FROM unnest(accepted) AS write WHERE kinds[write] = ANY (v.outdated)));
        END IF;
    END LOOP;
    RETURN active;
END $$;

-- The same for a writer that knows nothing of views, and may have no permission on their tables.
CREATE FUNCTION flock_view_notice() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    -- Until the function ends. The schema may have been renamed.
    PERFORM set_config('search_path', format('%I, pg_temp', TG_TABLE_SCHEMA), true);
    PERFORM flock_view_lock(false);
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM flock_view_gaps;
        DELETE FROM flock_view_rows;
    ELSIF TG_OP = 'DELETE' THEN
        PERFORM flock_view_erase(id, OLD.name) FROM flock_views WHERE flock = OLD.flock;
    ELSIF NEW.status = 'deleted' THEN
        PERFORM flock_view_erase(id, NEW.name) FROM flock_views WHERE flock = NEW.flock;
    ELSE
        PERFORM flock_view_outdate(id, ARRAY[NEW.name]) FROM flock_views
            WHERE flock = NEW.flock AND species = NEW.species AND is_active;
    END IF;
    RETURN NULL;
END $$;
REVOKE EXECUTE ON FUNCTION flock_view_notice FROM PUBLIC;

CREATE FUNCTION flock_view_declare(in_flock text, in_view bigint, in_name text, in_species text, nest bigint, lease float8)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF NOT EXISTS (SELECT FROM flock_views WHERE id = in_view) THEN
        PERFORM flock_view_lock(true);
        INSERT INTO flock_views
            SELECT in_view, in_flock, in_name, in_species, (SELECT coalesce(max(number), 0) + 1 FROM flock_views),
                -- A snapshot from before the lock may lack the first bird.
                CASE WHEN count(*) > 0 OR current_setting('transaction_isolation') <> 'read committed' THEN '' END,
                count(*), nest, now(), false, true
            FROM flock_list(in_flock, in_species, '', 10000)
            ON CONFLICT DO NOTHING;
    END IF;
    UPDATE flock_views SET filler = nest, declared_at = now()
        WHERE id = in_view AND (filler = nest OR abs(extract(epoch FROM now() - declared_at)) > lease);
END $$;

-- Nests run `views/show.sql` instead of this. It stays because a released migration never changes.
--
-- Creates or replaces a database view, unless another object has its name. `mark` is the comment that tells it from those.
CREATE FUNCTION flock_view_show(view_name text, mark text, query text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target text := format('%s.%I', (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = 'flock_views'::regclass), view_name);
    found_mark text := obj_description(to_regclass(target), 'pg_class');
    grants text;
BEGIN
    IF found_mark = mark || md5(query) THEN
        RETURN;
    ELSIF to_regclass(target) IS NOT NULL AND starts_with(found_mark, mark) IS NOT TRUE THEN
        RAISE '% is the name of another table or view. Rename one of the two', target;
    END IF;
    BEGIN
        EXECUTE format('CREATE OR REPLACE VIEW %s AS %s', target, query);
    EXCEPTION WHEN invalid_table_definition THEN
        SELECT string_agg(format('GRANT SELECT ON %s TO %s %s', target, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END), ';')
            INTO grants FROM pg_class, aclexplode(relacl) WHERE oid = to_regclass(target) AND privilege_type = 'SELECT';
        EXECUTE format('DROP VIEW %s; CREATE VIEW %1$s AS %s; %s', target, query, grants);
    END;
    EXECUTE format('COMMENT ON VIEW %s IS %L', target, mark || md5(query));
END $$;

-- Its own transaction, so that commits wait for nothing more.
CREATE FUNCTION flock_view_retire(in_flock text, in_view bigint) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM flock_view_lock(true);
    UPDATE flock_views SET is_active = false, is_shown = false WHERE flock = in_flock AND id = in_view;
END $$;

CREATE FUNCTION flock_view_remove(in_flock text, in_view bigint, most bigint) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
    PERFORM FROM flock_views WHERE flock = in_flock AND id = in_view AND NOT is_active FOR UPDATE;
    IF NOT FOUND THEN RETURN true; END IF;
    DELETE FROM flock_view_rows WHERE ctid = ANY (ARRAY(SELECT ctid FROM flock_view_rows WHERE view_id = in_view LIMIT most));
    DELETE FROM flock_view_gaps WHERE ctid = ANY (ARRAY(SELECT ctid FROM flock_view_gaps WHERE view_id = in_view LIMIT most));
    DELETE FROM flock_views WHERE id = in_view AND NOT EXISTS (SELECT FROM flock_view_rows WHERE view_id = in_view)
        AND NOT EXISTS (SELECT FROM flock_view_gaps WHERE view_id = in_view);
    RETURN FOUND;
END $$;

-- `STABLE` gives all its statements one snapshot. `missing` is NULL if the view isn't active. Without `most`, it counts.
CREATE FUNCTION flock_view_read(
    in_flock text, in_view bigint, low bytea, high bytea, most bigint, descends boolean,
    OUT missing bigint, OUT total bigint, OUT names text[], OUT places bytea[], OUT row_values bytea[]
) LANGUAGE plpgsql STABLE AS $$ BEGIN
    SELECT m.at_least INTO missing FROM flock_view_missing AS m WHERE flock = in_flock AND id = in_view;
    IF most IS NULL THEN
        SELECT count(*) INTO total FROM (SELECT FROM flock_view_rows
            WHERE view_id = in_view AND place > '' AND place >= low AND place < high ORDER BY place) AS r;
    ELSIF descends THEN
        SELECT array_agg(name), array_agg(place), array_agg(value) INTO names, places, row_values FROM (
            SELECT name, place, value FROM flock_view_rows
            WHERE view_id = in_view AND place > '' AND place >= low AND place < high ORDER BY place DESC LIMIT most) AS r;
    ELSE
        SELECT array_agg(name), array_agg(place), array_agg(value) INTO names, places, row_values FROM (
            SELECT name, place, value FROM flock_view_rows
            WHERE view_id = in_view AND place > '' AND place >= low AND place < high ORDER BY place LIMIT most) AS r;
    END IF;
END $$;

CREATE FUNCTION flock_view_list_gaps(in_view bigint, after_name text, most bigint)
RETURNS TABLE (bird text, has_error boolean) LANGUAGE plpgsql AS $$ BEGIN
    RETURN QUERY SELECT name, error IS NOT NULL FROM flock_view_gaps WHERE view_id = in_view AND name > after_name
        ORDER BY name LIMIT most;
END $$;

-- Begins a fill: locks the birds' rows, and returns the stamp of each that it has got, or NULL if the view isn't active.
-- It waits only for a single bird, so that it never holds up one bird for another.
--
-- Commits needn't wait for a fill's disk. If the fill is lost, so is all that it has done to the gaps and the scan.
CREATE FUNCTION flock_view_hold(in_flock text, in_view bigint, names text[]) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    stamps bigint[];
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true), set_config('flock.keeps_views', in_flock, true);
    IF cardinality(names) = 1 THEN
        PERFORM FROM flock_birds WHERE flock = in_flock AND name = names[1] FOR NO KEY UPDATE;
    END IF;
    stamps := ARRAY(SELECT (
        SELECT stamp FROM flock_birds WHERE flock = in_flock AND name = wanted FOR NO KEY UPDATE SKIP LOCKED
    ) FROM unnest(names) AS wanted);
    -- A commit with an older snapshot wouldn't see the new rows. This makes it fail, and begin again.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        FOR n IN 1 .. cardinality(names) LOOP
            UPDATE flock_birds SET stamp = stamp WHERE flock = in_flock AND name = names[n] AND stamps[n] IS NOT NULL;
        END LOOP;
    END IF;
    PERFORM flock_view_lock(false);
    RETURN (SELECT stamps FROM flock_views WHERE flock = in_flock AND id = in_view AND is_active);
END $$;

-- Returns the positions of the fills that apply. `flock_view_put` follows.
CREATE FUNCTION flock_view_fill(
    in_flock text, in_view bigint, names text[], stamps bigint[], claims bigint[], errors text[],
    nest bigint, scan_from text, scan_to text, scan_left bigint
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    held bigint[] := flock_view_hold(in_flock, in_view, names);
    accepted bigint[];
BEGIN
    IF held IS NULL THEN RETURN '{}'; END IF;
    accepted := ARRAY(
        SELECT write FROM unnest(names, stamps, claims, held) WITH ORDINALITY AS u (name, stamp, claim, found_stamp, write)
        WHERE CASE WHEN u.claim IS NULL THEN stamp = found_stamp ELSE found_stamp IS NOT NULL
            AND u.claim = (SELECT g.claim FROM flock_view_gaps AS g WHERE g.view_id = in_view AND g.name = u.name) END);
    INSERT INTO flock_view_gaps (view_id, name, error)
        SELECT in_view, names[write], errors[write] FROM unnest(accepted) AS write WHERE errors[write] IS NOT NULL
        ON CONFLICT (view_id, name) DO UPDATE SET claim = NULL, error = excluded.error;
    UPDATE flock_views SET scanned_to = scan_to, unscanned = scan_left
        WHERE id = in_view AND filler = nest AND scanned_to = scan_from;
    IF NOT FOUND THEN RETURN accepted; END IF;
    -- Without `NOT EXISTS`, this would wait for each commit that is changing one of the gaps.
    INSERT INTO flock_view_gaps (view_id, name)
        SELECT in_view, name FROM unnest(names) WITH ORDINALITY AS u (name, write)
        WHERE write <> ALL (accepted)
            AND NOT EXISTS (SELECT FROM flock_view_gaps AS g WHERE g.view_id = in_view AND g.name = u.name OFFSET 0)
        ON CONFLICT DO NOTHING;
    RETURN accepted;
END $$;

CREATE FUNCTION flock_view_claim(in_flock text, in_view bigint, in_name text, new_claim bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    held bigint[] := flock_view_hold(in_flock, in_view, ARRAY[in_name]);
BEGIN
    IF held[1] IS NOT NULL THEN
        UPDATE flock_view_gaps SET claim = new_claim WHERE view_id = in_view AND name = in_name;
        RETURN FOUND;
    END IF;
    -- The gap is locked first. A commit that creates the bird is then either seen, or writes its gap afterwards.
    PERFORM FROM flock_view_gaps WHERE view_id = in_view AND name = in_name FOR UPDATE;
    DELETE FROM flock_view_gaps WHERE view_id = in_view AND name = in_name
        AND NOT EXISTS (SELECT FROM flock_birds WHERE flock = in_flock AND name = in_name);
    RETURN false;
END $$;

-- Returns the positions of the entries that are unchanged, or NULL if the gap lacks the claim. `flock_view_put` follows.
CREATE FUNCTION flock_view_fill_entries(
    in_flock text, in_view bigint, in_name text, old_claim bigint, new_claim bigint, after_key bytea, last_key bytea,
    keys bytea[], entry_values bytea[]
) RETURNS bigint[] LANGUAGE plpgsql AS $$ BEGIN
    IF (flock_view_hold(in_flock, in_view, ARRAY[in_name]))[1] IS NULL THEN RETURN NULL; END IF;
    UPDATE flock_view_gaps SET claim = new_claim WHERE view_id = in_view AND name = in_name AND claim = old_claim;
    IF NOT FOUND THEN RETURN NULL; END IF;
    DELETE FROM flock_view_gaps WHERE view_id = in_view AND name = in_name AND new_claim IS NULL;
    DELETE FROM flock_view_rows WHERE view_id = in_view AND name = in_name AND source > after_key AND source <= last_key
        AND NOT EXISTS (SELECT FROM flock_entries AS e WHERE e.flock = in_flock AND e.name = in_name AND e.key = source OFFSET 0);
    RETURN ARRAY(SELECT write FROM unnest(keys, entry_values) WITH ORDINALITY AS u (key, value, write) WHERE u.value = (
        SELECT e.value FROM flock_entries AS e WHERE e.flock = in_flock AND e.name = in_name AND e.key = u.key));
END $$;

-- With `row_security = off`, a policy that would hide rows causes an error.
DO $$
DECLARE
    operation text;
BEGIN
    FOREACH operation IN ARRAY '{put,commit,notice,declare,show,retire,remove,read,list_gaps,fill,claim,fill_entries}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET lock_timeout = %s SET plan_cache_mode = force_generic_plan
            SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off %s',
            'flock_view_' || operation,
            CASE WHEN operation IN ('put', 'fill') THEN 100 WHEN operation IN ('commit', 'notice', 'read') THEN 3000 ELSE 500 END,
            CASE WHEN operation IN ('put', 'commit', 'notice', 'read') THEN 'SET row_security = off' END);
    END LOOP;
END $$;

-- A `VACUUM` or a new index may take hours. While this waits for them, commits go on. Autovacuum gives way after a second.
-- In a block, because a bare `LOCK` fails outside a transaction.
DO $$ BEGIN
    SET LOCAL lock_timeout = 1500;
    LOCK flock_birds IN SHARE UPDATE EXCLUSIVE MODE;
END $$;

-- Last, because commits wait from here on. A statement that calls `flock_view_commit` turns the trigger off for itself.
CREATE TRIGGER flock_view_notice AFTER INSERT OR UPDATE ON flock_birds FOR EACH ROW
    WHEN (current_setting('flock.keeps_views', true) IS DISTINCT FROM NEW.flock) EXECUTE FUNCTION flock_view_notice();
CREATE TRIGGER flock_view_delete AFTER DELETE ON flock_birds FOR EACH ROW
    WHEN (OLD.status <> 'deleted') EXECUTE FUNCTION flock_view_notice();
CREATE TRIGGER flock_view_truncate AFTER TRUNCATE ON flock_birds EXECUTE FUNCTION flock_view_notice();
