//! Timeline entries about what a step shares with others: its image, transferred files, and cached results.

use longshore_pipeline::Parent;

use super::timeline::Timeline;
use super::words::{self, time};
use super::{About, transfer};
use crate::journal::{Entry, Millis};

impl<'a> Timeline<'a> {
    pub(super) fn follow_shared(&mut self, at: Millis, entry: &'a Entry) {
        // Report a transfer only while this step is waiting. Once the step has an attempt or has ended, transfers of
        // the same files are for other steps.
        let waits = self.attempt.is_none() && self.outcome().is_none();
        match (entry, &self.step.parent) {
            (Entry::Transferred { execution: Some(of), worker, transfer, .. }, _)
                if *of == self.execution || (waits && self.is_own_or_parent(*of)) =>
            {
                let kind = if transfer.snapshot.is_image() { "image" } else { "files" };
                let what = format!("the {kind} of {}", self.name_of(*of));
                self.add(at, About::Files, transfer::sentence(worker, &what, transfer));
            }
            (Entry::Transferred { execution: None, worker, transfer, .. }, Parent::Image(_)) if waits => {
                self.add(at, About::Files, transfer::sentence(worker, "an image of the run", transfer));
            }
            (Entry::ImageResolved { name, found, row, .. }, Parent::Image(image))
                if waits
                    && row.is_none_or(|row| row == self.execution)
                    && name.reference == *image
                    && name.pool == *self.pool() =>
            {
                let text = match found {
                    Some(found) => format!("in this run, {image} is the image with the content {}", found.image),
                    None => format!("no host of pool {} could provide the image {image}", name.pool),
                };
                self.add(at, About::Files, text);
            }
            (Entry::DatasetPinned { pool, dataset, version, worker, .. }, _)
                if pool == self.pool()
                    && self.step.spec.features.shape.datasets.iter().any(|it| it.name == *dataset) =>
            {
                let (version, worker) = (version.short(), words::worker(worker));
                let text = format!("in this run, the data set {dataset} has the version {version}, as on {worker}");
                self.add(at, About::Files, text);
            }
            (Entry::Followed { execution, attempt, origin, .. }, _) if *execution == self.execution => {
                self.follows = Some(origin);
                self.backoff_until = None;
                let age = time(at.saturating_sub(origin.at_ms));
                let text = format!(
                    "{} of run {} is an equal step, dispatched {age} before: this one gets its log",
                    origin.step, origin.run
                );
                self.add_of(*attempt, at, About::Cache, text);
            }
            (Entry::Reused { execution, attempt, shared, .. }, _) if *execution == self.execution => {
                self.follows = None;
                let text = format!("the equal step {}, so nothing had to run", words::ended(&shared.result.outcome));
                self.add_of(*attempt, at, About::Cache, text);
            }
            (Entry::Detached { execution, attempt, .. }, _) if *execution == self.execution => {
                let text = "its command goes on, because equal steps wait for its result".to_owned();
                self.add_of(*attempt, at, About::Cancelled, text);
            }
            // All other entries are listed explicitly, so that the compiler forces a decision about what `why` says for
            // a new kind of entry.
            (
                Entry::Submitted { .. }
                | Entry::CancelAsked { .. }
                | Entry::StepCancelAsked { .. }
                | Entry::ApprovalAsked { .. }
                | Entry::Approved { .. }
                | Entry::RetryAsked { .. }
                | Entry::EventsProcessed { .. }
                | Entry::Joined { .. }
                | Entry::WorkerReturned { .. }
                | Entry::WorkerLeft { .. }
                | Entry::LeaseEnded { .. }
                | Entry::Evaluated { .. }
                | Entry::Dispatched { .. }
                | Entry::Accepted { .. }
                | Entry::Started { .. }
                | Entry::Ended { .. }
                | Entry::Retried { .. }
                | Entry::Settled { .. }
                | Entry::RunSettled { .. }
                | Entry::LogClosed { .. }
                | Entry::SnapshotDropped { .. }
                | Entry::Released { .. }
                | Entry::FilesLost { .. }
                | Entry::RebuildStarted { .. }
                | Entry::Transferred { .. }
                | Entry::ImageResolved { .. }
                | Entry::DatasetPinned { .. }
                | Entry::ClockJumped { .. }
                | Entry::Followed { .. }
                | Entry::Reused { .. }
                | Entry::Detached { .. }
                | Entry::RowsPrepared { .. }
                | Entry::RowOpened { .. }
                | Entry::RowClosed { .. }
                | Entry::RowsReopened { .. },
                _,
            ) => {}
        }
    }
}
