//! Counts what each fault cost, checks the counts against Longshore's promises, and prints the table.

use std::fmt::Write as _;

use longshore_tests::rows::panic_message;
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;

use crate::recovery::{LENIENCE, Recovery};
use crate::rows::{Retries, Row};

/// How much of a failure the table shows. All of it is printed above the table.
const FAILURE_CHARS_MAX: usize = 100;

/// What a test has counted. The field names in `report.json` must not change, so that old results stay readable.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) steps: usize,
    pub(crate) settled: usize,
    /// Attempts that a worker had claimed and that were retried because of the fault.
    #[serde(rename = "again")]
    pub(crate) retries: usize,
    /// Details of each retried attempt, for finding the cause.
    #[serde(skip)]
    pub(crate) retried: Vec<String>,
    #[serde(rename = "lost")]
    pub(crate) lines_lost: usize,
    #[serde(rename = "left")]
    pub(crate) containers_left: usize,
    /// How long recovery took. `None` if this fault leaves nothing to recover from.
    #[serde(rename = "recovered")]
    pub(crate) recovery: Option<Recovery>,
    /// What shows that the fault took effect.
    #[serde(rename = "proof")]
    pub(crate) evidence: String,
}

/// A line of the table.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) row: &'static Row,
    pub(crate) counts: Counts,
    /// The first broken promise.
    pub(crate) failure: Option<String>,
}

impl Entry {
    pub(crate) fn new(row: &'static Row, result: Result<Counts, JoinError>) -> Self {
        match result {
            Ok(counts) => Self { row, failure: broken_promise(row, &counts), counts },
            Err(panic) => Self { row, counts: Counts::default(), failure: Some(panic_message(panic)) },
        }
    }

    /// Seconds to recover.
    pub(crate) fn recovery(&self) -> String {
        self.counts.recovery.map_or_else(none, |recovery| recovery.text(self.row.limit_secs))
    }

    /// The promised limit on the recovery time.
    pub(crate) fn limit(&self) -> String {
        self.row.limit_secs.map_or_else(none, |limit| format!("{limit:.0}"))
    }

    /// The line as it is printed.
    pub(crate) fn line(&self) -> String {
        let Counts { steps, settled, retries, lines_lost, containers_left, .. } = self.counts;
        let result = match &self.failure {
            None => self.counts.evidence.clone(),
            Some(failure) => {
                let line = failure.lines().next().unwrap_or_default();
                format!("FAILED: {}", line.chars().take(FAILURE_CHARS_MAX).collect::<String>())
            }
        };
        format!(
            "{:<24} {steps:>5} {settled:>7} {retries:>7} {lines_lost:>10} {containers_left:>10} {:>15} {:>5}  {result}",
            self.row.name,
            self.recovery(),
            self.limit()
        )
    }
}

fn none() -> String {
    "-".to_owned()
}

fn broken_promise(row: &Row, counts: &Counts) -> Option<String> {
    let is_late = |limit: &f64| counts.recovery.is_none_or(|recovery| recovery.fails(*limit));
    if counts.settled != counts.steps {
        Some(format!("{} of {} steps settled", counts.settled, counts.steps))
    } else if counts.lines_lost > 0 {
        Some(format!("{} lines lost", counts.lines_lost))
    } else if counts.containers_left > 0 {
        Some(format!("{} containers left", counts.containers_left))
    } else if row.retries == Retries::Never && counts.retries > 0 {
        Some(format!("{} attempts retried without a reason\n{}", counts.retries, counts.retried.join("\n")))
    } else if row.retries == Retries::Always && counts.retries == 0 {
        Some("nothing was retried, although the fault must have lost attempts".to_owned())
    } else if row.limit_secs.as_ref().is_some_and(is_late) {
        Some(format!("recovered in {:?}, more than {LENIENCE} times its limit", counts.recovery))
    } else if counts.evidence.is_empty() {
        Some("nothing shows that the fault took effect".to_owned())
    } else {
        None
    }
}

/// The whole table.
pub(crate) fn table(entries: &[Entry]) -> String {
    let mut text = format!(
        "{:<24} {:>5} {:>7} {:>7} {:>10} {:>10} {:>15} {:>5}  {}\n",
        "fault", "steps", "settled", "retried", "lines lost", "containers", "recovered in, s", "limit", "evidence"
    );
    for entry in entries {
        let _ = writeln!(text, "{}", entry.line());
    }
    text
}
