//! Starts programs with `fork` and `exec`. All memory is allocated before the fork, because POSIX allows the child to
//! call only async-signal-safe functions until the exec.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::ptr;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use super::capabilities;
use super::process::wait_for;
use super::signal_filter::SignalFilter;

/// A program, ready to be executed.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct ExecPlan {
    /// The paths to try, in order.
    pub(crate) programs: Vec<CString>,
    /// Whether the paths come from `PATH`. If so, a missing path is not an error while other paths remain.
    pub(crate) searched: bool,
    pub(crate) argv: Vec<CString>,
    pub(crate) env: Vec<CString>,
    pub(crate) workdir: CString,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) groups: Vec<u32>,
    /// See [`Guards::capabilities`](longshore_supervisor::wire::Guards::capabilities).
    pub(crate) capabilities: Option<u64>,
    /// Whether the program's standard input is a terminal, which then becomes its controlling terminal.
    pub(crate) has_terminal: bool,
    /// Whether the program becomes a subreaper, which adopts its orphaned descendants. That keeps its whole process
    /// tree traceable.
    pub(crate) keeps_orphans: bool,
    /// Whether the program is killed once the kernel has loaded it.
    pub(crate) only_starts: bool,
}

/// Why nothing was started.
#[derive(Debug)]
pub(crate) enum SpawnError {
    /// No process could be made.
    Fork(io::Error),
    /// The working directory cannot be entered.
    Workdir(io::Error),
    /// The new process could not be set up.
    Setup(io::Error),
    /// No program could be executed.
    Exec(io::Error),
}

/// The codes for the stage at which the forked child failed. The child writes the code to the error pipe, followed by
/// `errno`.
const AT_SETUP: i32 = 1;
const AT_WORKDIR: i32 = 2;
const AT_EXEC: i32 = 3;

/// The highest signal of Linux, the real-time ones included.
pub(crate) const SIGNAL_MAX: libc::c_int = 64;

/// The data that the forked child needs. All of it is prepared before the fork.
struct Child<'a> {
    plan: &'a ExecPlan,
    argv: Vec<*const libc::c_char>,
    env: Vec<*const libc::c_char>,
    stdio: [RawFd; 3],
    errors: RawFd,
    filter: Option<&'a SignalFilter>,
}

/// Starts the program in a session of its own. Returns once `execve` has succeeded, which closes the error pipe.
pub(crate) fn spawn(plan: &ExecPlan, stdio: [BorrowedFd<'_>; 3]) -> Result<u32, SpawnError> {
    spawn_filtered(plan, stdio, None)
}

/// Like [`spawn`], for a program that may get a filter.
pub(crate) fn spawn_filtered(
    plan: &ExecPlan,
    stdio: [BorrowedFd<'_>; 3],
    filter: Option<&SignalFilter>,
) -> Result<u32, SpawnError> {
    let (reader, writer) = close_on_exec_pipe().map_err(SpawnError::Fork)?;
    let child = Child {
        plan,
        argv: pointers(&plan.argv),
        env: pointers(&plan.env),
        stdio: stdio.map(|fd| fd.as_raw_fd()),
        errors: writer.as_raw_fd(),
        filter,
    };
    // SAFETY: this process has one thread, so the child's memory is consistent; it runs only `become_program`.
    let pid = unsafe { libc::fork() };
    if pid == 0 {
        // SAFETY: this is the child of a fork, and `child` was made before it.
        unsafe { become_program(&child) }
    }
    let Ok(pid) = u32::try_from(pid) else { return Err(SpawnError::Fork(io::Error::last_os_error())) };
    drop(writer);
    await_exec(&reader, pid);
    let mut said = [0; 8];
    let mut filled = 0;
    while let Ok(read @ 1..) = rustix::io::retry_on_intr(|| rustix::io::read(&reader, &mut said[filled..])) {
        filled += read;
    }
    if filled < said.len() {
        if plan.only_starts {
            kill(pid);
        }
        return Ok(pid); // execve closed the pipe; or the child was killed before that, and counts as a command that a signal ended
    }
    wait_for(pid);
    let (at, errno) = said.split_at(4);
    let number = |bytes: &[u8]| i32::from_ne_bytes(bytes.try_into().unwrap_or_default());
    let error = io::Error::from_raw_os_error(number(errno));
    Err(match number(at) {
        AT_WORKDIR => SpawnError::Workdir(error),
        AT_EXEC => SpawnError::Exec(error),
        _ => SpawnError::Setup(error),
    })
}

/// Waits until the child has called `exec` or has failed, either of which makes the error pipe readable. If another
/// process in the sandbox suspends the child before that, this function kills the child. Otherwise the supervisor would
/// block forever and enforce no limits.
fn await_exec(errors: &OwnedFd, pid: u32) {
    let look_after = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };
    while matches!(poll(&mut [PollFd::new(errors, PollFlags::IN)], Some(&look_after)), Ok(0) | Err(Errno::INTR)) {
        let stat = std::fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
        let is_stopped = matches!(stat.rsplit(|byte| *byte == b')').next(), Some([b' ', b'T' | b't', ..]));
        if is_stopped {
            kill(pid);
        }
    }
}

fn kill(pid: u32) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, Signal::KILL);
    }
}

fn close_on_exec_pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?)
}

fn pointers(strings: &[CString]) -> Vec<*const libc::c_char> {
    strings.iter().map(|string| string.as_ptr()).chain([ptr::null()]).collect()
}

