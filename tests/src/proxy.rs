//! An HTTP proxy in front of a registry or a blob store. It breaks the requests that a test asks it to.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::WriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::io::InspectReader;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::wait::within_patience;

/// The offset at which a body is cut off or stalled. It is larger than any manifest, and smaller than a layer of 1 MB.
const MIDDLE_BYTES: u64 = 256 * 1024;

/// The size of one read. With smaller reads, the proxy would be the bottleneck for a large blob.
const BUFFER_BYTES: usize = 256 * 1024;

/// The head of a registry's response to a client that has not logged in.
pub const UNAUTHORIZED: &str = "401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"test\"";

/// The requests that a fault applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// `POST`, `PUT` or `PATCH` of a blob.
    Upload,
    /// `GET` of a blob.
    Download,
}

/// What happens to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The proxy responds with this status line, which may be followed by headers. The request never reaches the
    /// server.
    Answer(&'static str),
    /// The request waits for [`Proxy::heal`] before it reaches the server.
    HoldRequest,
    /// A large body stops in the middle until [`Proxy::heal`].
    HoldBody,
    /// The connection ends in the middle of a large body.
    CutBody,
}

/// The proxy, which forwards requests until it is dropped.
#[derive(Debug)]
pub struct Proxy {
    address: String,
    state: watch::Sender<ProxyState>,
    _stops_tasks: DropGuard,
}

#[derive(Debug, Default)]
struct ProxyState {
    /// The faults that are still to happen. Each happens once.
    planned: Vec<(Direction, Fault)>,
    holding: bool,
    authorization: Option<String>,
    requests: Vec<(String, Instant)>,
    bytes: Arc<AtomicU64>,
}

impl Proxy {
    /// Listens on loopback and forwards to `host:port`.
    pub async fn start(server: &str) -> Self {
        Self::start_on("127.0.0.1", server).await
    }

    /// Like `start`, but listens on the given address of this machine.
    pub async fn start_on(host: &str, server: &str) -> Self {
        let listener = TcpListener::bind((host, 0)).await.unwrap_or_else(|e| panic!("{host}: {e}"));
        let address = listener.local_addr().expect("it listens").to_string();
        let state = watch::Sender::default();
        let stop = CancellationToken::new();
        tokio::spawn(stop.clone().run_until_cancelled_owned(accept(listener, server.to_owned(), state.clone())));
        Self { address, state, _stops_tasks: stop.drop_guard() }
    }

    /// Its `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Refuses every request without this `Authorization`.
    pub fn require(&self, authorization: &str) {
        self.state.send_modify(|state| state.authorization = Some(authorization.to_owned()));
    }

    /// Plans a fault for the next request that it applies to.
    pub fn plan(&self, direction: Direction, fault: Fault) {
        self.state.send_modify(|state| state.planned.push((direction, fault)));
    }

    /// Waits until every planned fault has happened.
    pub async fn faults_happen(&self) {
        let mut state = self.state.subscribe();
        let happened = within_patience(state.wait_for(|state| state.planned.is_empty())).await.is_some();
        assert!(happened, "no request met the fault: {:?}", *self.state.borrow());
    }

    /// Lets held requests go on, and drops the faults that have not happened.
    pub fn heal(&self) {
        self.state.send_modify(|state| (state.holding, state.planned) = (false, Vec::new()));
    }

    /// The first line of each request so far, and when it came.
    pub fn requests(&self) -> Vec<(String, Instant)> {
        self.state.borrow().requests.clone()
    }

    /// How many bytes of requests and responses have arrived so far.
    pub fn bytes(&self) -> u64 {
        self.state.borrow().bytes.load(Ordering::Relaxed)
    }
}

async fn accept(listener: TcpListener, server: String, state: watch::Sender<ProxyState>) {
    // The connections end with this task. Their errors are ignored here, because the clients report them.
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(serve(client, server.clone(), state.clone()));
        while connections.try_join_next().is_some() {}
    }
}

