//! How many steps, and how many sandboxes, a large fleet starts in a second.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use longshore_client::{Client, Transport};
use serde_json::json;

use super::Load;
use super::submit::{STEPS_PER_RUN, keep_busy};
use crate::cluster::Cluster;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::simulated::{IMAGE, Script};
use crate::testbed::Testbed;

const BASELINE: &str = "version 0.4.0";

/// For how long new work is submitted.
fn duration(testbed: &Testbed) -> Duration {
    Duration::from_secs(testbed.size(20, 3))
}

/// Steps that do nothing.
pub(crate) struct Steps;

impl Load for Steps {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "fleet-steps",
            title: "throughput of steps that do nothing, on 1,000 simulated workers",
            unit: "steps/s",
            baseline: BASELINE,
            goal: Goal::RatioAtLeast(5.0),
            limit: Some(
                "The machine's two cores are the limit, and not the writer. A step is four messages in quorum queues, \
                 so RabbitMQ and the simulated workers use 1.3 cores, of which 0.55 are for the idle fleet. The leader \
                 uses 0.3 cores and Postgres 0.2",
            ),
        },
        Figure {
            name: "fleet-step-statements",
            title: "SQL statements for each of those steps",
            unit: "",
            baseline: BASELINE,
            goal: Goal::AtMost(0.5),
            limit: Some(
                "The writer runs 100 to 140 statements a second, however many steps its batches have. So the goal holds \
                 from 200 to 280 steps a second on, which two shared cores do not always reach",
            ),
        },
    ];

    async fn run(testbed: &Testbed, cluster: &mut Cluster) -> Result<Vec<f64>> {
        // Every worker has sent its first heartbeat before the idle fleet is measured.
        for what in ["the first heartbeats", "an idle fleet"] {
            let began = cluster.usage().await?;
            tokio::time::sleep(Duration::from_secs(testbed.size(6, 1))).await;
            cluster.account(what, &began).await?;
        }
        let began = cluster.usage().await?;
        let end = Instant::now() + duration(testbed);
        let runs = keep_busy(cluster, Script::default(), cluster.workers.settled(), |_| Instant::now() < end).await?;
        let steps = runs.len() * STEPS_PER_RUN;
        cluster.until_settled(steps).await?;
        let period = cluster.account(&format!("{steps} steps"), &began).await?;
        cluster.until_metric("longshore_steps_total{outcome=\"passed\"}", steps as f64).await?;
        Ok(vec![steps as f64 / period.seconds, period.statements / steps as f64])
    }

    fn method(testbed: &Testbed) -> String {
        format!(
            "For {:?}, clients submit runs of {STEPS_PER_RUN} steps, and keep as many steps unfinished as the fleet \
             finishes in a second. The time and the statements count from the first submission until the workers have \
             got `settled` for every step. The benchmark checks that all steps have passed.",
            duration(testbed)
        )
    }
}

/// Sandboxes that are created through E2B's API.
pub(crate) struct Creates;

impl Creates {
    /// Fewer sandboxes than a host has room for.
    const PER_WORKER_MAX: usize = 100;

    fn clients(testbed: &Testbed) -> usize {
        (testbed.workers() / 8).max(16)
    }
}

impl Load for Creates {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "fleet-creates",
            title: "throughput of creating sandboxes, on 1,000 simulated workers",
            unit: "creates/s",
            baseline: BASELINE,
            goal: Goal::RatioAtLeast(3.0),
            limit: None,
        },
        Figure {
            name: "fleet-create-statements",
            title: "SQL statements for each of those sandboxes",
            unit: "",
            baseline: BASELINE,
            goal: Goal::Shown,
            limit: None,
        },
    ];

    async fn run(testbed: &Testbed, cluster: &mut Cluster) -> Result<Vec<f64>> {
        let api = Client::new(Transport::http(&cluster.fleet.url(""), None)?);
        let wanted = json!({ "templateID": IMAGE, "timeout": 3600, "allow_internet_access": false });
        let create = async |most: usize, end: Option<Instant>| {
            let created = Cell::new(0);
            let client = async || {
                while created.get() < most && end.is_none_or(|end| Instant::now() < end) {
                    created.set(created.get() + 1);
                    api.create_sandbox(&wanted, None).await?;
                }
                Ok::<_, Failure>(())
            };
            try_join_all((0..Self::clients(testbed)).map(|_| client())).await?;
            Ok::<_, Failure>(created.get())
        };
        // The heartbeats tell the leader which hosts have the image, and a host's first sandbox opens its link.
        tokio::time::sleep(Duration::from_secs(6)).await;
        let began = cluster.usage().await?;
        let first = create(testbed.workers(), None).await?;
        cluster.account(&format!("the first {first} sandboxes"), &began).await?;

        let began = cluster.usage().await?;
        let created = create(Self::PER_WORKER_MAX * first, Some(Instant::now() + duration(testbed))).await?;
        let period = cluster.account(&format!("{created} more sandboxes"), &began).await?;
        Ok(vec![created as f64 / period.seconds, period.statements / created as f64])
    }

    fn method(testbed: &Testbed) -> String {
        format!(
            "For {:?}, {} clients each create one sandbox after another, from an image that every host has. All \
             sandboxes stay alive. Before that, as many sandboxes are created as there are hosts, which is not timed.",
            duration(testbed),
            Self::clients(testbed)
        )
    }
}
