//! The parts of a run: the steps in them, and the latencies that clients see.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use longshore_core::view::StepPhase;
use longshore_protocol::RunId;
use longshore_tests::Fleet;

use crate::client::{self, now_ms};
use crate::failure::{Failure, Result};
use crate::follow::Observed;
use crate::probe::Probe;
use crate::testbed::{IMAGE, WORKLOAD};

pub(super) const QUIET_STEPS: usize = 50;

/// The length of each part of a run.
#[derive(Clone, Copy)]
pub(super) struct Parts {
    pub(super) alone: Duration,
    pub(super) busy: Duration,
    pub(super) noise: Duration,
}

/// The first part is long enough for 150 heartbeats and 1,500 lines. The part with the busy step is twice as long, and
/// the part with the printing step lasts a minute.
pub(super) const PARTS: Parts =
    Parts { alone: Duration::from_secs(15), busy: Duration::from_secs(30), noise: Duration::from_mins(1) };

/// Long enough to fill page caches, connections and allocators.
pub(super) const WARM_UP: Parts =
    Parts { alone: Duration::from_secs(5), busy: Duration::from_secs(5), noise: Duration::from_secs(5) };

/// The first quiet step ends after this time, the others evenly until the noise ends. So each result arrives among
/// other steps' lines.
const FIRST_END_SECS: usize = 5;

/// Fifty containers start within seconds, but a busy machine needs longer.
const START_MAX: Duration = Duration::from_mins(2);

/// How often a run is checked for steps that have started.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Median and 99th percentile of heartbeats, results and lines, in ms.
pub(super) type Latencies = [[f64; 2]; 3];

/// The wall-clock period of one part of a run, and the heartbeat latencies measured in it.
pub(super) struct Part {
    from: f64,
    to: f64,
    heartbeats: Vec<f64>,
}

/// Measures heartbeats for this time.
pub(super) async fn measure(probe: &mut Probe, time: Duration) -> Result<Part> {
    let from = now_ms();
    let heartbeats = probe.measure(Instant::now() + time).await?;
    Ok(Part { from, to: now_ms(), heartbeats })
}

impl Part {
    /// The latencies of the heartbeats, lines and results that fall within this part.
    pub(super) fn latencies(&self, observed: &Observed) -> Result<Latencies> {
        let latencies = |times: &[(f64, f64)]| -> Vec<f64> {
            let of_part = times.iter().filter(|(printed, _)| (self.from..self.to).contains(printed));
            of_part.map(|(printed, arrived)| (arrived - printed).max(0.0)).collect()
        };
        let samples = [self.heartbeats.clone(), latencies(&observed.results()), latencies(&observed.lines)];
        let [heartbeats, results, lines] = samples.map(median_and_p99);
        Ok([heartbeats?, results?, lines?])
    }
}

fn median_and_p99(mut samples: Vec<f64>) -> Result<[f64; 2]> {
    samples.sort_by(f64::total_cmp);
    let percentile = |percent: usize| {
        let at = (samples.len() * percent / 100).min(samples.len().saturating_sub(1));
        samples.get(at).copied().ok_or_else(|| Failure::new("nothing was measured"))
    };
    Ok([percentile(50)?, percentile(99)?])
}

/// The pipeline of the quiet steps.
pub(super) fn quiet_steps(parts: Parts) -> String {
    let mut pipeline = "name: quiet\nsteps:\n".to_owned();
    let span = usize::try_from((parts.alone + parts.busy + parts.noise).as_secs()).unwrap_or_default();
    for n in 0..QUIET_STEPS {
        let secs = FIRST_END_SECS + n * span / QUIET_STEPS;
        let _ = writeln!(pipeline, "  - {{name: q{n}, image: \"{IMAGE}\", command: [{WORKLOAD}, beat, \"{secs}\"]}}");
    }
    pipeline
}

/// Starts a run with one step that runs this verb of the workload. `output_max` is more than it can print, so that its
/// whole log is stored.
pub(super) async fn start_beside(fleet: &Fleet, verb: &str, time: Duration) -> Result<RunId> {
    let secs = time.as_secs();
    let pipeline = format!(
        "name: other\nsteps:\n  - {{name: other, image: \"{IMAGE}\", output_max: 1024GiB, \
         command: [{WORKLOAD}, {verb}, \"{secs}\"]}}\n"
    );
    let run = client::submit(fleet, &pipeline).await?;
    until_all_run(fleet, run).await?;
    Ok(run)
}

/// Waits until the commands of all steps have started.
pub(super) async fn until_all_run(fleet: &Fleet, run: RunId) -> Result<()> {
    client::until("the steps start", LOOK_EVERY, START_MAX, async || {
        let view = client::view(fleet, run).await?;
        let started = |phase| matches!(phase, StepPhase::Running | StepPhase::Settled);
        Ok(view.steps.iter().all(|step| started(step.phase)).then_some(()))
    })
    .await
}
