//! The test results of a run or a repository.

use longshore_protocol::features::{TestCase, TestCounts};
use longshore_protocol::{RunId, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The tests of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunTests {
    /// Of all steps. Those of rows are not among them.
    pub counts: TestCounts,
    /// The settled steps that have reported tests.
    pub steps: Vec<StepTests>,
    /// Up to 50: first the failures that are not known, then those of the default branch, then flaky tests.
    pub cases: Vec<NamedCase>,
}

/// The tests of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepTests {
    /// The step.
    pub step: StepName,
    /// Of its last attempt.
    pub counts: TestCounts,
}

/// A test that failed or is flaky.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NamedCase {
    /// Whose it is.
    pub step: StepName,
    /// The test.
    #[serde(flatten)]
    pub case: TestCase,
    /// Whether it has failed in the default branch's last run before this one. Absent if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub already_fails: Option<bool>,
    /// That run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared_with: Option<RunId>,
}

/// The tests of a repository that cost people time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryTests {
    /// How many of its newest runs were looked at.
    pub runs: usize,
    /// Those that have both failed and passed on one commit, the most frequent first.
    pub flaky: Vec<FlakyTest>,
    /// Of each step's last report on the default branch, the slowest first.
    pub slowest: Vec<SlowTest>,
}

/// A test that has both failed and passed on one commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlakyTest {
    /// The newest run in which it failed like that.
    pub run: RunId,
    /// Its step there.
    pub step: StepName,
    /// That failure.
    #[serde(flatten)]
    pub case: TestCase,
    /// How often it happened: once for each commit and step.
    pub times: u32,
}

/// A test that took long.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SlowTest {
    /// The run.
    pub run: RunId,
    /// Its step there.
    pub step: StepName,
    /// The test.
    #[serde(flatten)]
    pub case: TestCase,
}
