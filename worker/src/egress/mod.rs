//! The proxy through which a step without a network reaches its allowed hosts (`docs/internals/decisions/egress.md`).
//!
//! [`requests`] speaks HTTP with the step. For each request the step's [`Gate`] checks the host name, resolves it,
//! checks the [`addresses`], and connects only to an address that it has checked.

mod addresses;
mod gate;
pub mod requests;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::UnixListener;
use tokio::task::JoinSet;

pub use self::addresses::{Destination, EgressConfig};
pub(crate) use self::gate::Gate;

/// The maximum number of open connections per step. It matches the number that a supervisor forwards. The worker needs
/// its own limit, because a step can also connect to the socket directly.
const CONNECTIONS_MAX: usize = 256;

/// The pause after an accept error such as "too many open files", which may go away when other connections close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves a step's connections. They are closed when the future is dropped.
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
                    tracing::debug!(%error, "the proxy cannot accept a step's connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}
