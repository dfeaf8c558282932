-- Format 14. See migrations/sqlite/0009_sealed_logs.sql.

-- The streams' offsets stay, because an older leader may still write them.
ALTER TABLE log_chunks
    ADD COLUMN run TEXT COLLATE "C",
    ADD COLUMN first_change BIGINT,
    ADD COLUMN last_change BIGINT,
    ADD COLUMN row_index BYTEA,
    ADD COLUMN weight BIGINT,
    ADD COLUMN data BYTEA,
    ALTER COLUMN stdout DROP NOT NULL,
    ALTER COLUMN stderr DROP NOT NULL;
ALTER TABLE log_chunks ALTER COLUMN data SET STORAGE EXTERNAL;
CREATE INDEX log_chunks_of_run ON log_chunks (run, last_change) WHERE run IS NOT NULL;
CREATE INDEX log_chunks_of_execution ON log_chunks (execution, last_change);
CREATE INDEX log_chunks_by_change ON log_chunks (last_change);

-- The end of each growing log is updated every few seconds. With room in its page, that changes no index.
ALTER TABLE logs SET (fillfactor = 90);
