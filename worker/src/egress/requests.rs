//! An HTTP proxy on one connection: `CONNECT`, and requests for `http://` addresses. Each request gets its own upstream
//! connection, so no request can reach a host that was only checked for another request.

use std::fmt;

use bytes::Bytes;
use http_body_util::{Either, Empty, Full};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, HeaderMap, HeaderValue, PROXY_AUTHORIZATION};
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Uri, client, server};
use hyper_util::rt::TokioIo;
use longshore_protocol::features::normal_host;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional_with_sizes};
use tokio::task::JoinSet;

/// The buffer size for each direction of a connection. It also limits the size of a request's headers.
pub(super) const BUFFER_BYTES: usize = 64 * 1024;

/// The hop-by-hop headers, which describe a single connection rather than the request or its response.
const OF_ONE_HOP: [&str; 6] = ["connection", "keep-alive", "proxy-authorization", "proxy-connection", "te", "upgrade"];

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// Where a request wants to go.
#[derive(Clone, Debug)]
pub struct Target {
    /// The host name, normalized by [`normal_host`].
    pub host: String,
    /// The target's TCP port.
    pub port: u16,
    /// Whether the bytes are forwarded as they are, as after a `CONNECT`.
    pub is_tunnel: bool,
}

/// A connection for one request.
#[derive(Debug)]
pub struct Upstream<S> {
    /// A connection to the target or to an upstream proxy.
    pub stream: S,
    /// Set if the connection goes to an upstream proxy.
    pub via: Option<Via>,
}

/// An upstream proxy.
#[derive(Debug)]
pub struct Via {
    /// The credentials that the upstream proxy requires.
    pub authorization: Option<HeaderValue>,
}

/// The response to a request for which no connection is made.
#[derive(Debug)]
pub struct NoConnection {
    /// The HTTP status. Without one the connection is closed, so that a client cannot take the proxy for its server.
    pub status: Option<StatusCode>,
    /// An explanation for the step's author.
    pub reason: String,
}

type Answer = Response<Either<Incoming, Full<Bytes>>>;

/// The work that continues after a response's headers have been sent.
#[derive(Default)]
struct Open {
    /// Each task transfers the body of one response.
    connections: JoinSet<()>,
    tunnel: Option<(OnUpgrade, Box<dyn Stream>)>,
}

/// Serves one connection of a step until it ends. `connect` decides where requests may go. If the step does not know
/// that it talks to a proxy, all requests are for the target `only`.
pub async fn serve<S: Stream, F>(step: impl Stream, only: Option<Target>, connect: impl Fn(Target) -> F + Send + Sync)
where
    F: Future<Output = Result<Upstream<S>, NoConnection>> + Send,
{
    let open = Mutex::new(Open::default());
    let connect = &connect;
    let shared = &open;
    let only = only.as_ref();
    let service =
        service_fn(
            |request| async move { answer(request, only, connect, shared).await.or_else(NoConnection::into_answer) },
        );
    let mut builder = server::conn::http1::Builder::new();
    // Allow half-closed connections, because BusyBox's wget closes its side after the request.
    builder.half_close(true).preserve_header_case(true).auto_date_header(false).max_buf_size(BUFFER_BYTES);
    // Ignore the error: the step has either seen it already or disconnected.
    let _ = builder.serve_connection(TokioIo::new(step), service).with_upgrades().await;
    let tunnel = open.lock().tunnel.take();
    if let Some((upgrade, mut upstream)) = tunnel
        && let Ok(step) = upgrade.await
    {
        let _ = copy_bidirectional_with_sizes(&mut TokioIo::new(step), &mut upstream, BUFFER_BYTES, BUFFER_BYTES).await;
    }
}

async fn answer<S: Stream, F>(
    mut request: Request<Incoming>,
    only: Option<&Target>,
    connect: &impl Fn(Target) -> F,
    open: &Mutex<Open>,
) -> Result<Answer, NoConnection>
where
    F: Future<Output = Result<Upstream<S>, NoConnection>>,
{
    let target = match only {
        Some(only) if request.method() != Method::CONNECT => only.clone(),
        _ => Target::of(&request)?,
    };
    let upstream = connect(target.clone()).await?;
    if target.is_tunnel {
        let upstream = tunnel(&target, upstream).await?;
        open.lock().tunnel = Some((hyper::upgrade::on(&mut request), upstream));
        return Ok(Response::new(Either::Right(Full::default())));
    }
    let request = target.address(request, upstream.via)?;
    let mut answer = send(upstream.stream, request, open).await.map_err(|error| target.unreachable(error))?;
    remove_hop(answer.headers_mut());
    Ok(answer.map(Either::Left))
}

