-- Format 12.

-- The list of runs leaves sandboxes out, and a fleet may have a million of them for each other run.
ALTER TABLE runs ADD COLUMN sandbox BOOLEAN NOT NULL DEFAULT FALSE;
UPDATE runs SET sandbox = TRUE
    WHERE run IN (SELECT run FROM labels WHERE label LIKE 'longshore.sandbox=%')
    AND NOT EXISTS (SELECT 1 FROM labels WHERE labels.run = runs.run AND label LIKE 'longshore.runner=%');
CREATE INDEX runs_without_sandboxes ON runs (submitted_at_ms, run) WHERE NOT sandbox;
CREATE INDEX runs_of_tenant_without_sandboxes ON runs (tenant, submitted_at_ms, run) WHERE NOT sandbox;
