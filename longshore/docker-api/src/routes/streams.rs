//! Docker's streams of output: raw for a terminal, and otherwise in frames.

use std::io;

use axum::Extension;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use axum::response::{IntoResponse as _, Response};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use longshore_protocol::link::Socket;
use longshore_supervisor::calls::Kind;
use tokio::io::{AsyncWriteExt as _, ReadHalf, WriteHalf, duplex, empty, join, split};
use tokio_util::io::ReaderStream;

use super::detach;
use crate::error::Error;

const BUFFER_BYTES: usize = 64 * 1024;

/// The number of the stream that Docker's clients report as an error of the Engine.
const ENGINE_ERRORS: u8 = 3;

pub(super) type Upgrade = Option<Extension<OnUpgrade>>;
pub(super) type Input = ReadHalf<Box<dyn Socket>>;

/// Which streams a client wants.
pub(super) struct Wanted {
    pub(super) stdout: bool,
    pub(super) stderr: bool,
    pub(super) is_raw: bool,
    /// Set if the client types into a terminal.
    pub(super) detach_keys: Option<Vec<u8>>,
}

pub(super) struct Sink {
    client: WriteHalf<Box<dyn Socket>>,
    wanted: Wanted,
}

/// Returns the response, and then runs `talk` to its end, even if the client leaves.
pub(super) fn respond<F>(
    upgrade: Upgrade,
    wanted: Wanted,
    talk: impl FnOnce(Input, Sink) -> F + Send + 'static,
) -> Response
where
    F: Future<Output = ()> + Send + 'static,
{
    let kind = [(
        CONTENT_TYPE,
        format!("application/vnd.docker.{}-stream", if wanted.is_raw { "raw" } else { "multiplexed" }),
    )];
    let talk = move |socket: Box<dyn Socket>| {
        let socket = match wanted.detach_keys.clone() {
            Some(keys) => detach::at(keys, socket),
            None => socket,
        };
        let (input, client) = split(socket);
        talk(input, Sink { client, wanted })
    };
    let Some(Extension(upgrade)) = upgrade else {
        let (near, far) = duplex(BUFFER_BYTES);
        tokio::spawn(talk(Box::new(join(empty(), near))));
        return (kind, Body::from_stream(ReaderStream::with_capacity(far, BUFFER_BYTES))).into_response();
    };
    tokio::spawn(async move {
        let socket: Box<dyn Socket> = match upgrade.await {
            Ok(socket) => Box::new(TokioIo::new(socket)),
            Err(_) => Box::new(duplex(1).0),
        };
        talk(socket).await;
    });
    (StatusCode::SWITCHING_PROTOCOLS, kind, [(CONNECTION, "Upgrade"), (UPGRADE, "tcp")]).into_response()
}

impl Sink {
    pub(super) async fn send(&mut self, kind: Kind, bytes: &[u8]) -> io::Result<()> {
        match kind {
            Kind::Data if self.wanted.stdout => self.frame(1, bytes).await,
            Kind::Stderr if self.wanted.stderr => self.frame(2, bytes).await,
            _ => Ok(()),
        }
    }

    /// Ends the output, and discards further input. Closing the socket with unread input would reset the connection.
    pub(super) async fn close(mut self, mut input: Input, error: Option<&Error>) {
        if let Some(error) = error {
            drop(self.frame(ENGINE_ERRORS, format!("{error}\n").as_bytes()).await);
        }
        drop(self.client.shutdown().await);
        drop(tokio::io::copy(&mut input, &mut tokio::io::sink()).await);
    }

    async fn frame(&mut self, stream: u8, bytes: &[u8]) -> io::Result<()> {
        if self.wanted.is_raw {
            return self.client.write_all(bytes).await;
        }
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes();
        self.client.write_all(&[&[stream, 0, 0, 0], &length, bytes].concat()).await
    }
}

/// Returns the result of `output`, and runs `other` at most until then.
pub(super) async fn beside<T>(other: impl Future<Output = ()>, output: impl Future<Output = T>) -> T {
    let mut output = std::pin::pin!(output);
    tokio::select! {
        result = &mut output => result,
        () = other => output.await,
    }
}
