-- Copies two real runs into a year of history, in the tables of 0.4.0. The names in braces are filled in first.
-- Nine of ten copies are sandboxes. The first {expired} copies are older than a year.
CREATE UNLOGGED TABLE bench_clones AS
    WITH dated AS (
        SELECT n, md5(n::text) AS hash, n % 10 <> 0 AS sandbox,
            {now} - 60000 - ({count} - n) * ({year} / {count}) - CASE WHEN n <= {expired} THEN {year} ELSE 0 END AS at_ms
        FROM generate_series(1::bigint, {count}) n
    )
    SELECT n, at_ms, sandbox, (lpad(to_hex(at_ms), 12, '0') || '7' || left(hash, 19))::uuid::text AS run,
        CASE WHEN sandbox THEN '{small}' ELSE '{large}' END AS template,
        CASE WHEN sandbox THEN 'sandbox' WHEN n % 20 = 0 THEN 'build' ELSE 'other-' || n / 20 % 5 END AS name,
        CASE WHEN sandbox OR n % 70 <> 0 THEN 'passed' ELSE 'failed' END AS state,
        CASE WHEN sandbox THEN jsonb_build_object('longshore.sandbox', 'base')
            ELSE jsonb_build_object('branch', CASE WHEN n % 30 = 0 THEN 'main' ELSE 'topic-' || n / 200 || '-work' END,
                'commit', left(md5(hash) || hash, 40))
        END AS labels,
        CASE WHEN NOT sandbox THEN md5(hash) || hash END AS output
    FROM dated;
ANALYZE bench_clones;

-- The numbers of a copy's entries and changes are those of its template, plus a multiple of 1,000.
CREATE UNLOGGED TABLE bench_journal AS SELECT * FROM journal WHERE run IS NOT NULL ORDER BY seq;
CREATE UNLOGGED TABLE bench_runs AS SELECT run, pipeline_hash, change, summary::jsonb FROM runs;
CREATE UNLOGGED TABLE bench_steps AS SELECT * FROM steps;
CREATE UNLOGGED TABLE bench_logs AS SELECT * FROM logs;
ANALYZE bench_journal, bench_runs, bench_steps, bench_logs;
-- apart
INSERT INTO journal (seq, run, at_ms, entry, epoch)
    SELECT n * 1000 + seq, c.run, c.at_ms, replace(entry, j.run, c.run), epoch
    FROM bench_clones c JOIN bench_journal j ON j.run = c.template;
-- For ten runs, one worker has joined and was lost.
INSERT INTO journal (seq, at_ms, entry, epoch)
    SELECT n * 1000 + 998 + lost, c.at_ms + lost, CASE lost
        WHEN 0 THEN (joined.entry::jsonb || jsonb_build_object('worker', 'old' || n))::text
        ELSE jsonb_build_object('type', 'lease_ended', 'worker', 'old' || n)::text END, 1
    FROM bench_clones c, generate_series(0, 1) lost, (SELECT entry FROM journal ORDER BY seq LIMIT 1) joined
    WHERE NOT sandbox;
-- apart
INSERT INTO runs (run, submitted_at_ms, tenant, pipeline_hash, done, change, summary, name, state, sandbox)
    SELECT c.run, at_ms, summary ->> 'tenant', pipeline_hash, TRUE, n * 1000 + change,
        (summary || jsonb_build_object('run', c.run, 'name', name, 'labels', labels, 'outcome', state,
            'submitted_at_ms', at_ms, 'settled_at_ms', at_ms + 1000))::text, name, state, sandbox
    FROM bench_clones c JOIN bench_runs r ON r.run = c.template;
INSERT INTO labels (run, label) SELECT run, key || '=' || value FROM bench_clones, jsonb_each_text(labels);
INSERT INTO steps (run, idx, step, execution, change, view)
    SELECT c.run, idx, step, execution, n * 1000 + change, view
    FROM bench_clones c JOIN bench_steps s ON s.run = c.template;
INSERT INTO logs (execution, attempt, run, step, stdout, stderr, lines, closed)
    SELECT left(c.run, 28) || right(execution, 8), attempt, c.run, step, stdout, stderr, lines, closed
    FROM bench_clones c JOIN bench_logs l ON l.run = c.template;
