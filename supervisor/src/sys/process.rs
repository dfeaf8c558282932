//! Wraps the system calls for signals and child processes.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd, OwnedFd};

use longshore_supervisor::wire::{Status, Usage};
use rustix::process::{DumpableBehavior, set_dumpable_behavior};

/// `SIGCHLD` as a descriptor to poll. No other signal is handled: process 1 ignores signals from within the container
/// for which it has no handler, so a step cannot end the supervisor.
pub(crate) struct Signals(OwnedFd);

impl Signals {
    /// Blocks `SIGCHLD`, and opens a `signalfd` for it. Forked children unblock the signal again.
    pub(crate) fn new() -> io::Result<Self> {
        let mut set = MaybeUninit::<libc::sigset_t>::uninit();
        // SAFETY: `sigemptyset` initializes the signal set before the other calls use it.
        let fd = unsafe {
            libc::sigemptyset(set.as_mut_ptr());
            libc::sigaddset(set.as_mut_ptr(), libc::SIGCHLD);
            libc::sigprocmask(libc::SIG_BLOCK, set.as_ptr(), std::ptr::null_mut());
            libc::signalfd(-1, set.as_ptr(), libc::SFD_CLOEXEC | libc::SFD_NONBLOCK)
        };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor was just opened, and nothing else owns it.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// Discards the pending signals, so that the descriptor is not readable again until a new signal arrives.
    pub(crate) fn drain(&self) {
        let mut info = [0_u8; size_of::<libc::signalfd_siginfo>() * 4];
        while rustix::io::read(&self.0, &mut info).is_ok_and(|read| read > 0) {}
    }
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// What `wait` found.
pub(crate) enum Reaped {
    /// A child has ended. It is no longer a zombie.
    Child { pid: u32, status: Status, usage: Usage },
    /// No child has ended.
    None,
}

/// Reaps one child that has ended, if there is one.
pub(crate) fn reap() -> Reaped {
    wait4(-1, libc::WNOHANG)
}

/// Waits for a child that is about to end.
pub(crate) fn wait_for(pid: u32) {
    wait4(libc::pid_t::try_from(pid).unwrap_or(libc::pid_t::MAX), 0);
}

fn wait4(which: libc::pid_t, options: libc::c_int) -> Reaped {
    let mut status = 0;
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    let pid = loop {
        // SAFETY: both pointers point to memory of the right type that lives through the call.
        let pid = unsafe { libc::wait4(which, &raw mut status, options, usage.as_mut_ptr()) };
        if pid >= 0 || io::Error::last_os_error().raw_os_error() != Some(libc::EINTR) {
            break pid;
        }
    };
    let Ok(pid @ 1..) = u32::try_from(pid) else { return Reaped::None };
    // SAFETY: the struct contains only integers and was zeroed, so it is valid whether or not the kernel wrote to it.
    let usage = unsafe { usage.assume_init() };
    // Without WUNTRACED and WCONTINUED a child has either exited or been killed by a signal.
    let status = if libc::WIFSIGNALED(status) {
        Status::Signal(u8::try_from(libc::WTERMSIG(status)).unwrap_or(u8::MAX))
    } else {
        Status::Code(u8::try_from(libc::WEXITSTATUS(status)).unwrap_or(u8::MAX))
    };
    let usage = Usage {
        user_ms: millis(usage.ru_utime),
        system_ms: millis(usage.ru_stime),
        max_rss_bytes: u64::try_from(usage.ru_maxrss).unwrap_or(0) * 1024,
        peak_memory_bytes: None,
    };
    Reaped::Child { pid, status, usage }
}

fn millis(time: libc::timeval) -> u64 {
    let part = |value: i64| u64::try_from(value).unwrap_or(0);
    part(time.tv_sec) * 1000 + part(time.tv_usec) / 1000
}

/// Sends a signal to every process of the container but this one. Returns whether any process existed, including
/// zombies. The kernel signals all processes in one call, so none can escape by forking.
pub(crate) fn signal_all(signal: libc::c_int) -> bool {
    // SAFETY: `kill` takes only integers. The pid -1 reaches only the container's PID namespace, because `main` has
    // checked that this is process 1.
    let sent = unsafe { libc::kill(-1, signal) };
    sent == 0 || io::Error::last_os_error().raw_os_error() != Some(libc::ESRCH)
}

/// Sends any signal, real-time ones included. Errors are ignored, because the process may have ended meanwhile.
pub(crate) fn signal_one(pid: u32, signal: libc::c_int) {
    if let Ok(pid @ 1..) = libc::pid_t::try_from(pid) {
        // SAFETY: `kill` takes only integers.
        unsafe { libc::kill(pid, signal) };
    }
}

/// Hides this process's memory and descriptors from other processes of the same user: the step may run as that user.
pub(crate) fn hide() {
    // Ignore the result, because setting `NotDumpable` cannot fail.
    let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
}

/// Marks the descriptors that this process has inherited as close-on-exec, so that they do not leak to commands.
pub(crate) fn close_on_exec_all() -> io::Result<()> {
    for fd in descriptors()? {
        // SAFETY: the arguments are plain integers. For a descriptor that is not open, the kernel returns EBADF.
        unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
    Ok(())
}

/// Lists the open descriptors other than the three standard streams. The list includes the descriptor used for the
/// listing.
fn descriptors() -> io::Result<Vec<libc::c_int>> {
    let names = std::fs::read_dir("/proc/self/fd")?.collect::<io::Result<Vec<_>>>()?;
    Ok(names.iter().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(|fd| *fd > 2).collect())
}

/// Runs `work` in a forked child, without waiting for it. The child closes its inherited descriptors except `kept`, so
/// `work` must not use any other existing descriptor.
pub(crate) fn in_child(kept: BorrowedFd<'_>, work: impl FnOnce()) -> io::Result<()> {
    // SAFETY: this process has one thread, so the child's memory is consistent, and it may allocate.
    match unsafe { libc::fork() } {
        ..0 => Err(io::Error::last_os_error()),
        0 => {
            // Close the inherited descriptors. Otherwise this child would keep other processes' stdin pipes open, and
            // they would not see the end of their input.
            for fd in descriptors().unwrap_or_default().into_iter().filter(|fd| *fd != kept.as_raw_fd()) {
                // SAFETY: the values that own these descriptors are never used or dropped again, because the child
                // exits without returning.
                unsafe { libc::close(fd) };
            }
            work();
            // SAFETY: `_exit` takes an integer, and runs no handler of the parent.
            unsafe { libc::_exit(0) }
        }
        _ => Ok(()),
    }
}

/// Runs `act` with these supplementary groups.
pub(crate) fn with_groups<T>(groups: &[u32], act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    // SAFETY: the pointer and the length are those of one slice.
    let set = |groups: &[u32]| unsafe { libc::setgroups(groups.len(), groups.as_ptr()) };
    let own: Vec<u32> = rustix::process::getgroups()?.into_iter().map(rustix::process::Gid::as_raw).collect();
    if set(groups) < 0 {
        return Err(io::Error::last_os_error());
    }
    let done = act();
    set(&own);
    done
}

/// Runs `act` with the effective user and group ids set to `uid` and `gid`. It does not use `setfsuid`, which gVisor
/// ignores. The real and the saved ids stay root's, so that user can neither signal nor trace this process meanwhile.
pub(crate) fn acting_as<T>(uid: u32, gid: u32, act: impl FnOnce() -> T) -> T {
    // SAFETY: the arguments are plain integers. A call that is not permitted changes nothing, and switching back is
    // always permitted.
    unsafe { (libc::setegid(gid), libc::seteuid(uid)) };
    let done = act();
    // SAFETY: the arguments are plain integers.
    unsafe { (libc::seteuid(0), libc::setegid(0)) };
    // Make the supervisor non-dumpable again, because the kernel resets the dumpable flag whenever the effective ids
    // change.
    hide();
    done
}
