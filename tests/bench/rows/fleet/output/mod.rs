//! Ten thousand running steps that each print a line a second. [`observe`] watches the fleet meanwhile, and [`stored`]
//! checks and measures the logs afterwards.

mod observe;
mod stored;

use std::time::Duration;

use tokio::time::Instant;

use super::submit::{STEPS_PER_RUN, start_steps};
use super::{Load, largest};
use crate::cluster::Cluster;
use crate::failure::Result;
use crate::figure::{Figure, Goal, median};
use crate::options::Side;
use crate::simulated::{LINE_BYTES, Script};
use crate::testbed::Testbed;

const BASELINE: &str = "version 0.4.0, for one minute";

const STEPS_PER_WORKER: usize = 10;

/// Version 0.4.0 cannot keep up, so a longer time would only lengthen its backlog.
const BASELINE_SECS: usize = 60;

pub(crate) struct Output;

const fn figure(name: &'static str, title: &'static str, unit: &'static str, goal: Goal) -> Figure {
    Figure { name, title, unit, baseline: BASELINE, goal, limit: None }
}

impl Load for Output {
    const FIGURES: &'static [Figure] = &[
        figure(
            "fleet-lines",
            "throughput of output, while 10,000 steps each print a line a second",
            "lines/s",
            Goal::Shown,
        ),
        figure("fleet-lines-whole", "lines of those steps that are stored", "%", Goal::AtLeast(100.0)),
        // Workers hold output for 4 s, which alone makes a backlog of 2 s.
        figure(
            "fleet-lines-backlog",
            "the largest backlog of lines, as the time in which they were printed",
            "s",
            Goal::AtMost(5.0),
        ),
        figure("fleet-lines-followed", "the longest delay of a line that somebody follows", "s", Goal::AtMost(2.0)),
        figure("fleet-line-statements", "SQL statements for each 1,000 of those lines", "", Goal::AtMost(50.0)),
        figure(
            "fleet-lines-result",
            "the longest time from submitting a step to its result, under that load",
            "s",
            Goal::Shown,
        ),
        figure("fleet-line-bytes", "disk space for each of those lines, which have 72 bytes", "bytes", Goal::Shown),
    ];

    async fn run(testbed: &Testbed, cluster: &mut Cluster) -> Result<Vec<f64>> {
        let is_ours = cluster.side == Side::Ours;
        let seconds = if is_ours { seconds(testbed) } else { seconds(testbed).min(BASELINE_SECS) } as u64;
        // One more line than seconds, so that no step ends during the measurement.
        let script = Script { lines: seconds + 1, every_ms: 1000, is_gated: true };
        let runs = start_steps(cluster, testbed.workers() * STEPS_PER_WORKER, script).await?;
        let steps = runs.len() * STEPS_PER_RUN;
        let files_before = stored::file_bytes(cluster).await?;

        let began = cluster.usage().await?;
        cluster.workers.open_gate();
        let end = Instant::now() + Duration::from_secs(seconds);
        let (backlogs, followed, results) = tokio::try_join!(
            observe::backlogs(cluster, end),
            observe::followed_lines(cluster, &runs, end),
            observe::results(cluster, end)
        )?;
        let stored = observe::lines_stored(cluster).await?;
        let printed = cluster.workers.lines_printed() as f64;
        let period = cluster.account(&format!("storing {stored} of {printed} lines"), &began).await?;
        let backlogs: Vec<f64> = backlogs.into_iter().map(|lines| lines / steps as f64).collect();
        let (first, second) = backlogs.split_at(backlogs.len() / 2);
        let [first, second, line, result] = [first, second, &followed, &results].map(|all| median(all.iter().copied()));
        cluster.note(&format!(
            "medians: the backlog is {first:.2} s in the first half and {second:.2} s in the second, a followed line \
             takes {line:.3} s, and a step's result {result:.3} s"
        ));

        let (whole, lines) = if is_ours {
            let lines = (steps as u64 * script.lines) as f64;
            (stored::check_logs(cluster, &runs, script).await? / lines, lines)
        } else {
            (stored / printed, stored)
        };
        let bytes = stored::bytes(cluster, files_before).await?;
        Ok(vec![
            stored / period.seconds,
            100.0 * whole,
            largest(backlogs),
            largest(followed),
            1000.0 * period.statements / stored,
            largest(results),
            bytes / lines,
        ])
    }

    fn method(testbed: &Testbed) -> String {
        format!(
            "The steps print lines of {LINE_BYTES} bytes for {} s. During the first half of that time, {} clients begin \
             to follow one log each. A line's delay counts from when it was printed or from when its client began, \
             whichever is later, and a line or a result that has not arrived in the end counts with its delay so far. \
             The statements include those of the clients. Afterwards every log is read through the API and compared, \
             line by line. The baseline's lines are only counted, and its logs are still open when their space is \
             measured. The space is that of the logs' tables and indexes after `VACUUM FULL`, and of the new files.",
            seconds(testbed),
            observe::FOLLOWERS
        )
    }
}

fn seconds(testbed: &Testbed) -> usize {
    testbed.setting.seconds.unwrap_or(testbed.size(300, 8))
}
