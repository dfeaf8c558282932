//! Opens the outgoing connections of one step, and records their destinations.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use longshore_protocol::features::Egress;
use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{sleep, timeout};

use super::addresses::{EgressConfig, is_public, reached_by};
use super::dns::Unresolved;
use super::proxy::open_tunnel;
use super::seen::Seen;
use super::stand_ins::{self, NAMES_MAX, Range, StandIns};
use super::streams::{Resetting, Stream};
use super::target::{Target, Traffic, Upstream, Via};
use super::tls::Tls;
use super::variables::Operators;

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
    tls: Tls,
    /// The addresses of the fleet's hosts, resolved when the first connection is made.
    fleet: OnceCell<Vec<IpAddr>>,
    lookups: Arc<Semaphore>,
    /// The step's own queries get only half of the lookups, so that a dead name server holds up no connection.
    queries: Semaphore,
    stand_ins: Mutex<StandIns>,
    seen: Mutex<Seen>,
}

impl Gate {
    /// Creates the gate that checks and opens a step's outgoing connections. `of_engine` holds the Engine's proxy
    /// variables, which apply if `config` has none. `authorities` are the operator's CA certificates.
    pub(crate) fn new(
        wanted: Egress,
        config: &EgressConfig,
        of_engine: &[(String, String)],
        authorities: &[Vec<u8>],
    ) -> Self {
        Self {
            wanted: Mutex::new(wanted),
            config: config.clone(),
            proxies: Operators::new(config, of_engine).matcher(),
            tls: Tls::new(authorities),
            fleet: OnceCell::new(),
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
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
        let range = self.range_of(&host).await?;
        let address = self.stand_ins.lock().add(&host, range);
        address.ok_or_else(|| self.refuse_lookup(&host, &format!("a step can look up at most {NAMES_MAX} names")))
    }

    async fn range_of(&self, host: &str) -> Result<Range, Unresolved> {
        // Perhaps only the operator's proxy can resolve the name.
        let has_proxy = |traffic| self.proxy_for(&Target { host: host.to_owned(), port: 80, traffic }).is_some();
        if has_proxy(Traffic::Opaque) || has_proxy(Traffic::Http) {
            return Ok(Range::Public);
        }
        match self.resolve(host, 0).await {
            Ok(found) if found.iter().all(|address| is_public(address.ip())) => Ok(Range::Public),
            Ok(_) => Ok(Range::Private),
            Err(error) if is_temporary(&error) => Err(Unresolved::Failed),
            Err(_) => Err(Unresolved::NoSuchName),
        }
    }

    fn refuse_lookup(&self, host: &str, why: &str) -> Unresolved {
        let error = io::Error::new(io::ErrorKind::PermissionDenied, format!("refused to look up {host}: {why}"));
        self.seen.lock().note_error(format!("{host}:53"), &error);
        Unresolved::NoSuchName
    }

    /// What a step means by connecting to an address.
    pub(super) fn target_at(&self, address: SocketAddr) -> Target {
        let name = if let IpAddr::V4(ip) = address.ip() { self.name_of(ip) } else { None };
        let host = name.unwrap_or_else(|| address.ip().to_string());
        let plain = Target { host, port: address.port(), traffic: Traffic::Http };
        // Most proxies refuse a tunnel to port 80, and want to see the requests.
        let is_read = plain.port == 80 && self.proxy_for(&plain).is_some();
        if is_read { plain } else { Target { traffic: Traffic::Opaque, ..plain } }
    }

    fn name_of(&self, address: Ipv4Addr) -> Option<String> {
        let known = self.stand_ins.lock().host_of(address);
        // The step may have got the address before the worker restarted.
        known.or_else(|| self.wanted.lock().exact_hosts().find(|host| stand_ins::is_first_choice(host, address)))
    }

    /// Whether the target is a loopback address that both the operator and the step allow. They then mean the host's.
    pub(super) fn opens_hosts_loopback(&self, Target { host, port, .. }: &Target) -> bool {
        let address = if host == "localhost" { Ok(Ipv4Addr::LOCALHOST.into()) } else { host.parse::<IpAddr>() };
        address.is_ok_and(|address| address.is_loopback() && self.config.refusal(host, *port, address, true).is_none())
            && self.wanted.lock().allows(host, *port)
    }

    /// Records why the HTTP proxy has ended a connection, if the reason is a request that it cannot serve.
    pub(super) fn note_unserved(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::Unsupported {
            self.seen.lock().note_error(error.to_string(), error);
        }
    }

    /// Only a connection for [`Traffic::Http`] can end at an upstream proxy.
    pub(super) async fn connect(&self, target: Target) -> io::Result<Upstream> {
        let late = |_| Err(target.unreachable("no answer in time"));
        let connected = timeout(CONNECT_MAX, self.open(&target)).await.unwrap_or_else(late);
        match &connected {
            Ok(_) => self.seen.lock().note_reached(target.to_string()),
            Err(error) => self.seen.lock().note_error(target.to_string(), error),
        }
        connected
    }

    async fn open(&self, target: &Target) -> io::Result<Upstream> {
        let Upstream { mut stream, via } = self.judge_and_connect(target).await?;
        if target.traffic == Traffic::Http {
            return Ok(Upstream { stream, via });
        }
        if let Some(via) = via {
            stream = open_tunnel(stream, &via, target).await.map_err(|error| proxy_failed(target, &error))?;
        }
        self.secure(target, stream).await
    }

    /// Adds TLS to a connection that ends at the target, if the step has left that to the proxy.
    pub(super) async fn secure(&self, target: &Target, mut stream: Box<dyn Stream>) -> io::Result<Upstream> {
        if target.traffic == Traffic::Https {
            let session = Box::pin(self.tls.connect(&target.host, stream)).await;
            stream = session.map_err(|error| target.unreachable(format!("the worker's TLS: {error}")))?;
        }
        Ok(Upstream { stream, via: None })
    }

    async fn judge_and_connect(&self, target: &Target) -> io::Result<Upstream> {
        let Target { host, port, .. } = target;
        // Check the name before the DNS lookup, because a lookup can leak data to the name's DNS server.
        if !self.wanted.lock().allows(host, *port) {
            return Err(target.refused(not_listed(host)));
        }
        if self.config.denies(host, *port) {
            return Err(target.refused(EXCLUDED));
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
            return Err(
                target.refused(format!("it leads to {what}; an operator can list it with `--network-allow {target}`"))
            );
        }
        let Some(proxy) = proxy else {
            found.map_err(|error| target.unreachable(error))?;
            return Ok(Upstream {
                stream: first_of(addresses).await.map_err(|error| target.unreachable(error))?,
                via: None,
            });
        };
        let uri = proxy.uri();
        if uri.scheme_str() != Some("http") {
            return Err(proxy_failed(target, &"only http:// proxies are supported"));
        }
        let name = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let addresses =
            self.resolve(name, uri.port_u16().unwrap_or(80)).await.map_err(|error| proxy_failed(target, &error))?;
        let stream = first_of(addresses).await.map_err(|error| proxy_failed(target, &error))?;
        Ok(Upstream { stream, via: Some(Via { authorization: proxy.basic_auth().cloned() }) })
    }

    fn proxy_for(&self, target: &Target) -> Option<Intercept> {
        let scheme = if target.traffic == Traffic::Http { "http" } else { "https" };
        self.proxies.intercept(&format!("{scheme}://{target}").parse::<Uri>().ok()?)
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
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

async fn first_of(addresses: Vec<SocketAddr>) -> io::Result<Box<dyn Stream>> {
    let try_one = async |(turn, address)| {
        if turn > 0 {
            sleep(NEXT_ADDRESS * turn).await;
        }
        let stream = TcpStream::connect::<SocketAddr>(address).await?;
        stream.set_nodelay(true).map(|()| stream)
    };
    let mut tries: FuturesUnordered<_> = (0_u32..).zip(addresses).map(try_one).collect();
    let mut last = io::Error::other("it has no address");
    while let Some(tried) = tries.next().await {
        match tried {
            Ok(stream) => return Ok(Box::new(Resetting::new(stream)?)),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Whether `getaddrinfo` has said `EAI_AGAIN` or met a system error. The standard library keeps only the text of the
/// former, which is glibc's or musl's.
fn is_temporary(error: &io::Error) -> bool {
    error.raw_os_error().is_some() || ["Temporary failure", "Try again"].iter().any(|it| error.to_string().contains(it))
}

fn proxy_failed(target: &Target, why: &dyn std::fmt::Display) -> io::Error {
    target.unreachable(format!("the operator's proxy: {why}"))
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
        let gate = Gate::new(Egress::Internet, &config, &[], &[]);
        for (address, is_ours) in [("192.0.2.7:5672", true), ("[::ffff:192.0.2.7]:80", true), ("192.0.2.8:80", false)] {
            assert_eq!(gate.is_ours(address.parse().unwrap()).await, is_ours, "{address}");
        }
    }
}
