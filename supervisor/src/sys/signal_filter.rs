//! A seccomp filter that hands to the supervisor every system call that may signal a container's program. All other
//! signals go their usual way.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixDatagram;

use libc::{c_long, c_ulong, sock_filter};
use longshore_supervisor::network::passing;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::bpf::{self, ARCHITECTURE, LOAD_ARCHITECTURE, LOAD_CALL, answer, argument, equals, is_call};

/// The second flag needs Linux 5.19. Without it, a signal that the supervisor sends for a process could interrupt that
/// process's own call, which would then run twice.
const FLAGS: c_ulong = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;

/// A filter that is about to be installed in a new process. The process's descendants inherit it.
pub(crate) struct SignalFilter {
    /// `None` if the new process is itself the program.
    program: Option<u32>,
    /// The new process sends the listener from one of these sockets to the other.
    sender: UnixDatagram,
    receiver: UnixDatagram,
}

/// Receives the system calls that one filter has stopped.
pub(crate) struct SignalListener(OwnedFd);

/// A system call that waits for its [`Verdict`].
pub(crate) struct SignalCall {
    /// The calling thread.
    pub(crate) sender: u32,
    pub(crate) target: SignalTarget,
    pub(crate) signal: i32,
}

pub(crate) enum SignalTarget {
    /// As for `kill`: a process, 0 for the sender's group, -1 for all, or a negated group.
    Pid(i32),
    /// A pidfd of the sender.
    Descriptor(i32),
}

pub(crate) enum Verdict {
    /// The kernel runs the call.
    Run,
    /// The call returns success, and the kernel does nothing.
    Done,
    /// The call fails with `ESRCH`.
    NoProcess,
}

/// Whether setuid programs are already without effect in this container. A filter has that side effect.
pub(crate) fn has_no_new_privileges() -> bool {
    // SAFETY: the arguments are plain integers.
    unsafe { libc::prctl(libc::PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 1 }
}

impl SignalFilter {
    /// Returns `None` on a kernel that has no such filters, and under gVisor.
    pub(crate) fn new(program: Option<u32>) -> Option<Self> {
        // SAFETY: the kernel checks the flags first, and then refuses the null pointer.
        unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, FLAGS, 0_usize) };
        if io::Error::last_os_error().raw_os_error() != Some(libc::EFAULT) {
            return None;
        }
        let (sender, receiver) = UnixDatagram::pair().ok()?;
        receiver.set_nonblocking(true).ok()?;
        Some(Self { program, sender, receiver })
    }

    /// Runs between `fork` and `exec`, and allocates nothing. Returns `false` if the process must not go on.
    pub(super) fn install(&self) -> bool {
        let mut instructions = instructions(self.program.unwrap_or_else(std::process::id), self.program.is_none());
        let listener = bpf::install(&mut instructions, FLAGS);
        // A runtime that has a listener of its own leaves no room for another. The process then runs without a filter.
        let Ok(listener @ 0..) = i32::try_from(listener) else { return true };
        // SAFETY: the descriptor was just opened, and only the `exec` closes it.
        passing::send(&self.sender, &[0], &[unsafe { BorrowedFd::borrow_raw(listener) }]).is_ok()
    }

    /// Returns the listener once the process has started, if it has got the filter.
    pub(crate) fn into_listener(self) -> Option<SignalListener> {
        passing::receive::<1>(&self.receiver).ok()?.1.pop().map(SignalListener)
    }
}

impl SignalListener {
    /// Answers one waiting call, if there is one. Returns whether any process still has the filter.
    pub(crate) fn serve(&self, decide: impl FnOnce(&SignalCall) -> Verdict) -> bool {
        // Receiving blocks if no call has come, whatever the descriptor's flags.
        let mut polled = [PollFd::new(&self.0, PollFlags::IN)];
        let _ = poll(&mut polled, Some(&Timespec::default()));
        if !polled[0].revents().contains(PollFlags::IN) {
            return !polled[0].revents().contains(PollFlags::HUP);
        }
        // SAFETY: the struct has only integers, and the kernel demands that they are zero.
        let mut request: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the pointer refers to the struct that this `ioctl` fills.
        if unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut request) } < 0 {
            return true; // the sender has withdrawn its call
        }
        let mut response = libc::seccomp_notif_resp { id: request.id, val: 0, error: 0, flags: 0 };
        match decide(&SignalCall::of(&request)) {
            Verdict::Run => response.flags = low_half(libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE),
            Verdict::Done => {}
            Verdict::NoProcess => response.error = -libc::ESRCH,
        }
        // SAFETY: the pointer refers to the struct that this `ioctl` reads. It fails only if the sender has died.
        unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
        true
    }
}

impl AsFd for SignalListener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl SignalCall {
    fn of(request: &libc::seccomp_notif) -> Self {
        let [first, second, third, ..] = request.data.args.map(|argument| low_half(argument).cast_signed());
        let (target, signal) = match c_long::from(request.data.nr) {
            libc::SYS_pidfd_send_signal => (SignalTarget::Descriptor(first), second),
            libc::SYS_tgkill | libc::SYS_rt_tgsigqueueinfo => (SignalTarget::Pid(first), third),
            _ => (SignalTarget::Pid(first), second),
        };
        Self { sender: request.pid, target, signal }
    }
}

fn low_half(value: u64) -> u32 {
    u32::try_from(value & u64::from(u32::MAX)).unwrap_or_default()
}

fn instructions(program: u32, is_program: bool) -> [sock_filter; 19] {
    // Only the program's descendants can be in its process group, which they address as 0.
    let own_group = if is_program { 0 } else { program };
    [
        LOAD_ARCHITECTURE,
        equals(ARCHITECTURE, 0, 16),
        LOAD_CALL,
        is_call(libc::SYS_pidfd_send_signal, 13, 0),
        is_call(libc::SYS_kill, 4, 0),
        is_call(libc::SYS_tgkill, 7, 0),
        is_call(libc::SYS_tkill, 8, 0),
        is_call(libc::SYS_rt_sigqueueinfo, 7, 0),
        is_call(libc::SYS_rt_tgsigqueueinfo, 6, 9),
        // kill
        argument(0),
        equals((-1_i32).cast_unsigned(), 6, 0),
        equals(program.wrapping_neg(), 5, 0),
        equals(own_group, 4, 2),
        // tgkill. Go preempts its threads with SIGURG all the time, and that signal ends no process.
        argument(2),
        equals(libc::SIGURG.cast_unsigned(), 3, 0),
        // The calls that address one process.
        argument(0),
        equals(program, 0, 1),
        answer(libc::SECCOMP_RET_USER_NOTIF),
        answer(libc::SECCOMP_RET_ALLOW),
    ]
}
