//! The test results from a step's reports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::BlobHash;

/// The test results from an attempt's reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestReport {
    /// A blob with one [`TestCase`] on each line. INVARIANT: failed tests come first, in the reports' order, then flaky
    /// tests, then the others, slowest first. So the tests that people look for are at the start of the blob.
    pub blob: BlobHash,
    /// The number of tests in each state.
    #[serde(flatten)]
    pub counts: TestCounts,
}

/// How many tests ended in each way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "one for each `TestState`")]
pub struct TestCounts {
    pub failed: u64,
    pub flaky: u64,
    pub passed: u64,
    pub skipped: u64,
}

/// One test.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestCase {
    /// The test's class, or its suite if it has no class.
    pub suite: String,
    /// The test's name within its class or suite.
    pub name: String,
    /// How the test ended.
    pub state: TestState,
    /// How long the test took.
    pub ms: u64,
    /// Why the test failed, or was skipped.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Further details of the failure, such as a stack trace.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
}

/// How a test ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestState {
    /// The test ended with a failure or an error.
    Failed,
    /// The test failed, and passed when its runner repeated it.
    Flaky,
    /// The test passed on its first try.
    #[default]
    Passed,
    /// The test did not run.
    Skipped,
}

impl TestCounts {
    /// Counts one more test with this state.
    pub fn add(&mut self, state: TestState) {
        *match state {
            TestState::Failed => &mut self.failed,
            TestState::Flaky => &mut self.flaky,
            TestState::Passed => &mut self.passed,
            TestState::Skipped => &mut self.skipped,
        } += 1;
    }
}

impl std::iter::Sum for TestCounts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, more| Self {
            failed: sum.failed.saturating_add(more.failed),
            flaky: sum.flaky.saturating_add(more.flaky),
            passed: sum.passed.saturating_add(more.passed),
            skipped: sum.skipped.saturating_add(more.skipped),
        })
    }
}

/// Formats the counts, for example as `2 failed, 40 passed`.
impl std::fmt::Display for TestCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all = [(self.failed, "failed"), (self.flaky, "flaky"), (self.passed, "passed"), (self.skipped, "skipped")];
        let parts: Vec<_> = all.iter().filter(|(n, _)| *n > 0).map(|(n, word)| format!("{n} {word}")).collect();
        f.write_str(&parts.join(", "))
    }
}
