//! The coordinator's API: a method for each request.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use longshore_core::journal::NotPassed;
use longshore_core::view::{RunSummary, RunView, StepView, WorkerView};
use longshore_core::why::Why;
use longshore_pipeline::Pipeline;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::policy::Policy;
use longshore_protocol::secret::SecretValue;
use longshore_protocol::{Attempt, BlobHash, RunId, StepName, WorkerId};
use longshore_wire::audit::AuditList;
use longshore_wire::id_tokens::JsonWebKeySet;
use longshore_wire::logs::LogExcerpt;
use longshore_wire::reports::RunTests;
use longshore_wire::retention::{Garbage, ListedSnapshot, SnapshotList};
use longshore_wire::runs::{RepeatRequest, RetryRequest, RunList, StepList, SubmitRequest};
use longshore_wire::secrets::{SecretInfo, SecretList};
use longshore_wire::tokens::{NewToken, TokenInfo, TokenList, TokenRequest};
use longshore_wire::workers::{FleetCapabilities, Hosts, WorkerList};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::fs::File;
use tokio::time::Instant;

use crate::error::{ClientError, expect_success};
use crate::events::EventStream;
use crate::logs::LogStream;
use crate::transport::{Payload, Request, Response, Transport};

/// How long a submit is retried: long enough for a coordinator to restart. Submitting the same run id is idempotent.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait before the first retry of a submit. It doubles each time.
const SUBMIT_BACKOFF_FIRST: Duration = Duration::from_millis(200);
const SUBMIT_BACKOFF_MAX: Duration = Duration::from_secs(3);

/// Sends requests to a coordinator, or to the store of a past run.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) transport: Transport,
}

/// Selects lines from a run's logs.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    /// Only the steps that match this name.
    pub step: Option<String>,
    /// Only this attempt.
    pub attempt: Option<Attempt>,
    /// Only this many lines from the end.
    pub tail: Option<u64>,
    /// Whether to keep streaming new output, including unfinished lines.
    pub follow: bool,
}

impl Client {
    /// Creates a client that sends its requests through `transport`.
    pub fn new(transport: Transport) -> Self {
        Self { transport }
    }

    /// The full URL of a path on the coordinator, to pass to other programs.
    pub fn url_of(&self, path: &str) -> String {
        self.transport.url_of(path)
    }

