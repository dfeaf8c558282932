//! Decides which addresses a step may reach. This module does no I/O.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use longshore_protocol::features::HostPattern;

const fn v4(first: [u8; 4], bits: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::from_octets(first), bits)
}

const fn v6(first: u16, second: u16, bits: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(first, second, 0, 0, 0, 0, 0, 0), bits)
}

/// The IPv4 ranges that are not public: those that IANA has reserved, an address that a cloud provider uses for internal
/// services, and our own [stand-ins](super::stand_ins), which a step may remember across a restart of its worker.
const NOT_PUBLIC: [(Ipv4Net, &str); 16] = [
    (v4([0, 0, 0, 0], 8), "an address of this host"),
    (v4([10, 0, 0, 0], 8), PRIVATE),
    (v4([28, 19, 0, 0], 16), "a stand-in address whose name must be looked up again"),
    (v4([100, 64, 0, 0], 10), PRIVATE),
    (v4([127, 0, 0, 0], 8), "an address of this host"),
    (v4([168, 63, 129, 16], 32), PRIVATE), // Azure
    (v4([169, 254, 0, 0], 16), "a link-local address"),
    (v4([172, 16, 0, 0], 12), PRIVATE),
    (v4([192, 0, 0, 0], 24), RESERVED),
    (v4([192, 0, 2, 0], 24), RESERVED),
    (v4([192, 88, 99, 0], 24), RESERVED),
    (v4([192, 168, 0, 0], 16), PRIVATE),
    (v4([198, 18, 0, 0], 15), RESERVED),
    (v4([198, 51, 100, 0], 24), RESERVED),
    (v4([203, 0, 113, 0], 24), RESERVED),
    (v4([224, 0, 0, 0], 3), RESERVED),
];
const PRIVATE: &str = "a private address";
const RESERVED: &str = "a reserved address";

/// The only public IPv6 range. Within it, the ranges for Teredo and similar protocols, documentation, and 6to4 are not
/// public.
const GLOBAL: Ipv6Net = v6(0x2000, 0, 3);
const NOT_GLOBAL: [Ipv6Net; 4] = [v6(0x2001, 0, 23), v6(0x2001, 0xdb8, 32), v6(0x2002, 0, 16), v6(0x3fff, 0, 20)];

/// A NAT64 gateway translates these addresses to the IPv4 address in their last bits.
const NAT64: Ipv6Net = v6(0x64, 0xff9b, 96);

/// The operator's rules for the outgoing connections of steps.
#[derive(Clone, Default)]
pub struct EgressConfig {
    /// Destinations that steps may reach although they are not public, such as a package mirror.
    pub allow: Vec<Destination>,
    /// Destinations that steps may never reach.
    pub deny: Vec<Destination>,
    /// The hosts of the broker and the coordinator. They are listed so that they can be blocked even if they have
    /// public addresses.
    pub fleet: Vec<String>,
    /// Variables such as `HTTPS_PROXY`. They take precedence over the Engine's proxy settings.
    pub proxies: Vec<(String, String)>,
}

/// A destination in the operator's rules: a host as in a step's `allow`, or a range such as `10.1.0.0/16`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A host pattern. A host name covers all addresses that it resolves to.
    Host(HostPattern),
    /// An address range, on all ports.
    Range(IpNet),
}

impl EgressConfig {
    /// Why a step may not reach an address that a name has resolved to. `is_ours` says that the address belongs to this
    /// host or to the fleet.
    pub(super) fn refusal(&self, host: &str, port: u16, address: IpAddr, is_ours: bool) -> Option<&'static str> {
        let address = reached_by(address);
        let is_among = |list: &[Destination]| list.iter().any(|it| it.has(host, port, Some(address)));
        if is_among(&self.deny) {
            Some("an address that the operator has excluded")
        } else if is_among(&self.allow) {
            None
        } else {
            why_not_public(address).or(is_ours.then_some("an address of this host or its fleet"))
        }
    }

    /// Whether the host is denied by its name, whatever it resolves to.
    pub(super) fn denies(&self, host: &str, port: u16) -> bool {
        self.deny.iter().any(|it| it.has(host, port, None))
    }
}

