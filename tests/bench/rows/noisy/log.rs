//! Checks that the log of the printing step is complete, and that the broker had no alarm.

use std::path::Path;
use std::time::Duration;

use longshore_protocol::RunId;
use longshore_tests::Fleet;

use crate::client;
use crate::failure::{Failure, Result};

/// The length of each line that the workload prints.
const LINE: usize = 100;

/// The size of a noisy log.
pub(super) struct Noise {
    /// How much the step printed, by its own count.
    pub(super) printed_mb: f64,
    /// The size of the log that the coordinator serves.
    pub(super) stored_mb: f64,
    /// A description of the log's size, for the report.
    pub(super) text: String,
}

/// Reads the log of step `other`, which printed for this time. It must have every line number once, in order.
pub(super) async fn check(fleet: &Fleet, run: RunId, time: Duration) -> Result<Noise> {
    let url = fleet.url(&format!("/v1/runs/{run}/logs?step=other&attempt=1"));
    let mut log = client::http()?.get(url).send().await?.error_for_status()?;
    let mut lines = 0_u64;
    let mut printed = None;
    let mut unread = Vec::new();
    while let Some(chunk) = log.chunk().await? {
        unread.extend_from_slice(&chunk);
        let complete = unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        for line in unread[..complete].split_inclusive(|byte| *byte == b'\n') {
            let text = str::from_utf8(line).unwrap_or_default();
            if let Some(bytes) = text.strip_prefix("printed ") {
                printed = Some(bytes.trim_end().parse::<u64>()?);
            } else if line.len() == LINE && text.get(..12).and_then(|n| n.parse().ok()) == Some(lines) {
                lines += 1;
            } else {
                return Err(Failure::new(format!("line {lines} of the noisy log is {text:?}")));
            }
        }
        unread.drain(..complete);
    }
    let printed = printed.filter(|bytes| *bytes > 0 && unread.is_empty());
    let printed = printed.ok_or_else(|| Failure::new("the noisy log has no end"))?;
    let stored = lines * LINE as u64;
    let missing = printed.saturating_sub(stored);
    let rate = printed as f64 / 1e6 / time.as_secs_f64();
    let text = format!(
        "In the last run, the noisy step printed {printed} bytes at {rate:.1} MB/s. Of those bytes, {stored} were \
         stored and {missing} were missing."
    );
    eprintln!("  {text}");
    Ok(Noise { printed_mb: printed as f64 / 1e6, stored_mb: stored as f64 / 1e6, text })
}

/// Fails if RabbitMQ's log has an alarm. The broker is this benchmark's own.
pub(super) fn check_no_alarm(broker_log: &Path) -> Result<()> {
    let log = std::fs::read_to_string(broker_log).map_err(|e| Failure::from(e).during("the broker's log"))?;
    match log.lines().find(|line| line.contains("alarm set")) {
        Some(alarm) => Err(Failure::new(format!("the broker had an alarm: {alarm}"))),
        None => Ok(()),
    }
}
