//! Groups identical failures: failed steps by their log excerpt, and failed rows by their last error.

use std::cmp::Reverse;

use indexmap::IndexMap;
use longshore_core::view::StepView;
use longshore_http::ApiError;
use longshore_protocol::StepName;
use longshore_service::Service;
use longshore_service::results::Member;
use longshore_service::runs::find::FoundRun;
use longshore_storage::store::results::{RowState, Rows};
use longshore_wire::logs::{ExcerptLine, LogExcerpt};
use serde::Serialize;

use crate::grid::label;
use crate::history::{Branch, Red};
use crate::status::{Class, Status};

/// How many groups of failures are shown. When there are more, they usually share one cause.
const SHOWN_MAX: usize = 10;

/// How many failed steps are examined: each costs a read of its log.
const STEPS_MAX: usize = 50;

/// How many rows are examined for each unsuccessful state.
const ROWS_MAX: u32 = 300;

/// How many members of a group of identical failures are listed by name.
const NAMED_MAX: usize = 12;

#[derive(Serialize)]
pub(crate) struct Failures {
    kinds: Vec<Kind>,
    /// The total number of failures. `examined` counts the failures that were read and grouped, and `shown` counts the
    /// failures in the displayed groups.
    total: u64,
    examined: u64,
    shown: u64,
}

/// A group of identical failures.
#[derive(Serialize)]
struct Kind {
    /// The step name from the pipeline file, if all failures in the group are instances of the same step.
    base: Option<String>,
    status: Status,
    /// The log excerpt of the first failure.
    #[serde(flatten)]
    excerpt: LogExcerpt,
    count: u64,
    /// The step name and label of the first few failures.
    named: Vec<(StepName, String)>,
    /// Since when the group's first step has been failing on its branch.
    red: Option<Red>,
}

/// The groups, keyed by status and text. Line numbers are ignored, because they may differ for identical errors.
#[derive(Default)]
struct Kinds(IndexMap<(Status, Vec<String>), Kind>);

impl Kinds {
    fn add(&mut self, base: &str, status: Status, excerpt: LogExcerpt, step: StepName, label: String) {
        let texts = excerpt.lines.iter().skip_while(|line| excerpt.is_certain && line.n != excerpt.cause);
        let texts = texts.map(|line| line.text.clone());
        // Group failures by their error line and the line after it, where some tools print the location. If the error
        // line is only a guess, unrelated failures can look alike, so the step names must match too.
        let same = if excerpt.is_certain { texts.take(2).collect() } else { texts.chain([base.to_owned()]).collect() };
        let key = (status.clone(), same);
        let new = || Kind { base: Some(base.to_owned()), status, excerpt, count: 0, named: Vec::new(), red: None };
        let kind = self.0.entry(key).or_insert_with(new);
        kind.base.take_if(|first| first != base);
        kind.count += 1;
        kind.named.extend((kind.named.len() < NAMED_MAX).then_some((step, label)));
    }

    fn finish(self, total: u64) -> Failures {
        let examined = self.0.values().map(|kind| kind.count).sum();
        let kinds: Vec<_> = self.0.into_values().take(SHOWN_MAX).collect();
        Failures { total, examined, shown: kinds.iter().map(|kind| kind.count).sum(), kinds }
    }
}

impl Failures {
    /// Groups the failed steps of a run, keeping their order but putting allowed failures last. Steps with data rows
    /// are left out, because they have no log and their results are shown separately.
    pub(crate) async fn of_steps(service: &Service, found: &FoundRun, steps: &[&StepView]) -> Result<Self, ApiError> {
        let mut failed: Vec<_> = steps.iter().filter(|step| is_listed(step)).collect();
        failed.sort_by_key(|step| step.failure_allowed);
        let mut kinds = Kinds::default();
        for step in failed.iter().take(STEPS_MAX) {
            let excerpt = service.excerpt(&found.store, found.summary.run, step).await?;
            kinds.add(
                step.step.base(),
                Status::of_step(step),
                excerpt,
                step.step.clone(),
                label(&step.step).to_owned(),
            );
        }
        let mut failures = kinds.finish(failed.len() as u64);
        if !failed.is_empty()
            && let Some(branch) = Branch::up_to(service, &found.summary).await?
        {
            for kind in failures.kinds.iter_mut().filter(|kind| kind.status.class != Class::Infra) {
                kind.red = Some(branch.red(service, &kind.named[0].0).await?);
            }
        }
        Ok(failures)
    }

    /// Groups the failed rows of a step, with the most frequent failure first.
    pub(crate) async fn of_rows(member: &Member) -> Result<Self, ApiError> {
        let counts = member.counts();
        let mut kinds = Kinds::default();
        for state in [RowState::Failed, RowState::Infra, RowState::Unscored] {
            for row in member.read(Rows::ByNumber(Some(state)), None, ROWS_MAX).await? {
                // Use the row's last log line only if its command failed. After an infrastructure failure, that line
                // does not describe the error.
                let line = row.last_line.clone().filter(|_| state == RowState::Failed);
                let lines = line.map(|text| ExcerptLine { n: None, text }).into_iter().collect();
                let repeat = if member.rows.repeat > 1 { format!(" ({})", row.id.repeat) } else { String::new() };
                kinds.add(
                    "",
                    Status::of_row(&row),
                    LogExcerpt { lines, ..LogExcerpt::default() },
                    row.view.step,
                    row.key + &repeat,
                );
            }
        }
        kinds.0.sort_by_cached_key(|_, kind| Reverse(kind.count));
        Ok(kinds.finish(counts.failed + counts.infra + counts.unscored))
    }
}

/// Whether a step is among the failures of its run.
pub(crate) fn is_listed(step: &StepView) -> bool {
    step.rows.is_none() && (step.failure_allowed || Status::of_step(step).class <= Class::Infra)
}
