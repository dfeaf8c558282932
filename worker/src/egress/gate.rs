//! Opens the outgoing connections of one step, and records their destinations.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hyper::{StatusCode, Uri};
use hyper_util::client::proxy::matcher::Matcher;
use longshore_protocol::features::Egress;
use longshore_protocol::observed::HOSTS_MAX;
use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{sleep, timeout};

use super::addresses::{EgressConfig, reached_by};
use super::dns::Unresolved;
use super::requests::{NoConnection, Target, Upstream, Via};
use super::stand_ins::{self, NAMES_MAX, StandIns};

/// The connect timeout, chosen to match how long curl and pip wait.
const CONNECT_MAX: Duration = Duration::from_secs(30);

/// The timeout for DNS lookups when the operator has configured a proxy. It is short, because a lookup may never be
/// answered on a network whose only way out is that proxy.
const LOOKUP_BESIDE_PROXY_MAX: Duration = Duration::from_secs(2);

/// After this delay, a host's next address is tried in parallel with the previous one (RFC 8305).
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// The maximum number of concurrent DNS lookups per step. Each DNS lookup occupies one of the worker's blocking
/// threads, which are also needed for disk I/O.
const LOOKUPS_MAX: usize = 8;

/// After this time, a client has repeated its query or given up.
const QUERY_WAIT_MAX: Duration = Duration::from_secs(5);

const EXCLUDED: &str = "the operator has excluded it";

pub(crate) struct Gate {
    wanted: Mutex<Egress>,
    config: EgressConfig,
    proxies: Matcher,
    /// The addresses of the fleet's hosts, resolved when the first connection is made.
    fleet: OnceCell<Vec<IpAddr>>,
    lookups: Arc<Semaphore>,
    /// The step's own queries get only half of the lookups, so that a dead name server holds up no connection.
    queries: Semaphore,
    stand_ins: Mutex<StandIns>,
    seen: Mutex<Seen>,
}

/// The destinations that the step has asked for, keyed by `name:port`.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    pub(crate) reached: Vec<String>,
    /// The refused destinations, each with a reason for the step's author.
    pub(crate) refused: BTreeMap<String, String>,
}

impl Gate {
    /// Creates the gate that checks and opens a step's outgoing connections. `of_engine` holds the Engine's proxy
    /// variables, which apply if `config` has none.
    pub(crate) fn new(wanted: Egress, config: EgressConfig, of_engine: &[(String, String)]) -> Self {
        let variables = if config.proxies.is_empty() { of_engine } else { &config.proxies };
        let of = |wanted: &str| {
            let found = variables.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
            found.map(|(_, value)| value.clone()).unwrap_or_default()
        };
        let proxies =
            Matcher::builder().all(of("all_proxy")).http(of("http_proxy")).https(of("https_proxy")).no(of("no_proxy"));
        let proxies = proxies.build();
        let lookups = Arc::new(Semaphore::new(LOOKUPS_MAX));
        Self {
            wanted: Mutex::new(wanted),
            config,
            proxies,
            fleet: OnceCell::new(),
            lookups,
            queries: Semaphore::new(LOOKUPS_MAX / 2),
            stand_ins: Mutex::default(),
            seen: Mutex::default(),
        }
    }

    pub(crate) fn allow(&self, wanted: Egress) {
        *self.wanted.lock() = wanted;
    }

    pub(crate) fn seen(&self) -> Seen {
        self.seen.lock().clone()
    }

    /// Returns the stand-in address of a name. Its real addresses are judged with each connection, whose port matters.
    pub(super) async fn look_up(&self, host: String) -> Result<Ipv4Addr, Unresolved> {
        if !self.wanted.lock().allows_lookup(&host) {
            return Err(self.refuse_lookup(&host, &not_listed(&host)));
        }
        // Only a rule for all ports matches port 0.
        if self.config.denies(&host, 0) {
            return Err(self.refuse_lookup(&host, EXCLUDED));
        }
        if let Some(address) = self.stand_ins.lock().address_of(&host) {
            return Ok(address);
        }
        let _turn = timeout(QUERY_WAIT_MAX, self.queries.acquire()).await.map_err(|_| Unresolved::Failed)?;
        // Perhaps only the operator's proxy can resolve the name.
        let has_proxy = |is_tunnel| self.proxy_for(&Target { host: host.clone(), port: 80, is_tunnel }).is_some();
        if !(has_proxy(true) || has_proxy(false))
            && let Err(error) = self.resolve(&host, 0).await
        {
            return Err(if is_temporary(&error) { Unresolved::Failed } else { Unresolved::NoSuchName });
        }
        let address = self.stand_ins.lock().add(&host);
        address.ok_or_else(|| self.refuse_lookup(&host, &format!("a step can look up at most {NAMES_MAX} names")))
    }

