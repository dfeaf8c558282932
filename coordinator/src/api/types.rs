//! What the HTTP API takes and answers: one set of types for the server, the clients and the tests.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::HeaderName;
use longshore_core::journal::NotPassed;
use longshore_core::view::{RunSummary, RunView, SnapshotView, StepView, WorkerView};
use longshore_pipeline::{Pipeline, StepBreach};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::{BlobHash, RunId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use super::outputs::OutputFileList;
pub use super::repositories::types::*;
pub use super::steps::StepDefinition;
use crate::accounts::{AuditEntry, Scope, TokenInfo};
pub use crate::logs::event::{LogEvent, LogLine, Missing, PartialLine};
pub use crate::logs::excerpt::{ExcerptLine, LogExcerpt};
pub use crate::logs::scan::{LogMark, LogMatches, LogOutline};
pub use crate::output_files::OutputFile;
use crate::repositories::SecretRule;
use crate::retention::KeptSnapshot;
use crate::webhooks::{Delivery, Webhook, WebhookEvent};

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The largest JSON body. The texts of a pipeline have at most 32 MiB, and JSON may double them.
pub(super) const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How long to wait for the answer to a request, if the `usual` limit is too short for it. Two routes wait for a whole
/// cleanup, which may delete many thousand objects from a bucket one by one; one unpacks and packs a project; a summary
/// reads every row. `path` may have a query.
pub fn answer_timeout(path: &str, usual: Duration) -> Duration {
    match path.split('?').next() {
        Some("/v1/gc" | "/v1/snapshots" | "/v1/pipelines" | "/v1/repositories") => Duration::from_hours(1),
        Some(path) if path.ends_with("/results/summary") || path.starts_with(E2B_API_PATH) => Duration::from_hours(1),
        // These wait for a forge.
        Some(path) if path.starts_with("/v1/repositories/") || path == "/signed-in" => {
            usual.max(Duration::from_mins(1))
        }
        _ => usual,
    }
}

/// The body of `POST /v1/runs`. Sending it again with the same id and pipeline gets the same answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SubmitRequest {
    /// A UUID v7 that the client chooses. Without it, the coordinator does.
    pub run: Option<RunId>,
    /// The resolved pipeline, with the blobs of its uploaded sources.
    pub pipeline: Pipeline,
}

impl SubmitRequest {
    /// The oldest route that takes it. A coordinator that would ignore some of its keys lacks that route.
    pub fn path(&self) -> &'static str {
        if self.pipeline.is_beyond_third_release() {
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

/// The answer to a submit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SubmittedRun {
    /// As in the list.
    #[serde(flatten)]
    pub summary: RunSummary,
    /// What was ignored of the request, and what in a pipeline file will probably not work as meant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The answer to `POST /v1/blobs/archives`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewArchive {
    /// Its name for `submitFile`, for a day at least.
    pub archive: BlobHash,
}

/// The body of `POST /v1/runs/{run}/retry`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetryRequest {
    /// Which of the steps that did not pass; empty for all. Steps that need them follow. Failed rows run again only
    /// with `failed`.
    #[serde(default)]
    pub only: Vec<NotPassed>,
}

/// The body of `POST /v1/runs/{run}/repeat`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RepeatRequest {
    /// The new run's id, a UUID v7 that the client chooses. Without it, the coordinator does.
    pub run: Option<RunId>,
    /// Whether cached steps run too.
    pub no_cache: bool,
}

/// The answer to `GET /v1/runs`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunList {
    /// Newest first.
    pub runs: Vec<RunSummary>,
    /// If there are older runs: the `before` of the next page.
    pub next: Option<RunId>,
    /// If there are older runs: the `cursor` of the next page. Unlike `next`, it stays valid when a run is deleted.
    #[serde(default)]
    pub next_cursor: Option<String>,
    /// What was ignored of the query.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The answer to `POST /v1/runs/{run}/steps/{step}/cancel` and `…/approve`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepList {
    /// The selected steps in the pipeline's order, as they are now.
    pub steps: Vec<StepView>,
}

/// The answer to `GET /v1/capabilities`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FleetCapabilities {
    /// What every worker can do. With `source_updates`, the sources of a run may have `deltas`.
    pub capabilities: Capabilities,
}

/// The answer to `GET /v1/workers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerList {
    /// Sorted by id.
    pub workers: Vec<WorkerView>,
    /// Whether tokens are asked for, and yet a worker gets secrets and blobs without proof: see `--strict-workers`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trusts_any_worker: bool,
}

