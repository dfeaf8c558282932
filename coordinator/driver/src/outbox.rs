//! Publishes the outbox: the messages that transactions have saved for sending (P3). Messages are published in order,
//! and each is retried until the broker confirms it.
//!
//! Rows are read from the store. So messages that a crash left behind go first, and memory does not grow while the
//! broker is unreachable. The writer deletes confirmed rows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::JobQueue;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::broker::{Outgoing, PublishError};
use longshore_protocol::process::watch;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::{OutboxAbout, OutboxRow};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::Shared;
use crate::inputs::TaskResult;
use crate::job_queues::broker_queue;

/// How many messages are published before waiting for the broker's confirmations. The batch is large enough to hide the
/// round trip, and small enough to send again quickly after a lost connection.
const BATCH: u32 = 1_024;

/// The delay after a failed publish. It doubles up to [`BACKOFF_MAX`].
const BACKOFF: Duration = Duration::from_millis(100);

/// The longest delay. It equals the workers' longest delay before they reconnect (P8).
const BACKOFF_MAX: Duration = Duration::from_secs(3);

/// The newest rows of the outbox, which the writer passes to the publisher in memory. Reading them back from the store
/// would delay the next step's job. The publisher reads the store only if it has missed some rows.
#[derive(Clone, Debug)]
pub(crate) struct NewestRows {
    /// The id of the row before `rows`.
    after: i64,
    /// The id of the newest outbox row. It is set even if `rows` was left empty because the transaction had too many
    /// rows.
    last: i64,
    rows: Arc<[OutboxRow]>,
}

impl NewestRows {
    /// The value at the start of a leader's term, when all outbox rows are in the store and none is in memory.
    pub(crate) fn recovered(last: i64) -> Self {
        Self { after: last, last, rows: Arc::new([]) }
    }

    /// Returns the value that replaces `self` after a transaction has added `rows` to the outbox. Returns `None` if
    /// `rows` is empty.
    pub(crate) fn next(&self, rows: Vec<OutboxRow>) -> Option<Self> {
        let last = rows.last()?.id;
        let rows: Arc<[OutboxRow]> = if rows.len() <= BATCH as usize { rows.into() } else { Arc::new([]) };
        Some(Self { after: self.last, last, rows })
    }
}

/// Publishes the outbox during one term of leadership.
pub(crate) struct Publisher {
    shared: Shared,
    newest_rows: watch::Receiver<NewestRows>,
    reports: mpsc::Sender<TaskResult>,
    /// The pools' job queues that this publisher has already declared on the broker.
    declared: BTreeSet<JobQueue>,
}

#[derive(Debug, thiserror::Error)]
enum OutboxError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Publish(#[from] PublishError),
}

impl Publisher {
    pub(crate) fn new(
        shared: Shared,
        newest_rows: watch::Receiver<NewestRows>,
        reports: mpsc::Sender<TaskResult>,
    ) -> Self {
        Self { shared, newest_rows, reports, declared: BTreeSet::new() }
    }

    /// Publishes the outbox's messages to the broker, until this future is dropped or the writer task has stopped.
    pub(crate) async fn run(mut self) {
        let mut last = 0;
        let mut backoff = Backoff::new(BACKOFF, BACKOFF_MAX);
        loop {
            // Mark `newest_rows` as seen before reading the outbox, so that a row added in between wakes this task
            // again.
            let newest = self.newest_rows.borrow_and_update().clone();
            match self.publish_after(last, newest).await {
                Ok(Some(published)) => {
                    last = published;
                    backoff.reset();
                }
                Ok(None) => {
                    if self.newest_rows.changed().await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot publish the outbox; retrying");
                    backoff.wait().await;
                }
            }
        }
    }

    /// Publishes the rows after `last`. Returns the id of the last published row; `None` if there was none.
    async fn publish_after(&mut self, last: i64, newest: NewestRows) -> Result<Option<i64>, OutboxError> {
        let rows = if newest.last == last {
            return Ok(None);
        } else if newest.after == last && !newest.rows.is_empty() {
            newest.rows.to_vec()
        } else {
            self.shared.store.outbox_after(last, BATCH).await?
        };
        let Some(published) = rows.last().map(|row| row.id) else { return Ok(None) };
        self.declare_pools(&rows).await?;
        // Only the leader may publish (P21).
        self.shared.leader_lease.wait_until_valid().await;
        let began = Instant::now();
        match self.shared.broker.publish(messages(&rows)).await {
            Ok(()) => {
                metrics::histogram!("longshore_broker_confirm_seconds").record(began.elapsed());
                self.report(confirmed(rows)).await;
            }
            Err(PublishError::Returned { .. }) => {
                // Declare the pools' queues again: the broker keeps returning jobs whose queue was deleted.
                self.declared.clear();
                self.declare_pools(&rows).await?;
                self.publish_one_by_one(rows).await?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(Some(published))
    }

    /// Publishes the messages one at a time, to find out which of them the broker returns as unroutable. Publishing a
    /// message twice is harmless (P3).
    async fn publish_one_by_one(&self, rows: Vec<OutboxRow>) -> Result<(), OutboxError> {
        for row in rows {
            self.shared.leader_lease.wait_until_valid().await;
            match self.shared.broker.publish(vec![message(&row)]).await {
                Ok(()) => self.report(confirmed(vec![row])).await,
                Err(PublishError::Returned { address, .. }) => {
                    tracing::info!(?address, "a message was returned: its queue does not exist");
                    self.report(TaskResult::Returned { id: row.id, about: row.about }).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Declares the pool queues to which these rows send jobs. A pool's queue must hold jobs even before the pool has
    /// workers. A worker declares its own queue.
    async fn declare_pools(&mut self, rows: &[OutboxRow]) -> Result<(), OutboxError> {
        for row in rows {
            if let OutboxAbout::Job { queue, .. } = &row.about
                && queue.is_of_pool()
                && !self.declared.contains(queue)
            {
                let queues = [broker_queue(&self.shared.topology, queue)];
                self.shared.broker.declare(&queues).await.map_err(PublishError::from)?;
                self.declared.insert(queue.clone());
            }
        }
        Ok(())
    }

    async fn report(&self, report: TaskResult) {
        // Ignore a send error, which means that this coordinator has stopped leading. The messages stay in the outbox,
        // and the next leader publishes them again.
        drop(self.reports.send(report).await);
    }
}

/// Turns outbox rows into broker messages. Control messages to one worker are combined, because the worker reads all of
/// them. Each job gets its own message, because workers claim jobs one by one (P4).
fn messages(rows: &[OutboxRow]) -> Vec<Outgoing> {
    let mut messages = Vec::new();
    for row in rows {
        match row.about {
            OutboxAbout::Control => message(row).join(&mut messages),
            OutboxAbout::Job { .. } => messages.push(message(row)),
        }
    }
    messages
}

fn message(row: &OutboxRow) -> Outgoing {
    Outgoing::new(row.to.clone(), row.body.clone())
}

fn confirmed(rows: Vec<OutboxRow>) -> TaskResult {
    TaskResult::Confirmed(rows.into_iter().map(|row| (row.id, row.about)).collect())
}
