//! Lists the container's processes from `/proc`, and sends signals to groups of them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use longshore_supervisor::calls::{Cause, Failure};
use rustix::process::Signal;

use crate::docker::STEP_SOCKET;
use crate::{clock, sys};

/// How long to wait for all processes to stop. A process that is writing to a slow disk stops only when the write
/// returns.
const STOP_MS_MAX: u64 = 2000;
const STOP_PAUSE: Duration = Duration::from_millis(1);

/// The most rounds of stopping a process tree before it is killed. Each round stops the processes that the previous
/// round missed, so a fork bomb takes a few rounds.
const ROUNDS_MAX: usize = 100;

/// `USER_HZ` is 100 on every architecture that Longshore runs on.
pub(super) const TICK_MS: u64 = 10;

/// One line of `/proc/PID/stat`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stat {
    /// When the process started, in ticks since the host booted.
    began: u64,
    pub(super) pid: u32,
    parent: u32,
    pub(super) group: u32,
    session: u32,
    state: char,
    /// The CPU time of the process and of the children that it has waited for.
    ticks: u64,
}

/// The ids of all processes but the supervisor.
pub(crate) fn pids() -> impl Iterator<Item = u32> {
    let pids = fs::read_dir("/proc").into_iter().flatten().filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    pids.filter(|pid| *pid != 1)
}

/// Lists all processes except the supervisor, with parents before their children.
pub(super) fn all() -> Vec<Stat> {
    let mut all: Vec<Stat> = pids().filter_map(stat).collect();
    all.sort_unstable_by_key(|it| (it.began, it.pid));
    all
}