    /// Submits a resolved pipeline whose blobs are uploaded. Retries under the same id until the coordinator answers.
    pub async fn submit(&self, run: RunId, pipeline: &Pipeline) -> Result<(), ClientError> {
        let request = SubmitRequest { run: Some(run), pipeline: pipeline.clone() };
        let path = request.path();
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        let mut backoff = Backoff::new(SUBMIT_BACKOFF_FIRST, SUBMIT_BACKOFF_MAX);
        loop {
            match self.send(Request::post(path).json(&request)).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_transient() && Instant::now() + backoff.pause() < deadline => {
                    tracing::warn!(%error, "the submit failed; retrying under the same id");
                    backoff.wait().await;
                }
                Err(error) if path != "/v1/runs" => return Err(error.or_too_old("keys that this pipeline uses")),
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads one page of runs, newest first. An older coordinator ignores the parameters that it does not know.
    pub async fn runs(&self, query: &[(&str, String)]) -> Result<RunList, ClientError> {
        let query: Vec<_> = query.iter().map(|(key, value)| format!("{key}={}", percent_encoded(value))).collect();
        self.get(format!("/v1/runs?{}", query.join("&"))).await
    }

    /// A run with its steps.
    pub async fn run(&self, run: RunId) -> Result<RunView, ClientError> {
        self.get(format!("/v1/runs/{run}")).await
    }

    /// Fetches one step of a run. The name can also select one data row of a `for_each` step.
    pub async fn step(&self, run: RunId, step: &StepName) -> Result<StepView, ClientError> {
        self.get(format!("/v1/runs/{run}/steps/{}", path_segment(step.as_str())?)).await
    }

    /// The first error and the last lines of a step's log.
    pub async fn excerpt(&self, run: RunId, step: &StepName) -> Result<LogExcerpt, ClientError> {
        self.get(format!("/v1/runs/{run}/steps/{}/log/excerpt", path_segment(step.as_str())?)).await
    }

    /// Cancels a run. Does nothing if the run has already finished.
    pub async fn cancel(&self, run: RunId) -> Result<(), ClientError> {
        self.send(Request::post(format!("/v1/runs/{run}/cancel"))).await.map(drop)
    }

    /// Cancels the steps that match a name or a pattern, and returns them as they are now.
    pub async fn cancel_steps(&self, run: RunId, steps: &str) -> Result<Vec<StepView>, ClientError> {
        let path = format!("/v1/runs/{run}/steps/{}/cancel", path_segment(steps)?);
        let StepList { steps } = self.fetch(Request::post(path)).await?;
        Ok(steps)
    }

    /// Approves the steps that match a name or a pattern, and returns those that were waiting for approval.
    pub async fn approve_steps(&self, run: RunId, steps: &str) -> Result<Vec<StepView>, ClientError> {
        let path = format!("/v1/runs/{run}/steps/{}/approve", path_segment(steps)?);
        let StepList { steps } = self.fetch(Request::post(path)).await?;
        Ok(steps)
    }

    /// Submits the pipeline of a settled run again.
    pub async fn repeat(&self, old: RunId, new: RunId, no_cache: bool) -> Result<(), ClientError> {
        let request = RepeatRequest { run: Some(new), no_cache };
        self.send(Request::post(format!("/v1/runs/{old}/repeat")).json(&request)).await.map(drop)
    }

    /// The tests that a run's steps have reported.
    pub async fn tests(&self, run: RunId) -> Result<RunTests, ClientError> {
        self.get(format!("/v1/runs/{run}/tests")).await
    }

    /// Explains the state of a step.
    pub async fn why(&self, run: RunId, step: &StepName) -> Result<Why, ClientError> {
        self.get(format!("/v1/runs/{run}/steps/{}/why", path_segment(step.as_str())?)).await
    }

    /// Retries the steps of a finished run that did not pass. `steps` selects the steps by a name or a pattern. If
    /// `only` is not empty, a step is retried only if its outcome is listed there.
    pub async fn retry(
        &self,
        run: RunId,
        steps: Option<&str>,
        only: Vec<NotPassed>,
    ) -> Result<RunSummary, ClientError> {
        let below = steps.map(path_segment).transpose()?.map_or_default(|steps| format!("/steps/{steps}"));
        self.fetch(Request::post(format!("/v1/runs/{run}{below}/retry")).json(&RetryRequest { only })).await
    }

    /// Streams the tar archive of a step's output files.
    pub async fn outputs(
        &self,
        run: RunId,
        step: &StepName,
    ) -> Result<impl Stream<Item = Result<Bytes, ClientError>> + use<>, ClientError> {
        let path = format!("/v1/runs/{run}/steps/{}/outputs", path_segment(step.as_str())?);
        Ok(self.send(Request::get(path)).await?.body.map_err(|reason| ClientError::BadResponse { reason }))
    }

    /// Lists the names of the secrets that belong to this client's tenant.
    pub async fn secrets(&self) -> Result<Vec<SecretInfo>, ClientError> {
        let listed = self.get("/v1/secrets".to_owned()).await;
        listed.map(|SecretList { secrets }| secrets).map_err(|error| error.or_too_old("secrets"))
    }

    /// Stores or replaces a secret. `name` must be a valid secret name. `limits` are the query parameters that restrict
    /// the secret to branches, tags or a repository.
    pub async fn set_secret(
        &self,
        name: &str,
        value: SecretValue,
        limits: &[(&str, &String)],
    ) -> Result<(), ClientError> {
        let query: Vec<_> = limits.iter().map(|(key, value)| format!("{key}={}", percent_encoded(value))).collect();
        let (path, what) = match query.join("&") {
            query if query.is_empty() => (format!("/v1/secrets/{name}"), "secrets"),
            query => (format!("/v2/secrets/{name}?{query}"), "secrets for branches and tags"),
        };
        let request = Request::new(Method::PUT, path).payload(Payload::Secret(value));
        self.send(request).await.map(drop).map_err(|error| error.or_too_old(what))
    }

    /// Removes a secret. `name` must be a valid secret name.
    pub async fn remove_secret(&self, name: &str) -> Result<(), ClientError> {
        self.send(Request::new(Method::DELETE, format!("/v1/secrets/{name}"))).await.map(drop)
    }

    /// Every worker that the coordinator knows.
    pub async fn workers(&self) -> Result<Vec<WorkerView>, ClientError> {
        Ok(self.worker_list().await?.workers)
    }

    /// The names of the workers' hosts. If they cannot be read, workers keep their ids.
    pub async fn hosts(&self) -> Hosts {
        Hosts::of(&self.workers().await.unwrap_or_default())
    }

    /// Like [`workers`](Self::workers), but includes the fields that describe the whole fleet.
    pub async fn worker_list(&self) -> Result<WorkerList, ClientError> {
        self.get("/v1/workers".to_owned()).await
    }

    /// Starts or stops draining a worker. Returns the worker's state a moment later.
    pub async fn drain(&self, worker: &WorkerId, draining: bool) -> Result<WorkerView, ClientError> {
        let verb = if draining { "drain" } else { "undrain" };
        self.fetch(Request::post(format!("/v1/workers/{worker}/{verb}"))).await
    }

    /// Creates an API token.
    pub async fn add_token(&self, token: &TokenRequest) -> Result<NewToken, ClientError> {
        self.fetch(Request::post("/v1/tokens").json(token)).await.map_err(|error| error.or_too_old("stored tokens"))
    }

    /// Lists the stored API tokens.
    pub async fn tokens(&self) -> Result<Vec<TokenInfo>, ClientError> {
        let listed = self.get("/v1/tokens".to_owned()).await;
        listed.map(|TokenList { tokens }| tokens).map_err(|error| error.or_too_old("stored tokens"))
    }

    /// Replaces the fleet's policy, and returns the new policy.
    pub async fn set_policy(&self, policy: &Policy) -> Result<Policy, ClientError> {
        let request = Request::new(Method::PUT, "/v1/policy").json(policy);
        self.fetch(request).await.map_err(|error| error.or_too_old("policies"))
    }

    /// Returns the fleet's policy.
    pub async fn policy(&self) -> Result<Policy, ClientError> {
        self.get("/v1/policy".to_owned()).await.map_err(|error| error.or_too_old("policies"))
    }

    /// Returns at most `limit` audit log entries after a cursor.
    pub async fn audit(&self, after: &str, limit: usize) -> Result<AuditList, ClientError> {
        let path =
            format!("/v1/audit?limit={}&cursor={}", u32::try_from(limit).unwrap_or(u32::MAX), percent_encoded(after));
        self.get(path).await.map_err(|error| error.or_too_old("the audit log"))
    }

    /// Revokes a token. The id must consist of hex digits.
    pub async fn revoke_token(&self, id: &str) -> Result<(), ClientError> {
        self.send(Request::new(Method::DELETE, format!("/v1/tokens/{id}"))).await.map(drop)
    }

    /// Replaces the keys that sign the ID tokens of steps, and returns the new public key.
    pub async fn rotate_signing_keys(&self) -> Result<JsonWebKeySet, ClientError> {
        self.fetch(Request::post("/v1/signing-keys/rotate")).await.map_err(|error| error.or_too_old("ID tokens"))
    }

    /// The snapshots on the fleet's hosts.
    pub async fn snapshots(&self) -> Result<Vec<ListedSnapshot>, ClientError> {
        let SnapshotList { snapshots } = self.get("/v1/snapshots".to_owned()).await?;
        Ok(snapshots)
    }

    /// Runs a cleanup. With `dry_run`, only reports what the cleanup would delete.
    pub async fn gc(&self, dry_run: bool) -> Result<Garbage, ClientError> {
        self.fetch(Request::post(format!("/v1/gc?dry_run={dry_run}"))).await
    }

    /// Pins a run so that cleanups keep it, or unpins it.
    pub async fn pin(&self, run: RunId, pinned: bool) -> Result<(), ClientError> {
        let verb = if pinned { "pin" } else { "unpin" };
        self.send(Request::post(format!("/v1/runs/{run}/{verb}"))).await.map(drop)
    }

    /// Fails with [`ClientError::NotReady`] if the coordinator cannot take runs.
    pub async fn ready(&self) -> Result<(), ClientError> {
        let response = self.transport.send(Request::get("/readyz")).await?;
        if response.status != StatusCode::SERVICE_UNAVAILABLE {
            return expect_success(response).await.map(drop);
        }
        let body = response.bytes().await.map_err(|reason| ClientError::BadResponse { reason })?;
        let has: BTreeMap<String, bool> = serde_json::from_slice(&body).unwrap_or_default();
        let needs = [("leader", "leader"), ("broker", "connection to its broker"), ("store", "store")];
        let missing = needs.iter().filter(|(name, _)| has.get(*name) == Some(&false)).map(|(_, need)| *need);
        Err(ClientError::NotReady { missing: missing.collect::<Vec<_>>().join(", no ") })
    }

    /// Whether the coordinator already stores this blob.
    pub async fn has_blob(&self, hash: &BlobHash) -> Result<bool, ClientError> {
        match self.send(Request::new(Method::HEAD, format!("/v1/blobs/{hash}"))).await {
            Ok(_) => Ok(true),
            Err(ClientError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The capabilities that all workers share. Empty if the coordinator is too old to report them.
    pub async fn capabilities(&self) -> Result<Capabilities, ClientError> {
        match self.get("/v1/capabilities".to_owned()).await {
            Ok(FleetCapabilities { capabilities }) => Ok(capabilities),
            Err(ClientError::Refused { status, .. }) if status.is_client_error() => Ok(Capabilities::NONE),
            Err(error) => Err(error),
        }
    }

    /// Uploads `file` as a blob, starting at the file's current position. `bytes` is the size of the upload.
    pub async fn put_blob(&self, hash: &BlobHash, file: File, bytes: u64) -> Result<(), ClientError> {
        let request = Request::new(Method::PUT, format!("/v1/blobs/{hash}")).payload(Payload::File(file, bytes));
        self.send(request).await.map(drop)
    }

    /// Opens the stream of a run's changes. The first event holds the whole run.
    pub fn events(&self, run: RunId) -> EventStream {
        EventStream::new(self.transport.clone(), format!("/v1/runs/{run}/events"))
    }

    /// The output of a run's steps.
    pub fn logs(&self, run: RunId, query: &LogQuery) -> LogStream {
        let mut parameters = vec![format!("follow={0}&partial={0}", query.follow)];
        parameters.extend(query.step.as_deref().map(|step| format!("step={}", percent_encoded(step))));
        parameters.extend(query.attempt.map(|attempt| format!("attempt={attempt}")));
        parameters.extend(query.tail.map(|tail| format!("tail={tail}")));
        LogStream::new(self.transport.clone(), format!("/v1/runs/{run}/logs?{}", parameters.join("&")))
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Response, ClientError> {
        expect_success(self.transport.send(request).await?).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: String) -> Result<T, ClientError> {
        self.fetch(Request::get(path)).await
    }

    /// Sends a request, and parses the JSON of its successful response.
    pub(crate) async fn fetch<T: DeserializeOwned>(&self, request: Request) -> Result<T, ClientError> {
        let body = self.send(request).await?.bytes().await.map_err(|reason| ClientError::BadResponse { reason })?;
        serde_json::from_slice(&body).map_err(|error| ClientError::BadResponse { reason: error.to_string() })
    }
}

/// Encodes a user's text as one segment of a URL path. `.` and `..` need special care, because URL parsers resolve them
/// even when they are encoded. A request to cancel the step `..` would then cancel the whole run.
pub(crate) fn path_segment(text: &str) -> Result<String, ClientError> {
    match text {
        "" => Err(ClientError::StepName { name: text.to_owned() }),
        // Append a space, so that URL parsers do not treat the name as a relative path. The coordinator still finds the
        // step.
        "." | ".." => Ok(format!("{text}%20")),
        _ => Ok(percent_encoded(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_name_cannot_change_the_path() {
        assert!(path_segment("").unwrap_err().is_users_fault());
        // Encoded dots are plain text: their percent sign is encoded too.
        for (name, segment) in [
            (".", ".%20"),
            ("..", "..%20"),
            ("%2E%2E", "%252E%252E"),
            ("../x", "..%2Fx"),
            ("...", "..."),
            ("a.b", "a.b"),
        ] {
            assert_eq!(path_segment(name).unwrap(), segment);
        }
    }

    #[test]
    fn step_names_survive_a_query() {
        assert_eq!(percent_encoded("test[cc=gcc,o=2]"), "test%5Bcc%3Dgcc%2Co%3D2%5D");
        assert_eq!(percent_encoded("a-b_c.d"), "a-b_c.d");
    }
}