impl Destination {
    fn has(&self, host: &str, port: u16, address: Option<IpAddr>) -> bool {
        match self {
            Self::Host(pattern) => {
                pattern.matches(host, port) || address.is_some_and(|it| pattern.matches(&it.to_string(), port))
            }
            Self::Range(range) => address.is_some_and(|address| range.contains(&address)),
        }
    }
}

/// If an IPv6 address only wraps an IPv4 address, returns that IPv4 address.
pub(super) fn reached_by(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) if NAT64.contains(&address) => {
            let [.., a, b, c, d] = address.octets();
            Ipv4Addr::new(a, b, c, d).into()
        }
        address => address.to_canonical(),
    }
}

pub(super) fn is_public(address: IpAddr) -> bool {
    why_not_public(reached_by(address)).is_none()
}

fn why_not_public(address: IpAddr) -> Option<&'static str> {
    match address {
        IpAddr::V4(address) => NOT_PUBLIC.iter().find(|(range, _)| range.contains(&address)).map(|(_, why)| *why),
        IpAddr::V6(address) => {
            let is_public = GLOBAL.contains(&address) && !NOT_GLOBAL.iter().any(|range| range.contains(&address));
            (!is_public).then_some("no public address")
        }
    }
}

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains('/') && !text.contains("//") {
            return text
                .parse()
                .map(Self::Range)
                .map_err(|_| format!("`{text}` is not an address range such as `10.1.0.0/16`"));
        }
        text.parse().map(Self::Host)
    }
}

impl fmt::Debug for EgressConfig {
    /// Omits the proxies, which may contain passwords (promise 8).
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EgressConfig").field("allow", &self.allow).field("deny", &self.deny).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_addresses_are_reached() {
        let public = "1.1.1.1 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 126.255.255.255 128.0.0.0 169.253.255.255 \
            169.255.0.0 172.15.255.255 172.32.0.0 192.167.255.255 192.169.0.0 198.17.255.255 198.20.0.0 223.255.255.255 \
            2606:4700::1 2a00:1450::1 ::ffff:1.1.1.1 64:ff9b::101:101";
        let others = "0.0.0.0 0.1.2.3 10.0.0.0 10.255.255.255 28.19.3.4 100.64.0.0 100.100.100.200 127.0.0.1 127.255.255.255 \
            168.63.129.16 169.254.169.254 172.16.0.0 172.17.0.1 172.31.255.255 192.0.0.192 192.0.2.1 192.168.1.1 198.18.0.0 \
            198.19.255.255 198.51.100.1 203.0.113.1 224.0.0.1 240.0.0.1 255.255.255.255 :: ::1 ::127.0.0.1 ::ffff:127.0.0.1 \
            ::ffff:169.254.169.254 64:ff9b::a00:1 64:ff9b:1::1 fc00::1 fd00:ec2::254 fe80::1 fec0::1 ff02::1 2001::1 \
            2001:db8::1 2002:7f00:1::1";
        for (addresses, is_reached) in [(public, true), (others, false)] {
            for address in addresses.split_whitespace() {
                let refusal = EgressConfig::default().refusal("a.test", 80, address.parse().unwrap(), false);
                assert_eq!(refusal.is_none(), is_reached, "{address}: {refusal:?}");
            }
        }
    }

    #[test]
    fn the_operator_adds_and_takes_away() {
        let list = |text: &str| text.split(' ').map(|it| it.parse().unwrap()).collect();
        let allow = list("mirror.test:8080 10.1.0.0/16 10.2.0.1:443");
        let deny = list("10.1.9.0/24 11.0.0.0/8 bad.test");
        let config = EgressConfig { allow, deny, ..EgressConfig::default() };
        for (host, port, address, is_ours, is_reached) in [
            ("mirror.test", 8080, "127.0.0.1", true, true),
            ("mirror.test", 5672, "127.0.0.1", true, false),
            ("a.test", 22, "10.1.2.3", false, true),
            ("a.test", 22, "::ffff:10.1.9.3", false, false),
            ("a.test", 443, "10.2.0.1", false, true),
            ("a.test", 80, "10.2.0.1", false, false),
            ("a.test", 80, "11.1.1.1", false, false),
            ("bad.test", 80, "1.1.1.1", false, false),
            ("a.test", 80, "1.1.1.1", true, false),
        ] {
            let refusal = config.refusal(host, port, address.parse().unwrap(), is_ours);
            assert_eq!(refusal.is_none(), is_reached, "{host}:{port} at {address}");
        }
    }
}
