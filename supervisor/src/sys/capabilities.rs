//! Takes Linux capabilities from a forked child. Like all code between `fork` and `exec`, it does not allocate.

/// `_LINUX_CAPABILITY_VERSION_3`
const VERSION: u32 = 0x2008_0522;

#[repr(C)]
struct Header {
    version: u32,
    pid: i32,
}

/// Keeps the process and its descendants from ever gaining a capability outside the mask `kept`. Needs `CAP_SETPCAP`.
/// Returns a negative number on failure.
pub(super) fn limit_bounding_set(kept: u64) -> libc::c_int {
    for number in (0..libc::c_ulong::from(u64::BITS)).filter(|number| kept >> number & 1 == 0) {
        // SAFETY: the arguments are plain integers. Reading fails only for a number that the kernel does not know.
        let has_failed = unsafe {
            libc::prctl(libc::PR_CAPBSET_READ, number, 0, 0, 0) > 0
                && libc::prctl(libc::PR_CAPBSET_DROP, number, 0, 0, 0) < 0
        };
        if has_failed {
            return -1;
        }
    }
    0
}

/// Leaves the process the capabilities in the mask `kept`, and none to inherit. Changing the user clears the permitted
/// and effective sets, but some runtimes leave an inheritable set. Returns a negative number on failure.
#[expect(clippy::cast_possible_truncation, reason = "the mask is split into two words")]
pub(super) fn keep_only(kept: u64) -> libc::c_int {
    let header = Header { version: VERSION, pid: 0 };
    let sets = [kept as u32, (kept >> 32) as u32].map(|word| [word, word, 0]); // effective, permitted, inheritable
    // SAFETY: the kernel reads a header and, for this version, two sets of three words.
    unsafe {
        libc::prctl(libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0);
        let done = libc::syscall(libc::SYS_capset, &raw const header, sets.as_ptr());
        -libc::c_int::from(done != 0)
    }
}
