//! Serves one channel of the link to the coordinator. The channel is either connected to a sandbox's supervisor, or
//! asks for a commit of the sandbox's files.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use longshore_engine::{Engine, EngineError, SnapshotForm};
use longshore_protocol::SnapshotId;
use longshore_protocol::features::Egress;
use longshore_protocol::link::{Channel, Order, Reach, Socket};
use longshore_supervisor::calls::{self, Cause, Failure, Reply};
use tokio::io::{AsyncWriteExt as _, BufReader, copy_buf, sink};
use tokio::time::timeout;

use crate::disk::records::AttemptKey;
use crate::egress::Server;
use crate::policy;
use crate::state::context::Context;
use crate::state::sandboxes::Served;
use crate::workspace::commit;

/// How long to wait for a connection from the supervisor. It opens connections in advance, unless it is already serving
/// its maximum number of calls.
const CONNECTION_WAIT: Duration = Duration::from_secs(20);

/// The buffer size for each direction of a call. A thousand waiting commands use 128 MiB only if they have printed
/// enough to fill their buffers.
const BUFFER_BYTES: usize = 64 * 1024;

pub(super) async fn serve<E: Engine>(context: Arc<Context<E>>, mut channel: Channel) {
    let Ok(Order { claim, reach, commit, opens_network, service, asks_for_program }) = Order::read(&mut channel).await
    else {
        return;
    };
    let Some(sandbox) = context.sandboxes.find(AttemptKey::of(&claim)).await else {
        return answer(channel, Err(Cause::Gone.because(format!("worker {} does not have it", context.id)))).await;
    };
    if opens_network {
        let opened = Box::pin(open_networks(&context, &sandbox)).await;
        return answer(channel, opened.map(|()| Reply::Done)).await;
    }
    // After a restart, the worker learns only here that the sandbox has got a network since its start.
    if reach.egress.is_some()
        && let Err(failure) = Box::pin(open_networks(&context, &sandbox)).await
    {
        tracing::warn!(container = %sandbox.container, ?failure, "a sandbox is without its network");
    }
    for container in sandbox.with_services() {
        note_reach(container, &reach);
    }
    let Some(meant) = service.map_or(Some(&sandbox), |name| sandbox.services.get(&name)) else {
        return answer(channel, Err(Cause::NotFound.because("the sandbox has no such service"))).await;
    };
    if asks_for_program {
        let program = Box::pin(context.retrying("entrypoint", || context.engine.program(&meant.container))).await;
        return answer(channel, program.map(Reply::Program).map_err(|error| Cause::Other.because(error.to_string())))
            .await;
    }
    if let Some(snapshot) = commit {
        return answer(channel, Box::pin(commit_files(&context, &sandbox, &snapshot)).await).await;
    }
    let next = timeout(CONNECTION_WAIT, async { meant.calls.lock().await.next().await });
    let next = tokio::select! {
        biased;
        next = next => next,
        () = sandbox.ended.cancelled() => return answer(channel, Err(Cause::Gone.because("it has ended"))).await,
    };
    match next {
        Ok(Some(Ok(supervisor))) => drop(join(channel, supervisor).await),
        Ok(Some(Err(error))) => {
            answer(channel, Err(Cause::Gone.because(format!("the worker cannot reach the sandbox: {error}")))).await;
        }
        Ok(None) => answer(channel, Err(Cause::Gone.because("the worker no longer listens to the sandbox"))).await,
        Err(_) => answer(channel, Err(Cause::TooMany.because("the sandbox takes no more calls"))).await,
    }
}

async fn open_networks<E: Engine>(context: &Context<E>, sandbox: &Served) -> Result<(), Failure> {
    for container in sandbox.with_services() {
        open_network(context, container).await?;
    }
    Ok(())
}

/// A sandbox that started without a network has no proxy, so it can get a network only by routing.
async fn open_network<E: Engine>(context: &Context<E>, sandbox: &Served) -> Result<(), Failure> {
    let mut lacks_network = sandbox.lacks_network.lock().await;
    if !*lacks_network {
        return Ok(());
    }
    let server = Server::open(&context.engine, &sandbox.container, Egress::Allow(Vec::new()), &context.config);
    let server = server.await.map_err(|error| Failure::of("the sandbox's network", io::Error::other(error)))?;
    if let Some(why) = server.why_unrouted() {
        return Err(Cause::Invalid.because(format!("this sandbox cannot get a network after its start, because {why}")));
    }
    *sandbox.later_server.lock() = Some(server);
    *lacks_network = false;
    sandbox.reach.send_modify(|_| ());
    Ok(())
}

fn note_reach(sandbox: &Served, reach: &Reach) {
    sandbox.reach.send_if_modified(|known| {
        let is_newer = known.as_ref().is_none_or(|known| known.revision < reach.revision);
        if is_newer {
            *known = Some(reach.clone());
        }
        is_newer
    });
}

/// Commits a sandbox's files as `snapshot`. The reply has the size of the snapshot's own layer.
async fn commit_files<E: Engine>(
    context: &Context<E>,
    sandbox: &Served,
    snapshot: &SnapshotId,
) -> Result<Reply, Failure> {
    // Check that the snapshot's name belongs to this worker, because the name comes from outside.
    if !snapshot.owner().is_some_and(|owner| owner.eq_ignore_ascii_case(context.id.as_str())) {
        return Err(Cause::Invalid.because(format!("{snapshot} is not a valid name for a snapshot of this worker")));
    }
    match commit::commit(context, &sandbox.container, snapshot, policy::Cause::Sandbox, SnapshotForm::Ordinary).await {
        Ok(committed) => Ok(Reply::Committed(committed.bytes.unwrap_or(0))),
        Err(error @ (EngineError::DiskFull { .. } | EngineError::TooLarge { .. })) => {
            Err(Cause::NoSpace.because(error.to_string()))
        }
        Err(error @ EngineError::ReservedNames { .. }) => Err(Cause::Invalid.because(error.to_string())),
        Err(error) => Err(Cause::Other.because(error.to_string())),
    }
}

/// Sends the caller a reply from the worker itself, in the format that the supervisor uses.
async fn answer(mut channel: Channel, reply: Result<Reply, Failure>) {
    let mut frame = Vec::new();
    calls::message(&reply.unwrap_or_else(Reply::Failed), &mut frame);
    if channel.write_all(&frame).await.is_ok() && channel.shutdown().await.is_ok() {
        // Keep the channel open until the caller has read the reply and disconnected.
        drop(tokio::io::copy(&mut channel, &mut sink()).await);
    }
}

/// Forwards bytes until the caller disconnects or both directions have ended. The supervisor's final output is
/// delivered even if the supervisor has stopped reading.
async fn join(channel: Channel, supervisor: Box<dyn Socket>) -> io::Result<()> {
    let (from_caller, mut to_caller) = tokio::io::split(channel);
    let (from_supervisor, mut to_supervisor) = tokio::io::split(supervisor);
    let down = async {
        let mut from_caller = BufReader::with_capacity(BUFFER_BYTES, from_caller);
        if copy_buf(&mut from_caller, &mut to_supervisor).await.is_ok() {
            drop(to_supervisor.shutdown().await);
            return Ok(());
        }
        copy_buf(&mut from_caller, &mut sink()).await.and(Err(io::ErrorKind::BrokenPipe.into()))
    };
    let up = async {
        drop(copy_buf(&mut BufReader::with_capacity(BUFFER_BYTES, from_supervisor), &mut to_caller).await);
        to_caller.shutdown().await
    };
    tokio::try_join!(down, up).map(drop)
}
