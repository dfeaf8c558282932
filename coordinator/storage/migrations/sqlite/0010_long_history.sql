-- Format 14: the indexes that make cleanup, lists and fail-over independent of how many runs are kept.
-- docs/internals/decisions/cleanup.md explains them.

-- The `change` as of which a run's references are recorded. Any later change makes the run unrecorded again.
-- The condition is an equality, so that a query planner expects few rows.
ALTER TABLE runs ADD COLUMN recorded INTEGER NOT NULL DEFAULT 0;
CREATE INDEX runs_unrecorded ON runs (run) WHERE CAST(recorded <> change AS INTEGER) = 1;
CREATE INDEX runs_to_record ON runs (run) WHERE CAST(recorded <> change AS INTEGER) = 1 AND done;

-- One for each run that was recorded, until its references are released.
CREATE TABLE recorded_runs (
    run             TEXT    PRIMARY KEY,
    submitted_at_ms INTEGER NOT NULL,
    ended_at_ms     INTEGER NOT NULL,
    change          INTEGER NOT NULL,
    sandbox         BOOLEAN NOT NULL,
    bytes           INTEGER NOT NULL, -- without its blobs
    search          TEXT    NOT NULL  -- the texts in which a search looks, in lower case
) WITHOUT ROWID;
CREATE INDEX recorded_runs_by_end ON recorded_runs (ended_at_ms, run);
CREATE INDEX recorded_sandboxes_by_end ON recorded_runs (ended_at_ms, run) WHERE sandbox;

-- The blobs and snapshots that runs refer to (P27).
CREATE TABLE run_references (
    run             TEXT NOT NULL,
    cache_key       TEXT NOT NULL, -- of the cache record whose layer this is, and otherwise empty
    target          TEXT NOT NULL, -- the hash of a blob, or the name of a snapshot
    snapshot        TEXT,          -- JSON. This column and the next two are NULL for a blob
    tenant          TEXT,          -- for a fork's run, the tenant of its repository
    submitted_at_ms INTEGER,
    PRIMARY KEY (run, cache_key, target)
) WITHOUT ROWID;
CREATE INDEX references_to_target ON run_references (target, run, cache_key);
CREATE INDEX references_to_snapshot ON run_references (target, submitted_at_ms) WHERE snapshot IS NOT NULL;
CREATE INDEX references_of_tenant ON run_references (target, tenant, submitted_at_ms) WHERE snapshot IS NOT NULL;

-- One for each blob in `run_references`.
CREATE TABLE referenced_blobs (
    blob  TEXT PRIMARY KEY,
    bytes INTEGER -- NULL until a limit on the size needs it
) WITHOUT ROWID;
CREATE INDEX unmeasured_blobs ON referenced_blobs (blob) WHERE bytes IS NULL;
CREATE TRIGGER blob_is_referenced AFTER INSERT ON run_references WHEN NEW.snapshot IS NULL BEGIN
    INSERT INTO referenced_blobs (blob) VALUES (NEW.target) ON CONFLICT DO NOTHING;
END;

-- One row: the sum of `bytes` in `recorded_runs` and `referenced_blobs`.
CREATE TABLE kept_bytes (
    id    INTEGER PRIMARY KEY CHECK (id = 1),
    bytes INTEGER NOT NULL
);
INSERT INTO kept_bytes (id, bytes) VALUES (1, 0);

-- Deleted runs whose log files, snapshots and blobs may still be there. Local runs are never recorded.
CREATE TABLE deleted_runs (
    run TEXT PRIMARY KEY
) WITHOUT ROWID;
CREATE TRIGGER run_is_deleted AFTER DELETE ON runs WHEN OLD.recorded > 0 BEGIN
    INSERT INTO deleted_runs (run) VALUES (OLD.run) ON CONFLICT DO NOTHING;
END;

-- The layers of a cache record are references of the run that has its log. When a record changes, its former layers go
-- to the run with the nil id, which counts as deleted. So the next cleanup removes those that nothing else needs.
CREATE VIEW cache_layers AS
    SELECT cache.run, cache.key, layer.value AS blob
    FROM cache, json_each(json_insert(record -> '$.pushed.parts', '$[#]', record ->> '$.pushed.manifest')) AS layer
    WHERE pushed;
