//! The table of the processes that callers have started in a sandbox, both running and recently ended.

use std::collections::VecDeque;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use longshore_supervisor::calls::{Cause, Failure, Listed, Start, Which};
use longshore_supervisor::wire::Status;
use rustix::event::PollFlags;
use rustix::io::Errno;

use super::command_log::CommandLog;
use super::defaults::Defaults;
use super::process::{Process, Standing};
use super::shield::{Exposure, Shield};
use crate::cgroup::Groups;
use crate::command::KILL;
use crate::sys::{self, Ready};

/// The most processes that callers can run at once. Each running process uses three of the supervisor's descriptors.
const RUNNING_MAX: usize = 512;

/// How many ended processes can still be attached to, and how much of the sandbox's memory their output may take.
const ENDED_MAX: usize = 256;
const ENDED_BYTES_MAX: usize = 8 << 20;

/// How many idempotency keys are remembered. This is enough because a start request is retried within seconds, and a
/// sandbox cannot start this many processes in that time.
const KEYS_MAX: usize = 16_384;

/// A process blocks on its pipes while a caller that streams its output is this many bytes behind.
const BEHIND_BYTES_MAX: u64 = 256 * 1024;

#[derive(Default)]
pub(super) struct Processes {
    /// Running processes are ordered by their start, and ended processes by their end.
    all: Vec<Process>,
    /// The idempotency keys of the processes that have been removed from the table.
    forgotten: VecDeque<u64>,
    /// The output pipes of ended processes whose children may still write to them. The pipes stay open, because a child
    /// that writes to a closed pipe would be killed.
    unread: Vec<OwnedFd>,
    pub(super) log: CommandLog,
    shield: Shield,
}

impl Processes {
    /// Starts a process, unless a process with the same idempotency key has already been started.
    pub(super) fn start(
        &mut self,
        start: Start,
        defaults: &Defaults,
        groups: &Groups,
        now_ms: u64,
    ) -> Result<&Process, Failure> {
        let key = start.key;
        if self.forgotten.contains(&key) {
            return Err(Cause::Other.because("the command has run, and its result is no longer kept"));
        }
        if self.get(key).is_none() {
            if self.all.iter().filter(|it| it.is_running()).count() >= RUNNING_MAX {
                return Err(Cause::TooMany.because(format!("a sandbox runs at most {RUNNING_MAX} commands at once")));
            }
            self.log.started(&start, now_ms);
            let started = Process::start(start, defaults, &mut self.shield, groups, now_ms);
            let started = started.inspect_err(|_| self.log.ended(key, None, now_ms))?;
            if started.start.as_init {
                self.shield.program = Some(started.pid);
            } else if !started.is_filtered {
                let programs = self.all.iter_mut().filter(|it| it.start.as_init && it.live_pid().is_some());
                programs.for_each(|program| program.standing = Standing::Exposed(Exposure::begin(groups)));
            }
            self.all.push(started);
        }
        self.find(&Which::Key(key))
    }

    pub(super) fn get(&self, key: u64) -> Option<&Process> {
        self.all.iter().rfind(|it| it.start.key == key)
    }

    pub(super) fn find(&self, which: &Which) -> Result<&Process, Failure> {
        self.all.iter().rfind(|it| is_meant(it, which)).ok_or_else(|| not_found(which))
    }

    pub(super) fn running(&mut self, which: &Which) -> Result<&mut Process, Failure> {
        self.all.iter_mut().rfind(|it| it.is_running() && is_meant(it, which)).ok_or_else(|| not_found(which))
    }

    pub(super) fn list(&self) -> Vec<Listed> {
        self.all.iter().filter(|it| it.is_running()).map(|it| Listed { pid: it.pid, start: it.start.clone() }).collect()
    }

    pub(super) fn reaped(&mut self, pid: u32, status: Status) {
        self.shield.program.take_if(|program| *program == pid);
        if let Some(process) = self.all.iter_mut().rfind(|it| it.live_pid() == Some(pid)) {
            process.reaped(status);
        }
    }

    /// Kills all of the container's processes.
    pub(super) fn kill_all(&mut self) {
        for process in &mut self.all {
            process.before_signal(KILL);
        }
        sys::signal_all(libc::SIGKILL);
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.all.iter().filter_map(Process::deadline_ms).chain(self.log.due_at_ms).min()
    }

    /// The output pipes to poll. Given a process's key, `slowest` returns the offset of the slowest caller that is
    /// streaming its output.
    pub(super) fn interest(
        &self,
        slowest: impl Fn(u64) -> Option<u64>,
    ) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let has_room = move |it: &&Process| {
            it.ended.is_none()
                && slowest(it.start.key).is_none_or(|at| it.history.end().saturating_sub(at) < BEHIND_BYTES_MAX)
        };
        let outputs = self.all.iter().filter(has_room).flat_map(Process::outputs);
        let outputs = outputs.chain(self.unread.iter().map(OwnedFd::as_fd));
        outputs.map(|output| (output, PollFlags::IN)).chain(self.shield.interest())
    }

    /// Reads output, kills processes whose timeout has expired, and records the processes that have ended.
    pub(super) fn advance(
        &mut self,
        ready: &Ready,
        slowest: impl Fn(u64) -> Option<u64>,
        groups: &Groups,
        now_ms: u64,
        scratch: &mut [u8],
    ) {
        self.shield.advance(ready);
        self.unread.retain(|pipe| {
            !ready.has(pipe) || matches!(rustix::io::read(pipe, &mut *scratch), Ok(1..) | Err(Errno::AGAIN))
        });
        let has_ended = |process: &mut Process| {
            if process.ended.is_some() {
                return false;
            }
            let needed = slowest(process.start.key);
            process.read(|output| ready.has(output), 1, needed, scratch);
            process.enforce_timeout(now_ms);
            process.outlive_signal(groups);
            self.unread.extend(process.finish(groups, needed, scratch));
            process.ended.is_some()
        };
        let ended: Vec<Process> = self.all.extract_if(.., has_ended).collect();
        for process in &ended {
            self.log.ended(process.start.key, process.ended, now_ms);
        }
        if !ended.is_empty() {
            self.all.extend(ended);
            self.forget_oldest(slowest);
        }
    }

    fn forget_oldest(&mut self, slowest: impl Fn(u64) -> Option<u64>) {
        let mut count = 0;
        let mut bytes = 0;
        for at in (0..self.all.len()).rev() {
            let Process { ended: Some(_), start, history, .. } = &self.all[at] else { continue };
            count += 1;
            bytes += history.cost();
            if (count > ENDED_MAX || bytes > ENDED_BYTES_MAX) && slowest(start.key).is_none() {
                self.forgotten.push_back(self.all.remove(at).start.key);
            }
        }
        self.forgotten.drain(..self.forgotten.len().saturating_sub(KEYS_MAX));
    }
}

fn is_meant(process: &Process, which: &Which) -> bool {
    match which {
        Which::Key(key) => process.start.key == *key,
        Which::Pid(pid) => process.pid == *pid,
        Which::Tag(tag) => process.start.tag.as_ref() == Some(tag),
    }
}

fn not_found(which: &Which) -> Failure {
    Cause::NotFound.because(match which {
        Which::Key(_) => "the process has ended".to_owned(),
        Which::Pid(pid) => format!("process with pid {pid} not found"),
        Which::Tag(tag) => format!("process with tag {tag} not found"),
    })
}
