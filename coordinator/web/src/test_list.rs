//! Lists each failed or flaky test once, with the steps in which it was.

use std::mem::discriminant;

use indexmap::IndexMap;
use longshore_core::view::StepView;
use longshore_http::ApiError;
use longshore_protocol::features::TestCounts;
use longshore_service::reports::run_tests_up_to;
use longshore_wire::reports::{NamedCase, RunTests, StepTests};
use serde::Serialize;

use crate::frame::Frame;

/// How many results are read, and how many tests are shown.
const CASES_MAX: usize = 1000;
const TESTS_MAX: usize = 50;

/// How many of a test's results keep their traces, which can have 8 KiB each.
const TRACES_MAX: usize = 3;

#[derive(Serialize)]
pub(crate) struct TestList {
    counts: TestCounts,
    steps: Vec<StepTests>,
    /// The results of each test. A trace that an earlier result has too is left out.
    tests: Vec<Vec<NamedCase>>,
    /// How many failed or flaky results are not shown.
    more: u64,
}

impl TestList {
    pub(crate) async fn of(frame: &Frame<'_>, steps: &[StepView]) -> Result<Self, ApiError> {
        let RunTests { counts, steps, cases } =
            run_tests_up_to(CASES_MAX, &*frame.found.store, &frame.service.blobs, &frame.view.summary, steps).await?;
        let mut tests = IndexMap::<_, Vec<NamedCase>>::new();
        for mut it in cases {
            let others =
                tests.entry((it.case.suite.clone(), it.case.name.clone(), discriminant(&it.case.state))).or_default();
            if others.len() >= TRACES_MAX || others.iter().any(|other| other.case.details == it.case.details) {
                it.case.details.clear();
            }
            others.push(it);
        }
        let tests: Vec<_> = tests.into_values().take(TESTS_MAX).collect();
        let more = counts.failed.saturating_add(counts.flaky).saturating_sub(tests.iter().flatten().count() as u64);
        Ok(Self { counts, steps, tests, more })
    }
}
