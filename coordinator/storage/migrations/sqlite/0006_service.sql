-- Format 4.

-- What runs are searched by. `state` is `open`, or the run's outcome.
ALTER TABLE runs ADD COLUMN name TEXT NOT NULL DEFAULT '';
ALTER TABLE runs ADD COLUMN state TEXT NOT NULL DEFAULT 'open';
UPDATE runs SET name = json_extract(summary, '$.name'), state = COALESCE(json_extract(summary, '$.outcome'), 'open')
    WHERE json_valid(summary);
CREATE INDEX runs_by_name ON runs (name, submitted_at_ms, run);

CREATE TABLE labels (
    run   TEXT NOT NULL,
    label TEXT NOT NULL, -- key=value
    PRIMARY KEY (run, label)
);
CREATE INDEX labels_by_text ON labels (label, run);

-- What the service keeps beside runs, as JSON: tokens, sessions, webhooks and their like (store/documents.rs).
CREATE TABLE documents (
    kind          TEXT NOT NULL,
    id            TEXT NOT NULL,
    expires_at_ms BIGINT,
    json          TEXT NOT NULL,
    PRIMARY KEY (kind, id)
);
CREATE INDEX documents_by_expiry ON documents (expires_at_ms) WHERE expires_at_ms IS NOT NULL;
