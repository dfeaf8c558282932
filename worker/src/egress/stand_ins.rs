//! The addresses that stand for host names in a step's container, so that a connection shows which name it is for.

use std::collections::HashMap;
use std::net::Ipv4Addr;

/// The most names of one step. Half of the addresses stay free.
pub(super) const NAMES_MAX: usize = 32_000;

/// Even in a full table, only one name in four billion finds so many addresses taken.
const CANDIDATES: usize = 32;

#[derive(Default)]
pub(super) struct StandIns(HashMap<Ipv4Addr, String>);

impl StandIns {
    /// Returns `None` if there are too many names.
    pub(super) fn add(&mut self, host: &str) -> Option<Ipv4Addr> {
        if self.0.len() < NAMES_MAX {
            self.0.insert(self.place_of(host)?, host.to_owned());
        }
        self.address_of(host)
    }

    pub(super) fn address_of(&self, host: &str) -> Option<Ipv4Addr> {
        self.place_of(host).filter(|address| self.0.contains_key(address))
    }

    pub(super) fn host_of(&self, address: Ipv4Addr) -> Option<String> {
        self.0.get(&address).cloned()
    }

    fn place_of(&self, host: &str) -> Option<Ipv4Addr> {
        candidates(host).find(|address| self.0.get(address).is_none_or(|known| known == host))
    }
}

/// The addresses in 198.19.0.0/16 that a name can get, best first. They follow from the name, because a program may
/// remember one across a restart of the worker.
pub(super) fn candidates(host: &str) -> impl Iterator<Item = Ipv4Addr> + use<> {
    let mut bytes = [[0; 2]; CANDIDATES];
    blake3::Hasher::new().update(host.as_bytes()).finalize_xof().fill(bytes.as_flattened_mut());
    bytes.into_iter().map(|[high, low]| Ipv4Addr::new(198, 19, high, low))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_keeps_an_address_of_its_own() {
        let mut stand_ins = StandIns::default();
        let names: Vec<_> = (0..NAMES_MAX).map(|number| format!("{number}.test")).collect();
        let addresses: Vec<_> = names.iter().map(|name| stand_ins.add(name).unwrap()).collect();
        assert_eq!(stand_ins.add("one-more.test"), None);
        for (name, address) in names.into_iter().zip(addresses) {
            assert_eq!((stand_ins.add(&name), stand_ins.host_of(address)), (Some(address), Some(name)));
        }
    }
}
