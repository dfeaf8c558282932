//! Measures a row: sets both sides up once, then alternates runs of Longshore and of the baseline.

use std::fmt::Write as _;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use futures_util::FutureExt as _;
use tokio::process::Command;

use crate::failure::{Failure, Result};
use crate::figure::{Entry, Figure, Pair};
use crate::profile::Profile;
use crate::testbed::Testbed;

/// Longshore and its baseline. A row may have several figures, a rate and a size for example.
///
/// Both sides are set up before the first run, and each is idle while the other one is measured. So a change of the
/// machine's speed affects both.
pub(crate) trait Row: Sized {
    /// The figures that [`ours`](Self::ours) and [`baseline`](Self::baseline) return, in this order.
    const FIGURES: &'static [Figure];

    /// Whether a run takes so many minutes that it evens out its own noise. Then there is one, without a warm-up.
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

/// Measures a row. The test harness panics if something does not answer; that fails only this row.
pub(crate) async fn measure<R: Row>(testbed: &Testbed, runs: usize) -> Result<Vec<Entry>> {
    let measured = AssertUnwindSafe(alternate::<R>(testbed, runs)).catch_unwind().await;
    measured.unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().cloned();
        let message = message.or_else(|| panic.downcast_ref::<&str>().map(|message| (*message).to_owned()));
        Err(Failure::new(message.unwrap_or_else(|| "it panicked".to_owned())))
    })
}

async fn alternate<R: Row>(testbed: &Testbed, runs: usize) -> Result<Vec<Entry>> {
    let began = Instant::now();
    let mut row = R::set_up(testbed).await?;
    let runs = if R::IS_LONG { 1 } else { runs };
    if !R::IS_LONG {
        // The first run of each side fills page caches, connections and allocators. It does not count.
        row.ours().await.map_err(|failure| failure.during("warming up"))?;
        row.baseline().await.map_err(|failure| failure.during("warming up the baseline"))?;
    }
    let mut pairs: Vec<Vec<Pair>> = vec![Vec::new(); R::FIGURES.len()];
    for run in 1..=runs {
        let shown = measure_once(&mut row, &mut pairs).await?;
        eprintln!("  run {run}/{runs}:{shown}");
    }
    let settings = row.settings();
    let measured = R::FIGURES.iter().zip(pairs).map(|(figure, runs)| Entry::of(figure, runs, &settings));
    let mut entries: Vec<Entry> = measured.map(|entry| Entry { is_long: R::IS_LONG, ..entry }).collect();
    if entries.iter().any(|entry| !entry.holds) {
        let file = profile_once(&mut row, testbed).await?;
        for entry in entries.iter_mut().filter(|entry| !entry.holds) {
            entry.profile = Some(file.clone());
        }
    }
    row.finish().await?;
    eprintln!("  {:.0} s", began.elapsed().as_secs_f64());
    Ok(entries)
}

/// Adds one run of each side to the pairs of each figure. Returns a line for the terminal.
async fn measure_once<R: Row>(row: &mut R, pairs: &mut [Vec<Pair>]) -> Result<String> {
    let values = row.ours().await?;
    let baselines = row.baseline().await?;
    let mut shown = String::new();
    for (at, figure) in R::FIGURES.iter().enumerate() {
        let (Some(&value), Some(&baseline)) = (values.get(at), baselines.get(at)) else {
            return Err(Failure::new(format!("{} was not measured", figure.name)));
        };
        pairs[at].push(Pair { value, baseline });
        let _ = write!(shown, "  {} {value:.3} | {baseline:.3} {}", figure.name, figure.unit);
    }
    Ok(shown)
}

/// Profiles one more run of Longshore. Returns the file's path.
async fn profile_once<R: Row>(row: &mut R, testbed: &Testbed) -> Result<String> {
    let profile = Profile::begin(testbed, R::FIGURES[0].name)?;
    let ran = row.ours().await;
    let file = profile.end(&row.breakdown()).await?;
    ran?;
    Ok(file.display().to_string())
}

/// The numbers that a program prints. For what is measured in a new process, since freed memory is not returned to the
/// system.
pub(crate) async fn numbers_of<const N: usize>(program: &Path, args: &[&str]) -> Result<[f64; N]> {
    let output = Command::new(program).args(args).stderr(Stdio::inherit()).kill_on_drop(true).output().await?;
    let text = String::from_utf8_lossy(&output.stdout);
    let numbers: Vec<f64> = text.split_whitespace().filter_map(|number| number.parse().ok()).collect();
    numbers.try_into().map_err(|_| Failure::new(format!("{} printed {text:?}, not {N} numbers", args.join(" "))))
}
