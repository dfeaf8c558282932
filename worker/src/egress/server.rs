//! Accepts the connections and DNS queries of one step, and owns the tasks that serve them.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use longshore_engine::{Connections, ContainerName, Engine, EngineError, Inward, Routed};
use longshore_protocol::features::Egress;
use longshore_supervisor::network::frames::GREETING;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::{JoinSet, unconstrained, yield_now};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use super::gate::Gate;
use super::seen::Seen;
use super::target::{Target, Upstream};
use super::{abandoned, dns, framed, proxy, routed};
use crate::config::Config;

/// The maximum number of open connections per step. Further connections wait.
const CONNECTIONS_MAX: usize = 256;

/// The maximum number of DNS queries that are being answered. Further queries wait in the socket's buffer.
const QUERIES_MAX: usize = 256;

/// The pause after an accept error such as "too many open files", which may go away when other connections close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long the last bytes of an ended command may take to reach their hosts.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// Dropping the server closes all connections.
pub(crate) struct Server {
    listeners: Connections,
    gate: Arc<Gate>,
    connections: JoinSet<()>,
    /// Each task returns a reply and its receiver.
    queries: JoinSet<Option<(Vec<u8>, SocketAddr)>>,
    uploads: TaskTracker,
}

impl Server {
    pub(crate) async fn open(
        engine: &impl Engine,
        container: &ContainerName,
        wanted: Egress,
        config: &Config,
    ) -> Result<Box<Self>, EngineError> {
        Ok(Box::new(Self {
            listeners: engine.connections(container).await?,
            gate: Arc::new(Gate::new(wanted, &config.egress, &engine.proxies(), &config.ca_certificates)),
            connections: JoinSet::new(),
            queries: JoinSet::new(),
            uploads: TaskTracker::new(),
        }))
    }

    /// Why the step has only the HTTP proxy, if that is so.
    pub(crate) fn why_unrouted(&self) -> Option<String> {
        self.listeners.routed.as_ref().err().cloned()
    }

    /// Replaces the step's rules, and closes its connections.
    pub(crate) fn allow(&mut self, wanted: Egress) {
        self.gate.allow(wanted);
        self.connections.abort_all();
        self.queries.abort_all();
    }

    /// This method is cancel-safe.
    pub(crate) async fn serve(&mut self) -> ! {
        loop {
            if let Err(error) = self.turn().await {
                tracing::debug!(%error, "cannot accept a step's connection or query");
                sleep(ACCEPT_PAUSE).await;
            }
            // The same task follows the command, and a flood of queries must not keep it from that.
            yield_now().await;
        }
    }

    /// Forwards what the command sent just before its end.
    pub(crate) async fn flush(&mut self) {
        while self.connections.len() < CONNECTIONS_MAX
            && let Some(Ok(step)) = unconstrained(accept(self.listeners.routed.as_ref().ok())).now_or_never()
        {
            self.forward(step);
        }
        self.uploads.close();
        let _ = timeout(FLUSH_MAX, self.uploads.wait()).await;
    }

    pub(crate) async fn close(mut self) -> Seen {
        self.connections.shutdown().await;
        self.gate.seen()
    }

    async fn turn(&mut self) -> io::Result<()> {
        let routed = self.listeners.routed.as_ref().ok();
        let has_room = self.connections.len() < CONNECTIONS_MAX;
        tokio::select! {
            Some(_) = self.connections.join_next() => {}
            step = self.listeners.proxy.accept(), if has_room => self.proxy(step?.0),
            step = accept(routed), if has_room => self.forward(step?),
            query = receive(routed), if self.queries.len() < QUERIES_MAX => self.answer(query?),
            Some(answered) = self.queries.join_next() => {
                if let (Ok(Some((reply, client))), Some(routed)) = (answered, routed) {
                    // A client repeats a query whose reply is lost.
                    let _ = routed.queries.try_send_to(&reply, client);
                }
            }
        }
        Ok(())
    }

    fn proxy(&mut self, step: UnixStream) {
        let served = serve_proxy(step, Arc::clone(&self.gate), Arc::clone(&self.listeners.inward));
        // The step sees an error as a reset of its connection.
        self.connections.spawn(served.map(drop));
    }

    fn forward(&mut self, step: TcpStream) {
        // The step sees an error as a reset of its connection.
        self.connections.spawn(routed::forward(step, Arc::clone(&self.gate), self.uploads.token()).map(drop));
    }

    fn answer(&mut self, (query, client): (Vec<u8>, SocketAddr)) {
        let gate = Arc::clone(&self.gate);
        self.queries.spawn(async move { Some((dns::answer(&query, |host| gate.look_up(host)).await?, client)) });
    }
}

async fn serve_proxy(step: UnixStream, gate: Arc<Gate>, inward: Arc<dyn Inward>) -> io::Result<()> {
    let abandoned = abandoned::watch(&step)?;
    let mut step = BufReader::new(step);
    let has_frames = step.fill_buf().await?.first() == Some(&GREETING);
    step.consume(has_frames.into());
    let connect = |target| connect_for_proxy(&gate, &*inward, has_frames, target);
    let served = proxy::serve(framed::connection(step, has_frames), None, connect, abandoned).await;
    served.inspect_err(|error| gate.note_unserved(error))
}

/// A program that obeys the proxy variables asks the proxy even for servers in its own container.
async fn connect_for_proxy(gate: &Gate, inward: &dyn Inward, has_frames: bool, target: Target) -> io::Result<Upstream> {
    if !gate.opens_hosts_loopback(&target)
        && let Some(own) = inward.connect(target.host.clone(), target.port).await?
    {
        return gate.secure(&target, framed::connection(own, has_frames)).await;
    }
    gate.connect(target).await
}

async fn accept(routed: Option<&Routed>) -> io::Result<TcpStream> {
    let Some(routed) = routed else { return pending().await };
    Ok(routed.connections.accept().await?.0)
}

async fn receive(routed: Option<&Routed>) -> io::Result<(Vec<u8>, SocketAddr)> {
    let Some(routed) = routed else { return pending().await };
    let mut query = Vec::with_capacity(dns::QUERY_BYTES_MAX);
    let (_, client) = routed.queries.recv_buf_from(&mut query).await?;
    Ok((query, client))
}
