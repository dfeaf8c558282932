//! The networks between a sandbox's containers. Each is a bridge in the namespace of the main container, with a veth
//! pair to each member. The host has no part in them, and they vanish with the containers.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, OwnedFd};

use libc::{IFA_BROADCAST, IFA_LOCAL, IFF_NOARP, IFF_UP, RT_SCOPE_UNIVERSE, RTM_NEWADDR, RTM_NEWLINK};
use libc::{IFLA_IFNAME, IFLA_INFO_DATA, IFLA_INFO_KIND, IFLA_LINKINFO, IFLA_MASTER, IFLA_NET_NS_FD};
use rustix::io::Errno;

use super::netlink::{IPV4, NLM_F_CREATE, NLM_F_EXCL, attribute, message, nested, request, text};

const VETH_INFO_PEER: u16 = 1;
const PREFIX_BITS: u8 = 24;
const NEW: u16 = NLM_F_CREATE | NLM_F_EXCL;

/// Interfaces get fixed indexes above this one, so that no reply of the kernel has to be read.
const INDEXES: u32 = 1 << 20;

/// Gives a container an interface in the /24 network of `address`. `hub` and `routes` are netlink sockets of the main
/// container and of this one.
pub(super) fn attach(hub: &OwnedFd, routes: &OwnedFd, namespace: &OwnedFd, address: Ipv4Addr) -> io::Result<()> {
    let [a, b, network, host] = address.octets();
    let bridge = INDEXES + (u32::from(network) << 8);
    let port = bridge + u32::from(host);
    let interface = port + INDEXES;

    // Without ARP, the main container is not on a network merely because it has the bridge.
    let attributes =
        [text(IFLA_IFNAME, &format!("net{network}")), nested(IFLA_LINKINFO, &[text(IFLA_INFO_KIND, "bridge")])];
    request(hub, &message(RTM_NEWLINK, NEW, &link(bridge, IFF_UP | IFF_NOARP), &attributes), Errno::EXIST)?;

    let peer = [
        link(interface, 0),
        text(IFLA_IFNAME, "eth%d"),
        attribute(IFLA_NET_NS_FD, &namespace.as_raw_fd().to_ne_bytes()),
    ];
    let veth = [text(IFLA_INFO_KIND, "veth"), nested(IFLA_INFO_DATA, &[attribute(VETH_INFO_PEER, &peer.concat())])];
    let attributes = [attribute(IFLA_MASTER, &bridge.to_ne_bytes()), nested(IFLA_LINKINFO, &veth)];
    request(hub, &message(RTM_NEWLINK, NEW, &link(port, IFF_UP), &attributes), Errno::EXIST)?;

    let ifaddrmsg = [[IPV4, PREFIX_BITS, 0, RT_SCOPE_UNIVERSE], interface.to_ne_bytes()];
    let addresses = [attribute(IFA_LOCAL, &address.octets()), attribute(IFA_BROADCAST, &[a, b, network, 255])];
    request(routes, &message(RTM_NEWADDR, NEW, ifaddrmsg.as_flattened(), &addresses), Errno::EXIST)?;
    request(routes, &message(RTM_NEWLINK, 0, &link(interface, IFF_UP), &[]), Errno::EXIST)
}

/// An `ifinfomsg` that turns these flags on.
fn link(index: u32, flags: libc::c_int) -> Vec<u8> {
    [[0; 4], index.to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()].concat()
}
