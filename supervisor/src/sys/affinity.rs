//! Reads and sets CPU affinity masks. The thread id 0 means the calling thread.

use std::collections::BTreeSet;

/// The highest number of CPUs for which distributions build Linux.
const PROCESSORS_MAX: usize = 8192;

const WORD_BITS: usize = usize::BITS as usize;

type Mask = [usize; PROCESSORS_MAX / WORD_BITS];

/// Returns the CPUs on which a thread is allowed to run, or an empty set if the thread has ended.
pub(crate) fn affinity(thread: u32) -> BTreeSet<usize> {
    let mut mask: Mask = [0; PROCESSORS_MAX / WORD_BITS];
    // SAFETY: the kernel writes at most the given number of bytes, which is the size of `mask`.
    let bytes = unsafe { libc::syscall(libc::SYS_sched_getaffinity, thread, size_of::<Mask>(), mask.as_mut_ptr()) };
    let bits = (usize::try_from(bytes).unwrap_or(0) * 8).min(PROCESSORS_MAX);
    (0..bits).filter(|processor| (mask[processor / WORD_BITS] >> (processor % WORD_BITS)) & 1 == 1).collect()
}

/// Restricts a thread and its future children to the given CPUs. If the call fails, the affinity stays unchanged.
///
/// A container's root lacks `CAP_SYS_NICE`, so the caller's effective user must be the thread's user.
pub(crate) fn set_affinity(thread: u32, processors: &BTreeSet<usize>) {
    let mut mask: Mask = [0; PROCESSORS_MAX / WORD_BITS];
    for processor in processors.range(..PROCESSORS_MAX) {
        mask[processor / WORD_BITS] |= 1 << (processor % WORD_BITS);
    }
    // SAFETY: the kernel reads the given number of bytes, which is the size of `mask`.
    unsafe { libc::syscall(libc::SYS_sched_setaffinity, thread, size_of::<Mask>(), mask.as_ptr()) };
}

/// The CPU on which the calling thread runs now.
pub(crate) fn current_processor() -> usize {
    // SAFETY: the call takes no arguments.
    usize::try_from(unsafe { libc::sched_getcpu() }).unwrap_or(0)
}
