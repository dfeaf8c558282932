//! Sends the commit statuses of one repository, in the order of its outbox. A status stays in the outbox until the Git
//! host accepts it or rejects it for good.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_core::view::StepView;
use longshore_documents::repositories::{CommitState, DueStatus, DueStatuses, Status, note_changes};
use longshore_driver::queue::{Consumer, NextPass};
use longshore_protocol::RunId;
use longshore_repositories::forges::ForgeError;
use longshore_service::Service;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use tokio::time::sleep;

use crate::problem::{Problem, Retries};
use crate::refs::short;
use crate::upstream::{Upstream, UpstreamError};

/// The number of statuses that are read from the store at once.
const AT_ONCE: u32 = 100;

/// If the statuses of this many commits fail in one pass, the Git host itself is assumed to be failing.
const FAILED_COMMITS_MAX: usize = 10;

/// A GitHub check quotes the logs of at most this many failed steps. Further failures usually have the same cause.
const FAILURES_MAX: usize = 3;

/// How many times, and at which interval, the reporter checks whether a failed step's log is complete.
const LOG_LOOKS: u32 = 50;
const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// The size at which the reporter stops reading step summaries. It is more than a GitHub check can show.
const SUMMARIES_BYTES_MAX: usize = 64 * 1024;

/// The queue of unsent statuses is checked at this interval even if nothing signals a new status.
const LOOK_AGAIN: Duration = Duration::from_mins(5);

pub(crate) struct Reporter<'a> {
    pub(crate) service: &'a Service,
    pub(crate) repository: &'a Repository,
    pub(crate) upstream: &'a dyn Upstream,
    retries: Retries,
}

impl Consumer for Reporter<'_> {
    fn pass(&mut self) -> BoxFuture<'_, NextPass> {
        Box::pin(async {
            let sent = self.send_all().await;
            self.retries.after(sent, self.service, self.repository).await;
            self.retries.next.map_or_else(|| NextPass::within(LOOK_AGAIN), NextPass::NotBefore)
        })
    }
}

impl<'a> Reporter<'a> {
    pub(crate) fn new(service: &'a Service, repository: &'a Repository, upstream: &'a dyn Upstream) -> Self {
        Self { service, repository, upstream, retries: Retries::new(Topic::Statuses) }
    }

    /// Sends the whole outbox. If the Git host fails on one status, only the statuses of that commit are delayed.
    async fn send_all(&self) -> Result<(), Problem> {
        let prefix = self.repository.prefix();
        let mut after = String::new();
        let mut failed = BTreeSet::new();
        let mut result = Ok(());
        loop {
            let due = self.service.store.page::<DueStatuses>(&prefix, &after, AT_ONCE).await?;
            let Some(last) = due.last() else { return result };
            let end = last.id[prefix.len()..].to_owned();
            for DueStatus { id, status } in due {
                if failed.contains(&status.commit) {
                    continue;
                }
                match self.send(&id, &status).await {
                    Ok(()) => {}
                    Err(Problem::Forge(error @ ForgeError::Failed(_))) if failed.len() < FAILED_COMMITS_MAX => {
                        failed.insert(status.commit);
                        result = Err(error.into());
                    }
                    Err(problem) => return Err(problem),
                }
            }
            // If no status has failed, read the queue from its start again. A status for an event may have been
            // inserted there in the meantime, and it must be sent before the status of the run that the event started.
            after = if failed.is_empty() { String::new() } else { end };
        }
    }

    async fn send(&self, id: &str, status: &Status) -> Result<(), Problem> {
        for inherited in self.inherited_by_steps(status).await? {
            self.report(&inherited, DocumentChanges::new()).await?;
        }
        self.report(status, DueStatuses::delete(id)).await
    }

    /// Sends a status to the Git host, and then saves `changes`.
    async fn report(&self, status: &Status, mut changes: DocumentChanges) -> Result<(), Problem> {
        let status = &self.combine(status, &mut changes).await?;
        let repository = &self.repository.id;
        let commit = short(&status.commit);
        match self.upstream.report(status, &self.service.link(&status.page), &self.summaries(status).await).await {
            Ok(true) => {}
            Ok(false) => {
                let message = format!("the Git host no longer has commit {commit}, which gets no status");
                changes.extend(note_changes(Topic::Gone, repository, Some(&message)));
            }
            // If the Git host rejects a status, warn the operator and do not retry. For example, GitHub rejects more
            // than 1,000 statuses with the same name on one commit.
            Err(UpstreamError::Forge(error @ ForgeError::Rejected(_))) => {
                let message = format!("commit {commit} did not get its status `{}`: {error}", status.context);
                changes.extend(note_changes(Topic::Refused, repository, Some(&message)));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(self.service.save(changes).await?)
    }

    /// Returns the Markdown for a status: log excerpts of the failed steps, then the summaries that steps wrote.
    async fn summaries(&self, status: &Status) -> String {
        let mut text = String::new();
        let run = status.run.filter(|_| self.upstream.shows_summaries() && status.state != CommitState::Running);
        let Some(run) = run else { return text };
        let steps = self.service.store.run(run).await.ok().flatten().map_or_default(|state| state.view.steps);
        let steps = steps.iter().filter(|step| status.step.as_ref().is_none_or(|only| *only == step.step));
        for step in steps.clone().filter(|step| step.fails_its_run()).take(FAILURES_MAX) {
            let lines = self
                .service
                .excerpt(&self.service.store, run, &self.with_whole_log(run, step.clone()).await)
                .await
                .unwrap_or_default()
                .lines;
            let _ = writeln!(text, "### `{}` failed\n", step.step.as_str().replace('`', "'"));
            // The log goes into an indented code block, because its text could close a fenced block.
            text.extend(lines.iter().flat_map(|line| ["    ", &line.text, "\n"]).chain(["\n"]));
        }
        for step in steps {
            if text.len() < SUMMARIES_BYTES_MAX
                && let Ok(Some(summary)) = self.service.summary_of(step).await
            {
                let _ = write!(text, "### `{}`\n\n{summary}\n\n", step.step.as_str().replace('`', "'"));
            }
        }
        text
    }

    /// Polls briefly until the step's log is complete. A step can settle before its last output has arrived (P14), and
    /// the reporter is not notified of that output.
    async fn with_whole_log(&self, run: RunId, mut step: StepView) -> StepView {
        for _ in 0..LOG_LOOKS {
            if step.attempts.last().is_none_or(|attempt| attempt.log_closed) {
                break;
            }
            sleep(LOG_INTERVAL).await;
            step = self.service.store.step(run, &step.step).await.ok().flatten().unwrap_or(step);
        }
        step
    }
}
