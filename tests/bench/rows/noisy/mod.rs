//! A step that prints as fast as it can beside 50 quiet steps: does its output slow them down?
//!
//! The quiet steps keep running through three phases. In the first, nothing else runs. In the second, the baseline,
//! another step writes lines to `/dev/null` as fast as it can. In the third, the measurement, a step prints the same
//! lines for a minute. A busy command uses CPU time whether it prints or not, and on two cores that slows every
//! process. Longshore promises only that a step's *output* costs other steps nothing. So the ratio to the second phase
//! has a goal, and the ratio to the first is only reported. The printing step comes last, because its worker is still
//! sending spooled output after it ends.
//!
//! The goals apply to medians. A phase has only about twenty results, so the 99th percentile is simply the result that
//! the machine disturbed most. It is reported beside each median.
//!
//! The benchmark fails if RabbitMQ had an alarm or a line of the noisy log is wrong.

mod log;
mod parts;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use longshore_core::view::RunView;
use longshore_tests::Fleet;

use self::parts::{Latencies, PARTS, Parts, QUIET_STEPS, WARM_UP};
use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::follow::follow;
use crate::measure::Row;
use crate::probe::Probe;
use crate::profile::step_times;
use crate::testbed::{self, Testbed};

/// The lease of [`Testbed::start_fleet`].
const LEASE: Duration = Duration::from_secs(30);

pub(crate) struct Noisy {
    fleet: Fleet,
    /// How many times the probe has joined the fleet.
    joined: u64,
    /// RabbitMQ's log, which has every alarm. Asking the broker would cost a second of CPU time and miss alarms.
    broker_log: PathBuf,
    parts: Parts,
    /// The baseline's figures of the last run.
    baseline: Vec<f64>,
    last: Option<RunView>,
    /// The size of the last noisy log, for the report.
    noise: String,
}

const NO_FREE_CORE: &str = "In the baseline, a step that prints nothing keeps one of the two CPU cores busy, and the \
    other core is free. The noisy step also makes the worker, broker and coordinator process 25 MB of output a second. \
    These three processes use about 130 s of CPU time in one run of the benchmark, including the phases without the \
    noisy step. So while the noisy step is printing, every message has to wait for a free CPU core";

const fn with_goal(name: &'static str, title: &'static str) -> Figure {
    Figure { name, title, unit: "ms", baseline: BUSY, goal: Goal::RatioAtMost(1.2), limit: Some(NO_FREE_CORE) }
}

const fn shown(name: &'static str, title: &'static str, baseline: &'static str) -> Figure {
    Figure { name, title, unit: "ms", baseline, goal: Goal::Shown, limit: None }
}

const P99: &str = "the same delay as in the row above, 99th percentile";
const MEDIAN: &str = "the same delay as in the row above, median, compared with no extra step";
const BUSY: &str = "the delay next to a step that is equally busy but prints nothing";
const ALONE: &str = "the delay without a noisy or busy step";

impl Row for Noisy {
    const FIGURES: &'static [Figure] = &[
        with_goal(
            "noisy-heartbeat-p50",
            "heartbeat response time next to a noisy step (which prints at full speed), median",
        ),
        shown("noisy-heartbeat-p99", P99, BUSY),
        shown("noisy-heartbeat-alone", MEDIAN, ALONE),
        with_goal(
            "noisy-result-p50",
            "delay of a quiet step's result on its way to a client, next to a noisy step, median",
        ),
        shown("noisy-result-p99", P99, BUSY),
        shown("noisy-result-alone", MEDIAN, ALONE),
        with_goal(
            "noisy-line-p50",
            "delay of a quiet step's log line on its way to a client, next to a noisy step, median",
        ),
        shown("noisy-line-p99", P99, BUSY),
        shown("noisy-line-alone", MEDIAN, ALONE),
        Figure {
            name: "noisy-log",
            title: "size of the noisy step's stored log, with every line in the right order",
            unit: "MB",
            baseline: "the number of bytes that the noisy step printed",
            goal: Goal::RatioAtLeast(1.0),
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let rabbitmqctl = std::env::var("LONGSHORE_TEST_RABBITMQCTL")
            .map_err(|_| Failure::new("LONGSHORE_TEST_RABBITMQCTL is not set: use `make bench`"))?;
        let broker_log = PathBuf::from(rabbitmqctl).with_file_name("log").join("rabbitmq.log");
        let slots = u32::try_from(QUIET_STEPS + 1).unwrap_or(u32::MAX);
        let fleet = testbed.start_fleet(slots).await;
        let parts = WARM_UP;
        let baseline = Vec::new();
        Ok(Self { fleet, joined: 0, broker_log, parts, baseline, last: None, noise: String::new() })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let figures = self.measure().await;
        self.parts = PARTS;
        figures
    }

