//! The worker's [link](longshore_protocol::link) to the leading coordinator, which carries the requests ([`orders`])
//! for the worker's sandboxes (P34).

mod orders;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::http::first_cause;
use longshore_protocol::link::{self, PROTOCOL, Socket};
use longshore_protocol::pass::PASS_HEADER;
use longshore_protocol::process::Tasks;
use reqwest::header::{CONNECTION, UPGRADE};
use reqwest::{StatusCode, Upgraded};
use tokio::time::timeout;

use crate::config::{Dial, Relay};
use crate::remote::pass::Pass;
use crate::state::context::Context;

/// The first pause before reconnecting. Pauses stay short, because calls to sandboxes wait while there is no link.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The timeout for opening the link. A coordinator can wait 5 s to become the leader before it responds.
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// Opens the link when the first sandbox arrives, and keeps it open until the worker has stopped.
pub(crate) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let orders = Tasks::new();
    let keep = async {
        context.sandboxes.wanted.cancelled().await;
        Box::pin(keep(&context, &orders)).await;
    };
    context.shutdown.stopped.run_until_cancelled(keep).await;
    orders.close();
    orders.wait().await;
}

async fn keep<E: Engine>(context: &Arc<Context<E>>, orders: &Tasks) {
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
    loop {
        match timeout(ANSWER_MAX, connect(context)).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(io) => {
                let serve = |channel| {
                    let served = orders::serve(Arc::clone(context), channel);
                    drop(orders.spawn(context.shutdown.stopped.clone().run_until_cancelled_owned(served)));
                };
                let error = link::accept(io, serve).await;
                tracing::info!(%error, "lost the connection to the coordinator for sandboxes; reconnecting");
                backoff.reset();
            }
            Err(error) if (PAUSE_MAX / 2..PAUSE_MAX).contains(&backoff.pause()) => {
                tracing::warn!(%error, "cannot connect to the coordinator for sandboxes; retrying");
            }
            Err(error) => tracing::debug!(%error, "cannot connect to the coordinator for sandboxes"),
        }
        backoff.wait().await;
    }
}

async fn connect<E: Engine>(context: &Context<E>) -> io::Result<Box<dyn Socket>> {
    match (&context.config.dial, &context.config.relay) {
        (Some(Dial(dial)), _) => dial().await,
        (None, Some(relay)) => Ok(Box::new(upgrade(context, relay).await?)),
        (None, None) => Err(io::Error::other("the worker has no --coordinator")),
    }
}

async fn upgrade<E: Engine>(context: &Context<E>, relay: &Relay) -> io::Result<Upgraded> {
    let mut request = relay.post(&relay.client()?, &format!("/v1/workers/{}/link", context.id));
    if let Some(pass) = context.blobs.store.pass.as_ref().and_then(Pass::text) {
        request = request.header(PASS_HEADER, pass.0);
    }
    let sent = request.header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL).send();
    let answer = sent.await.map_err(|error| io::Error::other(first_cause(&error)))?;
    match answer.status() {
        StatusCode::SWITCHING_PROTOCOLS => answer.upgrade().await.map_err(io::Error::other),
        status => Err(io::Error::other(format!("it answers {status}; a proxy in front of it must forward `Upgrade`"))),
    }
}
