//! P34: connects workers to coordinators for sandbox traffic, through the coordinators' real HTTP route. A link breaks
//! when the process at either end is killed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONNECTION, UPGRADE};
use hyper::service::service_fn;
use hyper::{Request, client, server};
use hyper_util::rt::TokioIo;
use longshore_protocol::link::{PROTOCOL, Socket};
use longshore_protocol::process::spawn;
use longshore_worker::Dial;
use tower::ServiceExt as _;

use super::Fleet;
use crate::plan::ADMIN;

/// The buffer size of a simulated connection.
const BUFFER_BYTES: usize = 64 * 1024;

impl Fleet {
    /// Each connection attempt goes to the next coordinator.
    pub(super) fn dial(&self, worker: usize) -> Dial {
        let fleet = self.clone();
        let tries = AtomicUsize::new(0);
        Dial(Arc::new(move || fleet.clone().link(worker, tries.fetch_add(1, Ordering::Relaxed)).boxed()))
    }

    async fn link(self, worker: usize, nth: usize) -> io::Result<Box<dyn Socket>> {
        let (process, router) = self.api(nth).ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let route = service_fn(move |request: Request<Incoming>| router.clone().oneshot(request));
        process.spawn(server::conn::http1::Builder::new().serve_connection(TokioIo::new(far), route).with_upgrades());

        let (mut requests, connection) =
            client::conn::http1::handshake(TokioIo::new(near)).await.map_err(io::Error::other)?;
        spawn(connection.with_upgrades());
        let request = Request::post(format!("/v1/workers/w{worker}/link"))
            .header(AUTHORIZATION, format!("Bearer {ADMIN}"))
            .header(CONNECTION, "upgrade")
            .header(UPGRADE, PROTOCOL);
        let answer = requests.send_request(request.body(Body::empty()).map_err(io::Error::other)?).await;
        let upgraded = hyper::upgrade::on(answer.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
        self.0.world.note("linked", worker as u64, || format!("w{worker} has a link to {}", process.name()));
        Ok(Box::new(TokioIo::new(upgraded)))
    }
}
