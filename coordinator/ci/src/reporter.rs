//! The task that sends the statuses of one repository, in the order of its outbox. One leaves that only when the forge
//! has it, or will never take it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use longshore_core::view::StepView;
use longshore_documents::repositories::{DueStatus, State, Status, note_changes, range};
use longshore_protocol::RunId;
use longshore_repositories::forges::ForgeError;
use longshore_service::Service;
use longshore_storage::store::documents::{DocumentChanges, DocumentRange, Kind};
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use tokio::time::{sleep, sleep_until, timeout};

use crate::problem::{Problem, Retries};
use crate::refs::short;
use crate::upstream::{Upstream, UpstreamError};

/// Statuses in one read.
const AT_ONCE: u32 = 100;

/// When so many commits have failed in one round, it is not their fault.
const FAILED_COMMITS_MAX: usize = 10;

/// Failed steps whose logs a check quotes. More usually have one cause.
const FAILURES_MAX: usize = 3;

/// How long a check waits for the end of such a log: that usually takes a moment.
const LOG_LOOKS: u32 = 50;
const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// More than a check has room for.
const SUMMARIES_BYTES_MAX: usize = 64 * 1024;

/// An idle outbox is looked at this often.
const LOOK_AGAIN: Duration = Duration::from_mins(5);

pub(crate) struct Reporter<'a> {
    pub(crate) service: &'a Service,
    pub(crate) repository: &'a Repository,
    pub(crate) upstream: &'a dyn Upstream,
}

impl Reporter<'_> {
    pub(crate) async fn run(self) {
        let Some(live) = &self.service.live else { return };
        let mut queued = live.feed.subscribe_documents(Kind::DueStatus, &self.repository.id);
        let mut retries = Retries::new(Topic::Statuses);
        loop {
            queued.mark_unchanged();
            retries.after(self.send_all().await, self.service, self.repository).await;
            match retries.next {
                Some(next) => sleep_until(next).await,
                None => drop(timeout(LOOK_AGAIN, queued.changed()).await),
            }
        }
    }

    /// A status on which the forge fails holds up only those of its commit.
    async fn send_all(&self) -> Result<(), Problem> {
        let prefix = self.repository.prefix();
        let mut after = String::new();
        let mut failed = BTreeSet::new();
        let mut result = Ok(());
        loop {
            let next = DocumentRange { after: &after, ..range(Kind::DueStatus, &prefix, AT_ONCE) };
            let due: Vec<DueStatus> = self.service.store.read_all(next).await?;
            let Some(last) = due.last() else { return result };
            let end = last.id[prefix.len()..].to_owned();
            for DueStatus { id, status } in due {
                if failed.contains(&status.commit) {
                    continue;
                }
                match self.send(id, &status).await {
                    Ok(()) => {}
                    Err(Problem::Forge(error @ ForgeError::Failed(_))) if failed.len() < FAILED_COMMITS_MAX => {
                        failed.insert(status.commit);
                        result = Err(error.into());
                    }
                    Err(problem) => return Err(problem),
                }
            }
            // From the start, if all have left: an event's status may have come since, and must go before its run's.
            after = if failed.is_empty() { String::new() } else { end };
        }
    }

    async fn send(&self, id: String, status: &Status) -> Result<(), Problem> {
        for inherited in self.inherited_by_steps(status).await? {
            self.report(&inherited, DocumentChanges::new()).await?;
        }
        self.report(status, DocumentChanges::from([((Kind::DueStatus, id), None)])).await
    }

    /// Tells the forge of a status, and then saves `changes`.
    async fn report(&self, status: &Status, mut changes: DocumentChanges) -> Result<(), Problem> {
        let status = &self.combine(status, &mut changes).await?;
        let repository = &self.repository.id;
        let commit = short(&status.commit);
        match self.upstream.report(status, &self.service.link(&status.page), &self.summaries(status).await).await {
            Ok(true) => {}
            Ok(false) => {
                let message = format!("the forge no longer has commit {commit}, which gets no status");
                changes.extend(note_changes(Topic::Gone, repository, Some(&message)));
            }
            // As GitHub does after 1,000 of one name on one commit.
            Err(UpstreamError::Forge(error @ ForgeError::Rejected(_))) => {
                let message = format!("commit {commit} did not get its status `{}`: {error}", status.context);
                changes.extend(note_changes(Topic::Refused, repository, Some(&message)));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(self.service.save(changes).await?)
    }

    /// Why the steps of a status have failed, then what they have written, as Markdown.
    async fn summaries(&self, status: &Status) -> String {
        let mut text = String::new();
        let run = status.run.filter(|_| self.upstream.shows_summaries() && status.state != State::Running);
        let Some(run) = run else { return text };
        let steps = self.service.store.run(run).await.ok().flatten().map(|state| state.view.steps).unwrap_or_default();
        let steps = steps.iter().filter(|step| status.step.as_ref().is_none_or(|only| *only == step.step));
        for step in steps.clone().filter(|step| step.fails_its_run()).take(FAILURES_MAX) {
            let lines = self
                .service
                .excerpt(&self.service.store, run, &self.with_whole_log(run, step.clone()).await)
                .await
                .unwrap_or_default()
                .lines;
            let _ = writeln!(text, "### `{}` failed\n", step.step.as_str().replace('`', "'"));
            // No text can end an indented block.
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

    /// A step settles before its last output has arrived (P14), and nothing announces that here.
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
