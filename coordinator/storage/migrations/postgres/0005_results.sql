-- Format 7.

-- One for each repeat of each row of each step with rows, from when it begins.
CREATE TABLE results (
    run     TEXT   NOT NULL,
    step    TEXT   NOT NULL, -- the step that stands for the rows
    number  BIGINT NOT NULL,
    repeat  BIGINT NOT NULL,
    key     TEXT   COLLATE "C" NOT NULL, -- ordered by its bytes, as in SQLite
    verdict TEXT   NOT NULL, -- or `open`
    exec_ms BIGINT NOT NULL, -- -1 if its command has not run
    view    TEXT   NOT NULL,
    journal BYTEA,           -- of a head's row that is closed: the entries of all its members, as JSON in zstd
    keeps   BOOLEAN NOT NULL, -- whether those entries name blobs or snapshots
    PRIMARY KEY (run, step, number, repeat)
);
CREATE INDEX results_by_key ON results (run, step, key, repeat);
CREATE INDEX results_by_verdict ON results (run, step, verdict, number, repeat);
CREATE INDEX results_by_time ON results (run, step, verdict, exec_ms, number, repeat);
CREATE INDEX results_keeping ON results (run, step, number, repeat) WHERE keeps;

-- A new leader finds the few open logs among those of a million rows.
CREATE INDEX logs_open ON logs (run) WHERE NOT closed;
