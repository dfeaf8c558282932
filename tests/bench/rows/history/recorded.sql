-- Adds the copies to the index of references, except for the last {unrecorded}. A coordinator would need minutes for that.
-- All runs that are not sandboxes share one source, and each has an output of its own.
ALTER TABLE runs ALTER COLUMN recorded TYPE BIGINT
    USING CASE WHEN change / 1000 BETWEEN 1 AND {count} - {unrecorded} THEN change ELSE 0 END;
-- apart
SET gin_pending_list_limit = '256MB';
ALTER INDEX IF EXISTS recorded_runs_by_text RESET (gin_pending_list_limit);
ALTER INDEX IF EXISTS recorded_sandboxes_by_text RESET (gin_pending_list_limit);
-- The expired copies get their real end when it is their turn to be deleted.
INSERT INTO recorded_runs (run, submitted_at_ms, ended_at_ms, change, sandbox, bytes, search)
    SELECT c.run, at_ms, CASE WHEN n <= {expired} THEN {now} ELSE at_ms + 1000 END, n * 1000 + r.change, sandbox,
        CASE WHEN sandbox THEN {small_bytes} ELSE {large_bytes} END,
        concat_ws(E'\n', labels ->> 'branch', labels ->> 'commit', name, c.run)
    FROM bench_clones c JOIN bench_runs r ON r.run = c.template WHERE n <= {count} - {unrecorded};
ALTER INDEX IF EXISTS recorded_runs_by_text SET (gin_pending_list_limit = 512);
ALTER INDEX IF EXISTS recorded_sandboxes_by_text SET (gin_pending_list_limit = 512);
INSERT INTO run_references (run, cache_key, target)
    SELECT run, '', unnest(ARRAY[output, repeat('0', 64)]) FROM bench_clones WHERE NOT sandbox;
UPDATE kept_bytes SET bytes = (SELECT SUM(bytes) FROM recorded_runs);
