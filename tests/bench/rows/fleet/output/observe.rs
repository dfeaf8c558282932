//! What users and operators see while the steps print. Each function ends at the given time.

use std::time::Duration;

use futures_util::future::try_join_all;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::client;
use crate::cluster::Cluster;
use crate::failure::{Failure, Result};
use crate::rows::fleet::submit::{pipeline, step_name};
use crate::simulated::{LINE_BYTES, Script, printed_at};

/// How many logs are followed.
pub(super) const FOLLOWERS: u32 = 10;

/// The pause between two samples. It is no multiple of the workers' timers.
const LOOK_EVERY: Duration = Duration::from_millis(1700);

pub(super) async fn lines_stored(cluster: &Cluster) -> Result<f64> {
    Ok(cluster.metrics().await?.sum("longshore_output_bytes_total") / LINE_BYTES as f64)
}

/// Samples of how many lines were printed but not stored.
pub(super) async fn backlogs(cluster: &Cluster, end: Instant) -> Result<Vec<f64>> {
    let mut samples = Vec::new();
    while Instant::now() < end {
        sleep_until(end.min(Instant::now() + LOOK_EVERY)).await;
        let stored = lines_stored(cluster).await?;
        samples.push(cluster.workers.lines_printed() as f64 - stored);
    }
    Ok(samples)
}

/// The seconds from submitting a step that does nothing until its client learns the result, again and again.
pub(super) async fn results(cluster: &Cluster, end: Instant) -> Result<Vec<f64>> {
    let mut seconds = Vec::new();
    while Instant::now() + LOOK_EVERY < end {
        sleep(LOOK_EVERY).await;
        let began = Instant::now();
        let took = match timeout_at(end, client::run(&cluster.fleet, &pipeline(1, Script::default()))).await {
            Ok(passed) => passed?.settled,
            Err(_) => began.elapsed(),
        };
        seconds.push(took.as_secs_f64());
    }
    Ok(seconds)
}

/// The delay of every followed line, in seconds.
pub(super) async fn followed_lines(cluster: &Cluster, runs: &[RunId], end: Instant) -> Result<Vec<f64>> {
    let apart = (end - Instant::now()) / FOLLOWERS / 2;
    let follower = async |number: u32| {
        sleep(apart * (number + 1)).await;
        let number = number as usize;
        follow(cluster, runs[number * runs.len() / FOLLOWERS as usize], &step_name(number), end).await
    };
    Ok(try_join_all((0..FOLLOWERS).map(follower)).await?.concat())
}

async fn follow(cluster: &Cluster, run: RunId, step: &str, end: Instant) -> Result<Vec<f64>> {
    let began_ms = wall_ms();
    let delay = |printed_ms: u64| wall_ms().saturating_sub(printed_ms.max(began_ms)) as f64 / 1e3;
    let mut delays = Vec::new();
    let mut next_ms = began_ms;
    let following = async {
        let request = client::http()?.get(cluster.fleet.url(&format!("/v1/runs/{run}/logs")));
        let mut answer = request.query(&[("step", step), ("follow", "true")]).send().await?.error_for_status()?;
        let mut unread = String::new();
        while let Some(chunk) = answer.chunk().await? {
            unread += std::str::from_utf8(&chunk)?;
            while let Some(newline) = unread.find('\n') {
                let line: String = unread.drain(..=newline).collect();
                let printed_ms =
                    printed_at(&line).ok_or_else(|| Failure::new(format!("{step} has a line {line:?}")))?;
                delays.push(delay(printed_ms));
                next_ms = printed_ms + 1000;
            }
        }
        Ok::<_, Failure>(())
    };
    if let Ok(ended) = timeout_at(end, following).await {
        ended?;
    }
    // The line that has not arrived yet may be the slowest.
    delays.push(delay(next_ms));
    Ok(delays)
}
