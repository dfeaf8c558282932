//! Turns an event's pipeline files into steps, using a checkout of the event's commit, and submits their runs. A run's
//! permissions come from the event, never from the pipeline file.

use std::collections::BTreeSet;
use std::sync::Arc;

use longshore_documents::repositories::scope::{check_unscoped, scope_caches, scoped};
use longshore_documents::repositories::{SecretKey, SecretRules};
use longshore_inputs::sources::{Archive, Uploaded};
use longshore_pipeline::{Event, Git, Pipeline, Submission, Triggers, parse_for};
use longshore_protocol::BlobHash;
use longshore_repositories::git::{CheckedOut, GitError};
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_service::submit::Ticket;
use longshore_service::submit::file::PlannedFile;
use longshore_wire::repositories::trigger::Trigger;

use crate::files::File;
use crate::problem::Problem;
use crate::rules::event::FileResult;
use crate::watcher::Watcher;

/// The maximum number of steps with their own commit status. Each such status is sent to the Git host twice.
const STEP_STATUSES_MAX: usize = 100;

/// A checkout that was made for one of an event's pipeline files. The next file reuses the checkout if it has the same
/// `checkout` settings.
struct Checkout {
    submodules: bool,
    history: bool,
    files: CheckedOut,
}

impl Watcher<'_> {
    /// Submits the pipeline files, and returns the result for each. A retry after an error submits only the files that
    /// have no run yet.
    pub(crate) async fn submit_all(
        &self,
        trigger: &Trigger,
        event: &Event,
        files: Vec<File>,
    ) -> Result<Vec<(String, FileResult)>, Problem> {
        let mut all = Vec::new();
        let mut checkout = None;
        let tenant = if trigger.is_fork() { self.repository.fork_tenant() } else { self.repository.tenant.clone() };
        for file in files {
            let run = trigger.run_of(&self.repository.id, &file.name);
            let ticket = Ticket { by: Caller::acting_for(&tenant), tenant: tenant.clone(), run, key: None };
            let result = match &file.triggers {
                _ if self.service.store.submitted(run).await?.is_some() => {
                    FileResult::Submitted { warnings: Vec::new() }
                }
                Ok(Some(on)) => {
                    let submitted = self.submit(ticket, trigger, event, &file, on, &mut checkout).await;
                    submitted.or_else(|problem| for_author(problem, &file))?
                }
                Ok(None) => continue,
                Err(errors) => FileResult::Broken(errors.clone()),
            };
            all.push((file.name, result));
        }
        Ok(all)
    }

    async fn submit(
        &self,
        ticket: Ticket,
        trigger: &Trigger,
        event: &Event,
        file: &File,
        on: &Triggers,
        checkout: &mut Option<Checkout>,
    ) -> Result<FileResult, Problem> {
        let archive = self.archive(trigger, on, checkout).await?;
        let [branch, tag] = [trigger.branch(), trigger.tag()].map(|name| name.unwrap_or_default().to_owned());
        let git = Some(Git { commit: trigger.commit.clone(), branch, tag });
        let uploaded = Arc::new(Uploaded { archive: Some(archive), git });
        let submission = Submission {
            run: Some(ticket.run),
            parameters: trigger.parameters.clone(),
            event: event.clone(),
            checkout: Some(Arc::<Uploaded>::clone(&uploaded)),
            ..Submission::default()
        };
        let path = file.path();
        let text = file.text.clone();
        let step_statuses = on.step_statuses;
        let planned = self
            .service
            .while_planning(move || -> Result<_, ServiceError> {
                let planned = parse_for(&submission, &path, &text);
                let planned = planned.map_err(|errors| ServiceError::InvalidFile(format!("{errors:#}")))?;
                if step_statuses && planned.pipeline.steps.len() > STEP_STATUSES_MAX {
                    let reason = format!("with `statuses: steps` it may have at most {STEP_STATUSES_MAX} steps");
                    return Err(ServiceError::InvalidPipeline(reason));
                }
                Ok(planned)
            })
            .await?;
        // Apply the pipeline file's `paths` filter only to pull requests. Pushes were filtered earlier. A push that
        // reaches this point must run even if it misses the filter, because the file's last run did not pass or tested
        // different content.
        let excluded_by = on.untouched_paths(event).filter(|_| trigger.pull.is_some()).cloned();
        let changed = event.changed.clone().filter(|_| excluded_by.is_some() || !planned.paths.is_empty());
        let baselines = if changed.is_some() { self.baselines(trigger, &file.name).await? } else { Vec::new() };
        let compare = move || {
            let mut planned = planned;
            let is_unchanged =
                excluded_by.is_some_and(|paths| planned.paths.have_all_passed(&planned.pipeline, &paths, &baselines));
            if let Some(changed) = changed {
                planned.paths.skip_unchanged(&mut planned.pipeline, &changed, &baselines);
            }
            (planned, is_unchanged)
        };
        let (mut planned, is_unchanged) = self.service.while_planning(compare).await;
        if is_unchanged {
            let with_statuses = planned.pipeline.steps.into_iter().filter(|_| step_statuses);
            return Ok(FileResult::Unchanged(with_statuses.map(|step| step.name).collect()));
        }
        let (pipeline, sources) = self.service.pack_checkout(&ticket.tenant, uploaded, planned.pipeline).await?;
        planned.warnings.extend(sources.warnings().chain(pipeline.row_assumptions()));
        planned.pipeline = pipeline;
        planned.pipeline.labels = trigger.labels(self.repository, &file.name, step_statuses);
        self.keep_apart(&mut planned.pipeline, trigger).await?;
        let hash = BlobHash::of(ticket.run.0.as_bytes()).to_string();
        let planned_file = PlannedFile { pipeline: planned.pipeline, sources, name: &file.path(), text: &file.text };
        self.service.submit_planned(ticket, planned_file, hash).await?;
        Ok(FileResult::Submitted { warnings: planned.warnings })
    }

    async fn archive(&self, trigger: &Trigger, on: &Triggers, last: &mut Option<Checkout>) -> Result<Archive, Problem> {
        let files = match last.take().filter(|it| it.submodules == on.submodules && it.history == on.history) {
            Some(same) => same.files,
            None => self.upstream.check_out(trigger, on).await?,
        };
        let CheckedOut { root, size, unfetched, log } =
            &last.insert(Checkout { submodules: on.submodules, history: on.history, files }).files;
        let archive = Archive::of_checkout(root, &self.service.blobs.scratch(), size.entries, size.bytes, log.clone());
        Ok(archive.map_err(GitError::from)?.refusing(unfetched.clone()))
    }

    /// Puts the pipeline's concurrency groups and caches into a separate namespace. Two repositories with the same file
    /// then cannot cancel each other's runs, and a pull request from a fork can delay only its own runs.
    async fn keep_apart(&self, pipeline: &mut Pipeline, trigger: &Trigger) -> Result<(), ServiceError> {
        check_unscoped(pipeline).map_err(ServiceError::InvalidPipeline)?;
        let repository = &self.repository.id;
        let own = format!("{}:{}", self.repository.id, trigger.reference);
        if let Some(run) = &mut pipeline.concurrency {
            run.group = scoped(&run.group, if trigger.is_fork() { &own } else { repository });
            run.kind = Some(trigger.kind().to_owned());
        }
        for step in pipeline.steps.iter_mut().filter_map(|step| step.concurrency.as_mut()).filter(|_| trigger.is_fork())
        {
            step.group = scoped(&step.group, &own);
        }
        let is_untrusted = trigger.is_fork() || trigger.is_dependabots();
        if is_untrusted || acts_for_repository(pipeline) || self.gets_limited_secret(pipeline).await? {
            scope_caches(pipeline, &own);
        }
        Ok(())
    }

    async fn gets_limited_secret(&self, pipeline: &Pipeline) -> Result<bool, ServiceError> {
        let secrets = pipeline.secrets().filter(|secret| secret.is_stored());
        for name in secrets.map(|secret| &secret.name).collect::<BTreeSet<_>>() {
            let key = SecretKey { tenant: &self.repository.tenant, name };
            let rule = self.service.store.get::<SecretRules>(key).await?;
            if rule.is_some_and(|rule| rule.allows(&pipeline.labels)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether a step that can run gets an ID token or a worker's login. Steps that are already skipped do not count, so
/// that a pull request keeps the shared caches if its pipeline deploys only from `main`.
fn acts_for_repository(pipeline: &Pipeline) -> bool {
    let disabled = pipeline.disabled_steps();
    let enabled = pipeline.steps.iter().filter(|step| !disabled.contains(&step.name));
    enabled.flat_map(|step| &step.spec.features.secrets).any(|secret| !secret.is_stored())
}

/// If the commit's content caused the failure, converts the failure into a result that is shown to the commit's author.
/// Any other failure is returned as an error, and will be retried.
fn for_author(problem: Problem, file: &File) -> Result<FileResult, Problem> {
    match problem {
        Problem::Own(ServiceError::InvalidFile(lines)) => Ok(FileResult::Broken(lines)),
        Problem::Own(ServiceError::Breaches(lines, _)) => Ok(FileResult::Refused(lines)),
        Problem::Git(GitError::Failed(reason) | GitError::TooLarge(reason))
        | Problem::Own(ServiceError::InvalidPipeline(reason) | ServiceError::TooLarge(reason)) => {
            Ok(FileResult::Broken(format!("{}: {reason}", file.path())))
        }
        passing => Err(passing),
    }
}
