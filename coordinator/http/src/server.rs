//! Starts and stops the HTTP server.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::port::{Peer, Port, require_tls};
use crate::tls::Certificate;

/// How long requests may take to finish at shutdown. Without a limit, a stalled upload would block the shutdown.
const SERVER_GRACE: Duration = Duration::from_secs(5);

/// Serves `router` until `closing` is cancelled and all open requests have finished.
///
/// Requests, and the tasks that they start, run on threads of their own. All calls to sandboxes pass through the leader,
/// and however many there are, the writer and its connections to broker and database must not wait for a thread.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<Certificate>>,
    router: Router,
    closing: CancellationToken,
) -> io::Result<()> {
    // A caller with one thread wants everything on that thread, for example because it has paused the clock.
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return serve_here(listener, tls, router, closing).await;
    }
    // A socket belongs to the runtime that has registered it.
    let listener = listener.into_std()?;
    let serving = async move { serve_here(TcpListener::from_std(listener)?, tls, router, closing).await };
    AbortOnDropHandle::new(request_threads()?.spawn(serving)).await?
}

/// The runtime for requests. It lasts as long as the process, because a connection that a request has opened may stay
/// in a pool that other threads share.
fn request_threads() -> io::Result<&'static Runtime> {
    static THREADS: OnceLock<io::Result<Runtime>> = OnceLock::new();
    let threads = THREADS.get_or_init(|| Builder::new_multi_thread().thread_name("http").enable_all().build());
    threads.as_ref().map_err(|error| io::Error::other(format!("cannot start threads: {error}")))
}

async fn serve_here(
    listener: TcpListener,
    tls: Option<Arc<Certificate>>,
    mut router: Router,
    closing: CancellationToken,
) -> io::Result<()> {
    if tls.is_some() {
        router = router.layer(from_fn(require_tls));
    }
    let port = Port::new(listener, tls.map(Certificate::acceptor));
    let service = router.into_make_service_with_connect_info::<Peer>();
    axum::serve(port, service).with_graceful_shutdown(closing.cancelled_owned()).await
}

/// Waits for the server to finish its requests, and aborts it after a grace period.
pub async fn stop_server(mut server: JoinHandle<io::Result<()>>) {
    match tokio::time::timeout(SERVER_GRACE, &mut server).await {
        Ok(Ok(Err(error))) => tracing::warn!(%error, "the HTTP server failed"),
        Ok(_) => {}
        Err(_) => {
            tracing::warn!("aborting requests that did not finish in time");
            server.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
    use tokio::sync::Notify;

    use super::*;

    /// The runtime's one thread stands for the threads of the writer, and the handler for any amount of work.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_request_that_occupies_its_thread_delays_no_task_of_the_coordinator() {
        let began = Arc::new(Notify::new());
        let (scheduled, was_scheduled) = mpsc::channel();
        let was_scheduled = Arc::new(Mutex::new(was_scheduled));
        let beginning = Arc::clone(&began);
        let handler = move || async move {
            beginning.notify_one();
            let waited = was_scheduled.lock().unwrap().recv_timeout(Duration::from_secs(30));
            if waited.is_ok() { "the task ran meanwhile" } else { "the task had to wait" }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let closing = CancellationToken::new();
        let server = tokio::spawn(serve(listener, None, Router::new().fallback(handler), closing.clone()));

        client.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        began.notified().await;
        tokio::spawn(async move { scheduled.send(()) }).await.unwrap().unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("the task ran meanwhile"), "{response}");

        closing.cancel();
        server.await.unwrap().unwrap();
    }
}
