//! The instructions of seccomp filters. Each comparison names how many instructions it skips if it holds, and if not.

#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "all are small positive constants")]

use std::mem::offset_of;

use libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, c_long, c_ulong, seccomp_data, sock_filter,
};

/// The kernel's `AUDIT_ARCH` value for native programs. Both architectures are little-endian.
pub(super) const ARCHITECTURE: u32 = if cfg!(target_arch = "aarch64") { 0xC000_00B7 } else { 0xC000_003E };

pub(super) const LOAD_ARCHITECTURE: sock_filter = load(offset_of!(seccomp_data, arch));
pub(super) const LOAD_CALL: sock_filter = load(offset_of!(seccomp_data, nr));

/// Loads the low half of an argument.
pub(super) const fn argument(number: usize) -> sock_filter {
    load(offset_of!(seccomp_data, args) + number * size_of::<u64>())
}

pub(super) const fn equals(k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code: (BPF_JMP | BPF_JEQ | BPF_K) as u16, jt, jf, k }
}

pub(super) const fn has_bit(k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code: (BPF_JMP | BPF_JSET | BPF_K) as u16, jt, jf, k }
}

pub(super) const fn is_call(number: c_long, then: u8, otherwise: u8) -> sock_filter {
    equals(number as u32, then, otherwise)
}

pub(super) const fn answer(k: u32) -> sock_filter {
    sock_filter { code: (BPF_RET | BPF_K) as u16, jt: 0, jf: 0, k }
}

const fn load(offset: usize) -> sock_filter {
    sock_filter { code: (BPF_LD | BPF_W | BPF_ABS) as u16, jt: 0, jf: 0, k: offset as u32 }
}

/// Gives this thread and its later children a filter, and returns the kernel's answer. This allocates nothing.
pub(super) fn install(instructions: &mut [sock_filter], flags: c_ulong) -> c_long {
    let filter = libc::sock_fprog { len: instructions.len() as u16, filter: instructions.as_mut_ptr() };
    // SAFETY: `filter` points to `len` instructions, which the kernel copies.
    unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const filter)
    }
}
