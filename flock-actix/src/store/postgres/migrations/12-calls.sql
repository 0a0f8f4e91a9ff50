-- Guards for the inbox's rights and ids, and the functions behind each flock's view `flock_calls_…`.
--
-- Any role can attach a trigger's function to a relation of its own. So one that has its owner's rights first checks
-- that the relation is in the function's schema, and searches that schema only afterwards.

-- Inserts and commits wait while the triggers below wait for their lock.
SET LOCAL lock_timeout = 100;

-- Inserts a row of a view `flock_calls_…`, so that a role needs a right only on the view. Its argument is the flock.
CREATE FUNCTION flock_calls_insert() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$ BEGIN
    -- It lends no right that the view's owner lacks.
    PERFORM FROM pg_class AS calls, pg_class AS inbox
    WHERE calls.oid = TG_RELID AND inbox.relname = 'flock_inbox' AND inbox.relnamespace = calls.relnamespace
        AND calls.relnamespace = (SELECT pronamespace FROM pg_proc WHERE oid = (
            SELECT tgfoid FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = TG_NAME))
        AND (pg_has_role(calls.relowner, inbox.relowner, 'USAGE')
            OR has_table_privilege(calls.relowner, inbox.oid, 'INSERT') AND NOT inbox.relrowsecurity);
    IF NOT FOUND THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for table flock_inbox through %I', TG_TABLE_NAME),
            HINT = 'Give this view the owner and the schema of flock_inbox.';
    END IF;
    -- An ORM that saves an object again inserts it with its id if the call has already taken effect.
    IF NEW.id IS NOT NULL THEN
        RAISE generated_always USING MESSAGE = 'the inbox gives each call its id, and a call can''t be saved twice',
            HINT = 'Leave out the column id. In an ORM, create a new object for each call.';
    END IF;
    -- Until the function ends. The schema may have been renamed.
    PERFORM set_config('search_path', format('%I, pg_temp', TG_TABLE_SCHEMA), true);
    INSERT INTO flock_inbox (flock, bird, method, args) VALUES (TG_ARGV[0], NEW.bird, NEW.method, coalesce(NEW.args, '{}'))
    RETURNING id, args, inserted_at INTO NEW.id, NEW.args, NEW.inserted_at;
    RETURN NEW;
END $$;

-- An ORM saves a new object with an `UPDATE` if its key is `bird`. Even one that changes no value would lose a call.
CREATE FUNCTION flock_calls_refuse_update() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'a call that waits in the inbox can''t be changed',
        HINT = format('Insert a new row for each call, and delete a row to withdraw it. Give an ORM''s model the table %I, '
            'with the key id.', 'flock_calls_' || substr(TG_TABLE_NAME, 13));
END $$;

-- A rule and the function above ignore `security_invoker`. If either view of an inbox has it, this inserts the new rows
-- once more as the user, and undoes that. So the server itself applies the user's rights and policies. It follows each
-- statement on the table, and each row of a view `flock_calls_…`, where its argument is the flock.
CREATE FUNCTION flock_inbox_check_user() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    flocks text[] := TG_ARGV;
    one text;
    ending text;
