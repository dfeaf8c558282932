//! A seccomp filter under which a step behaves the same under gVisor, whichever root it has
//! (`docs/internals/decisions/roots.md`).

use std::io;

use libc::{CLONE_NEWUSER, ENOSYS, EPERM, SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO, c_long};

use super::bpf::{self, ARCHITECTURE, LOAD_ARCHITECTURE, LOAD_CALL, answer, argument, equals, has_bit, is_call};

/// The calls that Docker's profile allows only in a container that was created with `CAP_SYS_ADMIN`.
const OF_ADMIN: &[c_long] = &[
    libc::SYS_bpf,
    libc::SYS_fanotify_init,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fsopen,
    libc::SYS_fspick,
    libc::SYS_mount,
    libc::SYS_mount_setattr,
    libc::SYS_move_mount,
    libc::SYS_open_tree,
    libc::SYS_perf_event_open,
    libc::SYS_quotactl,
    libc::SYS_setdomainname,
    libc::SYS_sethostname,
    libc::SYS_setns,
    libc::SYS_syslog,
    libc::SYS_umount2,
    libc::SYS_unshare,
];

/// Refuses new user namespaces from now on. If the runtime applies Docker's profile, this also refuses what
/// `CAP_SYS_ADMIN` adds to it.
pub(crate) fn refuse_admin_calls() -> io::Result<()> {
    // SAFETY: the arguments are plain integers.
    let has_profile = unsafe { libc::prctl(libc::PR_GET_SECCOMP, 0, 0, 0, 0) } > 0;
    let refuse = |error: i32| answer(SECCOMP_RET_ERRNO | error.cast_unsigned());
    // gVisor runs only native programs, and other runtimes apply Docker's profile to the rest.
    let mut instructions = vec![LOAD_ARCHITECTURE, equals(ARCHITECTURE, 1, 0), answer(SECCOMP_RET_ALLOW), LOAD_CALL];
    for call in OF_ADMIN.iter().filter(|_| has_profile) {
        instructions.extend([is_call(*call, 0, 1), refuse(EPERM)]);
    }
    instructions.extend([
        // A filter cannot read this call's flags. The C library then uses `clone`.
        is_call(libc::SYS_clone3, 0, 1),
        refuse(ENOSYS),
        is_call(libc::SYS_clone, 1, 0),
        is_call(libc::SYS_unshare, 0, 3),
        argument(0),
        has_bit(CLONE_NEWUSER.cast_unsigned(), 0, 1),
        refuse(EPERM),
        answer(SECCOMP_RET_ALLOW),
    ]);
    if bpf::install(&mut instructions, 0) < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
