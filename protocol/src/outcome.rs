//! The types that describe how an attempt ended. Longshore never makes up an exit code: every code comes from the
//! kernel (promise 2).

use std::borrow::Cow;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use strum::VariantArray as _;

/// How an attempt ended. A step's outcome is the outcome of its last attempt.
#[derive(
    Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr, strum::VariantNames,
)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Outcome {
    /// Exit status 0, or the cached snapshot was found.
    Passed,
    /// The command's own exit status, 1 to 255. Without a supervisor, `128 + n` may also be signal n.
    Failed {
        /// The exit status as the kernel reported it.
        exit: u8,
    },
    /// A signal ended the command, and Longshore did not send it.
    Signaled {
        /// The signal's number.
        signal: u8,
    },
    /// The command ran longer than the step's timeout, and Longshore ended it.
    TimedOut,
    /// The kernel's OOM killer ended the command.
    OomKilled,
    /// The step is wrong in a way that shows only when it runs: an output that does not exist, a missing secret.
    Error {
        /// An error message for the pipeline's author.
        reason: String,
    },
    /// The attempt was cancelled, before or after it started.
    Cancelled {
        /// Who or what cancelled the attempt.
        by: CancelledBy,
    },
    /// The step never started, because another step did not pass, or its `when` is false.
    Skipped {
        /// The name of the step that did not pass, [`Outcome::CONDITION`] or [`Outcome::EMPTY_PART`].
        because: String,
    },
    /// The infrastructure failed, not the user's command. The step is retried automatically.
    Infra {
        /// The phase in which the attempt failed.
        stage: InfraStage,
        /// A message for the user. It starts with the name of the cause, if there is one.
        reason: String,
        /// The machine-readable cause. Read it with [`Outcome::cause`], which also understands earlier versions.
        #[serde(default, deserialize_with = "known_cause", skip_serializing_if = "Option::is_none")]
        cause: Option<InfraCause>,
    },
}

/// Who or what cancelled an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum CancelledBy {
    /// The user, who cancelled the run or the step.
    #[strum(to_string = "the user")]
    User,
    /// The run took longer than its timeout.
    #[strum(to_string = "the run's timeout")]
    RunTimeout,
    /// Another step of the run failed, and the cancelled step does not have `keep_going` set.
    #[strum(to_string = "the failure of {0}")]
    Sibling(String),
    /// A newer run of the same concurrency group was submitted.
    #[strum(to_string = "a newer run of its group")]
    NewerRun,
}

/// The phase of an attempt in which an infrastructure failure happened.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum InfraStage {
    /// No worker accepted the job within its `queue_timeout`.
    Queue,
    /// The job reached no worker, or the worker could not take ownership of it.
    Claim,
    /// Image, parent snapshot, sources or container were not available.
    Prepare,
    /// The container or its Engine was lost while the command ran, or reported no exit code.
    Exec,
    /// The command passed, but its files could not be saved.
    Snapshot,
    /// The worker's lease expired, or the worker came back and no longer had the attempt.
    Lease,
}

/// Reads an unknown cause as `None`, so that a cause from a newer version does not make the whole message invalid.
fn known_cause<'de, D: Deserializer<'de>>(from: D) -> Result<Option<InfraCause>, D::Error> {
    let word = Option::<Cow<'_, str>>::deserialize(from)?;
    Ok(word.and_then(|word| InfraCause::of_text(&word)))
}

/// A cause of an infrastructure failure that the coordinator handles specially. Any other cause counts against the
/// limit on infrastructure retries.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum InfraCause {
    /// The Engine does not have the parent's files: the parent is rebuilt (P20).
    SnapshotLost,
    /// The Docker Engine lacks the step's image and cannot pull it, or has a different image under that name than the
    /// run uses. The retry goes to a host that has the right image (P24).
    ImageMissing,
    /// The worker and the run disagree about a service image or a build's base image. Either the worker cannot get the
    /// version that the run pinned, or it has an image that the run failed to resolve. The image is transferred or
    /// resolved again before the retry (P24).
    ImageDiffers,
    /// A registry refused a pull with status 429: the step waits for the registry, and is retried without counting
    /// against any limit (P24).
    RateLimited,
    /// The parent's files were lost and could not be rebuilt (P20), or rebuilding them is not allowed (P18).
    Lineage,
    /// The worker shut down and returned the attempt: retried without counting against any limit.
    HandedBack,
    /// The coordinator's permission to start (`go`) did not reach an exclusive attempt in time, so the attempt never
    /// started (P18). It is retried without counting against any limit.
    GoVoid,
    /// The step wrote files whose names begin with `.wh.`, which an image layer cannot contain. The step is not
    /// retried, because it would write the files again.
    ReservedNames,
    /// Several workers were lost while running this step, so the step itself may be the cause. It is not retried
    /// (promise 5).
    Poison,
    /// A row's command reported that the row could not be scored. The row is retried after a longer pause, and these
    /// retries are counted separately from infrastructure failures.
    Unscored,
    /// A row's command passed, but the output values that it wrote cannot be parsed. The row is not retried. Only
    /// workers before 0.5.0 report this; later ones report a failed row (P37).
    InvalidValues,
}

