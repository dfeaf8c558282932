//! The types for listing and reading runs.

use std::str::FromStr;

use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, RunSummary, RunView, StepView};
use longshore_protocol::RunId;
use longshore_wire::runs::is_sandbox;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which runs to list. The default is all.
#[derive(Clone, Debug, Default)]
pub struct RunFilter {
    /// Only runs of this tenant.
    pub tenant: Option<String>,
    /// With `tenant`: the runs of these tenants too.
    pub other_tenants: Vec<String>,
    /// Only runs with this name.
    pub name: Option<String>,
    /// Only runs whose name, id, branch, tag or commit contains this text, ignoring ASCII case.
    pub search: Option<String>,
    /// Only runs in this state.
    pub state: Option<RunPhase>,
    /// Only runs with all of these labels, each `key=value`.
    pub labels: Vec<String>,
    /// Only runs that have no label with this key, which has neither `%` nor `_`.
    pub without: Option<&'static str>,
    /// Only runs that are [sandboxes](is_sandbox), or only the others.
    pub sandboxes: Option<bool>,
    /// Only runs that are older than this cursor.
    pub before: Option<Cursor>,
}

impl RunFilter {
    /// The labels in whose values a search looks.
    pub const SEARCHED_LABELS: [&str; 3] = ["branch", "tag", "commit"];

    /// A filter for the runs that have all of these labels.
    pub fn labelled<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        Self { labels: labels.into_iter().map(|(key, value)| format!("{key}={value}")).collect(), ..Self::default() }
    }

    /// The texts of a run in which a search looks, in lower case.
    pub(super) fn searched_texts(run: &RunSummary) -> impl Iterator<Item = String> {
        let labels = Self::SEARCHED_LABELS.iter().filter_map(|key| run.labels.get(*key));
        labels.chain([&run.name]).map(|text| text.to_ascii_lowercase()).chain([run.run.to_string()])
    }

    /// Applies the filter in memory, as [`Store::list_runs`](super::Store::list_runs) does in the database.
    pub fn matches(&self, run: &RunSummary) -> bool {
        let Self { tenant, other_tenants, name, search, state, labels, without, sandboxes, before } = self;
        let has = |part: String| Self::searched_texts(run).any(|text| text.contains(&part));
        tenant.as_ref().is_none_or(|tenant| *tenant == run.tenant || other_tenants.contains(&run.tenant))
            && name.as_ref().is_none_or(|name| *name == run.name)
            && search.as_deref().map(str::to_ascii_lowercase).is_none_or(has)
            && state.is_none_or(|state| state == RunPhase::of(run))
            && labels.iter().all(|label| run.label_texts().any(|text| text == *label))
            && without.is_none_or(|key| !run.labels.contains_key(key))
            && sandboxes.is_none_or(|wanted| wanted == is_sandbox(run))
            && before.is_none_or(|before| Cursor::at(run) < before)
    }
}

/// Whether a run is open, or how it ended.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr, strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RunPhase {
    /// The run has not finished.
    Open,
    /// Every step passed.
    Passed,
    /// A step failed because of the user's code or settings.
    Failed,
    /// The run exceeded its timeout.
    TimedOut,
    /// The fleet could not run a step.
    Infra,
    /// The user cancelled the run.
    Cancelled,
}

impl RunPhase {
    /// The state of a run.
    pub fn of(run: &RunSummary) -> Self {
        match run.outcome {
            None => Self::Open,
            Some(RunOutcome::Passed) => Self::Passed,
            Some(RunOutcome::Failed) => Self::Failed,
            Some(RunOutcome::TimedOut) => Self::TimedOut,
            Some(RunOutcome::Infra) => Self::Infra,
            Some(RunOutcome::Cancelled) => Self::Cancelled,
        }
    }

    /// The state's name in JSON and in the store.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// A pagination cursor for the list of runs. It stays valid when its run is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{submitted_at_ms}.{run}")]
pub struct Cursor {
    /// When the run was submitted.
    pub submitted_at_ms: Millis,
    /// The run.
    pub run: RunId,
}

impl Cursor {
    /// The cursor that points at a run.
    pub fn at(run: &RunSummary) -> Self {
        Self { submitted_at_ms: run.submitted_at_ms, run: run.run }
    }
}

impl FromStr for Cursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('.').and_then(|(at, run)| Some((at.parse().ok()?, run.parse().ok()?)));
        let (submitted_at_ms, run) = parts.ok_or("`cursor` is not the `next_cursor` of a list of runs")?;
        Ok(Self { submitted_at_ms, run })
    }
}

/// A run's current state, with the change number from which a client can follow further changes.
#[derive(Debug)]
pub struct RunState {
    /// The run with its steps.
    pub view: RunView,
    /// The number of the run's newest change.
    pub change: u64,
    /// Whether the run is settled and all its logs are closed.
    pub done: bool,
}

/// The new state of a run or a step that has changed.
#[derive(Debug)]
pub enum Changed {
    /// The run itself.
    Run(RunSummary),
    /// One of the run's steps.
    Step(StepView),
}

/// The pipeline hash and tenant of an existing run. They distinguish a repeated submission from a different run with
/// the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Submitted {
    /// Hash of the pipeline.
    pub pipeline_hash: String,
    /// The tenant that the run is charged to.
    pub tenant: String,
}
