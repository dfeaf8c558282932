//! Errors of the API: their status, code, message and hint.

use axum::Json;
use axum::extract::rejection::{BytesRejection, FormRejection, JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use longshore_pipeline::StepBreach;
use longshore_protocol::{BlobHash, PoolName, RunId};

use super::types::{ErrorBody, ErrorDetail, Problem};
use crate::accounts::{GUESSES_MS, Scope};
use crate::blobs::BlobError;
use crate::logs::chunks::ChunkError;
use crate::results::ResultsError;
use crate::sources::NotPacked;
use crate::store::StoreError;

/// How many missing blobs a message names: enough to see what is wrong.
const MISSING_NAMED: usize = 20;

/// Nobody knows when a run ends. Asking this often costs little, and leaves the fleet idle for no longer.
const RETRY_AFTER_SECS: u16 = 5;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// `bad_request` (400): the request cannot be read.
    #[error("{0}")]
    BadRequest(String),
    /// `unauthorized` (401).
    #[error("the request has no valid bearer token")]
    Unauthorized,
    /// `unauthorized` (401).
    #[error("the token has expired")]
    Expired,
    /// `too_many_guesses` (429).
    #[error("too many wrong tokens have come from this address")]
    TooManyGuesses,
    /// `needs_tls` (400).
    #[error("this coordinator speaks TLS")]
    NeedsTls,
    /// `no_pass` (403).
    #[error("this coordinator has --strict-workers, and the request has no valid pass of a worker")]
    NoPass,
    /// `policy_breach` (403), with the text of the message.
    #[error("{0}")]
    Breaches(String, Vec<StepBreach>),
    /// `invalid_policy` (422): the errors of a file, each with its lines.
    #[error("{0}")]
    InvalidPolicy(String),
    /// `foreign_host` (403): no token is set, and the `Host` header names another machine.
    #[error("without a token, this coordinator only answers requests to an IP address or to `localhost`")]
    ForeignHost,
    /// `foreign_origin` (403): a page of another origin has sent the request.
    #[error("the request comes from another web page than this coordinator's own")]
    ForeignOrigin,
    /// `forbidden` (403).
    #[error("the token lacks the scope `{0}`")]
    Forbidden(Scope),
    /// `method_not_allowed` (405).
    #[error("this path has no such method")]
    MethodNotAllowed,
    /// `key_reused` (409).
    #[error("the idempotency key was used for run {0}, with another pipeline")]
    KeyReused(RunId),
    /// `no_tokens` (409).
    #[error("this coordinator asks for no token, so another one would restrict nobody")]
    NoTokens,
    /// `cannot_drain` (409).
    #[error("the worker is lost, or of a version that cannot be drained from here")]
    CannotDrain,
    /// `no_worker` (409).
    #[error("no worker of the pool `{0}` can serve a debug session")]
    NoWorker(PoolName),
    /// `busy` (429): nothing was changed, so send the request again.
    #[error("{0}")]
    Busy(&'static str),
    /// `over_limit` (429).
    #[error("{0}")]
    OverLimit(String),
    /// `not_found` (404).
    #[error("there is no such {0}")]
    NotFound(&'static str),
    /// `run_exists` (409): the id belongs to another run.
    #[error("run {0} exists already, with another pipeline")]
    RunExists(RunId),
    /// `other_process` (409): `longshore up` shows the run, but does not write it.
    #[error("run {0} is one of `longshore run`")]
    OtherProcess(RunId),
    /// `run_open` (409): the run is not settled.
    #[error("the run has not ended yet")]
    RunOpen,
    /// `nothing_to_retry` (409).
    #[error("there is nothing to retry: {0}")]
    NothingToRetry(&'static str),
    /// `nothing_to_approve` (409).
    #[error("the step does not wait for an approval now")]
    NothingToApprove,
    /// `no_pool_for_forks` (409).
    #[error("no pool allows pull requests from forks, so this commit cannot run yet")]
    NoPoolForForks,
    /// `superseded` (409).
    #[error("`{step}` was already approved for the newer commit {commit}, which this run would replace")]
    Superseded {
        /// The step that was to be approved.
        step: longshore_protocol::StepName,
        /// The commit of the later run.
        commit: String,
    },
    /// `no_secrets_key` (409).
    #[error("this coordinator keeps no secrets")]
    NoSecretsKey,
    /// `blobs_missing` (409): upload them and submit again.
    #[error("{} blobs of the pipeline are missing: {}", .0.len(), named(.0))]
    BlobsMissing(Vec<BlobHash>),
    /// `too_large` (413).
    #[error("{0}")]
    TooLarge(String),
    /// `disk_full` (507).
    #[error("{0}")]
    DiskFull(String),
    /// `invalid_pipeline` (422).
    #[error("the pipeline is invalid: {0}")]
    InvalidPipeline(String),
    /// `invalid_pipeline` (422): the errors of a file, each with its lines.
    #[error("{0}")]
    InvalidFile(String),
    /// `invalid_archive` (422).
    #[error("{0}")]
    InvalidArchive(String),
    /// `unusable_repository` (422): git or the forge does not do what a repository needs.
    #[error("{0}")]
    UnusableRepository(String),
    /// `wrong_signature` (401).
    #[error("the delivery is not signed with this webhook's secret")]
    WrongSignature,
    /// `hash_mismatch` (422).
    #[error("{0}")]
    HashMismatch(String),
    /// `read_only` (405): the API of a past run's file.
    #[error("this is the file of a past run, which can only be read")]
    ReadOnly,
    /// `not_leading` (503): another coordinator leads, or this one has just stopped leading.
    #[error("this coordinator is not the leader at the moment")]
    NotLeading,
    /// `not_needed` (503): also while the leader has not heard of the attempt or the fetch that needs it.
    #[error("no attempt of this worker is known to need this blob")]
    NotNeeded,
    /// `internal` (500). The coordinator logs it.
    #[error("{0}")]
    Internal(String),
}

fn named(hashes: &[BlobHash]) -> String {
    let names: Vec<&str> = hashes.iter().take(MISSING_NAMED).map(BlobHash::as_str).collect();
    let more = if hashes.len() > MISSING_NAMED { ", …" } else { "" };
    names.join(", ") + more
}

impl ApiError {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::BadRequest(_) | Self::NeedsTls => StatusCode::BAD_REQUEST,
            Self::Unauthorized | Self::Expired | Self::WrongSignature => StatusCode::UNAUTHORIZED,
            Self::ForeignHost | Self::ForeignOrigin | Self::Forbidden(_) | Self::NoPass | Self::Breaches(..) => {
                StatusCode::FORBIDDEN
            }
            Self::OverLimit(_) | Self::Busy(_) | Self::TooManyGuesses => StatusCode::TOO_MANY_REQUESTS,
            Self::NotFound(_) => StatusCode::NOT_FOUND,
            Self::ReadOnly | Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::RunExists(_)
            | Self::BlobsMissing(_)
            | Self::RunOpen
            | Self::OtherProcess(_)
            | Self::KeyReused(_)
            | Self::NoTokens
            | Self::CannotDrain
            | Self::NoWorker(_)
            | Self::NothingToRetry(_)
            | Self::NothingToApprove
            | Self::NoPoolForForks
            | Self::Superseded { .. }
            | Self::NoSecretsKey => StatusCode::CONFLICT,
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::DiskFull(_) => StatusCode::INSUFFICIENT_STORAGE,
            Self::InvalidPipeline(_)
            | Self::InvalidFile(_)
            | Self::InvalidArchive(_)
            | Self::HashMismatch(_)
            | Self::UnusableRepository(_)
            | Self::InvalidPolicy(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::NotLeading | Self::NotNeeded => StatusCode::SERVICE_UNAVAILABLE,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// For programs. Codes do not change.
    pub fn code(&self) -> &'static str {
        match self {
            Self::BadRequest(_) => "bad_request",
            Self::Unauthorized | Self::Expired => "unauthorized",
            Self::TooManyGuesses => "too_many_guesses",
            Self::NeedsTls => "needs_tls",
            Self::NoPass => "no_pass",
            Self::Breaches(..) => "policy_breach",
            Self::InvalidPolicy(_) => "invalid_policy",
            Self::ForeignHost => "foreign_host",
            Self::ForeignOrigin => "foreign_origin",
            Self::Forbidden(_) => "forbidden",
            Self::MethodNotAllowed => "method_not_allowed",
            Self::KeyReused(_) => "key_reused",
            Self::NoTokens => "no_tokens",
            Self::CannotDrain => "cannot_drain",
            Self::NoWorker(_) => "no_worker",
            Self::Busy(_) => "busy",
            Self::OverLimit(_) => "over_limit",
            Self::NotFound(_) => "not_found",
            Self::RunExists(_) => "run_exists",
            Self::RunOpen => "run_open",
            Self::OtherProcess(_) => "other_process",
            Self::NothingToRetry(_) => "nothing_to_retry",
            Self::NothingToApprove => "nothing_to_approve",
            Self::NoPoolForForks => "no_pool_for_forks",
            Self::Superseded { .. } => "superseded",
            Self::NoSecretsKey => "no_secrets_key",
            Self::BlobsMissing(_) => "blobs_missing",
            Self::TooLarge(_) => "too_large",
            Self::DiskFull(_) => "disk_full",
            Self::InvalidPipeline(_) | Self::InvalidFile(_) => "invalid_pipeline",
            Self::InvalidArchive(_) => "invalid_archive",
            Self::HashMismatch(_) => "hash_mismatch",
            Self::UnusableRepository(_) => "unusable_repository",
            Self::WrongSignature => "wrong_signature",
            Self::ReadOnly => "read_only",
            Self::NotLeading => "not_leading",
            Self::NotNeeded => "not_needed",
            Self::Internal(_) => "internal",
        }
    }

    pub(crate) fn hint(&self) -> Option<&'static str> {
        match self {
            Self::Unauthorized => Some("send the header `Authorization: Bearer TOKEN`"),
            Self::Expired => Some("an admin adds a new one with `longshore token add`"),
            Self::TooManyGuesses => Some("try again in a minute; tokens of `longshore token add` are never held back"),
            Self::NeedsTls => Some("use https:// in its address"),
            Self::NoPass => Some("workers of 0.3.0 and later get one with their token"),
            Self::ForeignHost => Some("use http://127.0.0.1:PORT, or start the coordinator with a token"),
            Self::RunExists(_) => Some("choose a new id, or repeat the submit with the same pipeline"),
            Self::ForeignOrigin => Some("use the coordinator's own page; a proxy before it must pass on `Host`"),
            Self::Forbidden(_) => Some("an admin adds one that has it with `longshore token add`"),
            Self::KeyReused(_) => Some("choose a new key, or repeat the submit with the same pipeline"),
            Self::NoTokens => Some("start it with --token or LONGSHORE_TOKEN: that token is the first admin's"),
            Self::CannotDrain => Some("send SIGTERM to its process"),
            Self::NoWorker(_) => Some("it needs one that is alive, not drained and newer than 0.1.0"),
            Self::OverLimit(_) => Some("wait until runs of the tenant have ended, or cancel some"),
            Self::OtherProcess(_) => {
                Some("Ctrl-C cancels it in its terminal; `longshore retry` and `debug` work on it")
            }
            Self::RunOpen => Some("wait until it ends or cancel it, then ask again"),
            Self::NothingToRetry(_) => {
                Some("`longshore show` says how each step ended; without --only, all that did not pass are retried")
            }
            Self::NothingToApprove => Some("it asks once all that it waits for has passed; `longshore why` says more"),
            Self::NoPoolForForks => {
                Some("give a pool `forks: true` with `longshore policy set`, then approve it again")
            }
            Self::Superseded { .. } => {
                Some("to go back to this commit, cancel the run, repeat it, and approve the repeat")
            }
            Self::NoSecretsKey => Some("start every coordinator with the same --secrets-key FILE"),
            Self::BlobsMissing(_) => Some("PUT each blob to /v1/blobs/HASH, then submit again with the same id"),
            Self::HashMismatch(_) => Some("the source changed during the upload: pack it again"),
            Self::ReadOnly => Some("send the request to a running coordinator"),
            Self::NotLeading => Some("try again in a moment; repeating a submit with the same id is safe"),
            _ => None,
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if let Self::Internal(message) = &self {
            tracing::error!(message, "a request failed");
        }
        let detail = ErrorDetail {
            code: self.code().to_owned(),
            message: self.to_string(),
            hint: self.hint().map(str::to_owned),
            breaches: if let Self::Breaches(_, breaches) = &self { breaches.clone() } else { Vec::new() },
        };
        let status = self.status();
        let problem = Problem {
            kind: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or_default().to_owned(),
            status: status.as_u16(),
            detail: detail.message.clone(),
            body: ErrorBody { error: detail },
        };
        let mut response = (status, [(CONTENT_TYPE, Problem::MEDIA_TYPE)], Json(problem)).into_response();
        match self {
            Self::TooManyGuesses => response.headers_mut().insert(RETRY_AFTER, (GUESSES_MS / 1000).into()),
            Self::Unauthorized | Self::Expired => {
                response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))
            }
            Self::OverLimit(_) => response.headers_mut().insert(RETRY_AFTER, RETRY_AFTER_SECS.into()),
            _ => None,
        };
        response
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<ResultsError> for ApiError {
    fn from(error: ResultsError) -> Self {
        match error {
            ResultsError::Store(_) | ResultsError::Blob(_) => Self::Internal(error.to_string()),
            ResultsError::UnknownField { .. } | ResultsError::NoKey { .. } | ResultsError::NoCommonRow(_) => {
                Self::BadRequest(error.to_string())
            }
        }
    }
}

impl From<NotPacked> for ApiError {
    fn from(error: NotPacked) -> Self {
        match error {
            NotPacked::Pipeline(reason) => Self::InvalidPipeline(reason),
            NotPacked::Disk(_) => Self::DiskFull(error.to_string()),
        }
    }
}

impl From<ChunkError> for ApiError {
    fn from(error: ChunkError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<BlobError> for ApiError {
    fn from(error: BlobError) -> Self {
        match error {
            BlobError::Mismatch { .. } => Self::HashMismatch(error.to_string()),
            BlobError::NoRoom => Self::DiskFull(error.to_string()),
            BlobError::Io(ref io) if io.kind() == std::io::ErrorKind::StorageFull => Self::DiskFull(error.to_string()),
            BlobError::TooLarge { .. } => Self::TooLarge(error.to_string()),
            BlobError::CutOff(_) => Self::BadRequest(error.to_string()),
            BlobError::Io(_) => Self::Internal(error.to_string()),
        }
    }
}

impl From<JsonRejection> for ApiError {
    fn from(rejection: JsonRejection) -> Self {
        if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
            return Self::TooLarge(rejection.body_text());
        }
        Self::BadRequest(rejection.body_text())
    }
}

impl From<BytesRejection> for ApiError {
    fn from(rejection: BytesRejection) -> Self {
        JsonRejection::from(rejection).into()
    }
}

impl From<PathRejection> for ApiError {
    fn from(rejection: PathRejection) -> Self {
        Self::BadRequest(rejection.body_text())
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> Self {
        Self::BadRequest(rejection.body_text())
    }
}

impl From<FormRejection> for ApiError {
    fn from(rejection: FormRejection) -> Self {
        Self::BadRequest(rejection.body_text())
    }
}
