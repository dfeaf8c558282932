//! Handles the results of the background tasks.

use longshore_core::journal::Input;
use longshore_storage::store::batch::OutboxAbout;

use super::Writer;
use super::changes::Changes;
use crate::inputs::{LogPiece, TaskResult};

impl Writer {
    pub(super) fn report(&mut self, report: TaskResult, changes: &mut Changes) {
        match report {
            TaskResult::Confirmed(messages) => {
                for (id, about) in messages {
                    self.published(id, &about);
                }
            }
            TaskResult::Returned { id, about } => {
                if self.published(id, &about) {
                    self.returned(about, changes);
                }
            }
            TaskResult::QueueLength { queue, dispatched, messages } => {
                // P6: ignore an outdated queue length. An empty queue says nothing about a job that was dispatched
                // after the length was requested.
                if self.outbox.jobs.is_current(&queue, dispatched) {
                    self.apply(&Input::QueueLength { queue, messages }, changes);
                }
            }
            TaskResult::Copied(piece) => self.copied(piece, changes),
            TaskResult::Compared { comparison, obstacle } => {
                self.apply(&Input::Compared { comparison, obstacle }, changes);
            }
            TaskResult::Rows { by, answer } => self.apply_with_workers(Input::Rows { by, answer }, changes),
            TaskResult::Sealed(results) => self.sealed.push(results),
            TaskResult::Followed(runs) => self.newly_followed(runs, changes),
            TaskResult::Documents { changes: documents, reply } => {
                changes.batch.documents.extend(documents);
                changes.replies.saved.push(reply);
            }
        }
    }

    /// Records that an outbox message was published. Returns `false` if this was already recorded, which happens when a
    /// batch is published twice.
    fn published(&mut self, id: i64, about: &OutboxAbout) -> bool {
        if !self.outbox.unconfirmed.remove(&id) {
            return false;
        }
        self.confirmed.push(id);
        if let OutboxAbout::Job { queue, .. } = about {
            self.outbox.jobs.confirmed(queue);
        }
        true
    }

    fn returned(&mut self, about: OutboxAbout, changes: &mut Changes) {
        let kind = if matches!(about, OutboxAbout::Control) { "control" } else { "job" };
        metrics::counter!("longshore_returned_total", "kind" => kind).increment(1);
        if let OutboxAbout::Job { claim, .. } = about {
            self.apply(&Input::Unroutable { claim }, changes);
        }
    }

    fn copied(&mut self, LogPiece { follower: claim, segments, whole, .. }: LogPiece, changes: &mut Changes) {
        if let (Some(added), Some(whole)) = (self.logs.add(&claim, segments), whole) {
            self.apply(&Input::LogCopied { claim, stored: added.stored, whole }, changes);
        }
    }
}
