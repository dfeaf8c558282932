//! Writes a [`Batch`] in one transaction.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_protocol::Epoch;
use longshore_wire::runs::is_sandbox;
use sqlx::{Connection as _, QueryBuilder};

use super::super::{BEGIN, Db};
use super::insert::{ROWS, ROWS_PREPARED, insert};
use super::{Connection, SqlStore};
use crate::store::batch::{Batch, ChunkRow, RowContent};
use crate::store::runs::RunPhase;
use crate::store::{StoreError, sql, to_json};

impl SqlStore {
    pub(super) async fn save(&self, epoch: Epoch, batch: &Batch) -> Result<(), StoreError> {
        let mut connection = self.writer.acquire().await?;
        let written = transaction(batch, epoch, &mut connection).await;
        if written.is_err() {
            // Close the connection instead of reusing it. On a full disk SQLite rolls back by itself, but sqlx still
            // considers the transaction open. So this connection would reject every later transaction.
            connection.close_on_drop();
        }
        written
    }
}

async fn transaction(batch: &Batch, epoch: Epoch, connection: &mut Connection) -> Result<(), StoreError> {
    let mut transaction = connection.begin_with(BEGIN).await?;
    super::epoch::renew(&mut transaction, epoch).await?;
    write(batch, epoch, &mut transaction).await?;
    // Renew the epoch again after a large batch, such as a run of ten thousand steps. Otherwise a standby that waited
    // for the lock could find the epoch expired.
    if batch.entries.len() + batch.steps.len() + batch.log_rows.len() > ROWS {
        super::epoch::renew(&mut transaction, epoch).await?;
    }
    transaction.commit().await?;
    Ok(())
}

async fn write(batch: &Batch, epoch: Epoch, to: &mut Connection) -> Result<(), StoreError> {
    let first = batch.entries.first().map_or(u64::MAX, |row| row.seq);
    let archived: Vec<i64> = batch.archived.range(..first).copied().map(sql).collect();
    delete(to, "DELETE FROM journal WHERE seq IN (", &archived).await?;
    insert(
        to,
        "INSERT INTO journal (seq, run, worker, at_ms, entry, epoch) ",
        "",
        &batch.entries.iter().filter(|row| !batch.archived.contains(&row.seq)).collect::<Vec<_>>(),
        |mut values, row| {
            let heard_of = match &row.entry {
                Entry::EventsProcessed { worker, .. } => Some(worker.to_string()),
                _ => None,
            };
            let run = row.entry.run().map(|run| run.to_string());
            values.push_bind(sql(row.seq)).push_bind(run).push_bind(heard_of);
            values.push_bind(sql(row.at_ms)).push_bind(to_json(&row.entry)).push_bind(sql(epoch.0));
        },
    )
    .await?;
    delete_older_heard(batch, to).await?;
    write_views(batch, to).await?;
    super::result_rows::write(batch, to).await?;
    write_outbox(batch, to).await?;
    write_logs(batch, to).await?;
    write_cache(batch, to).await?;
    super::secrets::write(batch, to).await?;
    super::documents::write(batch, to).await?;
    super::retention::write(batch, to).await
}

async fn write_cache(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    insert(
        to,
        "INSERT INTO cache (key, run, pushed, record) ",
        " ON CONFLICT (key) DO UPDATE SET run = excluded.run, pushed = excluded.pushed, record = excluded.record",
        &batch.cache.values().collect::<Vec<_>>(),
        |mut values, record| {
            values.push_bind(record.key.to_string()).push_bind(record.log.run.to_string());
            values.push_bind(record.pushed.is_some()).push_bind(to_json(record));
        },
    )
    .await
}

async fn write_views(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    insert(
        to,
        "INSERT INTO runs (run, submitted_at_ms, tenant, pipeline_hash, done, change, summary, name, state, sandbox) ",
        " ON CONFLICT (run) DO UPDATE SET done = excluded.done, change = excluded.change, summary = excluded.summary, \
         state = excluded.state",
        &batch.runs,
        |mut values, row| {
            let summary = &row.summary;
            values.push_bind(summary.run.to_string()).push_bind(sql(summary.submitted_at_ms));
            values.push_bind(summary.tenant.clone()).push_bind(row.pipeline_hash.clone());
            values.push_bind(row.done).push_bind(sql(row.change)).push_bind(to_json(summary));
            // Remove NUL characters from the run's name, because Postgres would reject the batch. No valid name has
            // one.
            values.push_bind(summary.name.replace('\0', "")).push_bind(RunPhase::of(summary).word());
            values.push_bind(is_sandbox(summary));
        },
    )
    .await?;
    write_labels(batch, to).await?;
    insert(
        to,
        "INSERT INTO steps (run, idx, step, execution, change, view) ",
        " ON CONFLICT (run, idx) DO UPDATE SET change = excluded.change, view = excluded.view",
        &batch.steps,
        |mut values, row| {
            values.push_bind(row.run.to_string()).push_bind(sql(row.index as u64));
            values.push_bind(row.view.step.as_str()).push_bind(row.view.execution.to_string());
            values.push_bind(sql(row.change)).push_bind(to_json(&row.view));
        },
    )
    .await
}

