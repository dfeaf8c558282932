//! Restricted network access. The container has no network of its own, and the worker's proxy makes connections on its
//! behalf.

use std::net::IpAddr;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a step may reach through its worker's proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum Egress {
    /// Any host name is allowed.
    #[display("internet")]
    Internet,
    /// Only host names that match one of these patterns are allowed. Each is a [`HostPattern`].
    #[display("allow {}", _0.join(" "))]
    Allow(Vec<String>),
}

impl Egress {
    /// Whether the step may request a connection to a host. The host's IP address is checked afterwards.
    pub fn allows(&self, host: &str, port: u16) -> bool {
        *self == Self::Internet || self.patterns().any(|pattern| pattern.matches(host, port))
    }

    /// Whether any port of a host is allowed, so that the step may look its name up.
    pub fn allows_lookup(&self, host: &str) -> bool {
        *self == Self::Internet || self.patterns().any(|pattern| pattern.matches(host, pattern.port.unwrap_or(0)))
    }

    /// The hosts that are listed without a wildcard.
    pub fn exact_hosts(&self) -> impl Iterator<Item = String> {
        self.patterns().filter(|pattern| !pattern.is_below).map(|pattern| pattern.host)
    }

    /// The domains whose subdomains are listed with a wildcard.
    pub fn wildcard_parents(&self) -> impl Iterator<Item = String> {
        self.patterns().filter(|pattern| pattern.is_below).map(|pattern| pattern.host)
    }

    fn patterns(&self) -> impl Iterator<Item = HostPattern> {
        let patterns = if let Self::Allow(patterns) = self { &patterns[..] } else { &[] };
        patterns.iter().filter_map(|pattern| pattern.parse().ok())
    }
}

/// `example.org`, `*.example.org` or an IP address, optionally with `:PORT`. Without a port, every port matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPattern {
    /// The host, normalized by [`normal_host`].
    host: String,
    /// Whether the pattern matches the subdomains of `host` instead of `host` itself.
    is_below: bool,
    port: Option<u16>,
}

impl HostPattern {
    /// Whether the pattern matches a host and port. `host` must be normalized by [`normal_host`].
    pub fn matches(&self, host: &str, port: u16) -> bool {
        let fits = match host.strip_suffix(&self.host) {
            Some(before) if self.is_below => before.ends_with('.'),
            Some(before) => before.is_empty(),
            None => false,
        };
        fits && self.port.is_none_or(|own| own == port)
    }
}

impl FromStr for HostPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = |hint: &str| format!("`{text}` is not a valid host: {hint}");
        if text.contains('/') {
            return Err(wrong("write the name alone, as in `example.org`, without a scheme or a path"));
        }
        let (host, port) = match text.rsplit_once(':').filter(|_| normal_host(text).is_none()) {
            Some((host, port)) => (
                host,
                Some(port.parse().ok().filter(|port| *port > 0).ok_or_else(|| wrong("a port must be 1 to 65535"))?),
            ),
            None => (text, None),
        };
        let (host, is_below) = host.strip_prefix("*.").map_or((host, false), |parent| (parent, true));
        // Allow a wildcard only in front of a domain name. If the last label is numeric, the pattern could match only
        // IP addresses.
        let is_name = |host: &String| host.rsplit('.').next().is_some_and(|top| top.starts_with(char::is_alphabetic));
        let host = normal_host(host).filter(|host| !is_below || (is_name(host) && !host.contains(':')));
        let hint = "write `example.org`, `*.example.org` or `example.org:443`, in ASCII";
        Ok(Self { host: host.ok_or_else(|| wrong(hint))?, is_below, port })
    }
}

/// Normalizes a host name or an IP address: lower case, without brackets or a trailing dot. Returns `None` if `text` is
/// neither.
pub fn normal_host(text: &str) -> Option<String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse::<IpAddr>() {
        return Some(address.to_string());
    }
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    };
    (name.len() <= 253 && name.split('.').all(is_label)).then(|| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_fits_its_own_names_and_no_others() {
        for (pattern, host, port, fits) in [
            ("example.org", "Example.ORG.", 80, true),
            ("example.org", "www.example.org", 80, false),
            ("example.org", "badexample.org", 80, false),
            ("example.org", "example.org.bad.test", 80, false),
            ("*.example.org", "a.b.example.org", 443, true),
            ("*.example.org", "example.org", 443, false),
            ("*.example.org", "badexample.org", 443, false),
            ("example.org:443", "example.org", 443, true),
            ("example.org:443", "example.org", 22, false),
            ("192.0.2.1", "192.0.2.1", 22, true),
            ("[2001:DB8::1]:443", "[2001:db8:0::1]", 443, true),
            ("2001:db8::1", "[2001:db8::1]", 80, true),
        ] {
            let found = Egress::Allow(vec![pattern.to_owned()]).allows(&normal_host(host).unwrap(), port);
            assert_eq!(found, fits, "{pattern} and {host}:{port}");
        }
        for wrong in ["", "*", "a.*.org", "*.0.1", "https://example.org", "a b", "a..b", "a:0", "a:x", "bücher.test"] {
            assert!(wrong.parse::<HostPattern>().is_err(), "{wrong}");
        }
    }
}
