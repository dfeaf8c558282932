//! Forwards a connection that a step has made without the proxy, or answers it if it is for the name server.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use longshore_supervisor::network::reset::Reset;
use longshore_supervisor::network::{LISTENER, NAME_SERVER};
use rustix::net::sockopt::{ip_original_dst, set_socket_linger};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::gate::Gate;
use super::streams::splice;
use super::target::Traffic;
use super::{abandoned, dns, proxy};

/// How long a step may take to read what came before a reset. A step that is blocked in a write never reads it.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// How long a connection to the name server waits for its next query (RFC 7766). It counts among the step's connections.
const QUERY_WAIT_MAX: Duration = Duration::from_secs(10);

/// `uploading` is dropped when all that the step has sent is forwarded.
pub(super) async fn forward(mut step: TcpStream, gate: Arc<Gate>, uploading: TaskTrackerToken) -> io::Result<()> {
    step.set_nodelay(true)?;
    // Every end but the regular one resets the connection, also the end of this task.
    set_socket_linger(&step, Some(Duration::ZERO))?;
    let Err(error) = serve(&mut step, &gate, uploading).await else { return Ok(set_socket_linger(&step, None)?) };
    gate.note_unserved(&error);
    let mut reset = Reset::begin(&step, true);
    let wait = || if reset.is_due(&step) { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) };
    timeout(DRAIN_MAX, step.async_io(Interest::WRITABLE, wait)).await?
}

async fn serve(step: &mut TcpStream, gate: &Gate, uploading: TaskTrackerToken) -> io::Result<()> {
    let destination = destination(step)?;
    if destination == NAME_SERVER.into() {
        drop(uploading);
        return answer_queries(step, gate).await;
    }
    let target = gate.target_at(destination);
    abandoned::probe(step)?;
    let abandoned = abandoned::watch(&*step)?;
    if target.traffic != Traffic::Opaque {
        return proxy::serve(step, Some(target), |target| gate.connect(target), abandoned).await;
    }
    let host = gate.connect(target).await?.stream;
    let (from_step, to_step) = step.split();
    let after_upload = || {
        drop(uploading);
        abandoned
    };
    splice(from_step, to_step, host, after_upload).await
}

/// Serves DNS over TCP, until the client ends, falls silent or sends something else.
async fn answer_queries(step: &mut TcpStream, gate: &Gate) -> io::Result<()> {
    while let Ok(Ok(query)) = timeout(QUERY_WAIT_MAX, read_query(step)).await
        && let Some(reply) = dns::answer(&query, |host| gate.look_up(host)).await
    {
        let length = u16::try_from(reply.len()).map_err(io::Error::other)?;
        step.write_all(&[&length.to_be_bytes()[..], &reply].concat()).await?;
    }
    Ok(())
}

async fn read_query(step: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut query = vec![0; step.read_u16().await?.into()];
    step.read_exact(&mut query).await.map(|_| query)
}

/// The connections of a step's own containers arrive with a translated address.
fn destination(step: &TcpStream) -> io::Result<SocketAddr> {
    let address = step.local_addr()?;
    Ok(if address == LISTENER.into() { ip_original_dst(step).map_or(address, Into::into) } else { address })
}
