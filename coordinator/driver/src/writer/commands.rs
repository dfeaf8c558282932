//! Handles the API's requests to the writer, such as cancelling, retrying or deleting a run.

use std::time::Duration;

use longshore_core::NotRetried;
use longshore_core::journal::{Input, NotPassed};
use longshore_protocol::{ExecutionId, RunId};
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::SecretRow;
use longshore_storage::store::documents::DocumentChanges;

use super::Writer;
use super::changes::Changes;
use crate::request::{Request, SubmitReply};

/// How long the writer waits to read the journal of a run that is being retried. The wait must be shorter than the time
/// after which leadership expires.
const REOPEN_MAX: Duration = Duration::from_secs(1);

impl Writer {
    pub(super) async fn command(&mut self, command: Request, changes: &mut Changes) -> Result<(), StoreError> {
        if command.is_abandoned() {
            // Drop a request whose sender has stopped waiting. It might date from an earlier period as leader, and its
            // sender was told that it failed.
            return Ok(());
        }
        let (command, mut audit) = match command {
            Request::Audited { entry, request } => (*request, entry),
            command => (command, DocumentChanges::new()),
        };
        match command {
            Request::Audited { .. } => unreachable!("a request has one entry"),
            Request::MayAccess { worker, key, access, reply } => {
                reply.send(self.core.allows(&worker, &key, &access)).ok();
            }
            Request::Submit { submit, reply } => {
                let answer = self.submit(*submit, changes).await?;
                audit.retain(|_, _| answer == SubmitReply::New);
                changes.replies.submits.push((reply, answer));
            }
            Request::Cancel { run, by, reply } => {
                self.apply(&Input::Cancel { run, by }, changes);
                changes.replies.saved.push(reply);
            }
            Request::CancelSteps { run, steps, reply } => {
                self.apply(&Input::CancelSteps { run, steps }, changes);
                changes.replies.saved.push(reply);
            }
            Request::Approve { run, steps, by, reply } => {
                self.apply(&Input::Approve { run, steps, by }, changes);
                changes.replies.saved.push(reply);
            }
            // Replies that only report an error or read state need no transaction, so they are sent at once.
            Request::Retry { run, only, named, reply } => match self.retry(run, only, named, changes).await {
                Ok(()) => changes.replies.retries.push(reply),
                Err(refused) => {
                    audit.clear();
                    reply.send(Err(refused)).ok();
                }
            },
            Request::LiveStep { run, execution, reply } => {
                drop(reply.send(self.core.present(run, execution, self.now)));
            }
            Request::Snapshots { reply } => drop(reply.send(self.core.snapshots())),
            Request::SnapshotsNamed { names, reply } => drop(reply.send(self.core.snapshots_named(&names))),
            Request::BlobsInUse { reply } => drop(reply.send(self.core.blobs_in_use())),
            Request::Pin { run, pinned, reply } => {
                changes.batch.pins.insert(run, pinned);
                changes.replies.saved.push(reply);
            }
            Request::Secret { tenant, name, sealed, rule, reply } => {
                changes.batch.documents.extend(rule);
                let row = sealed.map(|sealed| SecretRow { sealed, set_at_ms: self.now });
                changes.batch.secrets.insert((tenant, name), row);
                changes.replies.saved.push(reply);
            }
            Request::Documents { changes: documents, reply } => {
                changes.batch.documents.extend(documents);
                changes.replies.saved.push(reply);
            }
            Request::Drain { worker, draining, reply } if self.core.takes_requests(&worker) => {
                self.apply(&Input::Drain { worker, draining }, changes);
                changes.replies.accepted.push(reply);
            }
            Request::Drain { reply, .. } => {
                reply.send(false).ok();
            }
            // Reply without waiting for the transaction. If the transaction fails, no worker attaches, and the session
            // ends by itself.
            Request::Debug { workers, session, reply } => {
                let chosen = workers.into_iter().find(|worker| self.core.takes_requests(worker));
                if let Some(worker) = chosen.clone() {
                    self.apply(&Input::Debug { worker, session }, changes);
                }
                audit.retain(|_, _| chosen.is_some());
                reply.send(chosen).ok();
            }
            Request::Running { workers, limit, reply } => {
                drop(reply.send(workers.iter().flat_map(|worker| self.core.running(worker).take(limit)).collect()));
            }
            Request::Queue { reply } => drop(reply.send(self.core.queue(self.now))),
            Request::Delete { mut runs, reply } => {
                runs.retain(|run| {
                    self.core.run_summary(*run).is_none()
                        && !self.copies.reads_from(*run)
                        && !self.logs.sealer.is_sealing(*run)
                });
                changes.batch.deleted.extend(&runs);
                changes.replies.deletions.push((reply, runs));
            }
            Request::Cleanup { changes: cleanup, reply } => {
                changes.batch.cleanup.extend(cleanup);
                changes.replies.saved.push(reply);
            }
            Request::RemoveSnapshots { snapshots, reply } => {
                self.apply(&Input::RemoveSnapshots { snapshots }, changes);
                changes.replies.saved.push(reply);
            }
        }
        changes.batch.documents.extend(audit);
        Ok(())
    }

    /// Reopens a finished run to retry it. If the run is no longer in memory, its journal is replayed first.
    async fn retry(
        &mut self,
        run: RunId,
        only: Vec<NotPassed>,
        named: Vec<ExecutionId>,
        changes: &mut Changes,
    ) -> Result<(), NotRetried> {
        let forgotten = self.core.run_summary(run).is_none();
        if forgotten && let Err(reason) = self.recall(run).await {
            // Fail only this retry request. A damaged run, or readers that keep the store busy, must not make the
            // coordinator stop leading, which would affect all other runs (P21).
            tracing::error!(reason, %run, "cannot reopen a run");
            return Err(NotRetried::Unknown);
        }
        if let Err(refused) = self.core.retryable(run, &only, &named) {
            // Remove the run from memory only if it was loaded for this retry. If the run was already in memory, this
            // batch may still write changes to it.
            if forgotten {
                self.core.forget(run);
                self.usage.forget(run);
            }
            return Err(refused);
        }
        self.apply(&Input::Retry { run, only, named }, changes);
        Ok(())
    }

    async fn recall(&mut self, run: RunId) -> Result<(), String> {
        let entries = tokio::time::timeout(REOPEN_MAX, self.shared.store.entries_to_recall(run)).await;
        let entries = entries.map_err(|_| "the store did not answer in time".to_owned())?;
        let entries = entries.map_err(|error| error.to_string())?;
        for (_, entry) in &entries {
            self.usage.note(entry);
        }
        self.core.recall(run, entries).map_err(|illegal| {
            self.usage.forget(run);
            illegal.to_string()
        })
    }
}
