//! A proxy for the requests that the worker itself makes for a step, so that the step's rules apply to them too.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use longshore_protocol::features::Egress;
use tokio::net::TcpListener;

use super::addresses::EgressConfig;
use super::gate::{Gate, Seen};
use super::requests;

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
        Ok(Self { address: listener.local_addr()?, listener, gate: Gate::new(wanted, config.clone(), of_engine) })
    }

    /// Serves until the future is dropped, or no connection can be accepted.
    pub(crate) async fn serve(&self) -> io::Error {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((client, _)) => connections.push(requests::serve(client, None, |target| self.gate.connect(target))),
                    Err(error) => return error,
                },
                Some(()) = connections.next() => {}
            }
        }
    }

    pub(crate) fn seen(&self) -> Seen {
        self.gate.seen()
    }
}
