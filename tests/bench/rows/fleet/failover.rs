//! Kills the leader of a fleet with 50,000 running steps that have output.

use std::time::{Duration, Instant};

use longshore_protocol::heartbeat::SNAPSHOTS_MAX;

use super::Load;
use super::submit::start_steps;
use crate::client;
use crate::cluster::{Cluster, LOOK_EVERY, PATIENCE, Shape};
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::options::Side;
use crate::simulated::{LINE_BYTES, Script};
use crate::testbed::{LEASE_SECS, Testbed};

const BASELINE: &str = "version 0.4.0 with a tenth of the steps and snapshots";

const STEPS_PER_WORKER: usize = 50;

/// Each step prints when it starts and then twice a minute, so the new leader must find the end of every log.
const SCRIPT: Script = Script { lines: 10_000, every_ms: 30_000, is_gated: false };

/// For how long the new leader is watched. A lease that it has begun can expire in that time.
const WATCHED: Duration = Duration::from_secs(LEASE_SECS as u64 + 10);

/// The baseline gets only a share of the load. Version 0.4.0 would need minutes to start all steps, and could not store
/// their output.
fn divisor(side: Side) -> usize {
    if side == Side::Baseline { 10 } else { 1 }
}

pub(crate) struct Failover;

impl Load for Failover {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "fleet-failover",
            title: "from killing the leader of 50,000 running steps with output until the standby has settled a step",
            unit: "s",
            baseline: BASELINE,
            goal: Goal::AtMost(10.0),
            limit: Some(
                "The standby waits 3 s for the epoch to lapse, and then replays the journal of every open step, on \
                 cores that it shares with RabbitMQ, Postgres and the workers",
            ),
        },
        Figure {
            name: "fleet-failover-workers",
            title: "workers that never count as lost in that fail-over",
            unit: "%",
            baseline: BASELINE,
            goal: Goal::AtLeast(100.0),
            limit: None,
        },
        Figure {
            name: "fleet-failover-statements",
            title: "SQL statements until that step has settled",
            unit: "",
            baseline: BASELINE,
            goal: Goal::Shown,
            limit: None,
        },
        Figure {
            name: "fleet-failover-log",
            title: "from that kill until the step's log is complete, and its worker knows that",
            unit: "s",
            baseline: BASELINE,
            goal: Goal::Shown,
            limit: None,
        },
    ];

    fn shape(_: &Testbed, side: Side) -> Result<Shape> {
        Ok(Shape { slots: 64, snapshots: SNAPSHOTS_MAX / divisor(side), fails_over: true, args: Vec::new() })
    }

    async fn run(testbed: &Testbed, cluster: &mut Cluster) -> Result<Vec<f64>> {
        let steps = testbed.workers() * STEPS_PER_WORKER / divisor(cluster.side);
        start_steps(cluster, steps, SCRIPT).await?;
        let printed = cluster.workers.lines_printed() * LINE_BYTES;
        cluster.until_metric("longshore_output_bytes_total", printed as f64).await?;
        let leader = cluster.pair.leader().await;
        cluster.pair.until_standby(1 - leader).await;
        let lost_before = cluster.metrics().await?.sum("longshore_leases_ended_total");

        let began = cluster.usage().await?;
        let (killed, counts) = (Instant::now(), cluster.postgres.counts());
        cluster.pair.kill(leader).await;
        cluster.workers.end_one_step();
        let standby = format!("http://{}", cluster.pair.address_of(1 - leader));
        client::until("the standby settles a step", LOOK_EVERY, PATIENCE, async || {
            let passed = cluster.metrics_of(&standby).await?.sum("longshore_steps_total{outcome=\"passed\"}");
            Ok((passed >= 1.0).then_some(()))
        })
        .await?;
        let (seconds, statements) = (killed.elapsed().as_secs_f64(), (cluster.postgres.counts() - counts).statements);
        cluster.until_settled(1).await?;
        let log_seconds = killed.elapsed().as_secs_f64();
        cluster.pair.successor_of(leader).await;
        cluster.account("the fail-over", &began).await?;

        let began = cluster.usage().await?;
        tokio::time::sleep(testbed.size(WATCHED, Duration::from_secs(6))).await;
        cluster.account("the new leader's first lease", &began).await?;
        let metrics = cluster.metrics().await?;
        let lost = lost_before + metrics.sum("longshore_leases_ended_total");
        let running = metrics.sum("longshore_steps_open{phase=\"running\"}");
        let lines = metrics.sum("longshore_output_bytes_total") / LINE_BYTES as f64;
        let waiting = cluster.hosts.messages_waiting().await?;
        cluster.note(&format!(
            "{lost} leases ended, {running} steps run, the new leader has stored {lines} lines, {waiting} messages wait"
        ));
        let abandoned = cluster.workers.abandoned();
        if abandoned > 0 && lost < 1.0 && cluster.side == Side::Ours {
            return Err(Failure::new(format!("{abandoned} attempts were taken from workers that were not lost")));
        }
        Ok(vec![seconds, 100.0 - 100.0 * lost / cluster.workers.count() as f64, statements, log_seconds])
    }

    fn method(_: &Testbed) -> String {
        format!(
            "Each step prints a line when it starts, and another every {} s. One step ends right after the leader got \
             SIGKILL, and the time runs until the standby's metrics count it as passed. Once its worker has got \
             `settled`, the new leader is watched for {WATCHED:?}, with a lease of {LEASE_SECS} s.",
            SCRIPT.every_ms / 1000
        )
    }
}
