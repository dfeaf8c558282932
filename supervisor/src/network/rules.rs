//! The address, the default route and the packet filter of a routed namespace. They keep no state of connections, and
//! are the same for every step. No interface leads out of the namespace to its host.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::{fs, io};

use libc::{IFA_LOCAL, RT_SCOPE_UNIVERSE, RT_TABLE_MAIN, RTN_UNICAST, RTPROT_STATIC};
use libc::{RTA_OIF, RTA_PREFSRC, RTA_PRIORITY, RTM_DELADDR, RTM_NEWADDR, RTM_NEWROUTE};
use rustix::io::Errno;

use super::netlink::{IPV4, NLM_F_CREATE, NLM_F_EXCL, attribute, message, request};
use super::nftables::{Expressions, Field, Hook, Table, Verdict, dnat, is_routed_to, tproxy, verdict};
use crate::wire::PROXY_PORT;

/// The address of a routed container, and of its name server. Its range is reserved for benchmarks (RFC 2544).
pub const OWN_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// Where the worker listens, for TCP and for DNS.
pub const LISTENER: SocketAddrV4 = SocketAddrV4::new(OWN_ADDRESS, PROXY_PORT);

/// The name server, as a step sees it.
pub const NAME_SERVER: SocketAddrV4 = SocketAddrV4::new(OWN_ADDRESS, DNS_PORT);

/// The index of the loopback interface in every namespace.
const LOOPBACK: u32 = 1;

/// The route's metric is high, so that a privileged service can add a default route of its own.
const METRIC: u32 = 30_000;

const TCP: [u8; 1] = [6];
const UDP: [u8; 1] = [17];
const DNS_PORT: u16 = 53;

/// Whether a namespace has the default route. `net` is a directory such as `/proc/1/net`.
pub fn is_routed(net: &Path) -> io::Result<bool> {
    Ok(fs::read_to_string(net.join("route"))?.contains("\nlo\t00000000\t"))
}

/// Installs what is missing. The filter comes first, because that is what a kernel may lack.
pub(super) fn add(routes: &OwnedFd, filter: &OwnedFd) -> io::Result<()> {
    request(filter, &table(), Errno::EXIST)?;
    request(routes, &address(RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL), Errno::EXIST)?;
    request(routes, &default_route(), Errno::EXIST)
}

/// Removes what is there. The kernel removes the route together with its source address.
pub(super) fn remove(routes: &OwnedFd, filter: &OwnedFd) -> io::Result<()> {
    request(filter, &Table::Filter.delete(), Errno::NOENT)?;
    request(routes, &address(RTM_DELADDR, 0), Errno::ADDRNOTAVAIL)
}

/// Leads the traffic of a step's own containers to the worker, whenever the namespace is routed. `tproxy` cannot take
/// packets that are being forwarded.
pub(super) fn add_nested(filter: &OwnedFd) -> io::Result<()> {
    let prerouting = Table::Nat.chain(
        Hook::Prerouting,
        &[
            &[Hook::Prerouting.is_on(LOOPBACK), verdict(Verdict::Accept)],
            &[Field::PROTOCOL.is(&UDP), is_for_name_server(), dnat(LISTENER)],
            &[Field::PROTOCOL.is(&TCP), is_routed_to(LOOPBACK), dnat(LISTENER)],
        ],
    );
    request(filter, &Table::Nat.create(&[prerouting]), Errno::EXIST)
}

fn table() -> Vec<u8> {
    let output = Table::Filter.chain(
        Hook::Output,
        &[
            // The name server has another port than it seems to, so that a step can still listen at port 53.
            &change_port(Field::DESTINATION, Field::DESTINATION_PORT, DNS_PORT, LISTENER.port()),
            &change_port(Field::SOURCE, Field::SOURCE_PORT, LISTENER.port(), DNS_PORT),
            // At this hook, the sender gets an error at once.
            &[is_outgoing(Hook::Output), Field::PROTOCOL.is_not(&TCP), verdict(Verdict::Drop)],
        ],
    );
    let prerouting = Table::Filter.chain(
        Hook::Prerouting,
        &[
            &[is_outgoing(Hook::Prerouting), Field::PROTOCOL.is(&TCP), tproxy(LISTENER), verdict(Verdict::Accept)],
            &[Field::PROTOCOL.is(&TCP), is_for_name_server(), tproxy(LISTENER), verdict(Verdict::Accept)],
            // While the worker restarts, a connection must wait, and not reach the step's own server at the same port.
            &[is_outgoing(Hook::Prerouting), verdict(Verdict::Drop)],
        ],
    );
    Table::Filter.create(&[output, prerouting])
}

fn is_for_name_server() -> Expressions {
    [Field::DESTINATION.is(&OWN_ADDRESS.octets()), Field::DESTINATION_PORT.is(&DNS_PORT.to_be_bytes())].concat()
}

fn change_port(address: Field, port: Field, from: u16, to: u16) -> [Expressions; 4] {
    let own = OWN_ADDRESS.octets();
    [Field::PROTOCOL.is(&UDP), address.is(&own), port.is(&from.to_be_bytes()), port.set(&to.to_be_bytes())]
}

/// Whether a packet has taken the default route.
fn is_outgoing(hook: Hook) -> Expressions {
    let own = OWN_ADDRESS.octets();
    let is_foreign = [Field::DESTINATION.is_not(&own), Field::DESTINATION.is_not(&[127])].concat();
    [Field::SOURCE.is(&own), is_foreign, hook.is_on(LOOPBACK)].concat()
}

fn address(kind: u16, flags: u16) -> Vec<u8> {
    let ifaddrmsg = [[IPV4, 32, 0, RT_SCOPE_UNIVERSE], LOOPBACK.to_ne_bytes()];
    message(kind, flags, ifaddrmsg.as_flattened(), &[attribute(IFA_LOCAL, &OWN_ADDRESS.octets())])
}

fn default_route() -> Vec<u8> {
    // With the scope of a link, an Engine in this namespace would think that every subnet is taken.
    let rtmsg = [[IPV4, 0, 0, 0], [RT_TABLE_MAIN, RTPROT_STATIC, RT_SCOPE_UNIVERSE, RTN_UNICAST], [0; 4]];
    let attributes = [
        attribute(RTA_OIF, &LOOPBACK.to_ne_bytes()),
        attribute(RTA_PREFSRC, &OWN_ADDRESS.octets()),
        attribute(RTA_PRIORITY, &METRIC.to_ne_bytes()),
    ];
    message(RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, rtmsg.as_flattened(), &attributes)
}
