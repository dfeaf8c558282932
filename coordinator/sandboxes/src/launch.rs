//! Each sandbox is executed as a run. This module submits that run, waits for it to start, and finds out why it ended.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::time::Duration;

use longshore_core::view::StepView;
use longshore_documents::equipment::Equipment;
use longshore_documents::repositories::scope::check_unscoped;
use longshore_documents::sandboxes::{Container, Ending, Place};
use longshore_driver::request::Request;
use longshore_pipeline::{Parent, Pipeline, PlannedStep, Retry, SnapshotRule, TIMEOUT_MS_MAX, When};
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::{Egress, Features, Sandbox as Feature, Shape};
use longshore_protocol::job::{Command, Network, Resources, StepSpec};
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::policy::Policy;
use longshore_protocol::{InfraStage, Outcome, RunId, StepName};
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_service::submit::{Ticket, hash};
use longshore_storage::store::runs::{RunFilter, RunPhase};
use longshore_wire::runs::SANDBOX_LABEL;
use tokio::time::timeout;

use crate::run_watch::RunWatch;
use crate::{SandboxError, Sandboxes};

/// The name of the run of a client's sandbox, and of an internal one.
const NAME: &str = "sandbox";
const INTERNAL_NAME: &str = "runner";

/// How long a sandbox may wait in the queue. Clients give up after a minute.
const QUEUE_MS_MAX: u64 = 45_000;

/// How long to wait for a cancelled run to end. That takes milliseconds unless the worker is unreachable.
const CANCEL_WAIT: Duration = Duration::from_secs(3);

/// Everything that determines a sandbox's run.
pub(crate) struct Launch {
    pub(crate) tenant: String,
    /// The template's name, for labels and error messages.
    pub(crate) template: String,
    pub(crate) container: Container,
    pub(crate) egress: Option<Egress>,
}

/// A sandbox that accepts calls.
pub(crate) struct Started {
    pub(crate) place: Place,
    /// Whether its worker had started the container in advance.
    pub(crate) is_in_spare: bool,
}

impl Sandboxes {
    /// Submits a sandbox's run. The policy and the tenant's limits apply as they do to any other run.
    pub(crate) async fn submit_launch(&self, by: &Caller, launch: &Launch) -> Result<RunWatch, SandboxError> {
        let policy = self.service.policy().await?;
        let pipeline = self.pipeline_of(launch, &policy)?;
        let mut watch = self.watch_run(RunId::new())?;
        watch.was_open = true;
        let ticket = Ticket::of(by.clone(), Some(watch.run), None)?;
        let hash = hash(&pipeline)?;
        match self.service.submit_under(&policy, &ticket, pipeline, hash).await.map_err(refusal)? {
            None => Ok(watch),
            Some(known) => Err(ServiceError::RunExists(known).into()),
        }
    }

    pub(crate) async fn submit(&self, by: &Caller, run: RunId, pipeline: Pipeline) -> Result<RunId, SandboxError> {
        let ticket = Ticket::of(by.clone(), Some(run), None)?;
        let hash = hash(&pipeline)?;
        self.service.submit(ticket, pipeline, hash).await.map(|_| run).map_err(refusal)
    }

    pub(crate) fn pipeline_of(&self, launch: &Launch, policy: &Policy) -> Result<Pipeline, SandboxError> {
        let Container { image, files, memory_bytes, cpus, equipment } = launch.container.clone();
        let is_internal = equipment.is_internal();
        // Most equipment must be known when a container is created.
        let spares = NonZeroU32::new(self.config.spares).filter(|_| equipment.is_empty());
        let Equipment {
            labels,
            pool,
            shape,
            forbids_sudo,
            grows,
            pids,
            mut build,
            mut services,
            members,
            startups: _,
            is_helper,
        } = *equipment;
        // A snapshot has the built image's files, and must not depend on the build's context being kept.
        let image = build.take_if(|_| files.is_some()).map_or(image, |build| build.reference(&launch.tenant));
        let mut step = self.step("sandbox", Parent::Image(image), Command::Argv(vec!["sandbox".to_owned()]));
        let sandbox = Feature { reserved_bytes: self.reserved_bytes(&launch.container), files, members, spares };
        step.spec.pool = pool.unwrap_or(step.spec.pool);
        let sudo = policy.of(&step.spec.pool).is_none_or(|rules| rules.sudo);
        for service in &mut services {
            service.shape.sudo &= sudo;
        }
        step.priority = i32::from(is_helper);
        step.queue_timeout_ms = Some(if is_internal { TIMEOUT_MS_MAX } else { QUEUE_MS_MAX });
        step.spec.resources = Resources { memory_bytes: (!grows).then_some(memory_bytes), cpus, pids };
        step.spec.features = Features {
            sandbox: Some(Box::new(sandbox)),
            egress: launch.egress.clone(),
            shape: Shape { sudo: sudo && !forbids_sudo, ..shape },
            build,
            services,
            ..Features::default()
        };
        let name = if is_internal { INTERNAL_NAME } else { NAME };
        let mut pipeline = pipeline(name, SANDBOX_LABEL, &launch.template, vec![step]);
        pipeline.labels.extend(labels);
        check_unscoped(&pipeline).map(|()| pipeline).map_err(SandboxError::Invalid)
    }