/// Returns a stream that ends at the target, by asking the operator's proxy for one if necessary.
pub(super) async fn tunnel(target: &Target, upstream: Upstream<impl Stream>) -> Result<Box<dyn Stream>, NoConnection> {
    let Upstream { stream, via } = upstream;
    if via.is_none() {
        return Ok(Box::new(stream));
    }
    let failed = |error| target.unreachable(error);
    let mut onward = Request::new(Empty::<Bytes>::new());
    *onward.method_mut() = Method::CONNECT;
    let open = Mutex::default();
    let answer = send(stream, target.address(onward, via)?, &open).await.map_err(failed)?;
    if !answer.status().is_success() {
        return Err(target.unreachable(format!("the operator's proxy answers {}", answer.status())));
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(answer).await.map_err(failed)?)))
}

async fn send<B>(stream: impl Stream, request: Request<B>, open: &Mutex<Open>) -> hyper::Result<Response<Incoming>>
where
    B: hyper::body::Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + 'static,
{
    let mut builder = client::conn::http1::Builder::new();
    let (mut sender, connection) = builder.preserve_header_case(true).handshake(TokioIo::new(stream)).await?;
    {
        let connections = &mut open.lock().connections;
        while connections.try_join_next().is_some() {}
        // Errors of this connection are reported through the response.
        connections.spawn(async { drop(connection.with_upgrades().await) });
    }
    sender.send_request(request).await
}

fn remove_hop(headers: &mut HeaderMap) {
    for name in OF_ONE_HOP {
        headers.remove(name);
    }
}

impl Target {
    pub(super) fn unreachable(&self, why: impl fmt::Display) -> NoConnection {
        NoConnection { status: Some(StatusCode::BAD_GATEWAY), reason: format!("cannot reach {self}: {why}") }
    }

    fn of<B>(request: &Request<B>) -> Result<Self, NoConnection> {
        let uri = request.uri();
        let is_tunnel = request.method() == Method::CONNECT;
        let port = match (is_tunnel, uri.scheme_str()) {
            (true, None) => uri.port_u16(),
            (false, Some("http")) => uri.port_u16().or(Some(80)),
            _ => None,
        };
        let (host, port) = uri.host().and_then(normal_host).zip(port).ok_or_else(unreadable)?;
        Ok(Self { host, port, is_tunnel })
    }

    /// Rewrites a request so that it names only this target. Otherwise a server with many virtual hosts could serve a
    /// host that is not allowed.
    fn address<B>(&self, mut request: Request<B>, via: Option<Via>) -> Result<Request<B>, NoConnection> {
        let whole = self.to_string();
        let host = if self.is_tunnel { &whole } else { whole.strip_suffix(":80").unwrap_or(&whole) };
        let path = request.uri().path();
        let query = request.uri().query().map(|query| format!("?{query}"));
        let uri = match (self.is_tunnel, &via) {
            (true, _) => host.to_owned(),
            // The target `*` would become a part of the host's name.
            (false, _) if !path.starts_with('/') => return Err(unreadable()),
            (false, Some(_)) => format!("http://{host}{path}{}", query.unwrap_or_default()),
            (false, None) => format!("{path}{}", query.unwrap_or_default()),
        };
        *request.uri_mut() = uri.parse::<Uri>().map_err(|_| unreadable())?;
        let headers = request.headers_mut();
        remove_hop(headers);
        headers.insert(HOST, host.parse().map_err(|_| unreadable())?);
        headers.extend(via.and_then(|via| via.authorization).map(|value| (PROXY_AUTHORIZATION, value)));
        if !self.is_tunnel {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(request)
    }
}

fn unreadable() -> NoConnection {
    let reason = "this proxy takes `CONNECT HOST:PORT`, and requests for `http://HOST/…`".to_owned();
    NoConnection { status: Some(StatusCode::BAD_REQUEST), reason }
}

impl NoConnection {
    fn into_answer(self) -> Result<Answer, String> {
        let mut answer = Response::new(Either::Right(format!("longshore: {}\n", self.reason).into()));
        *answer.status_mut() = self.status.ok_or(self.reason)?;
        answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        Ok(answer)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