/// Writes the labels of new runs. Labels never change, so they are written only with a run's first `RunRow`, which is
/// the one that has the pipeline's hash.
async fn write_labels(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let new = batch.runs.iter().filter(|row| !row.pipeline_hash.is_empty()).map(|row| &row.summary);
    let labels: Vec<_> = new.flat_map(|run| run.label_texts().map(|label| (run.run, label))).collect();
    let tail = " ON CONFLICT (run, label) DO NOTHING";
    insert(to, "INSERT INTO labels (run, label) ", tail, &labels, |mut values, (run, label)| {
        values.push_bind(run.to_string()).push_bind(label.clone());
    })
    .await
}

async fn write_outbox(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    insert(to, "INSERT INTO outbox (id, about, exchange, routing_key, body) ", "", &batch.outbox, |mut values, row| {
        values.push_bind(row.id).push_bind(to_json(&row.about)).push_bind(row.to.exchange.clone());
        values.push_bind(row.to.routing_key.clone()).push_bind(row.body.clone());
    })
    .await?;
    delete(to, "DELETE FROM outbox WHERE id IN (", &batch.outbox_done).await
}

/// Deletes the rows with these ids. `statement` must end with `IN (`.
async fn delete(to: &mut Connection, statement: &'static str, ids: &[i64]) -> Result<(), StoreError> {
    for ids in ids.chunks(ROWS) {
        let mut query = QueryBuilder::<Db>::new(statement);
        let mut list = query.separated(", ");
        for id in ids {
            list.push_bind(*id);
        }
        list.push_unseparated(")");
        query.build().persistent(ids.len() <= ROWS_PREPARED).execute(&mut *to).await?;
    }
    Ok(())
}

/// Deletes `EventsProcessed` journal entries that a newer entry has superseded. They would otherwise pile up, because
/// every batch adds some. Each call deletes a limited number, because older versions left many such entries behind.
async fn delete_older_heard(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let mut newest = BTreeMap::new();
    for row in &batch.entries {
        if let Entry::EventsProcessed { worker, .. } = &row.entry {
            newest.insert(worker, row.seq);
        }
    }
    for (worker, seq) in newest {
        let query = "DELETE FROM journal WHERE seq IN \
                     (SELECT seq FROM journal WHERE worker = $1 AND seq < $2 ORDER BY seq LIMIT 1000)";
        sqlx::query(query).bind(worker.to_string()).bind(sql(seq)).execute(&mut *to).await?;
    }
    Ok(())
}

async fn write_logs(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    insert(
        to,
        "INSERT INTO logs (execution, attempt, run, step, stdout, stderr, lines, closed) ",
        " ON CONFLICT (execution, attempt) DO NOTHING",
        &batch.logs,
        |mut values, log| {
            values.push_bind(log.claim.execution.to_string()).push_bind(i64::from(log.claim.attempt.0));
            values.push_bind(log.claim.run.to_string()).push_bind(log.step.as_str());
            values.push("0, 0, 0, FALSE");
        },
    )
    .await?;
    insert(
        to,
        "INSERT INTO log_rows (change, run, execution, attempt, first_line, lines, data, gap) ",
        "",
        &batch.log_rows,
        |mut values, row| {
            let (lines, data, gap) = match &row.content {
                RowContent::Lines { lines, data } => (*lines, Some(data.clone()), None),
                RowContent::Gap(gap) => (0, None, Some(to_json(gap))),
            };
            values.push_bind(sql(row.change)).push_bind(row.claim.run.to_string());
            values.push_bind(row.claim.execution.to_string()).push_bind(i64::from(row.claim.attempt.0));
            values.push_bind(sql(row.first_line)).push_bind(sql(lines)).push_bind(data).push_bind(gap);
        },
    )
    .await?;
    for end in &batch.log_ends {
        sqlx::query(
            "UPDATE logs SET stdout = $3, stderr = $4, lines = $5, closed = $6 \
             WHERE execution = $1 AND attempt = $2",
        )
        .bind(end.claim.execution.to_string())
        .bind(i64::from(end.claim.attempt.0))
        .bind(sql(end.stored.stdout))
        .bind(sql(end.stored.stderr))
        .bind(sql(end.lines))
        .bind(end.closed)
        .execute(&mut *to)
        .await?;
    }
    for chunk in &batch.chunks {
        write_chunk(to, chunk).await?;
    }
    Ok(())
}

/// Adds a chunk to the index, and clears the data of the log rows that the chunk replaces. Both happen in one
/// transaction, so readers always find the lines in one of the two places.
async fn write_chunk(to: &mut Connection, chunk: &ChunkRow) -> Result<(), StoreError> {
    sqlx::query(
        "INSERT INTO log_chunks (execution, attempt, first_line, lines, stdout, stderr, bytes) \
         VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (execution, attempt, first_line) DO NOTHING",
    )
    .bind(chunk.claim.execution.to_string())
    .bind(i64::from(chunk.claim.attempt.0))
    .bind(sql(chunk.first_line))
    .bind(sql(chunk.lines))
    .bind(sql(chunk.before.stdout))
    .bind(sql(chunk.before.stderr))
    .bind(sql(chunk.bytes))
    .execute(&mut *to)
    .await?;
    sqlx::query(
        "UPDATE log_rows SET data = NULL \
         WHERE execution = $1 AND attempt = $2 AND first_line >= $3 AND first_line < $4",
    )
    .bind(chunk.claim.execution.to_string())
    .bind(i64::from(chunk.claim.attempt.0))
    .bind(sql(chunk.first_line))
    .bind(sql(chunk.first_line + chunk.lines))
    .execute(to)
    .await?;
    Ok(())
}
