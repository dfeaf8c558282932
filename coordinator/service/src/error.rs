//! Errors of the service layer, each with a stable code, a message and a hint.

use longshore_driver::retention::CleanupError;
use longshore_inputs::sources::NotPacked;
use longshore_pipeline::StepBreach;
use longshore_protocol::{BlobHash, PoolName, RunId};
use longshore_storage::blobs::BlobError;
use longshore_storage::logs::chunks::ChunkError;
use longshore_storage::store::StoreError;
use longshore_wire::tokens::Scope;

use crate::results::ResultsError;

/// The maximum number of missing blobs that an error message lists. This is enough to see what is wrong.
const MISSING_NAMED: usize = 20;

/// Why a request failed. A variant's name is its [code](Self::code), so renaming one changes the API.
#[derive(Debug, thiserror::Error, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum ServiceError {
    /// `bad_request`: the request cannot be read.
    #[error("{0}")]
    BadRequest(String),
    /// `unauthorized`: the token is missing or unknown.
    #[error("the request has no valid bearer token")]
    Unauthorized,
    /// `unauthorized`: the token has expired.
    #[error("the token has expired")]
    #[strum(serialize = "unauthorized")]
    Expired,
    /// `too_many_guesses`: the caller's address is rate-limited.
    #[error("too many wrong tokens have come from this address")]
    TooManyGuesses,
    /// `no_pass`: a worker did not present a valid pass, the credential that proves its identity.
    #[error("this coordinator has --strict-workers, and the request has no valid worker credential (pass)")]
    NoPass,
    /// `policy_breach`: the pipeline violates the policy. The fields are the message and the violations.
    #[error("{0}")]
    #[strum(serialize = "policy_breach")]
    Breaches(String, Vec<StepBreach>),
    /// `invalid_policy`: the policy file has errors. The message quotes their lines.
    #[error("{0}")]
    InvalidPolicy(String),
    /// `forbidden`: the caller lacks this scope.
    #[error("the token lacks the scope `{0}`")]
    Forbidden(Scope),
    /// `key_reused`: the idempotency key belongs to a different request.
    #[error("the idempotency key was used for run {0}, with another pipeline")]
    KeyReused(RunId),
    /// `no_tokens`: the operation needs a coordinator that requires authentication.
    #[error("this coordinator does not require a token, so adding one would restrict nobody")]
    NoTokens,
    /// `cannot_drain`: the worker is lost, or too old to be drained remotely.
    #[error("the worker is lost, or of a version that cannot be drained from here")]
    CannotDrain,
    /// `no_worker`: no worker in this pool can serve a debug session.
    #[error("no worker of the pool `{0}` can serve a debug session")]
    NoWorker(PoolName),
    /// `busy`: nothing was changed, so send the request again.
    #[error("{0}")]
    Busy(&'static str),
    /// `over_limit`: the tenant has used up its quota for now.
    #[error("{0}")]
    OverLimit(String),
    /// `not_found`: the named resource does not exist, or the caller may not see it.
    #[error("there is no such {0}")]
    NotFound(&'static str),
    /// `run_exists`: the id belongs to another run.
    #[error("run {0} exists already, with another pipeline")]
    RunExists(RunId),
    /// `other_process`: the run belongs to a `longshore run` process, so `longshore up` can show it but cannot change
    /// it.
    #[error("run {0} was started by `longshore run`")]
    OtherProcess(RunId),
    /// `run_open`: the run has not finished yet.
    #[error("the run has not ended yet")]
    RunOpen,
    /// `nothing_to_retry`: no step can be retried, for the given reason.
    #[error("there is nothing to retry: {0}")]
    NothingToRetry(&'static str),
    /// `nothing_to_approve`: no selected step is waiting for approval.
    #[error("the step does not wait for an approval now")]
    NothingToApprove,
    /// `no_pool_for_forks`: the policy has no pool for untrusted code from forks.
    #[error("no pool allows pull requests from forks, so this commit cannot run yet")]
    NoPoolForForks,
    /// `superseded`: the step was already approved for a newer commit.
    #[error("`{step}` was already approved for the newer commit {commit}, which this run would replace")]
    Superseded {
        /// The step that was to be approved.
        step: longshore_protocol::StepName,
        /// The commit of the later run.
        commit: String,
    },
    /// `no_secrets_key`: the coordinator was started without `--secrets-key`.
    #[error("this coordinator keeps no secrets")]
    NoSecretsKey,
    /// `blobs_missing`: the client must upload these blobs and submit again.
    #[error("{} blobs of the pipeline are missing: {}", .0.len(), named(.0))]
    BlobsMissing(Vec<BlobHash>),
    /// `too_large`: the request exceeds a size or count limit.
    #[error("{0}")]
    TooLarge(String),
    /// `disk_full`: the coordinator has no disk space left.
    #[error("{0}")]
    DiskFull(String),
    /// `invalid_pipeline`: a planned pipeline failed validation.
    #[error("the pipeline is invalid: {0}")]
    InvalidPipeline(String),
    /// `invalid_pipeline`: the pipeline file has errors. The message quotes their lines.
    #[error("{0}")]
    #[strum(serialize = "invalid_pipeline")]
    InvalidFile(String),
    /// `invalid_archive`: the uploaded project cannot be unpacked.
    #[error("{0}")]
    InvalidArchive(String),
    /// `unusable_repository`: an operation on the repository failed in Git or at the Git host.
    #[error("{0}")]
    UnusableRepository(String),
    /// `wrong_signature`: an incoming webhook delivery has an invalid signature.
    #[error("the delivery is not signed with this webhook's secret")]
    WrongSignature,
    /// `hash_mismatch`: an upload does not have the announced hash.
    #[error("{0}")]
    HashMismatch(String),
    /// `read_only`: the service only reads the database file of a past run.
    #[error("this is the file of a past run, which can only be read")]
    ReadOnly,
    /// `not_leading`: another coordinator leads, or this one has just stopped leading.
    #[error("this coordinator is not the leader at the moment")]
    NotLeading,
    /// `not_needed`: a worker requested a blob that none of its work requires. The error can be temporary, because the
    /// leader may not have heard about that work yet.
    #[error("no attempt of this worker is known to need this blob")]
    NotNeeded,
    /// `internal`: an unexpected failure, which the coordinator logs.
    #[error("{0}")]
    Internal(String),
}

fn named(hashes: &[BlobHash]) -> String {
    let names: Vec<&str> = hashes.iter().take(MISSING_NAMED).map(BlobHash::as_str).collect();
    let more = if hashes.len() > MISSING_NAMED { ", …" } else { "" };
    names.join(", ") + more
}

impl ServiceError {
    /// Whether the coordinator is at fault and not the request, so that a retry may succeed.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::DiskFull(_) | Self::NotLeading | Self::NotNeeded | Self::Internal(_))
    }

    /// The stable error code that programs compare.
    pub fn code(&self) -> &'static str {
        self.into()
    }

    /// What the user can do about the error.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::Unauthorized => Some("send the header `Authorization: Bearer TOKEN`"),
            Self::Expired => Some("an admin adds a new one with `longshore token add`"),
            Self::TooManyGuesses => {
                Some("try again in a minute; tokens from `longshore token add` are exempt from this limit")
            }
            Self::NoPass => Some("workers of 0.3.0 and later get one with their token"),
            Self::RunExists(_) => Some("choose a new id, or repeat the submit with the same pipeline"),
            Self::Forbidden(_) => Some("an admin can add a token that has this scope with `longshore token add`"),
            Self::KeyReused(_) => Some("choose a new key, or repeat the submit with the same pipeline"),
            Self::NoTokens => Some("start it with --token or LONGSHORE_TOKEN: that token is the first admin's"),
            Self::CannotDrain => Some("send SIGTERM to its process"),
            Self::NoWorker(_) => Some("a session needs a worker that is alive, not drained and newer than 0.1.0"),
            Self::OverLimit(_) => Some("wait until runs of the tenant have ended, or cancel some"),
            Self::OtherProcess(_) => {
                Some("Ctrl-C cancels it in its terminal; `longshore retry` and `debug` work on it")
            }
            Self::RunOpen => Some("wait until it ends or cancel it, then ask again"),
            Self::NothingToRetry(_) => {
                Some("`longshore show` says how each step ended; without --only, all that did not pass are retried")
            }
            Self::NothingToApprove => {
                Some("a step asks for approval once all its dependencies have passed; `longshore why` says more")
            }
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

impl From<StoreError> for ServiceError {
    fn from(error: StoreError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<ResultsError> for ServiceError {
    fn from(error: ResultsError) -> Self {
        match error {
            ResultsError::Store(_) | ResultsError::Blob(_) => Self::Internal(error.to_string()),
            ResultsError::UnknownField { .. } | ResultsError::NoKey { .. } | ResultsError::NoCommonRow(_) => {
                Self::BadRequest(error.to_string())
            }
        }
    }
}

impl From<NotPacked> for ServiceError {
    fn from(error: NotPacked) -> Self {
        match error {
            NotPacked::Pipeline(reason) => Self::InvalidPipeline(reason),
            NotPacked::Disk(_) => Self::DiskFull(error.to_string()),
        }
    }
}

impl From<ChunkError> for ServiceError {
    fn from(error: ChunkError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<BlobError> for ServiceError {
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

impl From<CleanupError> for ServiceError {
    fn from(error: CleanupError) -> Self {
        match error {
            CleanupError::NotLeading => Self::NotLeading,
            CleanupError::Store(error) => error.into(),
            CleanupError::Blobs(error) => error.into(),
            CleanupError::Machine(reason) => Self::Internal(reason),
        }
    }
}
