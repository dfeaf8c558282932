//! Accepts clients, and passes their requests to the routes.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::http::Request;
use axum::response::Response;
use futures_util::future::join_all;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::ServiceExt as _;

use crate::fleet::{Fleet, PAUSE};
use crate::routes;
use crate::socket::{ClientSocket, is_sdk};
use crate::table::Table;

/// Serves until `until` returns, and then removes all containers. Also returns how many the fleet has lost.
pub async fn serve<T>(fleet: Fleet, listener: UnixListener, until: impl Future<Output = T>) -> (T, usize) {
    let table = Arc::new(Table::new(fleet));
    let router = routes::router(Arc::clone(&table));
    let mut connections = JoinSet::new();
    let mut until = pin!(until);
    let result = loop {
        tokio::select! {
            result = &mut until => break result,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => drop(connections.spawn(converse(router.clone(), ClientSocket::new(stream)))),
                Err(_) => sleep(PAUSE).await,
            },
        }
    };
    drop(listener);
    connections.shutdown().await;
    join_all(table.all().iter().map(|container| container.unmount())).await;
    for container in table.all() {
        container.state.send_modify(|state| state.is_removed = true);
    }
    table.fleet.close().await;
    (result, table.lost.load(Ordering::Relaxed))
}

async fn converse(router: Router, socket: ClientSocket) {
    let io = TokioIo::new(socket.clone());
    let service = service_fn(move |request| answer(router.clone(), socket.clone(), request));
    // An error means that the client has left.
    drop(http1::Builder::new().title_case_headers(true).serve_connection(io, service).with_upgrades().await);
}

async fn answer(router: Router, socket: ClientSocket, mut request: Request<Incoming>) -> Result<Response, Infallible> {
    let versioned = request.uri().path_and_query().and_then(|it| it.as_str().strip_prefix("/v1."));
    if let Some(rest) = versioned.and_then(|rest| rest.trim_start_matches(|it: char| it.is_ascii_digit()).parse().ok())
    {
        *request.uri_mut() = rest;
    }
    // Other clients have no timeout, and some take only a few interim responses.
    let reassures = is_sdk(request.headers());
    tokio::select! {
        biased;
        response = router.oneshot(request) => response,
        never = socket.reassure(), if reassures => never,
    }
}
