//! Connects a debug session to its user through the coordinator ([`longshore_protocol::debug`] shows how).

use std::io;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use longshore_engine::Engine;
use longshore_protocol::ExecutionId;
use longshore_protocol::debug::{BATCH_MAX, DebugInput, DebugOutput, KEEP_ALIVE, LineReader, SILENCE_MAX};
use reqwest::{Client, Response, StatusCode};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::config::Relay;
use crate::state::context::Context;

/// Serves a debug session in a new task. If the worker does not attach to the session, the user's request ends by
/// itself.
pub(crate) fn start<E: Engine>(context: &Arc<Context<E>>, session: ExecutionId) {
    let Some(relay) = context.config.relay.clone().filter(|_| !context.shutdown.stopping.is_cancelled()) else {
        return;
    };
    let serving = Arc::clone(context);
    context.attempt_tasks.spawn(async move {
        if let Err(error) = Box::pin(serve(&serving, relay, session)).await {
            tracing::warn!(%session, %error, "cannot attach to a debug session");
        }
    });
}

async fn serve<E: Engine>(context: &Context<E>, relay: Relay, session: ExecutionId) -> io::Result<()> {
    let link = Link::new(relay, session)?;
    let stopping = &context.shutdown.stopping;
    let Some(attached) = stopping.run_until_cancelled(link.post("attach", &[])).await else { return Ok(()) };
    let attached = attached?.error_for_status().map_err(io::Error::other)?;
    let mut lines = LineReader::new(attached.bytes_stream().map_err(io::Error::other));
    let order = lines.next().await?;
    let (received, inputs) = mpsc::channel(1);
    let (outputs, to_send) = mpsc::channel(BATCH_MAX);
    let carry = async {
        // Allow time to send the last output, which tells the user why the session ended.
        let too_late = async {
            stopping.cancelled().await;
            tokio::time::sleep(KEEP_ALIVE).await;
        };
        tokio::select! {
            () = receive(lines, received) => {}
            () = link.send_all(to_send) => {}
            () = too_late => {}
        }
    };
    tracing::info!(%session, "a debug session begins");
    tokio::join!(super::run(context, session, order, inputs, outputs), carry);
    tracing::info!(%session, "a debug session has ended");
    Ok(())
}

/// Passes the user's input on to the session, until the user disconnects.
async fn receive(mut lines: LineReader, received: mpsc::Sender<DebugInput>) {
    while let Ok(input) = lines.next().await {
        let _ = received.send(input).await; // the command has ended, and its last output is on its way
    }
}

/// A client for the coordinator's HTTP routes of one debug session.
struct Link {
    client: Client,
    session: ExecutionId,
    relay: Relay,
}

impl Link {
    fn new(relay: Relay, session: ExecutionId) -> io::Result<Self> {
        Ok(Self { client: relay.client()?, session, relay })
    }

    /// Sends the session's output to the coordinator, until all of it has been sent or the session is gone. Empty
    /// requests keep the session alive, and detect when it is gone.
    async fn send_all(&self, mut outputs: mpsc::Receiver<DebugOutput>) {
        let mut batch = Vec::new();
        while !batch.is_empty() || timeout(KEEP_ALIVE, outputs.recv_many(&mut batch, BATCH_MAX)).await != Ok(0) {
            match self.post("output", &batch).await.map(|answer| answer.status()) {
                Ok(StatusCode::NO_CONTENT) => batch.clear(),
                Ok(StatusCode::TOO_MANY_REQUESTS) => {} // the coordinator has waited for the user already
                Ok(StatusCode::NOT_FOUND) => return,    // the user has left
                answer => return tracing::warn!(?answer, "cannot send the output of a debug session"),
            }
        }
    }

    async fn post(&self, route: &str, outputs: &[DebugOutput]) -> io::Result<Response> {
        let request = self.relay.post(&self.client, &format!("/v1/debug/{}/{route}", self.session)).json(outputs);
        timeout(SILENCE_MAX, request.send()).await?.map_err(io::Error::other)
    }
}
