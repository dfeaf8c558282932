//! A TCP proxy that a test can cut or freeze to simulate an outage.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecMode {
    Open,
    /// Closes all connections, and new ones at once.
    Cut,
    /// Forwards nothing and closes nothing.
    Frozen,
}

pub struct Proxy {
    port: u16,
    way: watch::Sender<ExecMode>,
    tries: watch::Receiver<u32>,
    _task: AbortOnDropHandle<()>,
}

impl Proxy {
    pub async fn start(target: String, way: ExecMode) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (way, seen) = watch::channel(way);
        let (count, tries) = watch::channel(0);
        let task = AbortOnDropHandle::new(tokio::spawn(accept(listener, target, seen, count)));
        Self { port, way, tries, _task: task }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn set(&self, way: ExecMode) {
        self.way.send_replace(way);
    }

    /// How many connections were attempted.
    pub fn tried(&self) -> u32 {
        *self.tries.borrow()
    }

    /// Waits until this many connections were attempted in total.
    pub async fn until_tried(&self, times: u32) {
        self.tries.clone().wait_for(|tries| *tries >= times).await.unwrap();
    }
}

async fn accept(listener: TcpListener, target: String, way: watch::Receiver<ExecMode>, count: watch::Sender<u32>) {
    let mut forwarding = tokio::task::JoinSet::new();
    loop {
        let (client, _) = listener.accept().await.unwrap();
        count.send_modify(|count| *count += 1);
        if *way.borrow() == ExecMode::Cut {
            continue;
        }
        let Ok(server) = TcpStream::connect(&target).await else { continue };
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        forwarding.spawn(forward(from_client, to_server, way.clone()));
        forwarding.spawn(forward(from_server, to_client, way.clone()));
    }
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut way: watch::Receiver<ExecMode>) {
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let now = *way.borrow_and_update();
        let read = tokio::select! {
            _ = way.changed() => continue,
            read = from.read(&mut buffer), if now == ExecMode::Open => read,
            () = std::future::ready(()), if now == ExecMode::Cut => return,
        };
        match read {
            Ok(count) if count > 0 && to.write_all(&buffer[..count]).await.is_ok() => {}
            _ => return,
        }
    }
}
