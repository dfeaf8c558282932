//! Profiles one run: which commands used the CPUs, and in which functions.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use longshore_core::view::RunView;
use tokio::process::{Child, Command};

use crate::client;
use crate::failure::{Failure, Result};
use crate::proc;
use crate::testbed::Testbed;

/// Samples per second on each CPU. A prime number, so that periodic work does not always fall between samples.
const FREQUENCY: &str = "199";

/// Functions with a smaller percentage of the samples are left out of the profile.
const PERCENT_MIN: &str = "0.5";

/// The result of [`proc::cpu_seconds`].
type Times = BTreeMap<(u32, u64), (String, f64)>;

/// A profile that is being recorded.
pub(crate) struct Profile {
    name: &'static str,
    file: PathBuf,
    samples: PathBuf,
    perf: Option<Child>,
    cpu: Times,
    busy: f64,
    began: Instant,
}

impl Profile {
    pub(crate) fn begin(testbed: &Testbed, name: &'static str) -> Result<Self> {
        let dir = testbed.dir.join("profiles");
        std::fs::create_dir_all(&dir)?;
        let samples = dir.join(format!("{name}.perf"));
        // Profile the whole machine, because dockerd, containerd, runc and the broker are part of every result. Without
        // perf, the profile has only the CPU time of commands. The kernel's timer is used, because many virtual machines
        // have no cycle counter or a costly one.
        let perf = Command::new("perf")
            .args(["record", "--quiet", "--all-cpus", "--event", "cpu-clock", "--freq", FREQUENCY, "--output"])
            .arg(&samples)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .ok();
        let file = dir.join(format!("{name}.txt"));
        Ok(Self {
            name,
            file,
            samples,
            perf,
            cpu: proc::cpu_seconds(),
            busy: proc::busy_seconds(),
            began: Instant::now(),
        })
    }

    /// Writes the profile to a file. `breakdown` is the benchmark's own description of where its time went.
    pub(crate) async fn end(self, breakdown: &str) -> Result<PathBuf> {
        let wall = self.began.elapsed().as_secs_f64();
        let after = proc::cpu_seconds();
        let busy = proc::busy_seconds() - self.busy;
        let mut text = format!("{}: one run of Longshore, {wall:.2} s with preparation and cleanup\n", self.name);
        if !breakdown.is_empty() {
            let _ = write!(text, "\ntime by step\n{breakdown}\n");
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let _ = write!(text, "\nprocessor time by command (of {wall:.2} s x {cores} cores)\n");
        text += &commands(&self.cpu, &after, busy);
        text += &match self.perf {
            Some(perf) => functions(perf, &self.samples).await?,
            None => "\nno functions: this machine has no perf\n".to_owned(),
        };
        std::fs::write(&self.file, text)?;
        Ok(self.file)
    }

    /// Discards the profile without writing a file.
    pub(crate) fn discard(self) {
        drop(self.perf);
        // The file does not exist if perf is not installed.
        let _ = std::fs::remove_file(self.samples);
    }
}

/// Formats one line per command, the busiest first. `busy` is the total time of all CPUs. The part of it that no
/// command accounts for belongs to short-lived processes, mostly runc and the Docker Engine's helpers.
fn commands(before: &Times, after: &Times, busy: f64) -> String {
    let mut spent: BTreeMap<&str, f64> = BTreeMap::new();
    for (process, (command, seconds)) in after {
        let earlier = before.get(process).map_or(0.0, |(_, earlier)| *earlier);
        *spent.entry(command).or_default() += seconds - earlier;
    }
    let others = busy - spent.values().sum::<f64>();
    spent.insert("(short-lived processes, interrupts)", others);
    let mut spent: Vec<_> = spent.into_iter().filter(|(_, seconds)| *seconds >= 0.01).collect();
    spent.sort_by(|a, b| b.1.total_cmp(&a.1));
    spent.iter().fold(String::new(), |mut text, (command, seconds)| {
        let _ = writeln!(text, "{seconds:>9.2} s  {command}");
        text
    })
}

/// Aligns a line of perf's table, and drops its empty columns of branch counters.
fn aligned(line: &str) -> String {
    let mut words = line.split_whitespace();
    let share = words.next();
    let command = words.next();
    let object = words.next();
    let symbol: Vec<&str> = words.filter(|word| *word != "-").collect();
    let [share, command, object] = [share, command, object].map(Option::unwrap_or_default);
    format!("{share:>7}  {command:<18} {object:<24} {}", symbol.join(" "))
}

async fn functions(mut perf: Child, samples: &std::path::Path) -> Result<String> {
    if let Some(pid) = perf.id() {
        // perf writes its file at SIGINT.
        Command::new("kill").args(["-INT", &pid.to_string()]).status().await?;
    }
    perf.wait().await?;
    let report = Command::new("perf")
        .args(["report", "--stdio", "--quiet", "--sort", "comm,dso,symbol", "--percent-limit", PERCENT_MIN, "--input"])
        .arg(samples)
        .stdin(Stdio::null())
        .output()
        .await
        .map_err(|e| Failure::from(e).during("perf report"))?;
    let _ = std::fs::remove_file(samples);
    let lines = String::from_utf8_lossy(&report.stdout);
    let lines = lines.lines().filter(|line| !line.trim().is_empty());
    let table: Vec<String> = lines.map(aligned).collect();
    if table.is_empty() {
        return Ok("\nno functions: perf recorded nothing\n".to_owned());
    }
    Ok(format!("\nfunctions, by perf, all processors, {FREQUENCY} Hz\n{}\n", table.join("\n")))
}

/// Where the time of each step went, in ms. One line for each step.
pub(crate) fn step_times(view: &RunView) -> String {
    let mut text = format!(
        "{:<12} {:>9} {:>9} {:>9} {:>9} {:>9} {:>9}\n",
        "step", "queued at", "claim", "prepare", "command", "commit", "settle"
    );
    for step in &view.steps {
        let Ok(attempt) = client::last_attempt(step) else { continue };
        let phases = attempt.phases.unwrap_or_default();
        let since = |from: u64, to: Option<u64>| to.map_or(0, |to| to.saturating_sub(from));
        let accepted = attempt.accepted_at_ms.unwrap_or(attempt.dispatched_at_ms);
        let on_worker = phases.prepare_ms + phases.exec_ms + phases.snapshot_ms;
        let _ = writeln!(
            text,
            "{:<12} {:>9} {:>9} {:>9} {:>9} {:>9} {:>9}",
            step.step.as_str(),
            attempt.dispatched_at_ms.saturating_sub(view.summary.submitted_at_ms),
            accepted.saturating_sub(attempt.dispatched_at_ms),
            phases.prepare_ms,
            phases.exec_ms,
            phases.snapshot_ms,
            since(accepted, attempt.ended_at_ms).saturating_sub(on_worker),
        );
    }
    text
}