/// Executes the program. On failure, writes the reason to the error pipe and exits. Never returns.
///
/// # Safety
/// Only in the child of a fork. The pointers in `child` must be alive.
unsafe fn become_program(child: &Child<'_>) -> ! {
    // SAFETY: these are system calls with integers and with pointers into `child`. They neither allocate nor lock, and
    // `errno` is thread-local.
    unsafe {
        let at = enter(child);
        let error = *libc::__errno_location();
        let mut said = [0_u8; 8];
        said[..4].copy_from_slice(&at.to_ne_bytes());
        said[4..].copy_from_slice(&error.to_ne_bytes());
        // A write of eight bytes to an empty pipe is atomic and does not block.
        libc::write(child.errors, said.as_ptr().cast(), said.len());
        libc::_exit(127)
    }
}

/// Sets up the child process and executes the program. Returns only on a failure, with the `AT_*` code of the stage
/// that failed. `errno` has the reason.
///
/// # Safety
/// The requirements of [`become_program`] apply.
unsafe fn enter(child: &Child<'_>) -> i32 {
    let plan = child.plan;
    // SAFETY: as said in `become_program`; every pointer is to a string or array that is terminated as the call
    // expects.
    unsafe {
        libc::setsid();
        reset_signals();
        // Make the process dumpable, so that it can write its OOM score. In a user namespace, the `/proc` files of a
        // process that is not dumpable belong to the host's root. Being dumpable exposes only this forked copy of the
        // supervisor, and only until the `exec`.
        libc::prctl(libc::PR_SET_DUMPABLE, 1, 0, 0, 0);
        if raise_oom_score() < 0 {
            return AT_SETUP;
        }
        libc::umask(0o022);
        if child.filter.is_some_and(|filter| !filter.install()) {
            return AT_SETUP;
        }
        for (target, source) in (0..).zip(child.stdio) {
            if libc::dup2(source, target) < 0 {
                return AT_SETUP;
            }
        }
        if plan.has_terminal && libc::ioctl(0, libc::TIOCSCTTY, 0) < 0 {
            return AT_SETUP;
        }
        if plan.keeps_orphans {
            // Become the subreaper for orphaned descendants. Older versions of gVisor refuse this call, and orphans are
            // then identified by their session alone.
            libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
        }
        // Change the directory while still root: the step's user may have a working directory that only root can enter.
        if libc::chdir(plan.workdir.as_ptr()) < 0 {
            return AT_WORKDIR;
        }
        if plan.capabilities.is_some_and(|kept| capabilities::limit_bounding_set(kept) < 0)
            || libc::setgroups(plan.groups.len(), plan.groups.as_ptr()) < 0
            || libc::setresgid(plan.gid, plan.gid, plan.gid) < 0
            || libc::setresuid(plan.uid, plan.uid, plan.uid) < 0
        {
            return AT_SETUP;
        }
        let kept = if plan.uid == 0 { plan.capabilities } else { Some(0) };
        if kept.is_some_and(|kept| capabilities::keep_only(kept) < 0) {
            return AT_SETUP;
        }
        if plan.only_starts {
            // A traced process stops before the first instruction of its new program. Where tracing is forbidden, the
            // program runs for the moment until it is killed.
            libc::ptrace(libc::PTRACE_TRACEME, 0, ptr::null_mut::<libc::c_void>(), ptr::null_mut::<libc::c_void>());
        }
        let mut denied = false;
        for program in &plan.programs {
            libc::execve(program.as_ptr(), child.argv.as_ptr(), child.env.as_ptr());
            match *libc::__errno_location() {
                libc::EACCES => denied = true,
                libc::ENOENT | libc::ENOTDIR if plan.searched => {}
                _ => return AT_EXEC,
            }
        }
        // As in a shell, if nothing could be executed, "permission denied" takes precedence over "not found".
        *libc::__errno_location() = if denied { libc::EACCES } else { libc::ENOENT };
        AT_EXEC
    }
}

/// Resets the signal mask and dispositions, so that the command does not inherit those of the supervisor, which ignores
/// SIGPIPE.
///
/// # Safety
/// The requirements of [`become_program`] apply.
unsafe fn reset_signals() {
    // SAFETY: the pointers refer to memory of the sizes that the kernel expects. The system call is made directly,
    // because the C library's `sigaction` refuses to change two of the signals.
    unsafe {
        let default = [0_usize; 4]; // handler (SIG_DFL), flags, restorer, mask
        for signal in 1..=SIGNAL_MAX {
            libc::syscall(libc::SYS_rt_sigaction, signal, default.as_ptr(), ptr::null::<usize>(), size_of::<u64>());
        }
        let mut none = std::mem::zeroed::<libc::sigset_t>();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut());
    }
}

/// Raises the OOM score, so that the kernel kills the command before the supervisor, the worker or the Docker Engine.
/// Raising the score needs no privileges.
///
/// # Safety
/// The requirements of [`become_program`] apply.
unsafe fn raise_oom_score() -> libc::c_int {
    // SAFETY: the strings are NUL-terminated, and the buffer has the length that is passed.
    unsafe {
        let fd = libc::open(c"/proc/self/oom_score_adj".as_ptr(), libc::O_WRONLY | libc::O_CLOEXEC);
        if fd < 0 {
            return -1;
        }
        let done = libc::write(fd, c"1000".as_ptr().cast(), 4) == 4;
        libc::close(fd);
        if done { 0 } else { -1 }
    }
}
