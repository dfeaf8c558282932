-- Format 14. See migrations/sqlite/0010_long_history.sql.
-- A coordinator of 0.4.0 may still lead after this migration. The triggers keep the new tables right for its writes too.
-- A restore drops the tables, but not the functions.

-- Each transaction of a leader begins with this table, so a leader cannot deadlock with the migration. If the migration
-- takes longer than the leader waits for a lock, nobody leads until it is done. Reads of runs wait for it too.
LOCK TABLE epoch IN EXCLUSIVE MODE;

-- A restore by 0.4.0 drops only the tables that it knows, and so leaves these behind.
DROP TABLE IF EXISTS
    recorded_runs, run_references, referenced_blobs, kept_bytes, deleted_runs, worker_entries, known_workers;

ALTER TABLE runs ADD COLUMN recorded BIGINT NOT NULL DEFAULT 0;
CREATE INDEX runs_unrecorded ON runs (run) WHERE CAST(recorded <> change AS INTEGER) = 1;
CREATE INDEX runs_to_record ON runs (run) WHERE CAST(recorded <> change AS INTEGER) = 1 AND done;

CREATE TABLE recorded_runs (
    run             TEXT COLLATE "C" PRIMARY KEY,
    submitted_at_ms BIGINT  NOT NULL,
    ended_at_ms     BIGINT  NOT NULL,
    change          BIGINT  NOT NULL,
    sandbox         BOOLEAN NOT NULL,
    bytes           BIGINT  NOT NULL,
    search          TEXT COLLATE "C" NOT NULL
);
CREATE INDEX recorded_runs_by_end ON recorded_runs (ended_at_ms, run);
CREATE INDEX recorded_sandboxes_by_end ON recorded_runs (ended_at_ms, run) WHERE sandbox;

-- A search for part of a text needs the extension pg_trgm to be quick. Without it, the same query reads the table.
-- New entries wait in a list of 512 kB, so that a search reads little of it and the writer merges little at a time.
DO $$
DECLARE
    columns TEXT;
BEGIN
    CREATE EXTENSION IF NOT EXISTS pg_trgm;
    SELECT format('USING gin (search %s.gin_trgm_ops) WITH (gin_pending_list_limit = 512)', extnamespace::regnamespace)
        INTO columns FROM pg_extension WHERE extname = 'pg_trgm';
    EXECUTE format('CREATE INDEX recorded_runs_by_text ON recorded_runs %s WHERE NOT sandbox', columns);
    EXECUTE format('CREATE INDEX recorded_sandboxes_by_text ON recorded_runs %s WHERE sandbox', columns);
EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'searches for runs will be slower without the extension pg_trgm: %', SQLERRM;
END
$$;

CREATE TABLE run_references (
    run             TEXT COLLATE "C" NOT NULL,
    cache_key       TEXT COLLATE "C" NOT NULL,
    target          TEXT COLLATE "C" NOT NULL,
    snapshot        TEXT,
    tenant          TEXT COLLATE "C",
    submitted_at_ms BIGINT,
    PRIMARY KEY (run, cache_key, target)
);
CREATE INDEX references_to_target ON run_references (target, run, cache_key);
CREATE INDEX references_to_snapshot ON run_references (target, submitted_at_ms) WHERE snapshot IS NOT NULL;
CREATE INDEX references_of_tenant ON run_references (target, tenant, submitted_at_ms) WHERE snapshot IS NOT NULL;

-- A restore fills the tables in the order of their creation, and empties each first. So a table that a trigger writes
-- to must come after the table that has the trigger.
CREATE TABLE referenced_blobs (
    blob  TEXT COLLATE "C" PRIMARY KEY,
    bytes BIGINT
);
CREATE INDEX unmeasured_blobs ON referenced_blobs (blob) WHERE bytes IS NULL;
CREATE OR REPLACE FUNCTION note_referenced_blob() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO referenced_blobs (blob) VALUES (NEW.target) ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
CREATE TRIGGER blob_is_referenced AFTER INSERT ON run_references
    FOR EACH ROW WHEN (NEW.snapshot IS NULL) EXECUTE FUNCTION note_referenced_blob();

CREATE TABLE kept_bytes (
    id    BIGINT PRIMARY KEY CHECK (id = 1),
    bytes BIGINT NOT NULL
);
INSERT INTO kept_bytes (id, bytes) VALUES (1, 0);

CREATE TABLE deleted_runs (
    run TEXT COLLATE "C" PRIMARY KEY
);
CREATE OR REPLACE FUNCTION note_deleted_run() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO deleted_runs (run) VALUES (OLD.run) ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
CREATE TRIGGER run_is_deleted AFTER DELETE ON runs FOR EACH ROW EXECUTE FUNCTION note_deleted_run();

-- Postgres refuses JSON that has an escaped NUL, which the values of a step may have. Damaged JSON counts as missing.
CREATE OR REPLACE FUNCTION stored_json(stored TEXT) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN replace(stored, E'\\u0000', E'\\u0001')::jsonb;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION layers_of(stored TEXT) RETURNS SETOF TEXT LANGUAGE sql IMMUTABLE AS $$
    SELECT jsonb_array_elements_text((parsed -> 'pushed' -> 'parts') || (parsed -> 'pushed' -> 'manifest'))
    FROM stored_json(stored) AS parsed
