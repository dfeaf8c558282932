//! The one unsafe call of the helper program, which includes this file by itself.

#![allow(unsafe_code)]

/// Makes the kernel reap this process's children. Process 1 of a namespace inherits its orphans, which would otherwise
/// stay zombies.
pub(crate) fn reap_automatically() {
    // SAFETY: ignoring a signal installs no handler.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
}