/// One event of `GET /v1/runs/{run}/events`, as the `data` of an SSE event. Events are states, not differences: of
/// several quick changes only the last is sent.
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

/// The body of every answer that is not 2xx: problem details as in RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// Always `about:blank`: programs look at `error.code`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The name of the status.
    pub title: String,
    /// The status.
    pub status: u16,
    /// The same as `error.message`.
    pub detail: String,
    /// The error.
    #[serde(flatten)]
    pub body: ErrorBody,
}

impl Problem {
    /// Its `Content-Type`.
    pub const MEDIA_TYPE: &str = "application/problem+json";
}

/// The part of a problem that coordinators of every version send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// The error.
    pub error: ErrorDetail,
}

/// An error, for programs and for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorDetail {
    /// For programs: a word that does not change, such as `not_found`.
    pub code: String,
    /// For people.
    pub message: String,
    /// What to do about it, if that is known.
    pub hint: Option<String>,
    /// With `policy_breach`: what the policy does not allow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub breaches: Vec<StepBreach>,
}

/// The answer to `GET /v1/secrets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretList {
    /// By name.
    pub secrets: Vec<SecretInfo>,
}

/// A secret without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretInfo {
    /// Its name.
    pub name: String,
    /// When it was set last, in milliseconds since the Unix epoch.
    pub set_at_ms: u64,
    /// The branches and tags that it is limited to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<SecretRule>,
}

/// The answer to `GET /v1/snapshots`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotList {
    /// By name.
    pub snapshots: Vec<ListedSnapshot>,
}

/// A snapshot in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListedSnapshot {
    /// Its name, and where it is.
    #[serde(flatten)]
    pub view: SnapshotView,
    /// The caller's newest run that made or reused it.
    pub kept_by: Option<KeptSnapshot>,
}

/// Some lines of one attempt's log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogLines {
    /// Lines, and what is missing between or after them. Fewer than were asked for if they are long.
    pub events: Vec<LogEvent>,
    /// How many lines the log has now.
    pub total: u64,
    /// Whether it will not grow any more.
    pub closed: bool,
}

/// The body of `POST /v1/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// What the token is for, for people.
    pub name: String,
    /// Its tenant; without it, the caller's.
    pub tenant: Option<String>,
    /// What it allows: at least one.
    pub scopes: BTreeSet<Scope>,
    /// For how many milliseconds it is good; without it, until it is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
}

/// The answer to `GET /v1/audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditList {
    /// Newest first.
    pub entries: Vec<AuditEntry>,
    /// The `cursor` of the next page, if there is one.
    pub next_cursor: Option<String>,
}

/// The answer to `POST /v1/tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewToken {
    /// As in the list.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The token. No other answer has it.
    pub token: String,
}

/// The answer to `GET /v1/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenList {
    /// The oldest first. Those of `--token` and `--tokens` are not among them.
    pub tokens: Vec<TokenInfo>,
}

/// The body of `POST /v1/webhooks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookRequest {
    /// Where the events are posted: `http://` or `https://`.
    pub url: String,
    /// Which events it gets: at least one.
    pub events: BTreeSet<WebhookEvent>,
    /// Only those of this tenant's runs; without it, of all.
    pub tenant: Option<String>,
}

/// The answer to `POST /v1/webhooks`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewWebhook {
    /// As in the list.
    #[serde(flatten)]
    pub webhook: Webhook,
    /// The key of its signatures: `whsec_` and base64. No other answer has it.
    pub secret: String,
}

/// The answer to `GET /v1/webhooks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookList {
    /// By id.
    pub webhooks: Vec<Webhook>,
}

/// The answer to `GET /v1/webhooks/{webhook}/deliveries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryList {
    /// Newest first.
    pub deliveries: Vec<Delivery>,
    /// If there are older ones: the `cursor` of the next page.
    pub next_cursor: Option<String>,
}

/// The label of a sandbox's run. Its value is the template.
pub const SANDBOX_LABEL: &str = "longshore.sandbox";

/// Below the coordinator's address: what E2B's clients take as `E2B_API_URL`.
pub const E2B_API_PATH: &str = "/e2b";

/// Likewise `E2B_SANDBOX_URL`.
pub const E2B_SANDBOX_PATH: &str = "/e2b/sandbox";
