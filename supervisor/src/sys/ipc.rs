//! Removes System V objects, which outlive the processes that made them.

use std::io;

use super::process::hide;

/// The three kinds of System V IPC objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IpcKind {
    SharedMemory,
    MessageQueue,
    Semaphores,
}

/// Removes one IPC object. Without `CAP_SYS_ADMIN`, only the object's owner or creator may remove it. So this function
/// temporarily switches the effective user id to `owner`.
pub(crate) fn remove_ipc(kind: IpcKind, id: i32, owner: u32) -> io::Result<()> {
    const UNCHANGED: libc::uid_t = libc::uid_t::MAX;
    // SAFETY: the arguments are plain integers. The saved user id stays root's, so the process can switch back.
    if unsafe { libc::setresuid(UNCHANGED, owner, UNCHANGED) } < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: IPC_RMID reads and writes no memory of ours.
    let removed = unsafe {
        match kind {
            IpcKind::SharedMemory => libc::shmctl(id, libc::IPC_RMID, std::ptr::null_mut()),
            IpcKind::MessageQueue => libc::msgctl(id, libc::IPC_RMID, std::ptr::null_mut()),
            IpcKind::Semaphores => libc::semctl(id, 0, libc::IPC_RMID),
        }
    };
    let result = if removed < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    // SAFETY: the arguments are plain integers.
    let back = unsafe { libc::setresuid(UNCHANGED, 0, UNCHANGED) };
    hide(); // changing the user resets the dumpable flag to the host's default
    if back < 0 { Err(io::Error::last_os_error()) } else { result }
}
