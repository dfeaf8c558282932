//! The persistent connection between a worker that runs sandboxes and the leading coordinator (P34). The worker opens
//! the connection, so it needs no listening port.
//!
//! The worker upgrades a request to [`PROTOCOL`]. From then on both speak HTTP/2 with their roles reversed: the
//! coordinator opens a [`Channel`] for each call, which begins with an [`Order`]. Each channel has its own flow
//! control, so a channel that is not being read does not block the others.

mod channel;

use std::io;
use std::time::Duration;

use bytes::Bytes;
use h2::{Ping, PingPong, client, server};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

pub use self::channel::Channel;
use crate::event::AttemptId;
use crate::features::Egress;
use crate::snapshot::SnapshotId;

/// The value of the `Upgrade` header.
pub const PROTOCOL: &str = "longshore-link";

/// The interval between pings. Pings keep the link open, because proxies close connections after a minute of silence.
const PING_EVERY: Duration = Duration::from_secs(5);

/// The peer is considered gone if it does not respond to a ping within this time.
const PONG_MAX: Duration = Duration::from_secs(15);

/// How many bytes one channel may have in flight. This allows 100 MB/s at a round trip of 5 ms.
const CHANNEL_WINDOW: u32 = 512 * 1024;

/// The largest window that HTTP/2 allows, so that only the per-channel windows apply backpressure.
const LINK_WINDOW: u32 = i32::MAX as u32;

const FRAME_BYTES: u32 = 128 * 1024;

/// The maximum size of an [`Order`], the first message on a channel. The only large thing that an order can contain is
/// an allow list.
const ORDER_BYTES_MAX: u32 = 256 * 1024;

/// A byte stream that carries a link or a call.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// The first message that the coordinator sends on a channel. It names the sandbox, and tells the worker what to do
/// with it. The responses use the supervisor's protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The attempt that is running the sandbox.
    pub claim: AttemptId,
    /// The hosts that the sandbox may currently reach. The coordinator repeats them on every channel, because a worker
    /// that restarts forgets any changes since the sandbox was created.
    pub reach: Reach,
    /// If set, the worker commits the sandbox's files to this snapshot. Otherwise it connects the channel to the
    /// sandbox's supervisor.
    pub commit: Option<SnapshotId>,
    /// If set, the worker prepares a sandbox without a network for getting one, and replies itself. A worker before
    /// 0.4.0 ignores this field, and so leaves the reply to the supervisor.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub opens_network: bool,
    /// The service that is meant instead of the sandbox's main container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// If set, the worker replies with what the container's image runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub asks_for_program: bool,
}

/// A sandbox's current network access. See [`Order::reach`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The allowed hosts. `None` means no network access.
    pub egress: Option<Egress>,
    /// A version number that increases with each change of the network access. It lets the worker ignore older settings
    /// that arrive late.
    pub revision: u32,
}

impl Order {
    /// An order that connects the channel to the supervisor of a sandbox's main container.
    pub fn call(claim: AttemptId, reach: Reach) -> Self {
        Self { claim, reach, commit: None, opens_network: false, service: None, asks_for_program: false }
    }

    /// Reads the channel's first message, without consuming any bytes after it.
    pub async fn read(channel: &mut Channel) -> io::Result<Self> {
        let mut json = vec![0; channel.read_u32_le().await?.min(ORDER_BYTES_MAX) as usize];
        channel.read_exact(&mut json).await?;
        Ok(serde_json::from_slice(&json)?)
    }
}

/// The coordinator's end of a link.
#[derive(Clone)]
pub struct Opener(client::SendRequest<Bytes>);

impl Opener {
    /// Performs the HTTP/2 handshake. The returned future drives the link until the link breaks.
    pub async fn new<T: AsyncRead + AsyncWrite + Unpin>(io: T) -> io::Result<(Self, impl Future<Output = io::Error>)> {
        let mut settings = client::Builder::new();
        settings.initial_window_size(CHANNEL_WINDOW).initial_connection_window_size(LINK_WINDOW);
        // Do not limit stream resets: dropping a channel resets its stream, so resets are not a sign of an attack here.
        settings.max_frame_size(FRAME_BYTES).max_local_error_reset_streams(None).enable_push(false);
        let (requests, mut connection) = settings.handshake(io).await.map_err(io::Error::other)?;
        let pings = connection.ping_pong();
        let carried = async move {
            tokio::select! {
                biased;
                ended = connection => ended.map_or_else(io::Error::other, |()| closed()),
                silent = ping(pings) => silent,
            }
        };
        Ok((Self(requests), carried))
    }