/// Serves one request.
async fn serve(mut client: TcpStream, server: String, state: watch::Sender<ProxyState>) -> io::Result<()> {
    let (from_client, mut to_client) = client.split();
    let bytes = Arc::clone(&state.borrow().bytes);
    let count = |read: &[u8]| {
        bytes.fetch_add(read.len() as u64, Ordering::Relaxed);
    };
    let mut from_client = BufReader::with_capacity(BUFFER_BYTES, InspectReader::new(from_client, count));
    let head = read_head(&mut from_client).await?;
    if let Some(status) = refusal(&head, &state).await {
        to_client
            .write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").as_bytes())
            .await?;
        // Read the rest of the request body. Closing with unread data would reset the connection, and the client would
        // lose the response.
        return tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await.map(drop);
    }
    let mut server = TcpStream::connect(server).await?;
    let (from_server, to_server) = server.split();
    let answer = async {
        let mut from_server = BufReader::with_capacity(BUFFER_BYTES, InspectReader::new(from_server, count));
        forward(&read_head(&mut from_server).await?, from_server, to_client, Direction::Download, &state).await
    };
    tokio::try_join!(answer, forward(&head, from_client, to_server, Direction::Upload, &state)).map(drop)
}

/// Records a request. If the request must not reach the server, returns the response to send instead.
async fn refusal(head: &str, state: &watch::Sender<ProxyState>) -> Option<&'static str> {
    let line = head.lines().next()?;
    state.send_modify(|state| state.requests.push((line.to_owned(), Instant::now())));
    if state.borrow().authorization.as_ref().is_some_and(|required| !head.contains(required)) {
        return Some(UNAUTHORIZED);
    }
    let direction = match line.split_once(' ').filter(|(_, path)| path.contains("/blobs/"))?.0 {
        "GET" => Direction::Download,
        "POST" | "PUT" | "PATCH" => Direction::Upload,
        _ => return None,
    };
    let fault = next_fault(state, direction, |fault| matches!(fault, Fault::Answer(_) | Fault::HoldRequest)).await;
    if let Some(Fault::Answer(status)) = fault { Some(status) } else { None }
}

async fn forward(
    head: &str,
    mut body: impl AsyncBufRead + Unpin,
    mut to: WriteHalf<'_>,
    direction: Direction,
    state: &watch::Sender<ProxyState>,
) -> io::Result<()> {
    to.write_all(head.as_bytes()).await?;
    let is_large = tokio::io::copy_buf(&mut (&mut body).take(MIDDLE_BYTES), &mut to).await? == MIDDLE_BYTES;
    let applies = |fault| is_large && matches!(fault, Fault::HoldBody | Fault::CutBody);
    if next_fault(state, direction, applies).await == Some(Fault::CutBody) {
        return Err(io::ErrorKind::ConnectionAborted.into());
    }
    tokio::io::copy_buf(&mut body, &mut to).await?;
    to.shutdown().await
}

/// Takes a planned fault. If it holds the request, this waits until the proxy is healed.
async fn next_fault(
    state: &watch::Sender<ProxyState>,
    direction: Direction,
    applies: impl Fn(Fault) -> bool,
) -> Option<Fault> {
    let holds = |fault| matches!(fault, Some(Fault::HoldRequest | Fault::HoldBody));
    let mut fault = None;
    state.send_modify(|state| {
        let index = state.planned.iter().position(|planned| planned.0 == direction && applies(planned.1));
        fault = index.map(|index| state.planned.remove(index).1);
        state.holding |= holds(fault);
    });
    if holds(fault) {
        state.subscribe().wait_for(|state| !state.holding).await.ok()?;
    }
    fault
}

/// Reads the head of a request or response. Adds `Connection: close`, so that the proxy never has to parse a body.
async fn read_head(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if from.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(format!("{}\r\nConnection: close\r\n\r\n", head.trim_end()))
}