/// The reason for an infrastructure failure: a human-readable message, plus a machine-readable cause if the coordinator
/// handles that cause specially.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InfraReason {
    text: String,
    cause: Option<InfraCause>,
}

impl InfraCause {
    /// Combines this cause with human-readable details.
    pub fn with(self, details: impl fmt::Display) -> InfraReason {
        InfraReason { text: format!("{self}: {details}"), cause: Some(self) }
    }

    /// Reads the cause from the reason's text, for workers and journals of 0.1.0, which have no `cause` field.
    fn of_text(reason: &str) -> Option<Self> {
        let word = reason.split_once(':').map_or(reason, |(word, _)| word);
        Self::VARIANTS.iter().copied().find(|cause| cause.word() == word)
    }

    fn word(self) -> &'static str {
        self.into()
    }
}

impl From<InfraCause> for InfraReason {
    fn from(cause: InfraCause) -> Self {
        Self { text: cause.to_string(), cause: Some(cause) }
    }
}

impl From<String> for InfraReason {
    fn from(text: String) -> Self {
        Self { text, cause: None }
    }
}

impl From<&str> for InfraReason {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Outcome {
    /// The reason of a step that is skipped because its `when` is false.
    pub const CONDITION: &str = "its condition";

    /// The cause of a skip for a step that would have continued a part of a step with `split` that had no tests.
    pub const EMPTY_PART: &str = "a part without tests";

    /// Whether the step passed, so that its child steps may start.
    pub fn is_passed(&self) -> bool {
        matches!(self, Self::Passed)
    }

    /// Whether this is an infrastructure failure. Longshore retries such failures without counting them against the
    /// user's `retry` setting (promise 5).
    pub fn is_infra(&self) -> bool {
        matches!(self, Self::Infra { .. })
    }

    /// The cause of an `infra` outcome, if the coordinator handles it specially.
    pub fn cause(&self) -> Option<InfraCause> {
        match self {
            Self::Infra { reason, cause, .. } => cause.or_else(|| InfraCause::of_text(reason)),
            _ => None,
        }
    }

    /// Whether the failure lies with the user's command or pipeline, rather than with the infrastructure (promise 5).
    pub fn is_users_failure(&self) -> bool {
        matches!(
            self,
            Self::Failed { .. } | Self::Signaled { .. } | Self::TimedOut | Self::OomKilled | Self::Error { .. }
        )
    }

    /// The outcome in one word, as in `kind`, for metrics labels and tables.
    pub fn word(&self) -> &'static str {
        self.into()
    }

    /// Every word that [`word`](Self::word) returns.
    pub const WORDS: &[&str] = <Self as strum::VariantNames>::VARIANTS;

    /// An `infra` outcome.
    pub fn infra(stage: InfraStage, reason: impl Into<InfraReason>) -> Self {
        let InfraReason { text, cause } = reason.into();
        Self::Infra { stage, reason: text, cause }
    }
}

impl fmt::Display for Outcome {
    /// Formats an outcome as the documentation does: `failed{1}`, `infra{prepare, snapshot_lost}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { exit } => write!(f, "failed{{{exit}}}"),
            Self::Signaled { signal } => write!(f, "signaled{{{signal}}}"),
            Self::Error { reason } => write!(f, "error: {reason}"),
            Self::Cancelled { by } => write!(f, "cancelled by {by}"),
            Self::Skipped { because } => write!(f, "skipped because of {because}"),
            Self::Infra { stage, reason, .. } => write!(f, "infra{{{stage}, {reason}}}"),
            Self::Passed | Self::TimedOut | Self::OomKilled => f.write_str(self.word()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Outcome {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_cause_is_known_by_its_field_or_by_the_reason_that_released_versions_wrote() {
        for cause in InfraCause::VARIANTS.iter().copied() {
            let outcome = Outcome::infra(InfraStage::Exec, cause.with("details"));
            assert_eq!(read(&serde_json::to_string(&outcome).unwrap()), outcome);
            for reason in [cause.to_string(), format!("{cause}: details")] {
                let released = read(&format!(r#"{{"kind":"infra","stage":"exec","reason":"{reason}"}}"#));
                assert_eq!(released.cause(), Some(cause), "{reason}");
            }
        }
        let newer = read(r#"{"kind":"infra","stage":"exec","reason":"x","cause":"not_invented_yet"}"#);
        assert_eq!(newer.cause(), None);
    }
}
