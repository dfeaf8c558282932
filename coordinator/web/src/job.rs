//! The page of a run that has executed a job of an Actions workflow.

use longshore_core::view::{RunSummary, RunView};
use longshore_documents::repositories::TakenJobs;
use longshore_http::ApiError;
use longshore_pipeline::Pipeline;
use longshore_protocol::observed::Observed;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::repositories::labels::RUNNER;
use longshore_wire::repositories::runners::TakenJob;
use serde_json::json;

use crate::render::{Answer, page};
use crate::status::Status;

pub(crate) async fn job_of(service: &Service, run: &RunSummary) -> Result<Option<TakenJob>, ApiError> {
    Ok(if run.labels.contains_key(RUNNER) { service.store.get::<TakenJobs>(run.run).await? } else { None })
}

pub(crate) async fn show(
    service: &Service,
    caller: &Caller,
    view: &RunView,
    pipeline: &Pipeline,
    done: bool,
) -> Answer {
    let step = view.steps.first();
    let attempt = step.and_then(|step| step.attempts.last());
    let observed = attempt.and_then(|attempt| attempt.observed.as_deref());
    let shown = json!({
        "run": view.summary,
        "status": Status::of_run(&view.summary),
        "done": done,
        "job": job_of(service, &view.summary).await?,
        "outcome": step.map(|step| &step.outcome),
        "usage": attempt.map(|attempt| &attempt.usage),
        "observed": observed.map_or_default(Observed::lists),
        "has_memory_kill": observed.is_some_and(Observed::has_memory_kill),
        "has_docker": pipeline.steps.iter().any(|step| !step.spec.features.services.is_empty()),
    });
    Ok(page("job.html", Some(caller), &shown))
}