BEGIN
    IF TG_LEVEL = 'STATEMENT' THEN
        IF has_table_privilege(TG_RELID, 'INSERT') AND NOT row_security_active(TG_RELID) THEN
            RETURN NULL;
        END IF;
        -- The rows of a trial have negative ids.
        flocks := ARRAY(SELECT DISTINCT flock FROM added WHERE id > 0);
    END IF;
    FOREACH one IN ARRAY flocks LOOP
        -- The flock's name as the views spell it. SQL_ASCII takes each byte of a character for a character.
        ending := CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN regexp_replace(one, E'[\\x80-\\xbf]', '', 'g') ELSE one END;
        ending := regexp_replace(lower(ending COLLATE "C"), '[^a-z0-9]', '_', 'g');
        CONTINUE WHEN NOT EXISTS (
            SELECT FROM pg_class, pg_options_to_table(reloptions)
            WHERE relname = ANY (ARRAY['flock_inbox_' || ending, 'flock_calls_' || ending]::name[])
                AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = TG_RELID)
                AND CASE option_name WHEN 'security_invoker' THEN option_value::boolean END);
        BEGIN
            IF TG_LEVEL = 'STATEMENT' THEN
                EXECUTE format('INSERT INTO %I.flock_inbox (id, flock, bird, method, args) OVERRIDING SYSTEM VALUE
                    SELECT -id, flock, bird, method, args FROM added WHERE flock = $1', TG_TABLE_SCHEMA) USING one;
            ELSE
                EXECUTE format('INSERT INTO %I.flock_inbox (id, flock, bird, method, args) OVERRIDING SYSTEM VALUE
                    VALUES (-$1, $2, $3, $4, $5)', TG_TABLE_SCHEMA) USING NEW.id, one, NEW.bird, NEW.method, NEW.args;
            END IF;
            RAISE SQLSTATE 'FL000';
        EXCEPTION WHEN SQLSTATE 'FL000' THEN
        END;
    END LOOP;
    RETURN NEW;
END $$;

-- Logical replication copies rows, but no sequence. This keeps a subscriber's own ahead of every id that arrives.
CREATE FUNCTION flock_inbox_follow_ids() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    ids regclass := pg_get_serial_sequence(TG_RELID::regclass::text, 'id');
BEGIN
    -- A sequence that starts again has no last value, but its next one may be high.
    IF NEW.id > coalesce(pg_sequence_last_value(ids), nextval(ids)) THEN
        PERFORM setval(ids, NEW.id);
    END IF;
    RETURN NEW;
END $$;

-- Other tools copy the rows without any trigger. Before an insert, this moves a sequence that is behind the rows.
CREATE FUNCTION flock_inbox_check_ids() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    ids regclass;
    highest bigint;
BEGIN
    PERFORM FROM pg_proc WHERE pronamespace = quote_ident(TG_TABLE_SCHEMA)::regnamespace
        AND oid = (SELECT tgfoid FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = TG_NAME);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    PERFORM set_config('search_path', format('%I, pg_temp', TG_TABLE_SCHEMA), true);
    ids := pg_get_serial_sequence('flock_inbox', 'id');
    -- Serializable transactions would conflict over the read below, so they look only at a sequence that starts again.
    IF current_setting('transaction_isolation') = 'serializable' AND pg_sequence_last_value(ids) IS NOT NULL THEN
        RETURN NULL;
    END IF;
    SELECT max(id) INTO highest FROM flock_inbox WHERE id > (SELECT coalesce(pg_sequence_last_value(ids), 0));
    IF highest IS NOT NULL THEN
        BEGIN
            -- Without the lock, a slow session could set the sequence back. Its key begins with "Flci".
            PERFORM pg_advisory_xact_lock(1181508457, ids::oid::integer);
            -- It reads the sequence without drawing from it, so that other sessions still find it behind, and wait.
            EXECUTE format('SELECT setval($1, $2) FROM %s WHERE last_value - (NOT is_called)::integer < $2', ids) USING ids, highest;
            -- Frees the lock now, and not when the user's transaction ends. A sequence isn't rolled back.
            RAISE SQLSTATE 'FL000';
        EXCEPTION WHEN SQLSTATE 'FL000' THEN
        END;
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER flock_check_user AFTER INSERT ON flock_inbox REFERENCING NEW TABLE AS added EXECUTE FUNCTION flock_inbox_check_user();
CREATE TRIGGER flock_check_ids BEFORE INSERT ON flock_inbox EXECUTE FUNCTION flock_inbox_check_ids();
CREATE TRIGGER flock_follow_ids BEFORE INSERT ON flock_inbox FOR EACH ROW EXECUTE FUNCTION flock_inbox_follow_ids();
ALTER TABLE flock_inbox ENABLE REPLICA TRIGGER flock_follow_ids;
