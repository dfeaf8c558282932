//! A proxy for the requests that the worker itself makes for a step, so that the step's rules apply to them too.

use std::future::pending;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use longshore_protocol::features::Egress;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

use super::addresses::EgressConfig;
use super::gate::Gate;
use super::proxy;
use super::seen::Seen;

const FORBIDDEN: &[u8] = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

pub(crate) struct OwnProxy {
    pub(crate) address: SocketAddr,
    listener: TcpListener,
    gate: Gate,
}

impl OwnProxy {
    pub(crate) async fn open(
        wanted: Egress,
        config: &EgressConfig,
        of_engine: &[(String, String)],
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        Ok(Self { address: listener.local_addr()?, listener, gate: Gate::new(wanted, config, of_engine, &[]) })
    }

    /// Serves until the future is dropped, or no connection can be accepted.
    pub(crate) async fn serve(&self) -> io::Error {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((client, _)) => connections.push(self.serve_client(client)),
                    Err(error) => return error,
                },
                Some(()) = connections.next() => {}
            }
        }
    }

    /// Unlike a step, the worker's own client is told of a refusal, because it would retry a broken connection.
    async fn serve_client(&self, mut client: TcpStream) {
        let served = proxy::serve(&mut client, None, |target| self.gate.connect(target), pending()).await;
        if served.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied) {
            let _ = client.write_all(FORBIDDEN).await;
        }
    }

    pub(crate) fn seen(&self) -> Seen {
        self.gate.seen()
    }
}
