//! Starts and stops the HTTP server.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::port::{Peer, Port, require_tls};
use crate::tls::Certificate;

/// How long requests may take to finish at shutdown. Without a limit, a stalled upload would block the shutdown.
const SERVER_GRACE: Duration = Duration::from_secs(5);

/// Serves `router` until `closing` is cancelled and all open requests have finished.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<Certificate>>,
    mut router: Router,
    closing: CancellationToken,
) -> std::io::Result<()> {
    if tls.is_some() {
        router = router.layer(from_fn(require_tls));
    }
    let port = Port::new(listener, tls.map(Certificate::acceptor));
    let service = router.into_make_service_with_connect_info::<Peer>();
    axum::serve(port, service).with_graceful_shutdown(closing.cancelled_owned()).await
}

/// Waits for the server to finish its requests, and aborts it after a grace period.
pub async fn stop_server(mut server: JoinHandle<std::io::Result<()>>) {
    match tokio::time::timeout(SERVER_GRACE, &mut server).await {
        Ok(Ok(Err(error))) => tracing::warn!(%error, "the HTTP server failed"),
        Ok(_) => {}
        Err(_) => {
            tracing::warn!("aborting requests that did not finish in time");
            server.abort();
        }
    }
}