    /// Measured in the same run as [`ours`](Self::ours).
    async fn baseline(&mut self) -> Result<Vec<f64>> {
        Ok(std::mem::take(&mut self.baseline))
    }

    fn settings(&self) -> String {
        format!(
            "One worker runs {QUIET_STEPS} quiet steps, which print a line twice a second and end one after another. \
             The quiet steps run alone for {} s, next to a busy step for {} s, and next to a noisy step for {} s. All \
             times come from one host's clock. The heartbeat response time is measured with an otherwise idle worker, \
             which sends ten heartbeats a second. The benchmark fails if RabbitMQ raises a resource alarm. {}",
            PARTS.alone.as_secs(),
            PARTS.busy.as_secs(),
            PARTS.noise.as_secs(),
            self.noise
        )
    }

    fn breakdown(&self) -> String {
        let mut text = format!("{}\n", self.noise);
        if let Some(view) = &self.last {
            let _ = write!(text, "{}", step_times(view));
        }
        text
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

/// All figures, in the order of `FIGURES`.
fn figures(beside: &Latencies, alone: &Latencies, log_mb: f64) -> Vec<f64> {
    let each = beside.iter().zip(alone).flat_map(|([p50, p99], [alone, _])| [*p50, *p99, *alone]);
    each.chain([log_mb]).collect()
}

impl Noisy {
    /// Runs the quiet steps through all parts. Returns Longshore's figures and keeps those of the baseline.
    async fn measure(&mut self) -> Result<Vec<f64>> {
        self.joined += 1;
        let Self { fleet, joined, parts, .. } = &*self;
        let submitted = Instant::now();
        let quiet = client::submit(fleet, &parts::quiet_steps(*parts)).await?;
        let measuring = async {
            parts::until_all_run(fleet, quiet).await?;
            let mut probe = Probe::join(fleet, LEASE, *joined).await?;
            let alone = parts::measure(&mut probe, parts.alone).await?;
            let busy = parts::start_beside(fleet, "burn", parts.busy).await?;
            let beside_busy = parts::measure(&mut probe, parts.busy).await?;
            client::passes(fleet, busy, Instant::now()).await?;
            let noisy = parts::start_beside(fleet, "count", parts.noise).await?;
            let beside_noise = parts::measure(&mut probe, parts.noise).await?;
            probe.leave(fleet).await?;
            Ok::<_, Failure>(([alone, beside_busy, beside_noise], noisy))
        };
        let (observed, (measured, noisy)) = tokio::try_join!(follow(fleet, quiet), measuring)?;
        let quiet = client::passes(fleet, quiet, submitted).await?;
        client::passes(fleet, noisy, Instant::now()).await?;

        let noise = log::check(fleet, noisy, parts.noise).await?;
        log::check_no_alarm(&self.broker_log)?;
        let [alone, beside_busy, beside_noise] = measured.map(|part| part.latencies(&observed));
        let alone = alone?;
        self.last = Some(quiet.view);
        self.baseline = figures(&beside_busy?, &alone, noise.printed_mb);
        self.noise = noise.text;
        let beside_noise = beside_noise?;
        Ok(figures(&beside_noise, &beside_noise, noise.stored_mb))
    }
}
