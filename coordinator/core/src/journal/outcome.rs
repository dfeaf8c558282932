//! How a run ended, and which of its steps a user wants retried.

use longshore_protocol::Outcome;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::row_counts::Verdict;

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RunOutcome {
    /// Every step passed.
    Passed,
    /// A step failed by the user's fault.
    Failed,
    /// The run took longer than its timeout and was cancelled.
    TimedOut,
    /// No step failed by the user's fault, but the fleet could not run one.
    Infra,
    /// The user cancelled the run, or a step of it, and nothing failed.
    Cancelled,
}

impl RunOutcome {
    /// The exit code of `longshore run` and `submit --watch`.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Failed | Self::TimedOut => 1,
            Self::Infra => 3,
            Self::Cancelled => 130,
        }
    }
}

/// Why a step did not pass, to choose which ones are retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NotPassed {
    /// The step failed by the user's fault, which includes timeouts and lack of memory.
    Failed,
    /// The step failed because of the infrastructure.
    Infra,
    /// The step was skipped or cancelled.
    #[serde(rename = "missing")]
    NotRun,
}

impl NotPassed {
    /// Converts the outcomes that a user wants retried (`only`) to the matching verdicts of data set rows. An empty
    /// list selects `Failed`, `Infra`, `Unscored` and `Cancelled`.
    pub(crate) fn verdicts(only: &[Self]) -> Vec<Verdict> {
        let all = [
            (Self::Failed, Verdict::Failed),
            (Self::Infra, Verdict::Infra),
            (Self::Infra, Verdict::Unscored),
            (Self::NotRun, Verdict::Cancelled),
        ];
        all.into_iter().filter(|(kind, _)| only.is_empty() || only.contains(kind)).map(|(_, verdict)| verdict).collect()
    }

    /// Whether a step with this outcome belongs to this category.
    pub(crate) fn covers(self, outcome: &Outcome) -> bool {
        match self {
            Self::Failed => outcome.is_users_failure(),
            Self::Infra => outcome.is_infra(),
            Self::NotRun => matches!(outcome, Outcome::Skipped { .. } | Outcome::Cancelled { .. }),
        }
    }
}
