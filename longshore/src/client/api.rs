//! The coordinator's API: a method for each request.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use longshore_core::journal::NotPassed;
use longshore_core::view::{RunSummary, RunView, StepView, WorkerView};
use longshore_core::why::Why;
use longshore_pipeline::Pipeline;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::policy::Policy;
use longshore_protocol::secret::SecretValue;
use longshore_protocol::{Attempt, BlobHash, RunId, StepName, WorkerId};
use longshore_wire::audit::AuditList;
use longshore_wire::logs::LogExcerpt;
use longshore_wire::reports::RunTests;
use longshore_wire::retention::Garbage;
use longshore_wire::retention::{ListedSnapshot, SnapshotList};
use longshore_wire::runs::{RepeatRequest, RetryRequest, RunList, StepList, SubmitRequest};
use longshore_wire::secrets::{SecretInfo, SecretList};
use longshore_wire::tokens::TokenInfo;
use longshore_wire::tokens::{NewToken, TokenList, TokenRequest};
use longshore_wire::workers::{FleetCapabilities, WorkerList};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::fs::File;
use tokio::time::Instant;

use super::error::{ClientError, expect_success};
use super::events::EventStream;
use super::logs::LogStream;
use super::transport::{Payload, Request, Response, Transport};

/// A coordinator that restarts is back within this time. Submitting again is harmless: the same id is the same run.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait before the first retry of a submit. It doubles each time.
const SUBMIT_BACKOFF_FIRST: Duration = Duration::from_millis(200);
const SUBMIT_BACKOFF_MAX: Duration = Duration::from_secs(3);

/// Sends requests to a coordinator, or to the store of a past run.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    transport: Transport,
}

/// Which lines of a run's logs.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogQuery {
    pub(crate) step: Option<String>,
    pub(crate) attempt: Option<Attempt>,
    pub(crate) tail: Option<u64>,
    pub(crate) follow: bool,
}

impl Client {
    pub(crate) fn new(transport: Transport) -> Self {
        Self { transport }
    }

    /// The address of a path, for other programs.
    pub(crate) fn url_of(&self, path: &str) -> String {
        match &self.transport {
            Transport::Http { base, .. } => format!("{}{path}", base.as_str().trim_end_matches('/')),
            Transport::Local(_) => path.to_owned(),
        }
    }