    fn refuse_lookup(&self, host: &str, why: &str) -> Unresolved {
        let refused = &mut self.seen.lock().refused;
        if refused.len() < HOSTS_MAX {
            refused.insert(format!("{host}:53"), format!("refused to look up {host}: {why}"));
        }
        Unresolved::NoSuchName
    }

    /// What a step means by connecting to an address.
    pub(super) fn target_at(&self, address: SocketAddr) -> Target {
        let name = if let IpAddr::V4(ip) = address.ip() { self.name_of(ip) } else { None };
        let plain =
            Target { host: name.unwrap_or_else(|| address.ip().to_string()), port: address.port(), is_tunnel: false };
        // Most proxies refuse a tunnel to port 80, and want to see the requests.
        Target { is_tunnel: plain.port != 80 || self.proxy_for(&plain).is_none(), ..plain }
    }

    fn name_of(&self, address: Ipv4Addr) -> Option<String> {
        let known = self.stand_ins.lock().host_of(address);
        // The step may have got the address before the worker restarted.
        known.or_else(|| {
            self.wanted.lock().exact_hosts().find(|host| stand_ins::candidates(host).next() == Some(address))
        })
    }

    /// Whether the target is a loopback address that both the operator and the step allow. They then mean the host's.
    pub(super) fn opens_hosts_loopback(&self, Target { host, port, .. }: &Target) -> bool {
        let address = if host == "localhost" { Ok(Ipv4Addr::LOCALHOST.into()) } else { host.parse::<IpAddr>() };
        address.is_ok_and(|address| address.is_loopback() && self.config.refusal(host, *port, address, true).is_none())
            && self.wanted.lock().allows(host, *port)
    }

    pub(super) async fn connect(&self, target: Target) -> Result<Upstream<TcpStream>, NoConnection> {
        let late = |_| Err(target.unreachable("no answer in time"));
        let connected = timeout(CONNECT_MAX, self.judge_and_connect(&target)).await.unwrap_or_else(late);
        let mut seen = self.seen.lock();
        let name = target.to_string();
        match &connected {
            Ok(_) if seen.reached.len() < HOSTS_MAX && !seen.reached.contains(&name) => seen.reached.push(name),
            Err(NoConnection { status: Some(StatusCode::FORBIDDEN), reason }) if seen.refused.len() < HOSTS_MAX => {
                seen.refused.insert(name, reason.clone());
            }
            Ok(_) | Err(_) => {}
        }
        connected
    }

    async fn judge_and_connect(&self, target: &Target) -> Result<Upstream<TcpStream>, NoConnection> {
        let Target { host, port, .. } = target;
        let refused = |why: String| NoConnection {
            status: Some(StatusCode::FORBIDDEN),
            reason: format!("refused {target}: {why}"),
        };
        // Check the name before the DNS lookup, because a lookup can leak data to the name's DNS server.
        if !self.wanted.lock().allows(host, *port) {
            return Err(refused(not_listed(host)));
        }
        if self.config.denies(host, *port) {
            return Err(refused(EXCLUDED.to_owned()));
        }
        let mut addresses = Vec::new();
        let mut refusal = None;
        let proxy = self.proxy_for(target);
        let lookup = self.resolve(host, *port);
        let is_name =
            !host.contains(':') && host.rsplit('.').next().is_some_and(|it| it.starts_with(char::is_alphabetic));
        let patience = if proxy.is_some() && is_name { LOOKUP_BESIDE_PROXY_MAX } else { CONNECT_MAX };
        let found = timeout(patience, lookup).await.unwrap_or_else(|late| Err(late.into()));
        if !is_name && let Err(error) = &found {
            return Err(target.unreachable(error));
        }
        for address in found.iter().flatten() {
            match self.config.refusal(host, *port, address.ip(), self.is_ours(*address).await) {
                Some(what) => refusal = refusal.or(Some(what)),
                None => addresses.push(*address),
            }
        }
        // If the connection would go through the operator's proxy, refuse it if any of the host's addresses is
        // forbidden. The proxy resolves the name again, and could pick any of the addresses.
        if let Some(what) = refusal.filter(|_| addresses.is_empty() || proxy.is_some()) {
            return Err(refused(format!(
                "it leads to {what}; an operator can list it with `--network-allow {target}`"
            )));
        }
        let Some(proxy) = proxy else {
            found.map_err(|error| target.unreachable(error))?;
            return Ok(Upstream {
                stream: first_of(addresses).await.map_err(|error| target.unreachable(error))?,
                via: None,
            });
        };
        let uri = proxy.uri();
        let failed = |why: &dyn std::fmt::Display| target.unreachable(format!("the operator's proxy: {why}"));
        if uri.scheme_str() != Some("http") {
            return Err(failed(&"only http:// proxies are supported"));
        }
        let name = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let addresses = self.resolve(name, uri.port_u16().unwrap_or(80)).await.map_err(|error| failed(&error))?;
        let stream = first_of(addresses).await.map_err(|error| failed(&error))?;
        Ok(Upstream { stream, via: Some(Via { authorization: proxy.basic_auth().cloned() }) })
    }

