//! Encodes IPv4 tables of nftables. The numbers are those of `linux/netfilter/nf_tables.h`, and a comment names the
//! attributes of each message in their order.
//!
//! The crates for nftables need a C library, bindgen or the program `nft`, none of which suits a static helper.

use std::net::SocketAddrV4;

use super::netlink::{self, IPV4, NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, attribute, nested, text};

const NFNL_SUBSYS_NFTABLES: u8 = 10;
const NFNL_MSG_BATCH_BEGIN: u16 = 16;
const NFNL_MSG_BATCH_END: u16 = 17;
const NFT_MSG_NEWTABLE: u8 = 0;
const NFT_MSG_DELTABLE: u8 = 2;
const NFT_MSG_NEWCHAIN: u8 = 3;
const NFT_MSG_NEWRULE: u8 = 6;
const NFT_REG_VERDICT: u32 = 0;
const NFT_REG_1: u32 = 1;
const NFT_REG_2: u32 = 2;
const NFT_PAYLOAD_NETWORK_HEADER: u32 = 1;
const NFT_PAYLOAD_TRANSPORT_HEADER: u32 = 2;
const NFT_PAYLOAD_CSUM_INET: u32 = 1;
const NFT_META_IIF: u32 = 4;
const NFT_META_OIF: u32 = 5;
const NFT_CMP_EQ: u32 = 0;
const NFT_CMP_NEQ: u32 = 1;
const NF_IP_PRI_MANGLE: i32 = -150;
const NF_IP_PRI_NAT_DST: i32 = -100;
const NFT_NAT_DNAT: u32 = 1;
const NFT_FIB_RESULT_OIF: u32 = 1;
const NFTA_FIB_F_DADDR: u32 = 2;
const UDP_CHECKSUM_OFFSET: u32 = 6;

/// Encoded expressions. A rule is a series of them, and ends at the first condition that is false.
pub(super) type Expressions = Vec<u8>;

#[derive(Clone, Copy)]
pub(super) enum Table {
    Filter,
    /// Makes the kernel track connections.
    Nat,
}

#[derive(Clone, Copy)]
pub(super) enum Hook {
    Prerouting = 0,
    Output = 3,
}

#[derive(Clone, Copy)]
pub(super) enum Verdict {
    Drop = 0,
    Accept = 1,
}

/// A field in a packet's headers. Its length is that of the value that it is compared with or set to.
#[derive(Clone, Copy)]
pub(super) struct Field {
    header: u32,
    offset: u32,
}

impl Field {
    pub(super) const PROTOCOL: Self = Self { header: NFT_PAYLOAD_NETWORK_HEADER, offset: 9 };
    pub(super) const SOURCE: Self = Self { header: NFT_PAYLOAD_NETWORK_HEADER, offset: 12 };
    pub(super) const DESTINATION: Self = Self { header: NFT_PAYLOAD_NETWORK_HEADER, offset: 16 };
    pub(super) const SOURCE_PORT: Self = Self { header: NFT_PAYLOAD_TRANSPORT_HEADER, offset: 0 };
    pub(super) const DESTINATION_PORT: Self = Self { header: NFT_PAYLOAD_TRANSPORT_HEADER, offset: 2 };

    pub(super) fn is(self, value: &[u8]) -> Expressions {
        self.compare(NFT_CMP_EQ, value)
    }

    pub(super) fn is_not(self, value: &[u8]) -> Expressions {
        self.compare(NFT_CMP_NEQ, value)
    }

    /// Overwrites a field of a UDP header.
    pub(super) fn set(self, value: &[u8]) -> Expressions {
        // NFTA_PAYLOAD_{SREG, CSUM_TYPE, CSUM_OFFSET}
        let how = [number(5, NFT_REG_1), number(6, NFT_PAYLOAD_CSUM_INET), number(7, UDP_CHECKSUM_OFFSET)];
        [load(NFT_REG_1, data(value)), expression("payload", &[self.place(value), how.concat()])].concat()
    }

    fn compare(self, operator: u32, value: &[u8]) -> Expressions {
        // NFTA_PAYLOAD_DREG
        [expression("payload", &[number(1, NFT_REG_1), self.place(value)]), compare(operator, value)].concat()
    }

    fn place(self, value: &[u8]) -> Vec<u8> {
        let length = value.len().try_into().expect("INVARIANT: a field has at most four bytes");
        // NFTA_PAYLOAD_{BASE, OFFSET, LEN}
        [number(2, self.header), number(3, self.offset), number(4, length)].concat()
    }
}

impl Hook {
    /// The condition that a packet passes this hook on the interface with this index.
    pub(super) fn is_on(self, interface: u32) -> Expressions {
        let key = if matches!(self, Self::Prerouting) { NFT_META_IIF } else { NFT_META_OIF };
        // NFTA_META_{DREG, KEY}
        let meta = expression("meta", &[number(1, NFT_REG_1), number(2, key)]);
        [meta, compare(NFT_CMP_EQ, &interface.to_ne_bytes())].concat()
    }
}

