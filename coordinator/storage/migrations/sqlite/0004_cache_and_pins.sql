-- Format 2.

-- What cache keys lead to (P25). A record is deleted with the run that has its log.
CREATE TABLE cache (
    key    TEXT    PRIMARY KEY,
    run    TEXT    NOT NULL,
    pushed BOOLEAN NOT NULL, -- whether it may refer to blobs
    record TEXT    NOT NULL
);
CREATE INDEX cache_of_run ON cache (run);
CREATE INDEX cache_pushed ON cache (key) WHERE pushed;

-- Runs that are never deleted (P27).
CREATE TABLE pins (
    run TEXT PRIMARY KEY
);

-- One row. Blobs are deleted only if their store names this id as its owner.
CREATE TABLE store_id (
    id TEXT NOT NULL
);
INSERT INTO store_id (id) VALUES (hex(randomblob(16)));
