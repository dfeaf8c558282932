//! The proxy through which a step without a network reaches the hosts that it may (`docs/internals/decisions/egress.md`).
//!
//! [`requests`] speaks HTTP with the step. For each request the step's [`Gate`] judges the name, resolves it, judges the
//! [`addresses`], and connects to one of exactly those.

mod addresses;
mod gate;
pub mod requests;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::UnixListener;
use tokio::task::JoinSet;

pub use self::addresses::{Destination, EgressConfig};
pub(crate) use self::gate::Gate;

/// As many as a supervisor passes on. A step can also connect to the socket itself.
const CONNECTIONS_MAX: usize = 256;

/// After an error such as too many open files, which other connections may end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves a step's connections. They end when this is dropped.
pub(crate) async fn serve(listener: &UnixListener, gate: &Arc<Gate>) -> ! {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => {
                    let gate = Arc::clone(gate);
                    connections.spawn(requests::serve(stream, move |target| Arc::clone(&gate).connect(target)));
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot take a step's connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}
