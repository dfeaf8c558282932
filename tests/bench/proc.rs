//! Memory and CPU time of processes, as the kernel reports them.

use std::collections::BTreeMap;
use std::fs;

use crate::failure::{Failure, Result};

const KIB_PER_MIB: f64 = 1024.0;

/// `USER_HZ`: 100 on all architectures of Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// The resident set, in MiB.
pub(crate) fn resident_mib(pid: u32) -> Result<f64> {
    status(pid, "VmRSS")
}

/// The largest resident set since [`reset_peak`], in MiB. The kernel keeps it, so nothing is missed.
pub(crate) fn peak_mib(pid: u32) -> Result<f64> {
    status(pid, "VmHWM")
}

/// Sets the peak to the current resident set.
pub(crate) fn reset_peak(pid: u32) -> Result<()> {
    // Writing 5 resets the peak resident set size. See proc(5).
    fs::write(format!("/proc/{pid}/clear_refs"), "5").map_err(|e| Failure::from(e).during("resetting the peak"))
}

fn status(pid: u32, key: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).map_err(|e| Failure::from(e).during(key))?;
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
    let kib = value.and_then(|value| value.trim().strip_suffix(" kB")?.parse::<f64>().ok());
    kib.map(|kib| kib / KIB_PER_MIB).ok_or_else(|| Failure::new(format!("process {pid} has no {key}")))
}

/// The resident set of a process and its descendants, in MiB. Shared pages count once.
pub(crate) fn resident_of_tree_mib(pid: u32) -> Result<f64> {
    let mut all = 0.0;
    // Fails if the process itself is gone.
    resident_mib(pid)?;
    for pid in tree(pid) {
        // A descendant may have ended meanwhile.
        let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
        let value = text.lines().find_map(|line| line.strip_prefix("Pss:")?.trim().strip_suffix(" kB"));
        all += value.and_then(|kib| kib.parse::<f64>().ok()).unwrap_or(0.0) / KIB_PER_MIB;
    }
    Ok(all)
}

/// The CPU seconds that a process has used so far.
pub(crate) fn cpu_seconds_of(pid: u32) -> f64 {
    times(pid, 2)
}

/// The CPU seconds of a process and its descendants, including those that have ended.
pub(crate) fn cpu_seconds_of_tree(pid: u32) -> f64 {
    tree(pid).into_iter().map(|pid| times(pid, 4)).sum()
}

/// The sum of the first `count` of utime, stime, cutime and cstime, which are fields 14 to 17 in proc(5).
fn times(pid: u32, count: usize) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(count);
    fields.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS_PER_SECOND
}

fn tree(pid: u32) -> Vec<u32> {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let children = children.split_whitespace().filter_map(|child| child.parse().ok());
    std::iter::once(pid).chain(children.flat_map(tree).collect::<Vec<_>>()).collect()
}

/// The command name and CPU seconds of every process. The key includes the start time, because process ids are reused.
pub(crate) fn cpu_seconds() -> BTreeMap<(u32, u64), (String, f64)> {
    let mut all = BTreeMap::new();
    let Ok(entries) = fs::read_dir("/proc") else { return all };
    for entry in entries.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        let Ok(stat) = fs::read_to_string(entry.path().join("stat")) else { continue };
        // The command may contain anything. The last bracket ends it.
        let Some((head, tail)) = stat.rsplit_once(')') else { continue };
        let fields: Vec<u64> = tail.split_whitespace().map(|field| field.parse().unwrap_or(0)).collect();
        // See proc(5): utime and stime are fields 14 and 15, starttime 22. `fields` starts at field 3.
        let (Some(times), Some(started)) = (fields.get(11..13), fields.get(19)) else { continue };
        let command = head.split_once('(').map_or("", |(_, command)| command);
        // The names of kernel workers change with their work.
        let command = if command.starts_with("kworker") { "kworker" } else { command };
        let seconds = times.iter().sum::<u64>() as f64 / TICKS_PER_SECOND;
        all.insert((pid, *started), (command.to_owned(), seconds));
    }
    all
}

/// The busy seconds of all CPUs together.
pub(crate) fn busy_seconds() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let all = stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
    let ticks: Vec<u64> = all.map(|field| field.parse().unwrap_or(0)).collect();
    // See proc(5): user, nice, system, then idle and iowait, then irq and softirq.
    let busy = ticks.iter().take(3).chain(ticks.iter().skip(5).take(2)).sum::<u64>();
    busy as f64 / TICKS_PER_SECOND
}