$$;
INSERT INTO run_references (run, cache_key, target)
    SELECT run, key, layers_of(record) FROM cache WHERE pushed ON CONFLICT DO NOTHING;
CREATE OR REPLACE FUNCTION note_layers() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    nil_run CONSTANT TEXT := '00000000-0000-0000-0000-000000000000';
BEGIN
    IF TG_OP = 'UPDATE' AND OLD.pushed THEN
        WITH former AS (DELETE FROM run_references WHERE run = OLD.run AND cache_key = OLD.key RETURNING target)
        INSERT INTO run_references (run, cache_key, target) SELECT nil_run, '', target FROM former ON CONFLICT DO NOTHING;
        INSERT INTO deleted_runs (run) VALUES (nil_run) ON CONFLICT DO NOTHING;
    END IF;
    INSERT INTO run_references (run, cache_key, target)
        SELECT NEW.run, NEW.key, layers_of(NEW.record) ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
CREATE TRIGGER record_is_pushed AFTER INSERT ON cache
    FOR EACH ROW WHEN (NEW.pushed) EXECUTE FUNCTION note_layers();
CREATE TRIGGER pushed_record_changes AFTER UPDATE ON cache
    FOR EACH ROW WHEN (OLD.pushed OR NEW.pushed) EXECUTE FUNCTION note_layers();

CREATE TABLE worker_entries (
    worker TEXT COLLATE "C" NOT NULL,
    seq    BIGINT NOT NULL,
    type   TEXT   NOT NULL,
    PRIMARY KEY (worker, seq)
);
INSERT INTO worker_entries (worker, seq, type)
    SELECT parsed ->> 'worker', seq, parsed ->> 'type' FROM journal, stored_json(entry) AS parsed
    WHERE run IS NULL AND worker IS NULL AND parsed ->> 'worker' IS NOT NULL;

CREATE TABLE known_workers (
    worker     TEXT COLLATE "C" PRIMARY KEY,
    lost_at_ms BIGINT,
    has_queues BOOLEAN NOT NULL
);
CREATE INDEX workers_in_lower_case ON known_workers (lower(worker));
CREATE INDEX workers_by_loss ON known_workers (lost_at_ms);
CREATE INDEX workers_with_queues ON known_workers (lost_at_ms) WHERE has_queues;
INSERT INTO known_workers (worker, lost_at_ms, has_queues)
    SELECT DISTINCT ON (worker) worker,
        CASE type WHEN 'lease_ended' THEN (SELECT at_ms FROM journal WHERE seq = e.seq) END, TRUE
    FROM worker_entries e ORDER BY worker, seq DESC;
CREATE OR REPLACE FUNCTION note_worker_entry() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    parsed CONSTANT jsonb := stored_json(NEW.entry);
BEGIN
    INSERT INTO worker_entries (worker, seq, type) VALUES (parsed ->> 'worker', NEW.seq, parsed ->> 'type');
    INSERT INTO known_workers (worker, lost_at_ms, has_queues)
        VALUES (parsed ->> 'worker', CASE parsed ->> 'type' WHEN 'lease_ended' THEN NEW.at_ms END, TRUE)
        ON CONFLICT (worker) DO UPDATE SET lost_at_ms = excluded.lost_at_ms, has_queues = TRUE;
    RETURN NULL;
END
$$;
CREATE TRIGGER entry_about_worker AFTER INSERT ON journal
    FOR EACH ROW WHEN (NEW.run IS NULL AND NEW.worker IS NULL) EXECUTE FUNCTION note_worker_entry();

CREATE INDEX runs_of_sandboxes ON runs (submitted_at_ms, run) WHERE sandbox;
CREATE INDEX runs_by_state ON runs (state, submitted_at_ms, run);
CREATE INDEX runs_by_state_without_sandboxes ON runs (state, submitted_at_ms, run) WHERE NOT sandbox;
CREATE INDEX runs_by_name_without_sandboxes ON runs (name, submitted_at_ms, run) WHERE NOT sandbox;

-- Building the indexes again is much faster than updating them for every row.
ALTER TABLE labels DROP CONSTRAINT labels_pkey, ADD COLUMN submitted_at_ms BIGINT;
DROP INDEX labels_by_text;
UPDATE labels SET submitted_at_ms = runs.submitted_at_ms FROM runs WHERE runs.run = labels.run;
ALTER TABLE labels ADD PRIMARY KEY (run, label);
CREATE INDEX labels_by_text ON labels (label, submitted_at_ms, run);
CREATE OR REPLACE FUNCTION date_label() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.submitted_at_ms := (SELECT submitted_at_ms FROM runs WHERE run = NEW.run);
    RETURN NEW;
END
$$;
CREATE TRIGGER labels_of_older_leader BEFORE INSERT ON labels
    FOR EACH ROW WHEN (NEW.submitted_at_ms IS NULL) EXECUTE FUNCTION date_label();
