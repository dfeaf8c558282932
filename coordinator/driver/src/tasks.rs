//! Starts the leader's background tasks, and connects them to the writer through channels.

use longshore_documents::webhooks::StoredWebhook;
use longshore_protocol::Epoch;
use longshore_protocol::broker::Consumer;
use longshore_protocol::process::watch;
use tokio::sync::{mpsc, oneshot};

use crate::deliveries::{Deliveries, consume};
use crate::followers::Followers;
use crate::inputs::{REPORTS_MAX, TaskResult};
use crate::job_queues::{LengthRequest, report_lengths};
use crate::leadership::Term;
use crate::outbox::{NewestRows, Publisher};
use crate::webhook_sender::WebhookSender;
use crate::{Shared, lease_clock, samples};

/// The writer's side of the channels to the tasks, and what it needs to start more tasks.
pub(crate) struct TaskHandles {
    pub(crate) term: Term,
    /// The channel on which tasks send their results to the writer.
    pub(crate) reports: mpsc::Sender<TaskResult>,
    /// The newest rows of the outbox, for the publisher.
    pub(crate) newest_rows: watch::Sender<NewestRows>,
    /// Tells the lease clock the highest tick that has come back through the broker.
    pub(crate) tick_returned: watch::Sender<u64>,
    /// Requests to measure the lengths of job queues (P6).
    pub(crate) length_requests: mpsc::Sender<Vec<LengthRequest>>,
    /// The current list of webhooks, for the webhook sender.
    pub(crate) webhooks: watch::Sender<Vec<StoredWebhook>>,
}

impl TaskHandles {
    /// Starts a task that is cancelled when the term ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.term.tasks.spawn(self.term.ended.clone().run_until_cancelled_owned(task));
    }
}

/// The running tasks.
pub(crate) struct Started {
    pub(crate) handles: TaskHandles,
    pub(crate) deliveries: Deliveries,
    pub(crate) reports: mpsc::Receiver<TaskResult>,
    /// Send on this channel once the new leader has saved its first transaction.
    pub(crate) begun: oneshot::Sender<()>,
}

/// Starts the tasks of a leader's term. `newest_row` is the last row of the outbox.
///
/// P21: nothing is consumed or published before the term's first transaction has proved that this process leads.
pub(crate) fn start(shared: &Shared, epoch: Epoch, newest_row: i64, term: &Term) -> Started {
    let (reports, reports_received) = mpsc::channel(REPORTS_MAX);
    let (newest_rows, newest_rows_seen) = watch::channel(NewestRows::recovered(newest_row));
    let (begun, begins) = oneshot::channel();
    let (tick_returned, tick_returned_seen) = watch::channel(0);
    // A capacity of one is enough: queues are measured one round at a time, and the consumers are sent only once.
    let (length_requests, looks_ordered) = mpsc::channel(1);
    let (connected, connecting) = mpsc::channel(1);
    let (webhooks, webhooks_seen) = watch::channel(Vec::new());
    let handles = TaskHandles {
        term: term.clone(),
        reports: reports.clone(),
        newest_rows,
        tick_returned,
        length_requests,
        webhooks,
    };
    handles.spawn(Publisher::new(shared.clone(), newest_rows_seen, reports.clone()).run());
    handles.spawn(consume_and_tick(shared.clone(), epoch, begins, connected, tick_returned_seen));
    handles.spawn(report_lengths(shared.broker.clone(), shared.topology.clone(), looks_ordered, reports.clone()));
    handles.spawn(report_followers(shared.feed.followers.clone(), reports.clone()));
    handles.spawn(samples::take(shared.clone()));
    if shared.deliver_webhooks {
        // Start the webhook sender without waiting for the new leader's first transaction, because duplicate deliveries
        // are allowed.
        let sender = WebhookSender { store: shared.store.clone(), feed: shared.feed.clone(), reports };
        handles.spawn(sender.run(webhooks_seen));
    }
    Started { handles, deliveries: Deliveries::new(connecting), reports: reports_received, begun }
}

/// Tells the writer of the logs that somebody begins to follow.
async fn report_followers(followers: Followers, reports: mpsc::Sender<TaskResult>) {
    while reports.send(TaskResult::Followed(followers.newly_followed().await)).await.is_ok() {}
}

/// Waits until this coordinator has become the leader, starts consuming its queues, and then starts the lease clock.
/// The clock starts last, because a tick must not be published before its queue exists (P8).
async fn consume_and_tick(
    shared: Shared,
    epoch: Epoch,
    begins: oneshot::Receiver<()>,
    connected: mpsc::Sender<[Consumer; 3]>,
    tick_returned: watch::Receiver<u64>,
) {
    let mut paused = shared.paused.clone();
    // Send no ticks while the coordinator is paused by a full disk, so that no lease expires meanwhile (P8).
    if begins.await.is_ok() && paused.wait_for(|paused| !*paused).await.is_ok() {
        consume(&*shared.broker, &shared.topology, &connected).await;
        lease_clock::send_ticks(shared, epoch, tick_returned).await;
    }
}