INSERT INTO run_references (run, cache_key, target)
    SELECT DISTINCT run, key, blob FROM cache_layers WHERE key IN (SELECT key FROM cache WHERE json_valid(record));
CREATE TRIGGER record_is_pushed AFTER INSERT ON cache WHEN NEW.pushed BEGIN
    INSERT INTO run_references (run, cache_key, target)
        SELECT run, key, blob FROM cache_layers WHERE key = NEW.key ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pushed_record_changes AFTER UPDATE ON cache WHEN OLD.pushed OR NEW.pushed BEGIN
    INSERT INTO run_references (run, cache_key, target)
        SELECT '00000000-0000-0000-0000-000000000000', '', target FROM run_references
        WHERE run = OLD.run AND cache_key = OLD.key ON CONFLICT DO NOTHING;
    INSERT INTO deleted_runs (run)
        SELECT '00000000-0000-0000-0000-000000000000' WHERE OLD.pushed ON CONFLICT DO NOTHING;
    DELETE FROM run_references WHERE run = OLD.run AND cache_key = OLD.key;
    INSERT INTO run_references (run, cache_key, target)
        SELECT run, key, blob FROM cache_layers WHERE key = NEW.key ON CONFLICT DO NOTHING;
END;

-- The journal's entries about each worker, except for `heard`.
CREATE TABLE worker_entries (
    worker TEXT    NOT NULL,
    seq    INTEGER NOT NULL,
    type   TEXT    NOT NULL,
    PRIMARY KEY (worker, seq)
) WITHOUT ROWID;
INSERT INTO worker_entries (worker, seq, type)
    SELECT entry ->> '$.worker', seq, entry ->> '$.type' FROM journal
    WHERE run IS NULL AND worker IS NULL AND json_valid(entry);

-- Every worker that has ever joined.
CREATE TABLE known_workers (
    worker     TEXT PRIMARY KEY,
    lost_at_ms INTEGER,         -- NULL while it has a lease
    has_queues BOOLEAN NOT NULL -- until a cleanup has deleted them
) WITHOUT ROWID;
CREATE INDEX workers_in_lower_case ON known_workers (lower(worker));
CREATE INDEX workers_by_loss ON known_workers (lost_at_ms);
CREATE INDEX workers_with_queues ON known_workers (lost_at_ms) WHERE has_queues;
INSERT INTO known_workers (worker, lost_at_ms, has_queues)
    SELECT e.worker, CASE e.type WHEN 'lease_ended' THEN at_ms END, TRUE FROM worker_entries e JOIN journal USING (seq)
    WHERE seq IN (SELECT MAX(seq) FROM worker_entries GROUP BY worker);
CREATE TRIGGER entry_about_worker AFTER INSERT ON journal WHEN NEW.run IS NULL AND NEW.worker IS NULL BEGIN
    INSERT INTO worker_entries (worker, seq, type) VALUES (NEW.entry ->> '$.worker', NEW.seq, NEW.entry ->> '$.type');
    INSERT INTO known_workers (worker, lost_at_ms, has_queues)
        VALUES (NEW.entry ->> '$.worker', CASE NEW.entry ->> '$.type' WHEN 'lease_ended' THEN NEW.at_ms END, TRUE)
        ON CONFLICT (worker) DO UPDATE SET lost_at_ms = excluded.lost_at_ms, has_queues = TRUE;
END;

-- Each filter of the list of runs has an index in the list's order.
CREATE INDEX runs_of_sandboxes ON runs (submitted_at_ms, run) WHERE sandbox;
CREATE INDEX runs_by_state ON runs (state, submitted_at_ms, run);
CREATE INDEX runs_by_state_without_sandboxes ON runs (state, submitted_at_ms, run) WHERE NOT sandbox;
CREATE INDEX runs_by_name_without_sandboxes ON runs (name, submitted_at_ms, run) WHERE NOT sandbox;
DROP INDEX labels_by_text;
ALTER TABLE labels ADD COLUMN submitted_at_ms INTEGER; -- of its run
UPDATE labels SET submitted_at_ms = (SELECT submitted_at_ms FROM runs WHERE run = labels.run);
CREATE INDEX labels_by_text ON labels (label, submitted_at_ms, run);

-- A new leader finds the last change without reading whole tables.
CREATE INDEX runs_by_change ON runs (change);
CREATE INDEX steps_by_last_change ON steps (change);