    fn proxy_for(&self, target: &Target) -> Option<hyper_util::client::proxy::matcher::Intercept> {
        let scheme = if target.is_tunnel { "https" } else { "http" };
        self.proxies.intercept(&format!("{scheme}://{target}").parse::<Uri>().ok()?)
    }

    async fn resolve(&self, host: &str, port: u16) -> std::io::Result<Vec<SocketAddr>> {
        let turn = Arc::clone(&self.lookups).acquire_owned().await;
        let name = (host.to_owned(), port);
        // The permit is held until the lookup ends, even if the step is no longer waiting for it.
        longshore_protocol::process::blocking(move || {
            let _turn = turn;
            std::net::ToSocketAddrs::to_socket_addrs(&name).map(Iterator::collect)
        })
        .await
    }

    async fn is_ours(&self, address: SocketAddr) -> bool {
        let fleet = self.fleet.get_or_init(async || {
            let mut addresses = Vec::new();
            for host in &self.config.fleet {
                let found = lookup_host((host.as_str(), 0)).await.into_iter().flatten();
                addresses.extend(found.map(|found| reached_by(found.ip())));
            }
            addresses
        });
        let ip = reached_by(address.ip());
        fleet.await.contains(&ip) || is_of_this_host(ip)
    }
}

/// Whether an address belongs to this host. Only a local address can be bound, and a packet to a local address has that
/// same address as its source. No packet is sent.
fn is_of_this_host(address: IpAddr) -> bool {
    // Connect as well as bind. With `ip_nonlocal_bind`, any address can be bound, but a non-local address then has no
    // route.
    UdpSocket::bind((address, 0)).is_ok_and(|socket| socket.connect((address, 9)).is_ok())
}

async fn first_of(addresses: Vec<SocketAddr>) -> std::io::Result<TcpStream> {
    let try_one = async |(turn, address)| {
        if turn > 0 {
            sleep(NEXT_ADDRESS * turn).await;
        }
        let stream = TcpStream::connect::<SocketAddr>(address).await?;
        stream.set_nodelay(true).map(|()| stream)
    };
    let mut tries: FuturesUnordered<_> = (0_u32..).zip(addresses).map(try_one).collect();
    let mut last = std::io::Error::other("it has no address");
    while let Some(tried) = tries.next().await {
        match tried {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Whether `getaddrinfo` has said `EAI_AGAIN` or met a system error. The standard library keeps only the text of the
/// former, which is glibc's or musl's.
fn is_temporary(error: &std::io::Error) -> bool {
    error.raw_os_error().is_some() || ["Temporary failure", "Try again"].iter().any(|it| error.to_string().contains(it))
}

fn not_listed(host: &str) -> String {
    format!("to reach it, add `{host}` to the step's `network.allow`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_addresses_of_broker_and_coordinator_are_ours() {
        let config = EgressConfig { fleet: vec!["192.0.2.7".to_owned()], ..EgressConfig::default() };
        let gate = Gate::new(Egress::Internet, config, &[]);
        for (address, is_ours) in [("192.0.2.7:5672", true), ("[::ffff:192.0.2.7]:80", true), ("192.0.2.8:80", false)] {
            assert_eq!(gate.is_ours(address.parse().unwrap()).await, is_ours, "{address}");
        }
    }
}
