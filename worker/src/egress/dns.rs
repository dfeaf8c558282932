//! Reads a step's DNS queries, and writes the replies. No query is forwarded. This module does no I/O.

use std::net::Ipv4Addr;

use longshore_protocol::features::normal_host;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, OPCODE, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

/// A longer query is cut, and therefore ignored. This is the usual limit with EDNS.
pub const QUERY_BYTES_MAX: usize = 1232;

/// A sandbox's rules can change, and asking again costs little.
const TTL_SECONDS: u32 = 1;

/// Why a name has no address.
#[derive(Clone, Copy, Debug)]
pub enum Unresolved {
    /// The name does not exist, or is not allowed.
    NoSuchName,
    /// Another try may succeed.
    Failed,
}

/// Returns the reply to a query, or `None` for anything else. `look_up` gets a name in the form of [`normal_host`].
pub async fn answer<F>(query: &[u8], look_up: impl FnOnce(String) -> F) -> Option<Vec<u8>>
where
    F: Future<Output = Result<Ipv4Addr, Unresolved>>,
{
    let query = Packet::parse(query).ok()?;
    let [question] = &query.questions[..] else { return None };
    if query.has_flags(PacketFlag::RESPONSE) || query.opcode() != OPCODE::StandardQuery {
        return None;
    }
    let found = match normal_host(&question.qname.to_string()) {
        Some(host) if host.rsplit('.').next() == Some("localhost") => Ok(Ipv4Addr::LOCALHOST), // RFC 6761
        // Many programs make reverse lookups in passing, which are not worth a line in the step's log.
        Some(host) if question.qtype != TYPE::PTR.into() => look_up(host).await,
        _ => Err(Unresolved::NoSuchName),
    };
    let mut reply = Packet::new_reply(query.id());
    reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
    reply.questions.push(question.clone());
    match (found, question.qtype) {
        (Err(Unresolved::NoSuchName), _) => *reply.rcode_mut() = RCODE::NameError,
        (Err(Unresolved::Failed), _) => *reply.rcode_mut() = RCODE::ServerFailure,
        (Ok(address), QTYPE::TYPE(TYPE::A) | QTYPE::ANY) => {
            let data = RData::A(address.into());
            reply.answers.push(ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_SECONDS, data));
        }
        // The IPv4 address stands for all of the host's addresses.
        (Ok(_), QTYPE::TYPE(TYPE::AAAA | TYPE::CNAME | TYPE::HTTPS)) => {}
        (Ok(_), _) => *reply.rcode_mut() = RCODE::NotImplemented,
    }
    reply.build_bytes_vec_compressed().ok()
}
