//! Encodes and sends netlink requests, as `netlink(7)` describes them.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{RecvFlags, SendFlags, recv, sendto};

pub(super) const NLM_F_EXCL: u16 = 0x200;
pub(super) const NLM_F_CREATE: u16 = 0x400;
pub(super) const NLM_F_APPEND: u16 = 0x800;
const NLM_F_REQUEST: u16 = 1;
const NLA_F_NESTED: u16 = 0x8000;

/// `AF_INET`, which nftables calls `NFPROTO_IPV4`.
pub(super) const IPV4: u8 = 2;

const HEADER_BYTES: usize = 16;

pub(super) fn message(kind: u16, flags: u16, fixed: &[u8], attributes: &[Vec<u8>]) -> Vec<u8> {
    let body = [fixed, &attributes.concat()].concat();
    let length = u32::from(short(HEADER_BYTES + body.len())).to_ne_bytes();
    let sequence_and_sender = [0; 8];
    [&length[..], &kind.to_ne_bytes(), &(flags | NLM_F_REQUEST).to_ne_bytes(), &sequence_and_sender, &body].concat()
}

pub(super) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&short(4 + value.len()).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

pub(super) fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

pub(super) fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NLA_F_NESTED, &attributes.concat())
}

fn short(length: usize) -> u16 {
    length.try_into().expect("INVARIANT: all requests are fixed, and small")
}

/// Sends messages, and returns the first error. The error `done` means that the change was made earlier.
pub(super) fn request(socket: &OwnedFd, messages: &[u8], done: Errno) -> io::Result<()> {
    // With an explicit destination, the kernel checks only the sender's rights, and not those of the socket's creator.
    sendto(socket, messages, SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
    // The kernel has handled all messages by now, and has answered only those that failed.
    let mut first = None;
    let mut answer = [0; HEADER_BYTES + 4];
    loop {
        match recv(socket, &mut answer[..], RecvFlags::DONTWAIT) {
            Err(Errno::AGAIN) => break,
            received => received?,
        };
        let [.., a, b, c, d] = answer;
        first.get_or_insert(-i32::from_ne_bytes([a, b, c, d]));
    }
    first.filter(|code| *code != done.raw_os_error()).map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(code)))
}
