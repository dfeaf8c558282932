//! Summarizes the tests of one run, and finds out which of its failed tests also fail on the default branch.

use std::collections::HashSet;

use longshore_core::view::{RunSummary, StepView};
use longshore_documents::repositories::Overviews;
use longshore_pipeline::EventName;
use longshore_protocol::features::{TestCounts, TestReport, TestState};
use longshore_protocol::{RunId, StepName};
use longshore_storage::blobs::Blobs;
use longshore_storage::store::runs::{Cursor, RunFilter};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::reports::{NamedCase, RunTests, StepTests};
use longshore_wire::repositories::Overview;
use longshore_wire::repositories::labels::{BRANCH, EVENT, FILE, REPEATS, REPOSITORY, repository_of};

use super::{Lists, key};

/// How many test cases are returned. Larger numbers of failures usually share one cause.
const CASES_MAX: usize = 50;
/// How many failures are compared with the default branch, so that a new failure is found even among many known ones.
const COMPARED_MAX: u64 = 1_000;
/// How many steps have their test lists read. Each list costs a request to the blob store.
const STEPS_MAX: usize = 50;
/// How many pushes to the default branch are examined. The latest runs may be unfinished or cancelled, or may have
/// skipped the step.
const PUSHES: u32 = 10;

/// Counts a run's tests, and lists the failed and flaky ones. New failures come before known failures.
pub async fn run_tests(
    store: &dyn Store,
    blobs: &Blobs,
    run: &RunSummary,
    steps: &[StepView],
) -> Result<RunTests, StoreError> {
    run_tests_up_to(CASES_MAX, store, blobs, run, steps).await
}

/// Like [`run_tests`], with up to `cases_max` cases.
pub async fn run_tests_up_to(
    cases_max: usize,
    store: &dyn Store,
    blobs: &Blobs,
    run: &RunSummary,
    steps: &[StepView],
) -> Result<RunTests, StoreError> {
    let reports: Vec<_> = steps.iter().filter_map(|step| Some((&step.step, report_of(step)?))).collect();
    let has_failures = reports.iter().any(|(_, report)| report.counts.failed > 0);
    let pushes = if has_failures { earlier_pushes(store, run).await? } else { Vec::new() };
    let mut lists = Lists::new(blobs);
    let mut cases = Vec::new();
    let mut room = if pushes.is_empty() { cases_max as u64 } else { COMPARED_MAX };
    let mut notable: Vec<_> = reports.iter().filter(|(_, it)| it.counts.failed > 0 || it.counts.flaky > 0).collect();
    notable.sort_by_key(|(_, report)| report.counts.failed == 0);
    for (step, report) in notable.into_iter().take(STEPS_MAX) {
        let TestCounts { failed, flaky, .. } = report.counts;
        let own = lists.first(report, failed.saturating_add(flaky.min(CASES_MAX as u64)).min(room)).await;
        let named = |case| NamedCase { step: (*step).clone(), case, already_fails: None, compared_with: None };
        let mut own: Vec<_> = own.into_iter().map(named).collect();
        room = room.saturating_sub(failed);
        if failed > 0 && !own.is_empty() {
            compare(store, &mut lists, &pushes, step, &mut own).await?;
        }
        cases.extend(own);
    }
    cases.sort_by_key(|it| (it.case.state, it.already_fails == Some(true)));
    cases.truncate(cases_max);
    Ok(RunTests {
        counts: reports.iter().map(|(_, report)| report.counts).sum(),
        steps: reports.iter().map(|(step, it)| StepTests { step: (*step).clone(), counts: it.counts }).collect(),
        cases,
    })
}

pub(super) fn report_of(step: &StepView) -> Option<&TestReport> {
    step.outputs.as_ref()?.tests.as_ref()
}

/// Returns the runs of the same pipeline file that were started by pushes to the default branch, newest first.
async fn earlier_pushes(store: &dyn Store, run: &RunSummary) -> Result<Vec<RunId>, StoreError> {
    let Some(id) = repository_of(run) else { return Ok(Vec::new()) };
    let Overview { default_branch, .. } = store.get::<Overviews>(&id).await?.unwrap_or_default();
    let own = [REPOSITORY, FILE].into_iter().filter_map(|key| Some((key, run.labels.get(key)?.as_str())));
    let labels = own.chain([(BRANCH, &*default_branch), (EVENT, EventName::Push.word())]);
    let filter = RunFilter { before: Some(Cursor::at(run)), ..RunFilter::labelled(labels) };
    let runs = store.list_runs(&filter, PUSHES).await?;
    Ok(runs.into_iter().filter(|run| !run.labels.contains_key(REPEATS)).map(|run| run.run).collect())
}

/// Marks the failed test cases that also fail on the default branch. `pushes` are that branch's runs. The comparison
/// uses the newest of them in which the step reported tests.
async fn compare(
    store: &dyn Store,
    lists: &mut Lists<'_>,
    pushes: &[RunId],
    step: &StepName,
    cases: &mut [NamedCase],
) -> Result<(), StoreError> {
    for run in pushes {
        let view = store.step(*run, step).await?;
        let Some(report) = view.as_ref().and_then(report_of) else { continue };
        let known = lists.first(report, report.counts.failed.min(COMPARED_MAX)).await;
        let is_all = known.len() as u64 == report.counts.failed;
        let known: HashSet<_> = known.iter().map(key).collect();
        for it in cases.iter_mut().filter(|it| it.case.state == TestState::Failed) {
            it.already_fails = Some(known.contains(&key(&it.case))).filter(|fails| *fails || is_all);
            it.compared_with = it.already_fails.map(|_| *run);
        }
        break;
    }
    Ok(())
}
