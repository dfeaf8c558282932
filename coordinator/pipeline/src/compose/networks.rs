//! Gives the services their addresses, and tells each the names of those that it shares a network with.

use std::net::{IpAddr, Ipv4Addr};

use indexmap::IndexSet;
use longshore_protocol::features::Member;

use super::model::ComposeService;
use super::values::{Read, each_key, flag, named, only, pairs, refuse, texts, wrong};
use crate::limits;
use crate::syntax::tree::{Entry, Node};

/// The keys of a service that only this module reads.
pub(super) const KEYS: [&str; 5] = ["networks", "network_mode", "hostname", "container_name", "extra_hosts"];

/// Each network is a /24 in this private /16. No two sandboxes see each other, so all use the same.
const RANGE: [u8; 2] = [172, 28];

/// Docker keeps the first address of a network for the gateway.
const FIRST_HOST: u8 = 2;

const NETWORKS_MAX: u8 = 16;

/// A service's interface in one network.
struct Endpoint {
    network: u8,
    address: Ipv4Addr,
    /// The service's own name comes first.
    names: Vec<String>,
}

pub(super) fn connect(root: &Node, entries: &[&Entry], services: &mut [ComposeService]) -> Read<()> {
    let mut networks = IndexSet::new();
    let mut endpoints = Vec::new();
    for ((host, entry), service) in (FIRST_HOST..).zip(entries).zip(&mut *services) {
        endpoints.push(join(root, entry, host, &mut networks, &mut service.member)?);
    }
    // One container needs no bridge, and so works under every runtime.
    if let [alone] = &mut endpoints[..] {
        for endpoint in alone {
            endpoint.address = Ipv4Addr::LOCALHOST;
        }
    }
    for ((entry, own), ComposeService { member, .. }) in entries.iter().zip(&endpoints).zip(services) {
        let near = endpoints.iter().flatten().filter(|other| own.iter().any(|it| it.network == other.network));
        let address = own.first().map_or(Ipv4Addr::LOCALHOST, |endpoint| endpoint.address);
        member.hosts = hosts(&entry.node, (member.hostname.clone(), address.into()), near)?;
        member.addresses = own.iter().map(|endpoint| endpoint.address).filter(|it| !it.is_loopback()).collect();
        let names = member.hosts.iter().map(|(name, _)| name);
        names
            .chain([&member.name])
            .try_for_each(|name| check_name(name))
            .map_err(|reason| wrong(&entry.node, reason))?;
    }
    Ok(())
}

fn join(
    root: &Node,
    entry: &Entry,
    host: u8,
    networks: &mut IndexSet<String>,
    member: &mut Member,
) -> Read<Vec<Endpoint>> {
    let node = &entry.node;
    let optional = |key| node.get(key).map(Node::text).filter(|it| !it.is_empty()).map(str::to_owned);
    member.name.clone_from(&entry.key);
    member.hostname = optional("hostname").unwrap_or_else(|| entry.key.clone());
    if let Some(mode) = node.entry("network_mode").filter(|mode| !mode.node.text().is_empty()) {
        member.is_offline = mode.node.text() == "none";
        return only(mode, &["none", "bridge"]).map(|()| Vec::new());
    }
    let joined = node.get("networks").map(named).transpose()?.filter(|all| !all.is_empty());
    let mut endpoints = Vec::new();
    member.is_offline = true;
    for (name, settings) in joined.unwrap_or_else(|| vec![("default".to_owned(), None)]) {
        member.is_offline &= is_internal(root, node, &name)?;
        let mut names = vec![member.name.clone(), member.hostname.clone()];
        names.extend(optional("container_name"));
        if let Some(settings) = settings {
            each_key(settings, |it| {
                if it.key == "aliases" { texts(&it.node).map(|more| names.extend(more)) } else { Err(refuse(it)) }
            })?;
        }
        limits::count("aliases", names.len()).map_err(|reason| wrong(node, reason))?;
        let network = u8::try_from(networks.insert_full(name).0).ok().filter(|it| *it < NETWORKS_MAX);
        let network = network.ok_or_else(|| wrong(node, format!("a sandbox has at most {NETWORKS_MAX} networks")))?;
        if endpoints.iter().all(|known: &Endpoint| known.network != network) {
            endpoints.push(Endpoint { network, address: Ipv4Addr::new(RANGE[0], RANGE[1], network, host), names });
        }
    }
    Ok(endpoints)
}

fn is_internal(root: &Node, service: &Node, name: &str) -> Read<bool> {
    let mut is_internal = false;
    match root.get("networks").and_then(|all| all.get(name)) {
        None if name == "default" => {}
        None => return Err(wrong(service, format!("the file's `networks` do not have `{name}`"))),
        Some(declared) => each_key(declared, |entry| match &*entry.key {
            "internal" => flag(&entry.node).map(|it| is_internal = it),
            "driver" | "external" | "enable_ipv6" => only(entry, &["bridge", "false"]),
            "name" | "labels" | "attachable" => Ok(()),
            _ => Err(refuse(entry)),
        })?,
    }
    Ok(is_internal)
}

/// The service's own host name and its `extra_hosts` hide the names of other services.
fn hosts<'a>(
    service: &Node,
    own: (String, IpAddr),
    near: impl Iterator<Item = &'a Endpoint>,
) -> Read<Vec<(String, IpAddr)>> {
    let mut first = service.get("extra_hosts").map(extra_hosts).transpose()?.unwrap_or_default();
    first.push(own);
    let links = service.get("links").map(texts).transpose()?.unwrap_or_default();
    limits::count("extra_hosts", first.len())
        .and(limits::count("links", links.len()))
        .map_err(|reason| wrong(service, reason))?;
    let mut all: IndexSet<_> = first.iter().cloned().collect();
    for Endpoint { address, names, .. } in near {
        let aliases = links.iter().filter_map(|link| link.strip_prefix(&names[0])?.strip_prefix(':'));
        let visible =
            names.iter().map(String::as_str).chain(aliases).filter(|it| first.iter().all(|(name, _)| name != it));
        all.extend(visible.map(|name| (name.to_owned(), (*address).into())));
    }
    Ok(all.into_iter().collect())
}

fn extra_hosts(node: &Node) -> Read<Vec<(String, IpAddr)>> {
    let host = |(name, address): (String, Option<String>)| {
        let (name, address) =
            address.as_deref().map_or_else(|| name.split_once(':').unwrap_or_default(), |it| (&name, it));
        let unserved = |_| wrong(node, format!("a sandbox cannot serve `{address}` in `extra_hosts`"));
        Ok((name.to_owned(), address.trim_matches(['[', ']']).parse().map_err(unserved)?))
    };
    pairs(node)?.into_iter().map(host).collect()
}

fn check_name(name: &str) -> Result<(), String> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if is_plain && (1..=63).contains(&name.len()) { Ok(()) } else { Err(format!("`{name}` is not a host name")) }
}
