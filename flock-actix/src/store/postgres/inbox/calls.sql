CREATE VIEW {calls} AS SELECT id, bird, method, args, inserted_at FROM flock_inbox WHERE flock = {flock};
-- They run in the order of their names.
CREATE TRIGGER flock_insert INSTEAD OF INSERT ON {calls} FOR EACH ROW EXECUTE FUNCTION flock_calls_insert({flock});
CREATE TRIGGER flock_then_check_user INSTEAD OF INSERT ON {calls} FOR EACH ROW EXECUTE FUNCTION flock_inbox_check_user({flock});
CREATE TRIGGER flock_refuse_update INSTEAD OF UPDATE ON {calls} FOR EACH ROW EXECUTE FUNCTION flock_calls_refuse_update();
-- A session that runs no triggers would lose its rows in silence. This cast fails there, and is NULL elsewhere.
ALTER VIEW {calls} ALTER id SET DEFAULT CAST(CASE current_setting('session_replication_role')
    WHEN 'replica' THEN 'the inbox takes no call while session_replication_role is replica' END AS bigint);
DO $calls$
DECLARE
    other text;
BEGIN
    IF EXISTS (SELECT FROM flock_inboxes WHERE name = '{inbox}' AND flock <> {flock}) THEN
        RAISE duplicate_object USING MESSAGE = '{inbox} belongs to another flock';
    END IF;
    EXECUTE format('ALTER VIEW {calls} OWNER TO %s', (SELECT relowner::regrole FROM pg_class WHERE oid = '{inbox}'::regclass));
    -- Default privileges would open an inbox that an administrator has closed.
    FOR other IN
        SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_class, aclexplode(relacl) WHERE oid = '{calls}'::regclass AND grantee <> relowner
    LOOP
        EXECUTE format('REVOKE ALL ON {calls} FROM %s', other);
    END LOOP;
END $calls$;
