-- Format 12.

-- A standby migrates the tables while a coordinator of 0.3.0 may still lead, and that one inserts runs without the
-- column `sandbox`. Newer coordinators set the column, so the function never runs for them.
ALTER TABLE runs ALTER COLUMN sandbox DROP DEFAULT;
-- A restore drops the tables, but not the function.
CREATE OR REPLACE FUNCTION mark_sandbox() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    -- The summary is searched as text, because Postgres refuses to parse JSON that has an escaped NUL.
    NEW.sandbox := strpos(NEW.summary, '"longshore.sandbox":') > 0;
    RETURN NEW;
END
$$;
CREATE TRIGGER runs_of_older_leader BEFORE INSERT ON runs
    FOR EACH ROW WHEN (NEW.sandbox IS NULL) EXECUTE FUNCTION mark_sandbox();
