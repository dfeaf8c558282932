//! A chain of ten steps, each on the files of the one before, with and without cache keys.

use std::fmt::Write as _;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::Fleet;
use uuid::Uuid;

use crate::client;
use crate::failure::Result;
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed};

const STEPS: usize = 10;

/// Pairs of a step's `network` and the equivalent for `docker build`. Each pair gives one figure. The first is
/// Longshore's default, and the second is Docker's.
const NETWORKS: [(&str, &str); 2] = [("none", "none"), ("bridge", "default")];

pub(super) const WITHOUT_NETWORK: &str = "`DOCKER_BUILDKIT=1 docker build --no-cache --network none`";
const WITH_NETWORK: &str = "`DOCKER_BUILDKIT=1 docker build --no-cache`, with its default network";

const TEN_SYNCS: &str = "Longshore flushes each snapshot to disk, and starts and ends a container for the run";

/// The chain benchmark. `K` selects whether the steps have cache keys.
pub(crate) struct Chain<K> {
    testbed: Testbed,
    fleet: Fleet,
    /// The directory with a Dockerfile of the same steps.
    context: PathBuf,
    versions: String,
    last: Option<RunView>,
    keys: PhantomData<K>,
}

/// Whether the steps have cache keys, and the figure that this gives.
pub(crate) trait Keys {
    const FIGURES: &'static [Figure];
    const KEYED: bool;
}

/// Without keys, no step needs a commit.
pub(crate) enum Plain {}

impl Keys for Plain {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "chain10",
            title: "chain of 10 steps without cache keys, no network on either side",
            unit: "s",
            baseline: WITHOUT_NETWORK,
            goal: Goal::RatioAtMost(0.15),
            limit: Some("Most of the time is spent waiting for Docker to set up the chain's only container"),
        },
        Figure {
            name: "chain10-bridge",
            title: "chain of 10 steps without cache keys, a bridge network on both sides",
            unit: "s",
            baseline: WITH_NETWORK,
            goal: Goal::RatioAtMost(0.15),
            limit: Some("The one new container of the chain, with its network, takes most of its time"),
        },
    ];
    const KEYED: bool = false;
}

/// With a new key on each step: ten snapshots and no hit. `BuildKit` keeps ten layers too.
pub(crate) enum Keyed {}

impl Keys for Keyed {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "chain10-keys",
            title: "chain of 10 steps, each with a new cache key (ten snapshots, no cache hit), no network on either \
                side",
            unit: "s",
            baseline: WITHOUT_NETWORK,
            goal: Goal::RatioAtMost(0.6),
            limit: Some(TEN_SYNCS),
        },
        Figure {
            name: "chain10-keys-bridge",
            title: "chain of 10 steps, each with a new cache key, a bridge network on both sides",
            unit: "s",
            baseline: WITH_NETWORK,
            goal: Goal::RatioAtMost(0.35),
            limit: Some(TEN_SYNCS),
        },
    ];
    const KEYED: bool = true;
}

impl<K: Keys> Row for Chain<K> {
    const FIGURES: &'static [Figure] = K::FIGURES;

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let context = testbed.work_dir("chain")?;
        std::fs::write(context.join("Dockerfile"), dockerfile())?;
        let format = "client {{.Client.Version}}, engine {{.Server.Version}}";
        let versions = testbed.docker_output(&["version", "--format", format]).await?.trim().to_owned();
        let fleet = testbed.start_fleet(2).await;
        let testbed = testbed.clone();
        Ok(Self { testbed, fleet, context, versions, last: None, keys: PhantomData })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut seconds = Vec::new();
        for (network, _) in NETWORKS {
            let ran = client::run(&self.fleet, &pipeline(K::KEYED, network)).await?;
            seconds.push(ran.settled.as_secs_f64());
            if network == "none" {
                self.last = Some(ran.view);
            }
        }
        Ok(seconds)
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let mut seconds = Vec::new();
        for (_, network) in NETWORKS {
            seconds.push(self.buildkit(&["--network", network]).await?);
        }
        Ok(seconds)
    }

    fn settings(&self) -> String {
        let kept = if K::KEYED {
            "Both sides keep ten layers."
        } else {
            "BuildKit keeps ten layers, while Longshore keeps none."
        };
        format!(
            "The Dockerfile has ten RUN lines, with the same commands and base image as Longshore's steps. Docker's \
             versions are {}. {kept}",
            self.versions
        )
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

impl<K: Keys> Chain<K> {
    async fn buildkit(&self, more: &[&str]) -> Result<f64> {
        let args = [&["build", "--no-cache"], more, &[testbed::path_str(&self.context)?]].concat();
        let mut command = self.testbed.docker(&args);
        command.env("DOCKER_BUILDKIT", "1");
        let began = Instant::now();
        testbed::output_of(&mut command).await?;
        Ok(began.elapsed().as_secs_f64())
    }
}

pub(super) fn dockerfile() -> String {
    let steps = (1..=STEPS).map(|n| format!("RUN {}\n", command(n)));
    format!("FROM {IMAGE}\n{}", steps.collect::<String>())
}

/// The chain's pipeline. If `keyed` is set, each step has a cache key that has never been used.
pub(super) fn pipeline(keyed: bool, network: &str) -> String {
    let salt = Uuid::new_v4().simple().to_string();
    let mut text = format!("name: chain\ndefaults: {{image: \"{IMAGE}\", network: {network}}}\nsteps:\n");
    for n in 1..=STEPS {
        let _ = writeln!(text, "  - name: s{n}\n    run: {}", command(n));
        if n > 1 {
            let _ = writeln!(text, "    from: s{}", n - 1);
        }
        if keyed {
            let _ = writeln!(text, "    cache: {{key: {salt}-{n}}}");
        }
    }
    text
}

pub(super) fn command(n: usize) -> String {
    format!("echo {n} >> /state")
}
