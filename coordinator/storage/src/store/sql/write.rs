//! Writes a [`Batch`] in one transaction, with statements that each write many rows.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_protocol::{Epoch, WorkerId};
use longshore_wire::runs::is_sandbox;
use sqlx::Connection as _;

use super::super::{BEGIN, insert, list};
use super::{Connection, SqlStore};
use crate::store::batch::{Batch, OutboxRow, RunRow, StepRow};
use crate::store::recover::JournalRow;
use crate::store::runs::RunPhase;
use crate::store::value::row;
use crate::store::{StoreError, sql, to_json};

/// A batch with more rows than this can take a noticeable part of the time after which the epoch expires.
const LARGE_BATCH_ROWS: usize = 2_000;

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
    let sealed: usize = batch.chunks.iter().map(|chunk| chunk.rows.len()).sum();
    if batch.entries.len() + batch.steps.len() + batch.log_rows.len() + sealed > LARGE_BATCH_ROWS {
        super::epoch::renew(&mut transaction, epoch).await?;
    }
    transaction.commit().await?;
    Ok(())
}

async fn write(batch: &Batch, epoch: Epoch, to: &mut Connection) -> Result<(), StoreError> {
    write_journal(batch, epoch, to).await?;
    write_views(batch, to).await?;
    super::result_rows::write(batch, to).await?;
    write_outbox(batch, to).await?;
    super::logs::write(batch, to).await?;
    write_cache(batch, to).await?;
    super::secrets::write(batch, to).await?;
    super::documents::write(batch, to).await?;
    super::retention::write(batch, to).await
}

async fn write_journal(batch: &Batch, epoch: Epoch, to: &mut Connection) -> Result<(), StoreError> {
    let first = batch.entries.first().map_or(u64::MAX, |row| row.seq);
    let archived: Vec<i64> = batch.archived.range(..first).copied().map(sql).collect();
    delete(to, concat!("DELETE FROM journal WHERE seq", in_list!("$1")), archived).await?;
    // P9: a worker's `EventsProcessed` entry replaces the ones before it, which would otherwise pile up.
    let newest: BTreeMap<&WorkerId, u64> =
        batch.entries.iter().filter_map(|row| Some((heard_of(row)?, row.seq))).collect();
    if !newest.is_empty() {
        // The limit keeps the transaction short, because older versions left many such entries behind.
        let query = sqlx::query(concat!(
            "DELETE FROM journal WHERE seq IN (SELECT seq FROM journal WHERE worker",
            in_list!("$1"),
            " LIMIT 10000)"
        ));
        query.bind(list(newest.keys().map(ToString::to_string))).execute(&mut *to).await?;
    }
    let is_replaced = |row| heard_of(row).is_some_and(|worker| newest[worker] > row.seq);
    let rows = batch.entries.iter().filter(|row| !batch.archived.contains(&row.seq) && !is_replaced(row)).map(|row| {
        let run = row.entry.run().map(|run| run.to_string());
        row![row.seq, run, heard_of(row).map(ToString::to_string), row.at_ms, to_json(&row.entry), epoch.0]
    });
    let rows = rows.collect();
    insert(to, "INSERT INTO journal (seq, run, worker, at_ms, entry, epoch)", "", rows).await
}

/// The worker of an `EventsProcessed` entry.
fn heard_of(row: &JournalRow) -> Option<&WorkerId> {
    if let Entry::EventsProcessed { worker, .. } = &row.entry { Some(worker) } else { None }
}

async fn write_cache(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let rows = batch.cache.values().map(|record| {
        row![record.key.to_string(), record.log.run.to_string(), record.pushed.is_some(), to_json(record)]
    });
    let tail = "ON CONFLICT (key) DO UPDATE SET run = excluded.run, pushed = excluded.pushed, record = excluded.record";
    insert(to, "INSERT INTO cache (key, run, pushed, record)", tail, rows.collect()).await
}

async fn write_views(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let runs = batch.runs.iter().map(|RunRow { change, summary, pipeline_hash, done }| {
        // Remove NUL characters from the run's name, because Postgres would reject the batch. No valid name has one.
        let name = summary.name.replace('\0', "");
        row![
            summary.run.to_string(),
            summary.submitted_at_ms,
            &*summary.tenant,
            &**pipeline_hash,
            *done,
            *change,
            to_json(summary),
            name,
            RunPhase::of(summary).word(),
            is_sandbox(summary),
        ]
    });
    let head =
        "INSERT INTO runs (run, submitted_at_ms, tenant, pipeline_hash, done, change, summary, name, state, sandbox)";
    let tail = "ON CONFLICT (run) DO UPDATE SET done = excluded.done, change = excluded.change, \
                summary = excluded.summary, state = excluded.state";
    insert(to, head, tail, runs.collect()).await?;
    write_labels(batch, to).await?;
    let steps = batch.steps.iter().map(|StepRow { change, run, index, view }| {
        row![run.to_string(), *index as u64, view.step.as_str(), view.execution.to_string(), *change, to_json(view)]
    });
    let tail = "ON CONFLICT (run, idx) DO UPDATE SET change = excluded.change, view = excluded.view";
    insert(to, "INSERT INTO steps (run, idx, step, execution, change, view)", tail, steps.collect()).await
}

/// Writes the labels of new runs. Labels never change, so they are written only with a run's first `RunRow`, which is
/// the one that has the pipeline's hash.
async fn write_labels(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let new = batch.runs.iter().filter(|row| !row.pipeline_hash.is_empty()).map(|row| &row.summary);
    let labels =
        new.flat_map(|run| run.label_texts().map(|label| row![run.run.to_string(), label, run.submitted_at_ms]));
    insert(
        to,
        "INSERT INTO labels (run, label, submitted_at_ms)",
        "ON CONFLICT (run, label) DO NOTHING",
        labels.collect(),
    )
    .await
}

async fn write_outbox(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let rows = batch.outbox.iter().map(|OutboxRow { id, about, to, body }| {
        row![*id, to_json(about), &*to.exchange, &*to.routing_key, body.clone()]
    });
    insert(to, "INSERT INTO outbox (id, about, exchange, routing_key, body)", "", rows.collect()).await?;
    delete(to, concat!("DELETE FROM outbox WHERE id", in_list!("$1")), batch.outbox_done.clone()).await
}

/// Runs a statement that deletes the rows with these ids, if there are any.
async fn delete(to: &mut Connection, statement: &'static str, ids: Vec<i64>) -> Result<(), StoreError> {
    if !ids.is_empty() {
        sqlx::query(statement).bind(list(ids)).execute(to).await?;
    }
    Ok(())
}