    /// Opens a channel, and sends `order` followed by the bytes in `then`. Does not wait for the worker's response.
    pub async fn open(&self, order: &Order, then: &[u8]) -> io::Result<Channel> {
        let request = http::Request::post("http://worker/").body(()).expect("a constant");
        let mut requests = self.0.clone().ready().await.map_err(io::Error::other)?;
        let (response, sender) = requests.send_request(request, false).map_err(io::Error::other)?;
        let mut channel = Channel::opened(response, sender);
        let json = serde_json::to_vec(order)?;
        let length = u32::try_from(json.len()).unwrap_or(u32::MAX).to_le_bytes();
        channel.write_all(&[&length, json.as_slice(), then].concat()).await?;
        Ok(channel)
    }
}

/// The worker's end: hands each new channel to `serve`, until the link breaks.
pub async fn accept<T: AsyncRead + AsyncWrite + Unpin>(io: T, mut serve: impl FnMut(Channel)) -> io::Error {
    let mut settings = server::Builder::new();
    settings
        .initial_window_size(CHANNEL_WINDOW)
        .initial_connection_window_size(LINK_WINDOW)
        .max_frame_size(FRAME_BYTES);
    settings.max_local_error_reset_streams(None).max_pending_accept_reset_streams(usize::MAX);
    let mut connection = match timeout(PONG_MAX, settings.handshake::<_, Bytes>(io)).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return io::Error::other(error),
        Err(elapsed) => return elapsed.into(),
    };
    let pings = connection.ping_pong();
    let accepting = async {
        loop {
            let (request, mut respond) = match connection.accept().await {
                Some(Ok(accepted)) => accepted,
                Some(Err(error)) => return io::Error::other(error),
                None => return closed(),
            };
            // An error means that the coordinator has already dropped the channel.
            if let Ok(sender) = respond.send_response(http::Response::new(()), false) {
                serve(Channel::accepted(request.into_body(), sender));
            }
        }
    };
    tokio::select! {
        biased;
        ended = accepting => ended,
        silent = ping(pings) => silent,
    }
}

/// Pings the peer periodically, and returns an error when the peer stops responding.
async fn ping(pings: Option<PingPong>) -> io::Error {
    let mut pings = pings.expect("they are taken once");
    loop {
        sleep(PING_EVERY).await;
        if !matches!(timeout(PONG_MAX, pings.ping(Ping::opaque())).await, Ok(Ok(_))) {
            return io::Error::new(io::ErrorKind::TimedOut, "the other side does not answer");
        }
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the other side has closed it")
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;
    use crate::{Attempt, ExecutionId, RunId};

    #[tokio::test]
    async fn a_channel_that_is_not_read_holds_up_no_other() {
        let (near, far) = tokio::io::duplex(4096);
        let (accepted, mut channels) = mpsc::unbounded_channel();
        tokio::spawn(accept(far, move |channel| accepted.send(channel).unwrap()));
        let (opener, carried) = Opener::new(near).await.unwrap();
        tokio::spawn(carried);
        let claim = AttemptId { run: RunId::new(), execution: ExecutionId(uuid::Uuid::nil()), attempt: Attempt(1) };
        let order = Order::call(claim, Reach::default());

        let unread = opener.open(&order, b"").await.unwrap();
        let mut flooding = channels.recv().await.unwrap();
        let flood = tokio::spawn(async move { tokio::io::copy(&mut tokio::io::repeat(0), &mut flooding).await });
        let mut second = opener.open(&order, b"ping").await.unwrap();
        let mut answer = Vec::new();
        let mut served = channels.recv().await.unwrap();
        assert_eq!(
            (Order::read(&mut served).await.unwrap(), served.read_u32().await.unwrap().to_be_bytes()),
            (order, *b"ping")
        );
        let answered = async { served.write_all(&vec![7; 3_000_000]).await.and(served.shutdown().await) };
        tokio::try_join!(answered, second.read_to_end(&mut answer)).unwrap();
        assert_eq!(answer.len(), 3_000_000);

        assert!(!flood.is_finished());
        drop(unread);
        assert!(flood.await.unwrap().is_err());
    }
}
