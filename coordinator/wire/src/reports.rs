//! The test results of a run or a repository.

use longshore_protocol::features::{TestCase, TestCounts};
use longshore_protocol::{RunId, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The tests of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunTests {
    /// The totals over all steps, excluding tests that data rows reported.
    pub counts: TestCounts,
    /// The settled steps that have reported tests.
    pub steps: Vec<StepTests>,
    /// Up to 50 tests: first new failures, then failures that the default branch also has, then flaky tests.
    pub cases: Vec<NamedCase>,
}

/// The tests of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepTests {
    /// The step.
    pub step: StepName,
    /// The counts from the step's last attempt.
    pub counts: TestCounts,
}

/// A test that failed or is flaky.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NamedCase {
    /// The step that reported the test.
    pub step: StepName,
    /// The test.
    #[serde(flatten)]
    pub case: TestCase,
    /// Whether the test also failed in the default branch's last run before this run. Absent if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub already_fails: Option<bool>,
    /// The run of the default branch to which `already_fails` refers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared_with: Option<RunId>,
}

/// A repository's flaky and slow tests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryTests {
    /// How many of the repository's newest runs were examined.
    pub runs: usize,
    /// The tests that have both failed and passed on one commit, the most frequent first.
    pub flaky: Vec<FlakyTest>,
    /// The slowest tests in each step's last report on the default branch, slowest first.
    pub slowest: Vec<SlowTest>,
}

/// A test that has both failed and passed on one commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlakyTest {
    /// The newest run in which the test failed on a commit on which it also passed.
    pub run: RunId,
    /// The step that reported the test.
    pub step: StepName,
    /// The test's failure in `run`.
    #[serde(flatten)]
    pub case: TestCase,
    /// How often the test was flaky, counted once for each commit and step.
    pub times: u32,
}

/// A test that took long.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SlowTest {
    /// The run.
    pub run: RunId,
    /// The step that reported the test.
    pub step: StepName,
    /// The test.
    #[serde(flatten)]
    pub case: TestCase,
}
