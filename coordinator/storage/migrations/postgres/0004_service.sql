-- Format 4. See migrations/sqlite/0006_service.sql.

ALTER TABLE runs ADD COLUMN name TEXT COLLATE "C" NOT NULL DEFAULT '';
ALTER TABLE runs ADD COLUMN state TEXT COLLATE "C" NOT NULL DEFAULT 'open';
UPDATE runs SET name = summary::json ->> 'name', state = COALESCE(summary::json ->> 'outcome', 'open');
CREATE INDEX runs_by_name ON runs (name, submitted_at_ms, run);

CREATE TABLE labels (
    run   TEXT COLLATE "C" NOT NULL,
    label TEXT COLLATE "C" NOT NULL,
    PRIMARY KEY (run, label)
);
CREATE INDEX labels_by_text ON labels (label, run);

CREATE TABLE documents (
    kind          TEXT COLLATE "C" NOT NULL,
    id            TEXT COLLATE "C" NOT NULL,
    expires_at_ms BIGINT,
    json          TEXT NOT NULL,
    PRIMARY KEY (kind, id)
);
CREATE INDEX documents_by_expiry ON documents (expires_at_ms) WHERE expires_at_ms IS NOT NULL;
