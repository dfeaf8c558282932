//! The flaky and the slowest tests in a repository's recent runs. Runs from forks are ignored, because untrusted code
//! writes their reports.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;
use longshore_core::view::RunSummary;
use longshore_documents::repositories::Overviews;
use longshore_protocol::StepName;
use longshore_protocol::features::{TestCase, TestReport, TestState};
use longshore_storage::blobs::Blobs;
use longshore_storage::store::runs::RunFilter;
use longshore_storage::store::{Store, StoreError};
use longshore_wire::reports::{FlakyTest, RepositoryTests, SlowTest};
use longshore_wire::repositories::labels::{BRANCH, COMMIT, FILE, REPEATS, REPOSITORY, RUNNER};
use longshore_wire::repositories::{Overview, Repository};

use super::{Lists, TestKey, key};

/// How many runs are examined. The search stops earlier when it reaches `STEPS_MAX` steps or `LISTS_MAX` test lists.
const RUNS: u32 = 100;
const STEPS_MAX: u32 = 20_000;
const LISTS_MAX: usize = 1_000;
/// How many flaky tests, and how many slow tests, are returned.
const SHOWN_MAX: usize = 30;
/// A report with more failures than this indicates a broken build, not flaky tests.
const FAILURES_MAX: u64 = 1_000;

/// The test report of one attempt.
struct Reported<'a> {
    run: &'a RunSummary,
    step: StepName,
    report: TestReport,
}

/// Finds the flaky tests in a repository's recent runs, and the slowest tests on its default branch.
pub async fn repository_tests(
    store: &dyn Store,
    blobs: &Blobs,
    repository: &Repository,
) -> Result<RepositoryTests, StoreError> {
    let Overview { default_branch, .. } = store.get::<Overviews>(&repository.id).await?.unwrap_or_default();
    let labelled = RunFilter::labelled([(REPOSITORY, repository.label())]);
    let filter = RunFilter { tenant: Some(repository.tenant.clone()), without: Some(RUNNER), ..labelled };
    let runs = store.list_runs(&filter, RUNS).await?;
    let mut all = Vec::new();
    let mut looked_at = 0;
    let mut steps = 0;
    for run in &runs {
        if steps >= STEPS_MAX || all.len() >= LISTS_MAX {
            break;
        }
        looked_at += 1;
        steps += run.steps;
        for step in store.run(run.run).await?.into_iter().flat_map(|state| state.view.steps) {
            let reports = step.attempts.into_iter().rev().filter_map(|attempt| attempt.tests);
            all.extend(reports.map(|report| Reported { run, step: step.step.clone(), report: *report }));
        }
    }
    all.truncate(LISTS_MAX);
    let slowest = slowest(blobs, &all, &default_branch).await;
    let flaky = flaky(blobs, &all).await;
    Ok(RepositoryTests { runs: looked_at, flaky, slowest })
}

async fn slowest(blobs: &Blobs, newest_first: &[Reported<'_>], branch: &str) -> Vec<SlowTest> {
    let mut lists = Lists::new(blobs);
    let mut seen = HashSet::new();
    let mut slowest = Vec::new();
    for Reported { run, step, report } in newest_first {
        let is_tip = run.labels.get(BRANCH).is_some_and(|own| own == branch) && !run.labels.contains_key(REPEATS);
        if is_tip && seen.insert((run.labels.get(FILE), step)) {
            let count = report.counts.failed.saturating_add(report.counts.flaky).min(FAILURES_MAX) + SHOWN_MAX as u64;
            let cases = lists.first(report, count).await.into_iter().filter(|case| case.ms > 0);
            slowest.extend(cases.map(|case| SlowTest { run: run.run, step: step.clone(), case }));
            slowest.sort_by_key(|slow| Reverse(slow.case.ms));
            slowest.truncate(SHOWN_MAX);
        }
    }
    slowest
}

async fn flaky(blobs: &Blobs, newest_first: &[Reported<'_>]) -> Vec<FlakyTest> {
    let mut by_commit: IndexMap<_, Vec<&Reported<'_>>> = IndexMap::new();
    // A cached step repeats the report of an earlier step, so duplicates are skipped.
    let mut seen = HashSet::new();
    for it in newest_first.iter().filter(|it| seen.insert(&it.report.blob)) {
        by_commit.entry(([COMMIT, FILE].map(|key| it.run.labels.get(key)), &it.step)).or_default().push(it);
    }
    let mut lists = Lists::new(blobs);
    let mut found = IndexMap::<TestKey, FlakyTest>::new();
    for tries in by_commit.values() {
        for (case, of) in flaky_among(&mut lists, tries).await {
            let new = |case| FlakyTest { run: of.run.run, step: of.step.clone(), case, times: 0 };
            found.entry(key(&case)).or_insert_with(|| new(case)).times += 1;
        }
    }
    let mut found: Vec<_> = found.into_values().collect();
    found.sort_by_key(|flaky| Reverse(flaky.times));
    found.truncate(SHOWN_MAX);
    found
}

/// Finds the flaky tests in the reports of one step on one commit. A test is flaky if its runner says so, or if it
/// fails in one report and passes in another. A missing test does not count as passed, because the runner may have
/// stopped early.
async fn flaky_among<'a>(lists: &mut Lists<'_>, tries: &[&'a Reported<'a>]) -> Vec<(TestCase, &'a Reported<'a>)> {
    let mut suspects = IndexMap::new();
    let mut failed_in = HashMap::<TestKey, HashSet<usize>>::new();
    let has_others = tries.len() > 1;
    let tries = || tries.iter().copied().filter(|it| it.report.counts.failed <= FAILURES_MAX).enumerate();
    for (n, of) in tries().filter(|(_, it)| has_others || it.report.counts.flaky > 0) {
        for case in lists.first(&of.report, of.report.counts.failed + of.report.counts.flaky.min(FAILURES_MAX)).await {
            failed_in.entry(key(&case)).or_default().insert(n);
            suspects.entry(key(&case)).or_insert((case, of));
        }
    }
    let mut passed = HashSet::new();
    for (n, of) in tries().filter(|(n, _)| failed_in.values().any(|failed| !failed.contains(n))) {
        let note = |case: TestCase| {
            let key = TestKey { suite: case.suite, name: case.name };
            if case.state == TestState::Passed && failed_in.get(&key).is_some_and(|failed| !failed.contains(&n)) {
                passed.insert(key);
            }
        };
        lists.each(&of.report, u64::MAX, note).await;
    }
    suspects.retain(|key, (case, _)| case.state == TestState::Flaky || passed.contains(key));
    suspects.into_values().collect()
}
