//! The stream to the broker's port, encrypted for `amqps://`.
//!
//! `docs/internals/decisions/dependencies.md` explains why lapin's own TLS is not used.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_rs::traits::Reactor;
use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use futures_io::{AsyncRead, AsyncWrite};
use futures_util::Stream as Items;
use lapin::tcp::AsyncTcpStream;
use lapin::uri::{AMQPScheme, AMQPUri};
use lapin::{Connection, ConnectionProperties};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt as _};
use tokio_util::either::Either;

use crate::tls::trusting_the_system;

/// A plain stream or an encrypted one.
pub(super) type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// Connects to the broker's port. With `amqps://`, its certificate must be for the address's host, and from a
/// certificate authority that the system trusts.
pub(super) async fn open(uri: &AMQPUri) -> io::Result<Stream> {
    let host = uri.authority.host.as_str();
    let stream = TcpStream::connect((host, uri.authority.port)).await?;
    stream.set_nodelay(true)?;
    match uri.scheme {
        AMQPScheme::AMQP => Ok(Either::Left(stream)),
        AMQPScheme::AMQPS => {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            let config = tokio::task::spawn_blocking(trusting_the_system).await.map_err(io::Error::other)??;
            let encrypted = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
            Ok(Either::Right(encrypted.map_err(with_hint)?))
        }
    }
}

fn with_hint(error: io::Error) -> io::Error {
    let hint = match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            "check the host's name in the address; if the certificate is from your own certificate authority, name \
             the authority's file in SSL_CERT_FILE"
        }
        Some(rustls::Error::InvalidMessage(_)) => "this port does not speak TLS; RabbitMQ's port for TLS is 5671",
        _ => return error,
    };
    io::Error::new(error.kind(), format!("{error}; {hint}"))
}

/// Opens an AMQP connection on a stream from [`open`].
pub(super) async fn connect(uri: AMQPUri, properties: ConnectionProperties) -> lapin::Result<Connection> {
    let runtime = Runtime::new(RuntimeParts::new(Tokio::current(), Streams(Tokio::current())));
    let stream = async |uri: AMQPUri, _| Ok(AsyncTcpStream::Plain(open(&uri).await?.compat()));
    Connection::connector(uri, runtime, stream, properties).await
}

/// Lapin's runtime: Tokio's timers, and our type of stream.
#[derive(Clone, Debug)]
struct Streams(Tokio);

impl Reactor for Streams {
    type TcpStream = Compat<Stream>;
    type Sleep = <Tokio as Reactor>::Sleep;

    /// Never called: [`connect`] gives lapin the stream.
    fn register<H: Send + 'static>(
        &self,
        _socket: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Self::TcpStream, _>(io::ErrorKind::Unsupported.into())
    }

    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.0.sleep(duration)
    }

    fn interval(&self, duration: Duration) -> impl Items<Item = Instant> + Send + 'static {
        self.0.interval(duration)
    }

    /// Never called, because [`connect`] gives lapin the stream.
    fn tcp_connect_addr(
        &self,
        _address: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::TcpStream>> + Send + 'static {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
}
