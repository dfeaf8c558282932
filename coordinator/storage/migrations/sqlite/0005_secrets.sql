-- Format 3.

-- Secrets, sealed under the coordinators' key (P29).
CREATE TABLE secrets (
    tenant    TEXT   NOT NULL,
    name      TEXT   NOT NULL,
    set_at_ms BIGINT NOT NULL,
    sealed    TEXT   NOT NULL,
    PRIMARY KEY (tenant, name)
);
