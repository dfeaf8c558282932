//! The coordinator's listening port, which serves TLS if there is a certificate. A TLS port still answers health checks
//! over plain HTTP, so that probes need no certificate authority. Other plain requests get a hint to use HTTPS.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::extract::Request;
use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::http::Extensions;
use axum::middleware::Next;
use axum::response::Response;
use axum::serve::{IncomingStream, Listener};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use crate::error::ApiError;

/// The timeout for a TLS handshake, which needs only two round trips.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// The first byte of a TLS handshake. No HTTP method starts with this byte.
const HANDSHAKE: u8 = 0x16;

type Connection = Either<TcpStream, Box<TlsStream<TcpStream>>>;

pub(crate) struct Port {
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    /// The TLS handshakes in progress. They run concurrently, so that a silent client does not block others.
    handshakes: JoinSet<Option<(Connection, Peer)>>,
}

/// Who is at the other end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    address: SocketAddr,
    /// Whether the client uses TLS, or `None` if the port does not offer TLS.
    tls: Option<bool>,
}

impl Port {
    pub(crate) fn new(listener: TcpListener, tls: Option<TlsAcceptor>) -> Self {
        Self { listener, tls, handshakes: JoinSet::new() }
    }
}

impl Listener for Port {
    type Io = Connection;
    type Addr = Peer;

    async fn accept(&mut self) -> (Connection, Peer) {
        loop {
            let (stream, address) = tokio::select! {
                Some(done) = self.handshakes.join_next() => match done {
                    Ok(Some(connected)) => return connected,
                    Ok(None) | Err(_) => continue,
                },
                accepted = Listener::accept(&mut self.listener) => accepted,
            };
            // Disable Nagle's algorithm, which would delay a small body by up to 40 ms, until the client acknowledges
            // the headers.
            drop(stream.set_nodelay(true));
            let Some(tls) = self.tls.clone() else { return (Either::Left(stream), Peer { address, tls: None }) };
            self.handshakes.spawn(async move { timeout(HANDSHAKE_MAX, shake(tls, stream, address)).await.ok()?.ok() });
        }
    }

    fn local_addr(&self) -> io::Result<Peer> {
        Ok(Peer { address: self.listener.local_addr()?, tls: None })
    }
}

async fn shake(tls: TlsAcceptor, stream: TcpStream, address: SocketAddr) -> io::Result<(Connection, Peer)> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    let lacks_tls = first != [HANDSHAKE];
    let connection = if lacks_tls { Either::Left(stream) } else { Either::Right(Box::new(tls.accept(stream).await?)) };
    Ok((connection, Peer { address, tls: Some(!lacks_tls) }))
}

impl Connected<IncomingStream<'_, Port>> for Peer {
    fn connect_info(stream: IncomingStream<'_, Port>) -> Self {
        *stream.remote_addr()
    }
}

impl Peer {
    /// Whether a request arrived over TLS.
    pub fn has_tls(request: &Extensions) -> bool {
        request.get::<ConnectInfo<Self>>().is_some_and(|peer| peer.tls == Some(true))
    }

    /// The client's IP address, or `None` for an in-process call.
    pub fn address_of(request: &Extensions) -> Option<IpAddr> {
        request.get::<ConnectInfo<Self>>().map(|peer| peer.address.ip())
    }
}

pub(crate) async fn require_tls(
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if peer.tls == Some(false) && !matches!(request.uri().path(), "/healthz" | "/readyz") {
        return Err(ApiError::NeedsTls);
    }
    Ok(next.run(request).await)
}