    /// Submits a resolved pipeline whose blobs are uploaded. Retries under the same id until the coordinator answers.
    pub(crate) async fn submit(&self, run: RunId, pipeline: &Pipeline) -> Result<(), ClientError> {
        let request = SubmitRequest { run: Some(run), pipeline: pipeline.clone() };
        let body = serde_json::to_vec(&request).expect("a pipeline has string keys and no failing serializers");
        let path = request.path();
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        let mut wait = SUBMIT_BACKOFF_FIRST;
        loop {
            let request = Request::new(Method::POST, path).payload(Payload::Json(body.clone()));
            match self.send(request).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_transient() && Instant::now() + wait < deadline => {
                    tracing::warn!(%error, "the submit failed; retrying under the same id");
                    tokio::time::sleep(wait).await;
                    wait = (wait * 2).min(SUBMIT_BACKOFF_MAX);
                }
                Err(error) if path != "/v1/runs" => return Err(error.or_too_old("keys that this pipeline uses")),
                Err(error) => return Err(error),
            }
        }
    }

    /// The newest runs first.
    pub(crate) async fn runs(&self, limit: u32) -> Result<Vec<RunSummary>, ClientError> {
        let RunList { runs, .. } = self.get(format!("/v1/runs?limit={limit}")).await?;
        Ok(runs)
    }

    /// A run with its steps.
    pub(crate) async fn run(&self, run: RunId) -> Result<RunView, ClientError> {
        self.get(format!("/v1/runs/{run}")).await
    }

    /// One step of a run, or one of its rows.
    pub(crate) async fn step(&self, run: RunId, step: &StepName) -> Result<StepView, ClientError> {
        self.get(format!("/v1/runs/{run}/steps/{}", path_segment(step.as_str())?)).await
    }

    /// The first error and the last lines of a step's log.
    pub(crate) async fn excerpt(&self, run: RunId, step: &StepName) -> Result<LogExcerpt, ClientError> {
        self.get(format!("/v1/runs/{run}/steps/{}/log/excerpt", path_segment(step.as_str())?)).await
    }

    /// Cancels a run. Does nothing to a settled one.
    pub(crate) async fn cancel(&self, run: RunId) -> Result<(), ClientError> {
        self.send(Request::new(Method::POST, format!("/v1/runs/{run}/cancel"))).await.map(drop)
    }

    /// Cancels the steps that match a name or a pattern, and returns them as they are now.
    pub(crate) async fn cancel_steps(&self, run: RunId, steps: &str) -> Result<Vec<StepView>, ClientError> {
        let path = format!("/v1/runs/{run}/steps/{}/cancel", path_segment(steps)?);
        let StepList { steps } = read(self.send(Request::new(Method::POST, path)).await?).await?;
        Ok(steps)
    }

    /// Approves such steps, and returns those that have waited for it.
    pub(crate) async fn approve_steps(&self, run: RunId, steps: &str) -> Result<Vec<StepView>, ClientError> {
        let path = format!("/v1/runs/{run}/steps/{}/approve", path_segment(steps)?);
        let StepList { steps } = read(self.send(Request::new(Method::POST, path)).await?).await?;
        Ok(steps)
    }

    /// Submits the pipeline of a settled run again.
    pub(crate) async fn repeat(&self, old: RunId, new: RunId, no_cache: bool) -> Result<(), ClientError> {
        let body = serde_json::to_vec(&RepeatRequest { run: Some(new), no_cache }).expect("an id is JSON");
        let request = Request::new(Method::POST, format!("/v1/runs/{old}/repeat")).payload(Payload::Json(body));
        self.send(request).await.map(drop)
    }

    /// The tests that a run's steps have reported.
    pub(crate) async fn tests(&self, run: RunId) -> Result<RunTests, ClientError> {
        self.get(format!("/v1/runs/{run}/tests")).await
    }

    /// Explains the state of a step.
    pub(crate) async fn why(&self, run: RunId, step: &StepName) -> Result<Why, ClientError> {
        self.get(format!("/v1/runs/{run}/steps/{}/why", path_segment(step.as_str())?)).await
    }

    /// Retries all or some steps of a settled run that did not pass; with `only`, those that ended in one of these ways.
    pub(crate) async fn retry(
        &self,
        run: RunId,
        steps: Option<&str>,
        only: Vec<NotPassed>,
    ) -> Result<RunSummary, ClientError> {
        let body = serde_json::to_vec(&RetryRequest { only }).expect("words have no failing serializers");
        let below = steps.map(path_segment).transpose()?.map(|steps| format!("/steps/{steps}")).unwrap_or_default();
        let request = Request::new(Method::POST, format!("/v1/runs/{run}{below}/retry")).payload(Payload::Json(body));
        read(self.send(request).await?).await
    }

    /// The tar of a step's outputs, piece by piece.
    pub(crate) async fn outputs(
        &self,
        run: RunId,
        step: &StepName,
    ) -> Result<impl Stream<Item = Result<Bytes, ClientError>> + use<>, ClientError> {
        let path = format!("/v1/runs/{run}/steps/{}/outputs", path_segment(step.as_str())?);
        Ok(self.send(Request::get(path)).await?.body.map_err(|reason| ClientError::BadResponse { reason }))
    }

    /// The names of the secrets of the token's tenant.
    pub(crate) async fn secrets(&self) -> Result<Vec<SecretInfo>, ClientError> {
        let listed = self.get("/v1/secrets".to_owned()).await;
        listed.map(|SecretList { secrets }| secrets).map_err(|error| error.or_too_old("secrets"))
    }

    /// Stores a secret, or replaces it. The name must be a valid one. `limits` are parameters of the query.
    pub(crate) async fn set_secret(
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

    /// Removes a secret. The name must be a valid one.
    pub(crate) async fn remove_secret(&self, name: &str) -> Result<(), ClientError> {
        self.send(Request::new(Method::DELETE, format!("/v1/secrets/{name}"))).await.map(drop)
    }

    /// Every worker that the coordinator knows.
    pub(crate) async fn workers(&self) -> Result<Vec<WorkerView>, ClientError> {
        Ok(self.worker_list().await?.workers)
    }

    /// The same, with what it says about all of them.
    pub(crate) async fn worker_list(&self) -> Result<WorkerList, ClientError> {
        self.get("/v1/workers".to_owned()).await
    }

    /// Drains a worker, or no longer. Returns it as it is a moment later.
    pub(crate) async fn drain(&self, worker: &WorkerId, draining: bool) -> Result<WorkerView, ClientError> {
        let verb = if draining { "drain" } else { "undrain" };
        read(self.send(Request::new(Method::POST, format!("/v1/workers/{worker}/{verb}"))).await?).await
    }

    pub(crate) async fn add_token(&self, token: &TokenRequest) -> Result<NewToken, ClientError> {
        let body = serde_json::to_vec(token).expect("words have no failing serializers");
        let added = self.send(Request::new(Method::POST, "/v1/tokens").payload(Payload::Json(body))).await;
        read(added.map_err(|error| error.or_too_old("stored tokens"))?).await
    }

    pub(crate) async fn tokens(&self) -> Result<Vec<TokenInfo>, ClientError> {
        let listed = self.get("/v1/tokens".to_owned()).await;
        listed.map(|TokenList { tokens }| tokens).map_err(|error| error.or_too_old("stored tokens"))
    }

    pub(crate) async fn set_policy(&self, policy: &Policy) -> Result<Policy, ClientError> {
        let body = serde_json::to_vec(policy).expect("rules have no failing serializers");
        let set = self.send(Request::new(Method::PUT, "/v1/policy").payload(Payload::Json(body))).await;
        read(set.map_err(|error| error.or_too_old("policies"))?).await
    }

    pub(crate) async fn policy(&self) -> Result<Policy, ClientError> {
        self.get("/v1/policy".to_owned()).await.map_err(|error| error.or_too_old("policies"))
    }

    /// A page of at most so many entries after a cursor.
    pub(crate) async fn audit(&self, after: &str, limit: usize) -> Result<AuditList, ClientError> {
        let path =
            format!("/v1/audit?limit={}&cursor={}", u32::try_from(limit).unwrap_or(u32::MAX), percent_encoded(after));
        self.get(path).await.map_err(|error| error.or_too_old("the audit log"))
    }

    /// The id must be hex digits.
    pub(crate) async fn revoke_token(&self, id: &str) -> Result<(), ClientError> {
        self.send(Request::new(Method::DELETE, format!("/v1/tokens/{id}"))).await.map(drop)
    }

    /// The snapshots on the fleet's hosts.
    pub(crate) async fn snapshots(&self) -> Result<Vec<ListedSnapshot>, ClientError> {
        let SnapshotList { snapshots } = self.get("/v1/snapshots".to_owned()).await?;
        Ok(snapshots)
    }

    /// Cleans up, or only asks what that would delete.
    pub(crate) async fn gc(&self, dry_run: bool) -> Result<Garbage, ClientError> {
        read(self.send(Request::new(Method::POST, format!("/v1/gc?dry_run={dry_run}"))).await?).await
    }

    pub(crate) async fn pin(&self, run: RunId, pinned: bool) -> Result<(), ClientError> {
        let verb = if pinned { "pin" } else { "unpin" };
        self.send(Request::new(Method::POST, format!("/v1/runs/{run}/{verb}"))).await.map(drop)
    }

    /// Fails with [`ClientError::NotReady`] if the coordinator cannot take runs.
    pub(crate) async fn ready(&self) -> Result<(), ClientError> {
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

    pub(crate) async fn has_blob(&self, hash: &BlobHash) -> Result<bool, ClientError> {
        match self.send(Request::new(Method::HEAD, format!("/v1/blobs/{hash}"))).await {
            Ok(_) => Ok(true),
            Err(ClientError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// What all workers can do. Nothing, if the coordinator is too old to say.
    pub(crate) async fn capabilities(&self) -> Result<Capabilities, ClientError> {
        match self.get("/v1/capabilities".to_owned()).await {
            Ok(FleetCapabilities { capabilities }) => Ok(capabilities),
            Err(ClientError::Refused { status, .. }) if status.is_client_error() => Ok(Capabilities::NONE),
            Err(error) => Err(error),
        }
    }

    /// Uploads a file of this many bytes from its current position.
    pub(crate) async fn put_blob(&self, hash: &BlobHash, file: File, bytes: u64) -> Result<(), ClientError> {
        let request = Request::new(Method::PUT, format!("/v1/blobs/{hash}")).payload(Payload::File(file, bytes));
        self.send(request).await.map(drop)
    }

    /// A run's changes, beginning with the whole run.
    pub(crate) fn events(&self, run: RunId) -> EventStream {
        EventStream::new(self.transport.clone(), format!("/v1/runs/{run}/events"))
    }

    /// The output of a run's steps.
    pub(crate) fn logs(&self, run: RunId, query: &LogQuery) -> LogStream {
        let mut parameters = vec![format!("follow={0}&partial={0}", query.follow)];
        parameters.extend(query.step.as_deref().map(|step| format!("step={}", percent_encoded(step))));
        parameters.extend(query.attempt.map(|attempt| format!("attempt={attempt}")));
        parameters.extend(query.tail.map(|tail| format!("tail={tail}")));
        LogStream::new(self.transport.clone(), format!("/v1/runs/{run}/logs?{}", parameters.join("&")))
    }

    pub(super) async fn send(&self, request: Request) -> Result<Response, ClientError> {
        expect_success(self.transport.send(request).await?).await
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: String) -> Result<T, ClientError> {
        read(self.send(Request::get(path)).await?).await
    }
}

pub(super) async fn read<T: DeserializeOwned>(response: Response) -> Result<T, ClientError> {
    let body = response.bytes().await.map_err(|reason| ClientError::BadResponse { reason })?;
    serde_json::from_slice(&body).map_err(|error| ClientError::BadResponse { reason: error.to_string() })
}

/// Encodes what a user typed as one segment of a path. `.` and `..` alone are resolved even when encoded:
/// cancelling the step `..` would cancel the run.
pub(super) fn path_segment(text: &str) -> Result<String, ClientError> {
    match text {
        "" => Err(ClientError::StepName { name: text.to_owned() }),
        // A step is found with a space after its name too.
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
