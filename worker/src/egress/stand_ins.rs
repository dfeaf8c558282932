//! The addresses that stand for host names in a step's container, so that a connection shows which name it is for.

use std::collections::HashMap;
use std::net::Ipv4Addr;

/// The most names of one step. Half of a range's addresses stay free.
pub(super) const NAMES_MAX: usize = 32_000;

/// Even in a full table, only one name in four billion finds so many addresses taken.
const CANDIDATES: usize = 32;

/// Where a name's stand-in comes from. Many tools refuse to fetch from an address that is not public, so a stand-in
/// must look as public as the real addresses are.
#[derive(Clone, Copy)]
pub(super) enum Range {
    /// 28.19.0.0/16 is in no list of special addresses. It belongs to a block whose owner serves nothing from it.
    Public,
    /// 198.19.0.0/16 is reserved for benchmarks (RFC 2544).
    Private,
}

#[derive(Default)]
pub(super) struct StandIns(HashMap<Ipv4Addr, String>);

impl StandIns {
    /// Returns `None` if there are too many names. A name that has an address keeps it.
    pub(super) fn add(&mut self, host: &str, range: Range) -> Option<Ipv4Addr> {
        if self.0.len() < NAMES_MAX && self.address_of(host).is_none() {
            self.0.insert(self.place_of(host, range)?, host.to_owned());
        }
        self.address_of(host)
    }

    pub(super) fn address_of(&self, host: &str) -> Option<Ipv4Addr> {
        Range::ALL
            .into_iter()
            .filter_map(|range| self.place_of(host, range))
            .find(|address| self.0.contains_key(address))
    }

    pub(super) fn host_of(&self, address: Ipv4Addr) -> Option<String> {
        self.0.get(&address).cloned()
    }

    fn place_of(&self, host: &str, range: Range) -> Option<Ipv4Addr> {
        range.candidates(host).find(|address| self.0.get(address).is_none_or(|known| known == host))
    }
}

impl Range {
    const ALL: [Self; 2] = [Self::Public, Self::Private];

    /// The addresses that a name can get, best first. They follow from the name, because a program may remember one
    /// across a restart of the worker.
    fn candidates(self, host: &str) -> impl Iterator<Item = Ipv4Addr> + use<> {
        let first = match self {
            Self::Public => 28,
            Self::Private => 198,
        };
        let mut bytes = [[0; 2]; CANDIDATES];
        blake3::Hasher::new().update(host.as_bytes()).finalize_xof().fill(bytes.as_flattened_mut());
        bytes.into_iter().map(move |[high, low]| Ipv4Addr::new(first, 19, high, low))
    }
}

/// Whether a name gets this address unless another name has taken it.
pub(super) fn is_first_choice(host: &str, address: Ipv4Addr) -> bool {
    Range::ALL.into_iter().any(|range| range.candidates(host).next() == Some(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_keeps_an_address_of_its_own() {
        let mut stand_ins = StandIns::default();
        let names: Vec<_> = (0..NAMES_MAX).map(|number| format!("{number}.test")).collect();
        let addresses: Vec<_> = names.iter().map(|name| stand_ins.add(name, Range::Public).unwrap()).collect();
        assert_eq!(stand_ins.add("one-more.test", Range::Private), None);
        for (name, address) in names.into_iter().zip(addresses) {
            assert_eq!((stand_ins.add(&name, Range::Private), stand_ins.host_of(address)), (Some(address), Some(name)));
        }
    }
}
