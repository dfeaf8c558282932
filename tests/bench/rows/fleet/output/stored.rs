//! Checks the logs once the steps have ended, and measures their space.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_protocol::{ExecutionId, RunId, StepName};
use tokio::process::Command;

use super::STEPS_PER_RUN;
use crate::client;
use crate::cluster::{Cluster, PATIENCE};
use crate::failure::{Failure, Result};
use crate::simulated::{Script, line, printed_at};
use crate::testbed::output_of;

/// How many runs' logs are read at once, so that the readers' requests to Postgres overlap.
const READERS: usize = 8;

/// How long sealing may take after the last log was closed.
const SEALED_WITHIN: Duration = Duration::from_mins(1);

/// Waits until all logs are closed and sealed. Returns how many lines they have that are right, and in the right place.
pub(super) async fn check_logs(cluster: &mut Cluster, runs: &[RunId], script: Script) -> Result<f64> {
    let began = cluster.usage().await?;
    cluster.until_metric("longshore_steps_total", (runs.len() * STEPS_PER_RUN) as f64).await?;
    for run in runs {
        client::until("the logs are closed", Duration::from_millis(500), PATIENCE, async || {
            let view = client::view(&cluster.fleet, *run).await?;
            let is_closed = view.steps.iter().flat_map(|step| &step.attempts).all(|attempt| attempt.log_closed);
            Ok((view.summary.outcome.is_some() && is_closed).then_some(()))
        })
        .await?;
    }
    let mut connection = cluster.postgres.direct.connect().await;
    let sealed = client::until("the logs are sealed", Duration::from_secs(1), SEALED_WITHIN, async || {
        let has_rows: bool =
            sqlx::query_scalar("SELECT EXISTS (SELECT FROM log_rows)").fetch_one(&mut connection).await?;
        Ok((!has_rows).then_some(()))
    });
    // Logs that are not sealed show in the figure for their space.
    if let Err(failure) = sealed.await {
        cluster.note(&failure.to_string());
    }
    cluster.account("ending the steps and sealing their logs", &began).await?;

    let began = cluster.usage().await?;
    let checks = stream::iter(runs).map(|run| right_lines(cluster, *run, script)).buffer_unordered(READERS);
    let right = checks.try_collect::<Vec<u64>>().await?.into_iter().sum::<u64>();
    cluster.account(&format!("reading {right} lines"), &began).await?;
    Ok(right as f64)
}

/// Counts the lines of each log up to the first wrong one. Fails if a log has anything after its last line.
async fn right_lines(cluster: &Cluster, run: RunId, script: Script) -> Result<u64> {
    let answer = client::http()?.get(cluster.fleet.url(&format!("/v1/runs/{run}/logs"))).send().await?;
    let text = answer.error_for_status()?.text().await?;
    let mut logs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for text in text.lines() {
        let (step, text) = text.split_once(" | ").ok_or_else(|| Failure::new(format!("{run} has a line {text:?}")))?;
        logs.entry(step.trim()).or_default().push(text);
    }
    let mut right = 0;
    for (step, lines) in logs {
        if lines.len() as u64 > script.lines {
            return Err(Failure::new(format!("{step} of {run} has {} lines, not {}", lines.len(), script.lines)));
        }
        let execution = ExecutionId::of_step(run, &StepName::from(step));
        let first_ms = printed_at(lines[0]).unwrap_or(0);
        let expected = (0..).map(|number| line(execution, number, first_ms + number * script.every_ms));
        right += lines.into_iter().zip(expected).take_while(|(found, expected)| found == expected).count() as u64;
    }
    Ok(right)
}

/// The space of all logs. This ends the coordinators, which would wait for the tables' locks.
pub(super) async fn bytes(cluster: &mut Cluster, files_before: f64) -> Result<f64> {
    cluster.kill_coordinators().await;
    let mut connection = cluster.postgres.direct.connect().await;
    sqlx::raw_sql("VACUUM FULL logs, log_rows, log_chunks").execute(&mut connection).await?;
    let size = "SELECT pg_total_relation_size('logs') + pg_total_relation_size('log_rows') + pg_total_relation_size('log_chunks')";
    let tables: i64 = sqlx::query_scalar(size).fetch_one(&mut connection).await?;
    let files = file_bytes(cluster).await? - files_before;
    cluster.note(&format!("the logs take {tables} bytes in Postgres and {files} bytes in files"));
    Ok(tables as f64 + files)
}

/// The space of the coordinators' directory. Even without logs, it has a reserve for when the disk is full.
pub(super) async fn file_bytes(cluster: &Cluster) -> Result<f64> {
    let du = output_of(Command::new("du").args(["--summarize", "--block-size=1"]).arg(cluster.pair.state())).await?;
    Ok(du.split_whitespace().next().unwrap_or_default().parse()?)
}
