//! Failures, with equal ones as one: the cards of steps, and the rows of a step by their last error.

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

/// Kinds of failure that are shown. More usually have one cause.
const SHOWN_MAX: usize = 10;

/// Failed steps that are looked at: each costs a read of its log.
const STEPS_MAX: usize = 50;

/// Rows that are looked at for each way of not passing.
const ROWS_MAX: u32 = 300;

/// Of equal failures, those that are named.
const NAMED_MAX: usize = 12;

#[derive(Serialize)]
pub(crate) struct Failures {
    kinds: Vec<Kind>,
    /// How many there are, how many of them were looked at, and how many of those are of the kinds that are shown.
    total: u64,
    examined: u64,
    shown: u64,
}

/// Equal failures.
#[derive(Serialize)]
struct Kind {
    /// The name in the file, if they have the same.
    base: Option<String>,
    status: Status,
    /// That of the first.
    #[serde(flatten)]
    excerpt: LogExcerpt,
    count: u64,
    /// The first ones: name and label.
    named: Vec<(StepName, String)>,
    /// Since when the first fails on its branch.
    red: Option<Red>,
}

/// By ending and text. Equal lines may have other numbers.
#[derive(Default)]
struct Kinds(IndexMap<(Status, Vec<String>), Kind>);

impl Kinds {
    fn add(&mut self, base: &str, status: Status, excerpt: LogExcerpt, named: (StepName, String)) {
        let texts = excerpt.lines.iter().skip_while(|line| excerpt.is_certain && line.n != excerpt.cause);
        let texts = texts.map(|line| line.text.clone());
        // With the line after it, where some tools say the place. Without that, other steps only seem equal.
        let same = if excerpt.is_certain { texts.take(2).collect() } else { texts.chain([base.to_owned()]).collect() };
        let key = (status.clone(), same);
        let new = || Kind { base: Some(base.to_owned()), status, excerpt, count: 0, named: Vec::new(), red: None };
        let kind = self.0.entry(key).or_insert_with(new);
        kind.base.take_if(|first| first != base);
        kind.count += 1;
        kind.named.extend((kind.named.len() < NAMED_MAX).then_some(named));
    }

    fn finish(self, total: u64) -> Failures {
        let examined = self.0.values().map(|kind| kind.count).sum();
        let kinds: Vec<_> = self.0.into_values().take(SHOWN_MAX).collect();
        Failures { total, examined, shown: kinds.iter().map(|kind| kind.count).sum(), kinds }
    }
}

impl Failures {
    /// In the steps' order, allowed ones last. A step with rows has no log, and says itself how they did.
    pub(crate) async fn of_steps(service: &Service, found: &FoundRun, steps: &[&StepView]) -> Result<Self, ApiError> {
        let is_shown = |step: &&&StepView| step.failure_allowed || Status::of_step(step).class <= Class::Infra;
        let mut failed: Vec<_> = steps.iter().filter(|step| step.rows.is_none()).filter(is_shown).collect();
        failed.sort_by_key(|step| step.failure_allowed);
        let mut kinds = Kinds::default();
        for step in failed.iter().take(STEPS_MAX) {
            let named = (step.step.clone(), label(&step.step).to_owned());
            let excerpt = service.excerpt(&found.store, found.summary.run, step).await?;
            kinds.add(step.step.base(), Status::of_step(step), excerpt, named);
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

    /// The most frequent first.
    pub(crate) async fn of_rows(member: &Member) -> Result<Self, ApiError> {
        let counts = member.counts();
        let mut kinds = Kinds::default();
        for service in [RowState::Failed, RowState::Infra, RowState::Unscored] {
            for row in member.read(Rows::ByNumber(Some(service)), None, ROWS_MAX).await? {
                // What a row printed before the fleet failed is not the error.
                let line = row.last_line.clone().filter(|_| service == RowState::Failed);
                let lines = line.map(|text| ExcerptLine { n: None, text }).into_iter().collect();
                let repeat = if member.rows.repeat > 1 { format!(" ({})", row.id.repeat) } else { String::new() };
                kinds.add(
                    "",
                    Status::of_row(&row),
                    LogExcerpt { lines, ..LogExcerpt::default() },
                    (row.view.step, row.key + &repeat),
                );
            }
        }
        kinds.0.sort_by_cached_key(|_, kind| Reverse(kind.count));
        Ok(kinds.finish(counts.failed + counts.infra + counts.unscored))
    }
}
