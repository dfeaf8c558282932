//! The seccomp profile of the [mounter](super::mounter). The Engine's API cannot add a call to Docker's own profile, so
//! this one lists what the mounter needs. Apart from `pivot_root`, Docker's allows all of that with `SYS_ADMIN`.

use serde_json::{Value, json};

/// The calls of the C library and of Rust's, and those that runc or crun makes between installing the profile and
/// starting the program. The runtime skips a name that an architecture lacks.
const PROCESS: &str = "arch_prctl brk capget capset clock_gettime clock_nanosleep clone clone3 close close_range dup \
    dup2 dup3 epoll_create1 epoll_ctl epoll_pwait epoll_wait eventfd2 execve exit exit_group fcntl futex getegid \
    geteuid getgid getpid getppid getrandom getrlimit gettid getuid madvise mmap mprotect mremap munmap nanosleep \
    pipe2 poll ppoll prctl prlimit64 restart_syscall rseq rt_sigaction rt_sigprocmask rt_sigreturn sched_getaffinity \
    sched_yield set_robust_list set_tid_address setgid setgroups setresgid setresuid setrlimit setuid sigaltstack \
    tgkill umask uname";

const SOCKET: &str = "connect recvfrom sendto shutdown socket";

const FILES: &str = "access chdir chmod copy_file_range faccessat faccessat2 fchdir fchmod fchmodat fchown fchownat \
    flock fstat fstatfs fsync ftruncate getcwd getdents64 getxattr lchown lgetxattr link linkat listxattr lseek lsetxattr lstat mkdir \
    mkdirat mknodat newfstatat open openat openat2 pread64 pwrite64 read readlink readlinkat rename renameat \
    renameat2 rmdir sendfile splice stat statfs statx symlink symlinkat syncfs unlink unlinkat utimensat write writev";

const MOUNTS: &str = "mount move_mount open_tree pivot_root setns umount2 unshare";

pub(super) fn mounter_profile() -> Value {
    let names: Vec<_> = [PROCESS, SOCKET, FILES, MOUNTS].into_iter().flat_map(str::split_whitespace).collect();
    json!({"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{"names": names, "action": "SCMP_ACT_ALLOW"}]})
}