    /// Creates a step that runs `command` in the worker pool for sandboxes. All other settings have their defaults.
    pub(crate) fn step(&self, name: &str, parent: Parent, command: Command) -> PlannedStep {
        let spec = StepSpec {
            command,
            env: indexmap::IndexMap::new(),
            workdir: None,
            user: None,
            sources: Vec::new(),
            timeout_ms: TIMEOUT_MS_MAX, // the supervisor enforces the sandbox's own timeout
            grace_ms: 1000,
            output_max: None,
            exclusive: false,
            resources: Resources::default(),
            network: Network::None,
            pool: self.config.pool.clone(),
            features: Features::default(),
        };
        PlannedStep {
            name: StepName::from(name),
            parent,
            needs: Vec::new(),
            spec,
            sources: Vec::new(),
            retry: Retry::default(),
            cache_key: None,
            cache: None,
            snapshot: SnapshotRule::Auto,
            allow_failure: false,
            approval: None,
            keep_going: false,
            priority: 0,
            queue_timeout_ms: None,
            concurrency: None,
            when: When::Passed,
            inputs: Vec::new(),
            deferred: None,
            for_each: None,
        }
    }

    /// Waits until a sandbox accepts calls.
    pub(crate) async fn wait_for_start(&self, watch: &mut RunWatch, template: &str) -> Result<Started, SandboxError> {
        let run = watch.run;
        let started = |step: &StepView| {
            if let Some(outcome) = &step.outcome {
                return Some(Err(not_started(outcome, run, template)));
            }
            let attempt = step.attempts.last().filter(|it| it.started_at_ms.is_some() && it.outcome.is_none())?;
            let claim = AttemptId { run, execution: step.execution, attempt: attempt.attempt };
            // P19: a container is named after the attempt that it was created for.
            let is_in_spare = attempt.container.as_ref().is_some_and(|name| !name.contains(&step.execution.to_hex()));
            Some(Ok(Started { place: Place { claim, worker: attempt.worker.clone()? }, is_in_spare }))
        };
        self.wait_for(watch, started).await?
    }

    pub(crate) async fn wait_for_end(&self, place: &Place) -> Result<Ending, SandboxError> {
        self.wait_for(&mut self.watch_run(place.claim.run)?, |step| step.outcome.as_ref().map(ending_of)).await
    }

    /// The open runs of all sandboxes.
    pub(crate) async fn open_runs(&self) -> Result<BTreeSet<RunId>, SandboxError> {
        let filter = RunFilter { state: Some(RunPhase::Open), ..RunFilter::default() };
        let runs = self.service.store.list_runs(&filter, u32::MAX).await?;
        Ok(runs.into_iter().filter(|run| run.labels.contains_key(SANDBOX_LABEL)).map(|run| run.run).collect())
    }

    /// Cancels a sandbox's run. When this returns, its processes are gone and its quota is free, unless the worker is
    /// unreachable.
    pub(crate) async fn cancel(&self, run: RunId) -> Result<(), SandboxError> {
        let mut watch = self.watch_run(run)?;
        self.service.command(|reply| Request::Cancel { run, by: CancelledBy::User, reply }).await?;
        drop(timeout(CANCEL_WAIT, self.wait_for(&mut watch, |step| step.outcome.as_ref().map(drop))).await);
        Ok(())
    }

    /// Cancels a run, and only logs a failure. Use this in cleanup code, where the caller could not handle an error.
    pub(crate) async fn cancel_or_log(&self, run: RunId) {
        if let Err(error) = self.cancel(run).await {
            tracing::warn!(%run, %error, "cannot cancel the run of a sandbox");
        }
    }
}

pub(crate) fn pipeline(name: &str, label: &str, value: &str, steps: Vec<PlannedStep>) -> Pipeline {
    let labels = [(label.to_owned(), value.chars().take(60).collect())].into();
    Pipeline { name: name.to_owned(), labels, timeout_ms: None, no_cache: false, concurrency: None, steps }
}

fn refusal(error: ServiceError) -> SandboxError {
    match error {
        ServiceError::OverLimit(reason) => SandboxError::NoRoom(reason),
        error => error.into(),
    }
}

fn not_started(outcome: &Outcome, run: RunId, template: &str) -> SandboxError {
    match (outcome.cause(), outcome) {
        (Some(InfraCause::ImageMissing), Outcome::Infra { reason, .. }) => SandboxError::NotFound(format!(
            "template '{template}' not found, and no image of that name either: {reason}"
        )),
        (Some(InfraCause::SnapshotLost), _) => SandboxError::FilesLost(template.to_owned()),
        (_, Outcome::Infra { stage: InfraStage::Queue, reason, .. }) => SandboxError::NoRoom(reason.clone()),
        (_, Outcome::Error { reason }) => {
            SandboxError::Invalid(format!("{reason} (see `longshore logs {}`)", run.short()))
        }
        (_, other) => SandboxError::NotStarted(other.to_string()),
    }
}

pub(crate) fn ending_of(outcome: &Outcome) -> Ending {
    match outcome {
        Outcome::Passed | Outcome::TimedOut => Ending::TimedOut,
        Outcome::Cancelled { .. } => Ending::Killed,
        Outcome::Infra { reason, .. } => Ending::Lost(reason.clone()),
        Outcome::Error { reason } => Ending::Failed(reason.clone()),
        other => Ending::Failed(other.to_string()),
    }
}

#[cfg(test)]
mod tests;
