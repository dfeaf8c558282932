//! Shows the progress of a step's data rows or of a matrix's instances as text, as a bar and as a histogram. Only
//! aggregate counts are used, so no individual row is read.

use longshore_core::view::{StepView, Verdict};
use longshore_protocol::StepName;
use longshore_protocol::process::wall_ms;
use longshore_service::results::Member;
use longshore_storage::store::results::RowState;
use longshore_wire::format::rate_range;
use longshore_wire::results::summary::{Counts, PassRate};
use serde::Serialize;
use strum::VariantArray as _;

use crate::status::{Class, Status};
use crate::usual::command_ms;

#[derive(Serialize)]
pub(crate) struct Progress {
    step: StepName,
    status: Status,
    /// The total number of rows or instances. `None` until the data set has been read.
    total: Option<u64>,
    counts: Counts,
    /// How many rows or instances have a result.
    results: u64,
    scored: u64,
    pass_rate: Option<PassRate>,
    /// The rates that the `infra` and `unscored` results allow. `None` without such results.
    possible_rate: Option<String>,
    /// Whether the pass rate has a confidence interval. If rows are repeated, the interval cannot be computed from the
    /// counts alone.
    has_interval: bool,
    /// The segments of the progress bar, one for each state that occurs.
    parts: Vec<Part>,
    left_ms: Option<u64>,
}

#[derive(Serialize)]
struct Part {
    state: RowState,
    class: Class,
    count: u64,
    /// The part's position in the bar, in percent.
    x: f64,
    width: f64,
}

/// One bar of a histogram.
#[derive(Serialize)]
pub(crate) struct Bucket {
    /// The exclusive upper bound of the bucket's durations.
    below_ms: u64,
    count: u64,
    /// The bar's height, in percent of the highest bar.
    percent: u64,
}

impl Progress {
    pub(crate) fn of_rows(member: &Member, view: &StepView) -> Self {
        let rows = &member.rows;
        let is_moving = member.outcome.is_none() && rows.done > 0 && rows.left > 0;
        let took = rows.began_at_ms.filter(|_| is_moving).map(|began| wall_ms().saturating_sub(began));
        Self {
            has_interval: rows.repeat == 1 && member.samples().is_none(),
            left_ms: took.map(|took| took.saturating_mul(rows.left) / rows.done),
            ..Self::new(member.step.clone(), Status::of_step(view), rows.total, member.counts(), rows.open)
        }
    }

    /// The progress of a matrix. Returns `None` if the matrix has no instances.
    pub(crate) fn of_matrix(name: &str, steps: &[&StepView]) -> Option<Self> {
        let mut counts = Counts::default();
        for outcome in steps.iter().filter_map(|step| step.outcome.as_ref()) {
            counts.add(Verdict::of(outcome), 1);
        }
        let status = steps.iter().map(|step| Status::of_step(step)).min_by_key(|it| it.class)?;
        let total = steps.len() as u64;
        Some(Self::new(name.into(), status, Some(total), counts, total - counts.total()))
    }

    fn new(step: StepName, status: Status, total: Option<u64>, counts: Counts, open: u64) -> Self {
        let mut parts = Vec::new();
        let mut x = 0.0;
        for state in RowState::VARIANTS.iter().copied() {
            let count = match state {
                RowState::Passed => counts.passed,
                RowState::Failed => counts.failed,
                RowState::Infra => counts.infra,
                RowState::Unscored => counts.unscored,
                RowState::Skipped => counts.skipped,
                RowState::Cancelled => counts.cancelled,
                RowState::Open => open,
            };
            let width = 100.0 * count as f64 / total.unwrap_or(0).max(1) as f64;
            parts.extend((count > 0).then_some(Part { state, class: Class::of_state(state), count, x, width }));
            x += width;
        }
        let results = counts.total();
        let scored = counts.scored();
        let pass_rate = PassRate::of(counts.passed, scored);
        let possible_rate = rate_range(counts.rate_range());
        Self {
            step,
            status,
            total,
            counts,
            results,
            scored,
            pass_rate,
            possible_rate,
            has_interval: false,
            parts,
            left_ms: None,
        }
    }

    /// Uses the pass rate and confidence interval from a summary of the results.
    pub(crate) fn with_pass_rate(self, pass_rate: Option<PassRate>) -> Self {
        Self { pass_rate, has_interval: true, ..self }
    }
}

/// Builds the bars of a histogram, without the empty buckets at either end. `durations` holds a count for each bucket.
/// Bucket n ends just below 2^n ms, and starts where the previous bucket ends.
pub(crate) fn histogram(durations: &[u64]) -> Vec<Bucket> {
    let highest = durations.iter().copied().max().unwrap_or(0);
    let end = durations.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
    let buckets = (0..).zip(&durations[..end]).skip_while(|(_, count)| **count == 0);
    let bucket = |(n, count): (u32, &u64)| Bucket {
        below_ms: 2_u64.saturating_pow(n),
        count: *count,
        percent: (count * 100).div_ceil(highest),
    };
    buckets.map(bucket).collect()
}

/// Counts the durations of a matrix's instances into the buckets that [`histogram`] takes.
pub(crate) fn durations(steps: &[&StepView]) -> Vec<u64> {
    let mut counts = vec![0; u64::BITS as usize + 1];
    for ms in steps.iter().filter_map(|step| command_ms(step)) {
        counts[ms.bit_width() as usize] += 1;
    }
    counts
}
