-- Inserts wait while this waits for its lock.
SET LOCAL lock_timeout = 100;
CREATE OR REPLACE RULE flock_insert AS ON INSERT TO {inbox} DO INSTEAD
    INSERT INTO flock_inbox (flock, bird, method, args)
    VALUES ({flock}, NEW.bird, NEW.method, coalesce(NEW.args, '{}')) RETURNING bird, method, args;
CREATE TRIGGER flock_refuse_update INSTEAD OF UPDATE ON {inbox} FOR EACH ROW EXECUTE FUNCTION flock_calls_refuse_update();
