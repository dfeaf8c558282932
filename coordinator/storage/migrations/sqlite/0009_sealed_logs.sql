-- Format 14.

-- A chunk replaces its rows of `log_rows`, and remembers their order itself. Older chunks have none of these columns:
-- their rows are still there, without `data`.
ALTER TABLE log_chunks ADD COLUMN run TEXT;             -- NULL for a data row, whose log is no part of the run's log
ALTER TABLE log_chunks ADD COLUMN first_change INTEGER; -- of its first row
ALTER TABLE log_chunks ADD COLUMN last_change INTEGER;  -- of its last row
ALTER TABLE log_chunks ADD COLUMN row_index BLOB;       -- the change and the lines of each row (store/chunks.rs)
ALTER TABLE log_chunks ADD COLUMN weight INTEGER;       -- its size when it is unpacked
ALTER TABLE log_chunks ADD COLUMN data BLOB;            -- a small chunk has no file
CREATE INDEX log_chunks_of_run ON log_chunks (run, last_change) WHERE run IS NOT NULL;
CREATE INDEX log_chunks_of_execution ON log_chunks (execution, last_change);
CREATE INDEX log_chunks_by_change ON log_chunks (last_change);

-- Nothing reads the streams' offsets.
ALTER TABLE log_chunks DROP COLUMN stdout;
ALTER TABLE log_chunks DROP COLUMN stderr;
