//! Requests and responses about runs and their steps.

use longshore_core::journal::NotPassed;
use longshore_core::view::{RunSummary, RunView, StepView};
use longshore_pipeline::{Pipeline, PlannedStep};
use longshore_protocol::{BlobHash, RunId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::repositories::labels::RUNNER;

/// The body of `POST /v1/runs`. Sending it again with the same id and pipeline gets the same response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SubmitRequest {
    /// A UUID v7 that the client chooses. By default, the coordinator chooses the id.
    pub run: Option<RunId>,
    /// The resolved pipeline, with the blobs of its uploaded sources.
    pub pipeline: Pipeline,
}

impl SubmitRequest {
    /// Returns the oldest version of the submit route that supports all features of this pipeline. A coordinator that
    /// is too old for those features lacks the route, so it rejects the request instead of silently ignoring them.
    pub fn path(&self) -> &'static str {
        if self.pipeline.is_beyond_fourth_release() {
            "/v5/runs"
        } else if self.pipeline.is_beyond_third_release() {
            "/v4/runs"
        } else if self.pipeline.is_beyond_second_release() {
            "/v3/runs"
        } else if self.pipeline.is_extended() || !self.pipeline.labels.is_empty() {
            "/v2/runs"
        } else {
            "/v1/runs"
        }
    }
}

/// The response to a submit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SubmittedRun {
    /// The run, as `GET /v1/runs` lists it.
    #[serde(flatten)]
    pub summary: RunSummary,
    /// Warnings about ignored parts of the request, and about likely mistakes in a pipeline file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to `POST /v1/blobs/archives`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewArchive {
    /// The archive's name, to be passed to `submitFile`. It stays valid for at least a day.
    pub archive: BlobHash,
}

/// The body of `POST /v1/runs/{run}/retry`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetryRequest {
    /// Retries only the steps that ended in one of these ways. If empty, retries all steps that did not pass. Steps
    /// that depend on them run too. Failed rows run again only if this list contains `failed`.
    #[serde(default)]
    pub only: Vec<NotPassed>,
}

/// The body of `POST /v1/runs/{run}/repeat`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RepeatRequest {
    /// The new run's id, a UUID v7 that the client chooses. By default, the coordinator chooses the id.
    pub run: Option<RunId>,
    /// Whether cached steps run too.
    pub no_cache: bool,
}

/// The response to `GET /v1/runs`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunList {
    /// The runs, newest first.
    pub runs: Vec<RunSummary>,
    /// The value to pass as `before` to get the next page, if there are older runs.
    pub next: Option<RunId>,
    /// If there are older runs: the `cursor` of the next page. Unlike `next`, it stays valid when a run is deleted.
    #[serde(default)]
    pub next_cursor: Option<String>,
    /// Warnings about ignored query parameters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to `POST /v1/runs/{run}/steps/{step}/cancel` and `…/approve`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepList {
    /// The selected steps in the pipeline's order, as they are now.
    pub steps: Vec<StepView>,
}

/// One event of `GET /v1/runs/{run}/events`, as the `data` of an SSE event. Each event carries the current state rather
/// than a difference. After several quick changes, only the last state is sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum RunEvent {
    /// The whole run: the first event of a stream that was not resumed.
    View {
        /// The run with its steps.
        view: RunView,
    },
    /// One step changed.
    Step {
        /// The step as it is now.
        step: StepView,
    },
    /// The run itself changed.
    Run {
        /// The run as it is now.
        run: RunSummary,
    },
    /// The run is settled and its logs are closed. Nothing follows: do not connect again.
    End,
}

/// The label that marks a run as hosting a sandbox. Its value names the sandbox's template.
pub const SANDBOX_LABEL: &str = "longshore.sandbox";

/// Whether a run only hosts a sandbox. That of an Actions job counts as a run of its repository.
pub fn is_sandbox(run: &RunSummary) -> bool {
    run.labels.contains_key(SANDBOX_LABEL) && !run.labels.contains_key(RUNNER)
}

/// What a step was asked to do.
#[derive(Debug, Serialize, JsonSchema)]
pub struct StepDefinition {
    /// The image from which the step, or its earliest ancestor, starts.
    pub image: Option<String>,
    /// The step as it was submitted. For a data row, or a matrix instance that was computed at run time, this is the
    /// step from which it was generated. The values of variables are shown only to tokens with the scope `submit` or
    /// `debug`.
    pub step: PlannedStep,
}