impl Table {
    /// The messages that create a hook's chain.
    pub(super) fn chain(self, hook: Hook, rules: &[&[Expressions]]) -> Vec<u8> {
        let name = if matches!(hook, Hook::Prerouting) { "prerouting" } else { "output" };
        let (kind, priority) = match self {
            Self::Filter => ("filter", NF_IP_PRI_MANGLE),
            Self::Nat => ("nat", NF_IP_PRI_NAT_DST - 1), // before Docker's rules for published ports
        };
        // NFTA_HOOK_{HOOKNUM, PRIORITY}
        let hook = [number(1, hook as u32), number(2, priority.cast_unsigned())];
        // NFTA_CHAIN_{NAME, HOOK, TYPE}
        let mut messages =
            self.message(NFT_MSG_NEWCHAIN, NLM_F_CREATE, &[text(3, name), nested(4, &hook), text(7, kind)]);
        for rule in rules {
            // NFTA_RULE_{CHAIN, EXPRESSIONS}
            messages.extend(self.message(
                NFT_MSG_NEWRULE,
                NLM_F_CREATE | NLM_F_APPEND,
                &[text(2, name), nested(4, rule)],
            ));
        }
        messages
    }

    /// A transaction that fails if the table exists.
    pub(super) fn create(self, chains: &[Vec<u8>]) -> Vec<u8> {
        transaction([self.message(NFT_MSG_NEWTABLE, NLM_F_CREATE | NLM_F_EXCL, &[]), chains.concat()].concat())
    }

    pub(super) fn delete(self) -> Vec<u8> {
        transaction(self.message(NFT_MSG_DELTABLE, 0, &[]))
    }

    /// In all of these messages, attribute 1 is the table's name.
    fn message(self, kind: u8, flags: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
        let name = if matches!(self, Self::Filter) { "longshore" } else { "longshore-nat" };
        let kind = u16::from_be_bytes([NFNL_SUBSYS_NFTABLES, kind]);
        netlink::message(kind, flags, &[IPV4, 0, 0, 0], &[text(1, name), attributes.concat()])
    }
}

/// The condition that a packet would be forwarded to the interface with this index.
pub(super) fn is_routed_to(interface: u32) -> Expressions {
    // NFTA_FIB_{DREG, RESULT, FLAGS}
    let fib = expression("fib", &[number(1, NFT_REG_1), number(2, NFT_FIB_RESULT_OIF), number(3, NFTA_FIB_F_DADDR)]);
    [fib, compare(NFT_CMP_EQ, &interface.to_ne_bytes())].concat()
}

/// Changes a connection's destination.
pub(super) fn dnat(to: SocketAddrV4) -> Expressions {
    // NFTA_NAT_{TYPE, FAMILY, REG_ADDR_MIN, REG_PROTO_MIN}
    let how = [number(1, NFT_NAT_DNAT), number(2, IPV4.into()), number(3, NFT_REG_1), number(5, NFT_REG_2)];
    [load_address(to), expression("nat", &how)].concat()
}

/// Gives a packet to a transparent listener, without changing it. This is false if there is no such listener.
pub(super) fn tproxy(listener: SocketAddrV4) -> Expressions {
    // NFTA_TPROXY_{FAMILY, REG_ADDR, REG_PORT}
    let tproxy = expression("tproxy", &[number(1, IPV4.into()), number(2, NFT_REG_1), number(3, NFT_REG_2)]);
    [load_address(listener), tproxy].concat()
}

fn load_address(address: SocketAddrV4) -> Expressions {
    [load(NFT_REG_1, data(&address.ip().octets())), load(NFT_REG_2, data(&address.port().to_be_bytes()))].concat()
}

pub(super) fn verdict(verdict: Verdict) -> Expressions {
    // NFTA_DATA_VERDICT, NFTA_VERDICT_CODE
    load(NFT_REG_VERDICT, nested(2, &[number(1, verdict as u32)]))
}

fn transaction(messages: Vec<u8>) -> Vec<u8> {
    let mark = |kind| netlink::message(kind, 0, &[0, 0, 0, NFNL_SUBSYS_NFTABLES], &[]);
    [mark(NFNL_MSG_BATCH_BEGIN), messages, mark(NFNL_MSG_BATCH_END)].concat()
}

fn compare(operator: u32, value: &[u8]) -> Expressions {
    // NFTA_CMP_{SREG, OP, DATA}
    expression("cmp", &[number(1, NFT_REG_1), number(2, operator), nested(3, &[data(value)])])
}

fn load(register: u32, data: Vec<u8>) -> Expressions {
    // NFTA_IMMEDIATE_{DREG, DATA}
    expression("immediate", &[number(1, register), nested(2, &[data])])
}

fn expression(name: &str, attributes: &[Vec<u8>]) -> Expressions {
    // NFTA_LIST_ELEM, NFTA_EXPR_{NAME, DATA}
    nested(1, &[text(1, name), nested(2, attributes)])
}

/// `NFTA_DATA_VALUE`.
fn data(value: &[u8]) -> Vec<u8> {
    attribute(1, value)
}

fn number(kind: u16, value: u32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}
