//! Keeps the signals of a container's processes from its program, as the kernel does for process 1: the program gets
//! only the signals that it has a handler for, and is not among "all processes".
//!
//! Each command gets a [`SignalFilter`] if it can. `docs/internals/decisions/supervisor.md` says when it cannot, and
//! [`Exposure`] is what happens then.

use std::fs;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::Path;

use longshore_supervisor::wire::Status;
use rustix::event::PollFlags;

use super::tree::{self, Stat};
use crate::cgroup::Groups;
use crate::sys::{self, Ready, SignalCall, SignalFilter, SignalListener, SignalTarget, Verdict};

/// The bit of `CAP_KILL` in a set of capabilities.
const CAP_KILL: u64 = 1 << 5;

/// The signals that a program brings on itself: by a fault, a failed assertion, a write, a timer or a limit.
const OWN_SIGNALS: [i32; 13] = [
    libc::SIGILL,
    libc::SIGTRAP,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGSEGV,
    libc::SIGSYS,
    libc::SIGABRT,
    libc::SIGPIPE,
    libc::SIGXFSZ,
    libc::SIGALRM,
    libc::SIGVTALRM,
    libc::SIGPROF,
    libc::SIGXCPU,
];

#[derive(Default)]
pub(super) struct Shield {
    /// The process that was started [as init](longshore_supervisor::calls::Start::as_init), until it is reaped.
    pub(super) program: Option<u32>,
    listeners: Vec<SignalListener>,
}

/// Records that a command without a filter has started beside the program. If a signal then kills the program, the
/// program still counts as running, so that its container and the container's files stay.
#[derive(Clone, Copy)]
pub(super) struct Exposure {
    oom_kills: u64,
}

/// What decides whom a process may signal.
struct Credentials {
    /// The process that the thread belongs to.
    process: u32,
    real_uid: u32,
    effective_uid: u32,
    saved_uid: u32,
    effective_gid: u32,
    may_kill_all: bool,
}

impl Shield {
    /// The filter for a new process of the user `uid`, if there is a program to protect.
    pub(super) fn filter_for(&self, is_program: bool, uid: u32) -> Option<SignalFilter> {
        // A filter disables setuid programs. Root needs none, unless it becomes another user who then runs sudo.
        let is_harmless = || sys::has_no_new_privileges() || (uid == 0 && !Path::new("/etc/sudoers").exists());
        let program = self.program.filter(|_| !is_program);
        if (is_program || program.is_some()) && is_harmless() { SignalFilter::new(program) } else { None }
    }

    /// Takes the filter of a process that has started. Returns whether the process has got it.
    pub(super) fn listen(&mut self, filter: Option<SignalFilter>) -> bool {
        filter.and_then(SignalFilter::into_listener).map(|listener| self.listeners.push(listener)).is_some()
    }

    pub(super) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        self.listeners.iter().map(|listener| (listener.as_fd(), PollFlags::IN))
    }

    pub(super) fn advance(&mut self, ready: &Ready) {
        let program = self.program;
        let verdict = |call: &SignalCall| program.and_then(|program| decide(call, program)).unwrap_or(Verdict::Run);
        self.listeners.retain(|listener| !ready.has(listener) || listener.serve(verdict));
    }
}

impl Exposure {
    pub(super) fn begin(groups: &Groups) -> Self {
        Self { oom_kills: groups.memory_counts().oom_kills }
    }

    /// Whether another process, and not the kernel or the program itself, has ended the program.
    pub(super) fn explains(self, status: Status, groups: &Groups) -> bool {
        match status {
            Status::Code(_) => false,
            Status::Signal(signal) if i32::from(signal) == libc::SIGKILL => {
                groups.memory_counts().oom_kills == self.oom_kills
            }
            Status::Signal(signal) => !OWN_SIGNALS.contains(&signal.into()),
        }
    }
}

/// Returns `None` for a call that is right as the kernel runs it. Otherwise signals the call's other targets.
fn decide(call: &SignalCall, program: u32) -> Option<Verdict> {
    let signal = u8::try_from(call.signal).ok().filter(|signal| (1..=sys::SIGNAL_MAX).contains(&i32::from(*signal)))?;
    let sender = Credentials::of(call.sender)?;
    let target = match call.target {
        SignalTarget::Pid(0) => -tree::stat(call.sender)?.group.cast_signed(),
        SignalTarget::Pid(pid) => pid,
        SignalTarget::Descriptor(number) => sender.process_behind(call.sender, number)?.cast_signed(),
    };
    let is_reached = |it: &Stat| it.pid != program && sender.may_signal(it.pid);
    if target == -1 {
        let is_other = |it: &Stat| it.pid != sender.process && it.pid != program;
        let has_others = tree::all().iter().any(is_other);
        tree::signal_each(signal, |it| is_other(it) && is_reached(it));
        return Some(if has_others { Verdict::Done } else { Verdict::NoProcess });
    }
    let can_be_handled = ![libc::SIGKILL, libc::SIGSTOP].contains(&call.signal);
    let is_harmless = call.signal == libc::SIGCONT || (can_be_handled && tree::handles(program, signal));
    if target.unsigned_abs() != program || is_harmless || !sender.may_signal(program) {
        return None;
    }
    if target < 0 {
        tree::signal_each(signal, |it| it.group == program && is_reached(it));
    }
    Some(Verdict::Done)
}

impl Credentials {
    fn of(thread: u32) -> Option<Self> {
        let status = fs::read(format!("/proc/{thread}/status")).ok()?;
        let status = String::from_utf8_lossy(&status);
        let number = |name, at| field(&status, name, at)?.parse().ok();
        Some(Self {
            process: number("Tgid:", 0)?,
            real_uid: number("Uid:", 0)?,
            effective_uid: number("Uid:", 1)?,
            saved_uid: number("Uid:", 2)?,
            effective_gid: number("Gid:", 1)?,
            may_kill_all: u64::from_str_radix(field(&status, "CapEff:", 0)?, 16).ok()? & CAP_KILL != 0,
        })
    }

    /// The rule of kill(2).
    fn may_signal(&self, pid: u32) -> bool {
        let is_own = |uid| uid == self.real_uid || uid == self.effective_uid;
        self.may_kill_all || Self::of(pid).is_some_and(|target| is_own(target.real_uid) || is_own(target.saved_uid))
    }

    /// The process that a pidfd refers to. Only a thread's own user may look at its descriptors.
    fn process_behind(&self, thread: u32, descriptor: i32) -> Option<u32> {
        let read = || fs::read_to_string(format!("/proc/{thread}/fdinfo/{descriptor}"));
        field(&sys::acting_as(self.effective_uid, self.effective_gid, read).ok()?, "Pid:", 0)?.parse().ok()
    }
}

/// One of the values in a line of a file in `/proc`.
fn field<'a>(text: &'a str, name: &str, at: usize) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().nth(at)
}
