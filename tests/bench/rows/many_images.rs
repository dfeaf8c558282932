//! Ten thousand sandboxes at once, from five thousand images, on a hundred hosts with fake Engines.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_client::sandboxes::{Exec, Sandbox};
use longshore_client::{Client, Transport};
use serde_json::json;
use tokio::sync::mpsc;

use crate::failure::Result;
use crate::fake_workers::{FakeWorkers, HostCounts};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::Testbed;

const HOSTS: usize = 100;
const SLOTS: u32 = 8;
const IMAGES: usize = 5000;
const USES: usize = 8;
const AT_ONCE: usize = 10_000;

/// How many requests are in flight.
const CLIENTS: usize = 500;

/// The commands are spread over two heartbeats, so that they meet the fleet's periodic work.
const COMMANDS: usize = 200;
const BETWEEN_COMMANDS: Duration = Duration::from_millis(50);

pub(crate) struct ManyImages {
    testbed: Testbed,
    /// The baselines of the last run.
    idle: Vec<f64>,
}

impl Row for ManyImages {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "images-pulls",
            title: "pulls for 5,000 images that 8 sandboxes use each, on 100 hosts with fake Engines",
            unit: "pulls",
            baseline: "one pull for each image",
            goal: Goal::RatioAtMost(1.5),
            limit: None,
        },
        Figure {
            name: "images-share",
            title: "the largest share of those pulls or sandboxes that one host gets",
            unit: "%",
            baseline: "an even share",
            goal: Goal::RatioAtMost(2.0),
            limit: None,
        },
        Figure {
            name: "images-creates",
            title: "creating those sandboxes, up to 10,000 at once",
            unit: "creates/s",
            baseline: "one client that creates sandboxes of one image on the idle fleet",
            goal: Goal::AtLeast(200.0),
            limit: Some("The coordinator, RabbitMQ, the clients and all 100 workers share the cores and the disk"),
        },
        Figure {
            name: "images-command",
            title: "a command in one of 10,000 sandboxes",
            unit: "ms",
            baseline: "the same command when only one sandbox exists",
            goal: Goal::RatioAtMost(2.0),
            limit: None,
        },
    ];

    const IS_LONG: bool = true;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { testbed: testbed.clone(), idle: Vec::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut fleet = self.testbed.coordinator().coordinator_args(&["--sandbox-spares", "0"]).start().await;
        let workers = FakeWorkers::start(&self.testbed, &fleet, HOSTS, SLOTS).await?;
        let client = &Client::new(Transport::http(&fleet.url(""), None)?);
        let probe = create(client, "probe".to_owned()).await?;
        let alone_ms = command_ms(client, &probe).await?;
        let began = Instant::now();
        let first = stream::iter(0..SLOTS).then(|_| create(client, "probe".to_owned())).try_collect().await?;
        self.idle =
            vec![IMAGES as f64, 100.0 / HOSTS as f64, f64::from(SLOTS) / began.elapsed().as_secs_f64(), alone_ms];
        kill(client, first).await?;

        let mut creating = Duration::ZERO;
        let mut slowest_ms = 0.0_f64;
        for wave in 1..=IMAGES * USES / AT_ONCE {
            let began = Instant::now();
            let creates = stream::iter(0..AT_ONCE).map(|n| create(client, format!("slow/task:{}", n % IMAGES)));
            let sandboxes = creates.buffer_unordered(CLIENTS).try_collect().await?;
            creating += began.elapsed();
            eprintln!("  wave {wave}: {:.0?}", began.elapsed());
            slowest_ms = slowest_ms.max(command_ms(client, &probe).await?);
            kill(client, sandboxes).await?;
        }
        kill(client, vec![probe]).await?;
        let hosts = workers.stop().await?;
        fleet.kill_coordinator().await;
        let sum = |count: fn(&HostCounts) -> f64| hosts.iter().map(count).sum::<f64>();
        let share = |count: fn(&HostCounts) -> f64| 100.0 * hosts.iter().map(count).fold(0.0, f64::max) / sum(count);
        let largest_share = share(|it| it.pulls).max(share(|it| it.containers));
        Ok(vec![sum(|it| it.pulls), largest_share, (IMAGES * USES) as f64 / creating.as_secs_f64(), slowest_ms])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(self.idle.clone())
    }

    fn settings(&self) -> String {
        format!(
            "{CLIENTS} clients create four waves of sandboxes, each of which uses every image twice. A wave is killed \
             before the next, which is not timed. A host has room for 128 sandboxes, and a pull takes 2 s. A command's \
             time is the highest of the waves' medians, each of {COMMANDS} commands after the last create."
        )
    }

    async fn finish(self) -> Result<()> {
        Ok(())
    }
}

async fn create(client: &Client, image: String) -> Result<Sandbox> {
    let wanted = json!({ "templateID": image, "timeout": 3600, "allow_internet_access": false });
    Ok(client.create_sandbox(&wanted, None).await?)
}

async fn kill(client: &Client, sandboxes: Vec<Sandbox>) -> Result<()> {
    Ok(stream::iter(&sandboxes).map(|it| client.kill_sandbox(&it.id)).buffer_unordered(CLIENTS).try_collect().await?)
}

async fn command_ms(client: &Client, sandbox: &Sandbox) -> Result<f64> {
    let exec = Exec { argv: vec!["true".to_owned()], user: None, workdir: None, terminal: None };
    let mut times = Vec::new();
    for _ in 0..COMMANDS {
        tokio::time::sleep(BETWEEN_COMMANDS).await;
        let (outputs, _unread) = mpsc::channel(4);
        let began = Instant::now();
        client.exec(sandbox, &exec, mpsc::channel(1).1, outputs).await?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times[COMMANDS / 2].as_secs_f64() * 1e3)
}
