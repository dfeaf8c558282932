//! Wraps the system calls for pseudo-terminals, which interactive processes in a sandbox use.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};

use rustix::fs::{Mode, OFlags, open};

/// Opens a pseudo-terminal. Returns the supervisor's non-blocking end, and the end for the process.
pub(crate) fn open_terminal() -> io::Result<(OwnedFd, OwnedFd)> {
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let own = open("/dev/ptmx", flags | OFlags::NONBLOCK, Mode::empty())?;
    let mut number: libc::c_uint = 0;
    // SAFETY: the descriptor is open, and the pointer refers to an integer that the `ioctl` may write to.
    if unsafe {
        libc::unlockpt(own.as_raw_fd()) < 0 || libc::ioctl(own.as_raw_fd(), libc::TIOCGPTN, &raw mut number) < 0
    } {
        return Err(io::Error::last_os_error());
    }
    Ok((own, open(format!("/dev/pts/{number}"), flags, Mode::empty())?))
}