pub(super) fn stat(pid: u32) -> Option<Stat> {
    parse(pid, &String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
}

/// Parses `/proc/PID/stat`. The process name in it can contain anything, including spaces and parentheses.
fn parse(pid: u32, line: &str) -> Option<Stat> {
    let fields: Vec<&str> = line.rsplit_once(')')?.1.split_whitespace().collect();
    let id = |at: usize| fields.get(at)?.parse::<u32>().ok();
    let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
    let state = fields.first()?.chars().next()?;
    let ticks = (11..=14).filter_map(number).sum();
    Some(Stat { began: number(19)?, pid, parent: id(1)?, group: id(2)?, session: id(3)?, state, ticks })
}

/// Returns the ids of the process `first`, of the processes in its session, and of all their descendants.
fn family(first: u32, all: &[Stat]) -> BTreeSet<u32> {
    let mut found: BTreeSet<u32> =
        all.iter().filter(|it| it.session == first).map(|it| it.pid).chain([first]).collect();
    loop {
        let count = found.len();
        for process in all {
            if found.contains(&process.parent) {
                found.insert(process.pid);
            }
        }
        if found.len() == count {
            return found;
        }
    }
}

fn send(pid: u32, signal: Signal) {
    sys::signal_one(pid, signal.as_raw());
}

/// Signals the chosen processes. As with the kernel's signal to a group, none escapes KILL by forking.
pub(super) fn signal_each(number: u8, is_chosen: impl Fn(&Stat) -> bool) {
    if i32::from(number) != libc::SIGKILL {
        return all().iter().filter(|it| is_chosen(it)).for_each(|it| sys::signal_one(it.pid, number.into()));
    }
    stop_and_kill(|stopped| {
        // A process that another one starts meanwhile is not meant.
        let is_meant = |it: &&Stat| (stopped.is_empty() || stopped.contains(&it.parent)) && is_chosen(it);
        all().iter().filter(is_meant).map(|it| it.pid).collect()
    });
}

/// Signals a process and all that it has started.
pub(super) fn signal(first: u32, number: u8) -> Result<(), Failure> {
    let signal = named(number)?;
    for pid in family(first, &all()) {
        send(pid, signal);
    }
    Ok(())
}

pub(super) fn signal_alone(pid: u32, number: u8, only_if_handled: bool) -> Result<(), Failure> {
    let signal = named(number)?;
    let is_forced = [Signal::KILL, Signal::STOP, Signal::CONT].contains(&signal);
    if only_if_handled && !is_forced && !handles(pid, number) {
        return Err(Cause::Refused.because(format!("process {pid} has no handler for signal {number}")));
    }
    send(pid, signal);
    Ok(())
}

/// Whether a process has a handler for a signal, has blocked it, or is waiting for signals as tini does.
pub(super) fn handles(pid: u32, number: u8) -> bool {
    let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let status = read("status");
    let masks = status.lines().filter_map(|line| line.strip_prefix("SigCgt:").or_else(|| line.strip_prefix("SigBlk:")));
    masks.filter_map(|mask| u64::from_str_radix(mask.trim(), 16).ok()).any(|mask| mask >> (number - 1) & 1 == 1)
        || read("wchan").contains("sigtimedwait")
}

fn named(number: u8) -> Result<Signal, Failure> {
    Signal::from_named_raw(number.into()).ok_or_else(|| Cause::Invalid.because(format!("there is no signal {number}")))
}

/// Sends TERM to the container's own processes. A step's Docker Engine shares the process table, but is spared, so that
/// the step's signal handlers can still use it.
pub(crate) fn terminate_own() {
    if !Path::new(STEP_SOCKET).exists() {
        sys::signal_all(libc::SIGTERM);
        return;
    }
    let cgroup = |pid: u32| fs::read(format!("/proc/{pid}/cgroup")).ok();
    let own = cgroup(1);
    // Make the list first, so that what a handler starts is not signalled.
    let chosen: Vec<u32> = pids().filter(|pid| cgroup(*pid) == own).collect();
    for pid in chosen {
        send(pid, Signal::TERM);
    }
}

/// Kills a process and its descendants. They are stopped first, because the child of a killed process could no longer
/// be traced to its parent. The caller itself is spared.
pub(crate) fn kill(first: u32) {
    stop_and_kill(|_| family(first, &all()));
}

/// Stops processes until `find`, which is given the stopped ones, finds no new one. Then kills them.
fn stop_and_kill(find: impl Fn(&BTreeSet<u32>) -> BTreeSet<u32>) {
    let mut stopped = BTreeSet::new();
    for _ in 0..ROUNDS_MAX {
        let new: Vec<u32> =
            find(&stopped).difference(&stopped).copied().filter(|pid| *pid != std::process::id()).collect();
        if new.is_empty() {
            break;
        }
        stopped.extend(new.into_iter().inspect(|pid| send(*pid, Signal::STOP)));
    }
    for pid in stopped {
        send(pid, Signal::KILL);
    }
}

/// The CPU time of all processes that are running or have run in the container.
pub(super) fn cpu_ms() -> u64 {
    all().into_iter().chain(stat(1)).map(|it| it.ticks * TICK_MS).sum()
}

/// Records that all processes were stopped with SIGSTOP. The Docker Engine's freezer is not used, because it would also
/// stop the supervisor, which enforces the deadlines.
pub(super) struct Stopped {
    /// The processes that something else had already stopped.
    before: BTreeSet<u32>,
}

impl Stopped {
    /// Stops all processes. Parents stop first and resume last, so that no shell sees its job stop.
    pub(super) fn all() -> Self {
        let found = all();
        for it in &found {
            send(it.pid, Signal::STOP);
        }
        sys::signal_all(libc::SIGSTOP);
        let give_up_ms = clock::boot_ms() + STOP_MS_MAX;
        while !all().iter().all(|it| "TtZX".contains(it.state)) && clock::boot_ms() < give_up_ms {
            std::thread::sleep(STOP_PAUSE);
        }
        Self { before: found.iter().filter(|it| it.state == 'T').map(|it| it.pid).collect() }
    }

    /// Like [`all`](Self::all), but the processes that serve calls go on. Only those are in the supervisor's session.
    pub(super) fn commands() -> Self {
        let stopped = Self::all();
        let own = stat(1).map(|it| it.session);
        all().iter().filter(|it| Some(it.session) == own).for_each(|it| send(it.pid, Signal::CONT));
        stopped
    }

    pub(super) fn resume(self) {
        all().iter().rev().filter(|it| !self.before.contains(&it.pid)).for_each(|it| send(it.pid, Signal::CONT));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_pose_as_the_other_fields() {
        let line = "7 (a) Z 9 9 9) S 3 7 5 0 -1 4194304 1 0 0 0 10 20 30 40 20 0 1 0 1234 0 0";
        assert_eq!(
            parse(7, line),
            Some(Stat { began: 1234, pid: 7, parent: 3, group: 7, session: 5, state: 'S', ticks: 100 })
        );
    }

    #[test]
    fn a_family_has_its_session_and_all_descendants() {
        let process =
            |pid, parent, session| Stat { began: 0, pid, parent, group: session, session, state: 'S', ticks: 0 };
        let all = [process(9, 8, 9), process(5, 1, 5), process(6, 1, 5), process(7, 1, 7), process(8, 6, 8)];
        assert_eq!(family(5, &all), [5, 6, 8, 9].into());
    }
}
