//! Measures one benchmark, called a row. Sets up Longshore and the baseline once, then runs them alternately.

use std::fmt::Write as _;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use crate::failure::{Failure, Result};
use crate::figure::{Entry, Figure, Pair};
use crate::options::Side;
use crate::profile::Profile;
use crate::testbed::Testbed;

/// One benchmark, which compares Longshore with a baseline. It may produce several figures, such as a rate and a size.
///
/// Both sides are set up before the first run, and each is idle while the other one is measured. So a change of the
/// machine's speed affects both.
pub(crate) trait Row: Sized {
    /// The figures that [`ours`](Self::ours) and [`baseline`](Self::baseline) return, in this order.
    const FIGURES: &'static [Figure];

    /// Whether a run takes so many minutes that its noise averages out. Such a benchmark runs only once, without a
    /// warm-up, and is always profiled in case it misses a goal.
    const IS_LONG: bool = false;

    async fn set_up(testbed: &Testbed) -> Result<Self>;

    /// One run of Longshore.
    async fn ours(&mut self) -> Result<Vec<f64>>;

    /// One run of the baseline.
    async fn baseline(&mut self) -> Result<Vec<f64>>;

    /// How the baseline was set up, for the report.
    fn settings(&self) -> String;

    /// Where the time of Longshore's last run went, for the profile.
    fn breakdown(&self) -> String {
        String::new()
    }

    /// Stops everything that was started.
    async fn finish(self) -> Result<()>;
}

/// The raw results of a benchmark. Goals and reasons for missing them are not included, so a saved result is judged by
/// the current goals.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Measurement {
    /// The names of the figures.
    pub(crate) names: Vec<String>,
    /// The results of all runs, with one list per figure.
    pub(crate) runs: Vec<Vec<Pair>>,
    pub(crate) settings: String,
    pub(crate) is_long: bool,
    /// The path of a profile.
    pub(crate) profile: Option<String>,
}

impl Measurement {
    pub(crate) fn new(figures: &[Figure], is_long: bool) -> Self {
        let names = figures.iter().map(|figure| figure.name.to_owned()).collect();
        Self { names, runs: vec![Vec::new(); figures.len()], settings: String::new(), is_long, profile: None }
    }

    /// Whether the measurement has exactly these figures, in this order.
    pub(crate) fn is_of(&self, figures: &[Figure]) -> bool {
        self.names.iter().map(String::as_str).eq(figures.iter().map(|figure| figure.name))
    }

    pub(crate) fn entries(&self, figures: &[Figure]) -> Vec<Entry> {
        let entry = |(figure, runs): (&Figure, &Vec<Pair>)| {
            let entry = Entry::of(figure, runs.clone(), &self.settings);
            Entry { is_long: self.is_long, profile: self.profile.clone().filter(|_| !entry.holds), ..entry }
        };
        figures.iter().zip(&self.runs).map(entry).collect()
    }

    /// Adds one run of each side. Returns a line for the terminal.
    fn add(&mut self, figures: &[Figure], values: &[f64], baselines: &[f64]) -> Result<String> {
        let mut shown = String::new();
        for (at, figure) in figures.iter().enumerate() {
            let (Some(&value), Some(&baseline)) = (values.get(at), baselines.get(at)) else {
                return Err(Failure::new(format!("{} was not measured", figure.name)));
            };
            self.runs[at].push(Pair { value, baseline });
            let _ = write!(shown, "  {} {value:.3} | {baseline:.3} {}", figure.name, figure.unit);
        }
        Ok(shown)
    }
}

/// Measures a benchmark. The test harness panics if a service does not respond, and such a panic fails only this
/// benchmark.
pub(crate) async fn measure<R: Row>(testbed: &Testbed, runs: usize) -> Result<Measurement> {
    let measured = AssertUnwindSafe(alternate::<R>(testbed, runs)).catch_unwind().await;
    measured.unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().cloned();
        let message = message.or_else(|| panic.downcast_ref::<&str>().map(|message| (*message).to_owned()));
        Err(Failure::new(message.unwrap_or_else(|| "it panicked".to_owned())))
    })
}

async fn alternate<R: Row>(testbed: &Testbed, runs: usize) -> Result<Measurement> {
    let began = Instant::now();
    let mut row = R::set_up(testbed).await?;
    let mut measured = Measurement::new(R::FIGURES, R::IS_LONG);
    if testbed.setting.is_trial() {
        let not_run = || vec![f64::NAN; R::FIGURES.len()];
        let (mut values, mut baselines) = (not_run(), not_run());
        if testbed.setting.only != Some(Side::Baseline) {
            let profile;
            (values, profile) = profiled(&mut row, testbed).await?;
            eprintln!("  wrote {profile}");
            measured.profile = Some(profile);
        }
        if testbed.setting.only != Some(Side::Ours) {
            baselines = row.baseline().await?;
        }
        eprintln!("  run 1/1:{}", measured.add(R::FIGURES, &values, &baselines)?);
    } else if R::IS_LONG {
        let (values, profile) = profiled(&mut row, testbed).await?;
        measured.profile = Some(profile);
        // Profile the baseline too, so that both sides bear the overhead of `perf`.
        let beside = Profile::begin(testbed, R::FIGURES[0].name)?;
        let baselines = row.baseline().await;
        beside.discard();
        eprintln!("  run 1/1:{}", measured.add(R::FIGURES, &values, &baselines?)?);
    } else {
        // The first run of each side fills page caches, connections and allocators. It does not count.
        row.ours().await.map_err(|failure| failure.during("warming up"))?;
        row.baseline().await.map_err(|failure| failure.during("warming up the baseline"))?;
        for run in 1..=runs {
            let values = row.ours().await?;
            let baselines = row.baseline().await?;
            eprintln!("  run {run}/{runs}:{}", measured.add(R::FIGURES, &values, &baselines)?);
        }
    }
    measured.settings = row.settings();
    let misses_a_goal = measured.entries(R::FIGURES).iter().any(|entry| !entry.holds);
    if misses_a_goal && measured.profile.is_none() && !testbed.setting.is_trial() {
        measured.profile = Some(profiled(&mut row, testbed).await?.1);
    }
    row.finish().await?;
    eprintln!("  {:.0} s", began.elapsed().as_secs_f64());
    Ok(measured)
}

/// One run of Longshore. Returns its values and the path of its profile.
async fn profiled<R: Row>(row: &mut R, testbed: &Testbed) -> Result<(Vec<f64>, String)> {
    let profile = Profile::begin(testbed, R::FIGURES[0].name)?;
    let ran = row.ours().await;
    let file = profile.end(&row.breakdown()).await?;
    Ok((ran?, file.display().to_string()))
}

/// Runs a program and returns the numbers that it prints. Memory is measured in a new process, because a process does
/// not return freed memory to the system.
pub(crate) async fn numbers_of<const N: usize>(program: &Path, args: &[&str]) -> Result<[f64; N]> {
    let output = Command::new(program).args(args).stderr(Stdio::inherit()).kill_on_drop(true).output().await?;
    let text = String::from_utf8_lossy(&output.stdout);
    let numbers: Vec<f64> = text.split_whitespace().filter_map(|number| number.parse().ok()).collect();
    numbers.try_into().map_err(|_| Failure::new(format!("{} printed {text:?}, not {N} numbers", args.join(" "))))
}
