//! Forwards a container's published ports from this machine's loopback.

use std::net::Ipv4Addr;

use axum::http::StatusCode;
use longshore_supervisor::calls::Call;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::fleet::{Awake, PAUSE, patiently};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Port {
    pub(crate) inside: u16,
    /// 0 asks for any free port.
    pub(crate) outside: u16,
}

/// Listens until the returned tasks are dropped, and fills in the chosen ports.
pub(crate) async fn publish(sandbox: &Awake, ports: &mut [Port]) -> Result<JoinSet<()>> {
    let mut listeners = JoinSet::new();
    for Port { inside, outside } in ports {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, *outside)).await.map_err(|error| {
            Error::Refused(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("Bind for 127.0.0.1:{outside} failed: {}", error.to_string().to_lowercase()),
            )
        })?;
        *outside = listener.local_addr()?.port();
        listeners.spawn(accept(listener, sandbox.clone(), *inside));
    }
    Ok(listeners)
}

async fn accept(listener: TcpListener, sandbox: Awake, port: u16) {
    loop {
        match listener.accept().await {
            // A connection ends with its server. Cutting it off with the listener would lose the server's last bytes.
            Ok((client, _)) => drop(tokio::spawn(forward(client, sandbox.clone(), port))),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// As with Docker's own proxy, the client sees an error only as a closed connection.
async fn forward(mut client: TcpStream, sandbox: Awake, port: u16) -> Result<()> {
    client.set_nodelay(true)?;
    let call = Call::Port(port);
    let (_, mut server) = patiently(|| sandbox.ask(&call)).await?;
    Ok(copy_bidirectional(&mut client, &mut server.0).await.map(drop)?)
}
