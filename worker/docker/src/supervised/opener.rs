//! Asks a supervisor for sockets in its container's network namespace.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_engine::Inward;
use longshore_supervisor::network::{Sockets, passing};
use longshore_supervisor::wire::{Open, Opened, ToOpen};
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use uuid::Uuid;

use super::door::Door;
use super::link::{Link, Request};

/// A supervisor normally answers at once. This timeout allows for a host that is swapping.
const ANSWER: Duration = Duration::from_secs(30);

pub(super) struct Opener {
    link: Link,
    /// Locked from a request to its response.
    door: Mutex<Door>,
}

struct Response {
    opened: Opened,
    descriptors: Vec<OwnedFd>,
    stream: UnixStream,
}

impl Opener {
    pub(super) fn new(link: Link, door: Door) -> Self {
        Self { link, door: door.into() }
    }

    pub(super) async fn sockets(&self) -> io::Result<Sockets> {
        match self.ask(ToOpen::Sockets).await? {
            Some(Response { opened: Opened::Done, descriptors, .. }) => Sockets::from_descriptors(descriptors),
            Some(_) => Err(io::Error::other("the container cannot open netlink sockets")),
            None => Err(io::Error::new(io::ErrorKind::Unsupported, "an earlier release has created the container")),
        }
    }

    /// Returns `None` if the supervisor is too old.
    async fn ask(&self, what: ToOpen) -> io::Result<Option<Response>> {
        let mut door = self.door.lock().await;
        let (_, id) = Uuid::new_v4().as_u64_pair();
        let exchange = async {
            if !self.link.call(|answer| Request::Open(Open { id, what }, answer)).await.map_err(io::Error::other)? {
                return Ok(None);
            }
            loop {
                let stream = door.supervisor().await?;
                // The response to an abandoned request is empty if its command has ended meanwhile.
                if let Ok(([opened, of_request @ ..], descriptors)) =
                    stream.async_io(Interest::READABLE, || passing::receive::<9>(&stream)).await
                    && of_request == id.to_le_bytes()
                {
                    return Ok(Some(Response { opened: opened.into(), descriptors, stream }));
                }
            }
        };
        timeout(ANSWER, exchange).await?
    }
}

impl Inward for Opener {
    fn connect(&self, host: String, port: u16) -> BoxFuture<'_, io::Result<Option<UnixStream>>> {
        Box::pin(async move {
            let Some(response) = self.ask(ToOpen::Connection(host, port)).await? else { return Ok(None) };
            match response.opened {
                Opened::Done => Ok(Some(response.stream)),
                Opened::Foreign => Ok(None),
                Opened::Failed => Err(io::ErrorKind::ConnectionRefused.into()),
            }
        })
    }
}
