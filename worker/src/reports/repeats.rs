//! Merges the `testcase` elements that some runners write for each attempt of a retried test.

use std::collections::HashMap;

use longshore_protocol::features::{TestCase, TestState};

/// The key that all `testcase` elements of one retried test have in common.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Identity {
    pub(super) hash: blake3::Hash,
    /// Whether the runner writes a failed attempt that was retried as if it had passed. pytest does this.
    pub(super) hides_failures: bool,
}

/// The tests of one report.
#[derive(Default)]
pub(super) struct Tests {
    pub(super) cases: Vec<TestCase>,
    positions: HashMap<Identity, usize>,
}

impl Tests {
    /// Adds a test case, or merges it into an earlier case with the same identity. A case without an identity is never
    /// merged.
    pub(super) fn add(&mut self, case: TestCase, identity: Option<Identity>) {
        let next = self.cases.len();
        let position = identity.map_or(next, |identity| *self.positions.entry(identity).or_insert(next));
        match self.cases.get_mut(position) {
            Some(earlier) => merge(earlier, case, identity.is_some_and(|identity| identity.hides_failures)),
            None => self.cases.push(case),
        }
    }
}

/// Merges a later attempt into a test. The last attempt that ran decides whether the test has failed. The message and
/// details are those of the first failure.
fn merge(test: &mut TestCase, later: TestCase, hides_failures: bool) {
    use TestState::{Failed, Flaky, Passed, Skipped};
    let ms = test.ms.saturating_add(later.ms);
    match (test.state, later.state) {
        (Flaky, Failed) if hides_failures => *test = later,
        (Failed | Flaky, Failed) => test.state = Failed,
        (Failed | Flaky, Passed | Flaky) => test.state = Flaky,
        (Passed, Passed) if hides_failures => test.state = Flaky,
        (_, Skipped) => {}
        (Passed | Skipped, _) => *test = later,
    }
    test.ms = ms;
}
