//! The proxy variables: those that the operator has given the worker, and those that a step gets.

use std::net::Ipv4Addr;

use hyper_util::client::proxy::matcher::Matcher;
use longshore_protocol::features::Egress;

use super::addresses::EgressConfig;

/// The operator's proxy variables. The Engine's apply if the worker has none.
pub(super) struct Operators<'a>(&'a [(String, String)]);

impl<'a> Operators<'a> {
    pub(super) fn new(config: &'a EgressConfig, of_engine: &'a [(String, String)]) -> Self {
        Self(if config.proxies.is_empty() { of_engine } else { &config.proxies })
    }

    pub(super) fn matcher(&self) -> Matcher {
        let matcher = Matcher::builder().all(self.get("all_proxy")).no(self.get("no_proxy"));
        matcher.http(self.get("http_proxy")).https(self.get("https_proxy")).build_lossy()
    }

    fn get(&self, wanted: &str) -> String {
        let found = self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.map_or_default(|(_, value)| value.clone())
    }
}

/// The allowed hosts that a routed step reaches without the HTTP proxy, as entries of `no_proxy`. Only a program that
/// uses no proxy behaves exactly as it does on a real network.
pub(crate) fn direct_hosts(wanted: &Egress, config: &EgressConfig, of_engine: &[(String, String)]) -> Vec<String> {
    let operators = Operators::new(config, of_engine);
    // A routed connection needs a tunnel, which an upstream proxy often grants only to port 443.
    if ["all_proxy", "http_proxy", "https_proxy"].iter().any(|name| !operators.get(name).is_empty()) {
        return Vec::new();
    }
    let is_routed = |host: &String| match host.parse::<Ipv4Addr>() {
        Ok(address) => !address.is_loopback(),
        Err(_) => !host.contains(':') && host != "localhost",
    };
    let subdomains = wanted.wildcard_parents().map(|parent| format!(".{parent}"));
    wanted.exact_hosts().filter(is_routed).chain(subdomains).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_routing_reaches_bypasses_the_proxy() {
        let hosts = "A.test:443 *.b.test:80 192.0.2.1 127.0.0.2 localhost:80 [2001:db8::1]:80";
        let wanted = Egress::Allow(hosts.split(' ').map(str::to_owned).collect());
        let config = EgressConfig::default();
        assert_eq!(direct_hosts(&wanted, &config, &[]), ["a.test", "192.0.2.1", ".b.test"]);
        assert!(direct_hosts(&wanted, &config, &[("HTTP_PROXY".into(), "http://proxy.test".into())]).is_empty());
    }
}
