//! One [call](longshore_supervisor::calls) to a sandbox, and what is done when its worker cannot be reached.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use longshore_documents::sandboxes::{OnTimeout, Phase, Place, Record, Sizes};
use longshore_protocol::link::{Channel, Order, Reach};
use longshore_protocol::process::wall_ms;
use longshore_supervisor::calls::{self, Call, Cause, Failure, Kind, PAYLOAD_BYTES_MAX, Reply};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Join};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::life::Resumption;
use crate::patience::Patience;
use crate::{Sandbox, SandboxError, Sandboxes};

/// How long a call waits for its worker's link: a restart takes seconds, and clients wait for a minute.
pub(crate) const AWAY_MAX: Duration = Duration::from_secs(45);

/// Between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// From a sandbox's end on its worker until the journal has the cause.
const REPORT_WAIT: Duration = Duration::from_secs(5);

const READ_BYTES: usize = 64 * 1024;

/// A call whose replies are being read.
pub struct Connection<T = Channel> {
    channel: T,
    received: BytesMut,
}

pub(crate) enum Frame {
    Reply(Reply),
    Bytes(Kind, Bytes),
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// It may have arrived.
    #[error("the connection to its worker broke off")]
    BrokeOff(#[from] io::Error),
    #[error(transparent)]
    Failed(Failure),
}

impl<T: AsyncRead + Unpin> Connection<T> {
    /// It may be dropped at its await.
    pub(crate) async fn frame(&mut self) -> Result<Frame, CallError> {
        loop {
            let header = self.received.first_chunk().copied().map(calls::header).transpose()?;
            if let Some((kind, length)) = header.filter(|(_, length)| self.received.len() >= 5 + length) {
                self.received.advance(5);
                let payload = self.received.split_to(length).freeze();
                if kind != Kind::Message {
                    return Ok(Frame::Bytes(kind, payload));
                }
                return match serde_json::from_slice(&payload).map_err(io::Error::from)? {
                    Reply::Failed(failure) => Err(CallError::Failed(failure)),
                    reply => Ok(Frame::Reply(reply)),
                };
            }
            // Most calls have a few bytes, and a thousand may wait.
            self.received.reserve(header.map_or(256, |(_, length)| length.min(READ_BYTES)));
            if self.channel.read_buf(&mut self.received).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }

    pub(crate) async fn reply(&mut self) -> Result<Reply, CallError> {
        match self.frame().await? {
            Frame::Reply(reply) => Ok(reply),
            Frame::Bytes(..) => Err(io::Error::from(io::ErrorKind::InvalidData).into()),
        }
    }
}

impl Connection {
    /// So that replies can be read while data is sent.
    pub(crate) fn split(self) -> (Connection<impl AsyncRead + Unpin>, impl AsyncWrite + Unpin) {
        let (reader, writer) = tokio::io::split(self.channel);
        (Connection { channel: reader, received: self.received }, writer)
    }

    /// What follows has no frames.
    pub fn into_socket(self) -> Join<impl AsyncRead + Unpin + Send, impl AsyncWrite + Unpin + Send> {
        let (reader, writer) = tokio::io::split(self.channel);
        tokio::io::join(tokio::io::AsyncReadExt::chain(io::Cursor::new(self.received), reader), writer)
    }
}

/// Sends bytes of a file. None end it.
pub(crate) async fn send_data(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    let mut frame = Vec::with_capacity(5 + bytes.len());
    calls::frame(Kind::Data, bytes, &mut frame);
    to.write_all(&frame).await
}

impl Sandboxes {
    /// Waits for the worker's link, without a limit.
    pub(crate) async fn open_at(
        &self,
        place: &Place,
        order: &Order,
        call: Option<&Call>,
    ) -> Result<Connection, CallError> {
        let mut frame = Vec::new();
        call.inspect(|call| calls::message(call, &mut frame));
        if frame.len() > PAYLOAD_BYTES_MAX {
            return Err(CallError::Failed(
                Cause::Invalid.because(format!("a call has at most {PAYLOAD_BYTES_MAX} bytes")),
            ));
        }
        loop {
            match self.links.of(&place.worker).await.open(order, &frame).await {
                Ok(channel) => return Ok(Connection { channel, received: BytesMut::new() }),
                // The link has just broken. A call that was not sent whole is none.
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Whatever a record says. With the first reply. Only for calls that [may be repeated](may_repeat).
    pub(crate) async fn ask_at(
        &self,
        place: &Place,
        reach: &Reach,
        call: &Call,
    ) -> Result<(Reply, Connection), CallError> {
        let give_up = Instant::now() + AWAY_MAX;
        loop {
            match self.ask_until(give_up, place, reach, call).await {
                Err(CallError::BrokeOff(_)) if Instant::now() < give_up => sleep(PAUSE).await,
                answer => return answer,
            }
        }
    }

    /// One try. `give_up` bounds only the wait for the link.
    async fn ask_until(
        &self,
        give_up: Instant,
        place: &Place,
        reach: &Reach,
        call: &Call,
    ) -> Result<(Reply, Connection), CallError> {
        let order = Order { claim: place.claim.clone(), reach: reach.clone(), commit: None };
        let opened = timeout_at(give_up, self.open_at(place, &order, Some(call))).await;
        let mut connection = opened.map_err(io::Error::from)??;
        Ok((connection.reply().await?, connection))
    }

    /// A call of the sandbox's owner, with its first reply. It waits for a worker that restarts, and is sent again then if
    /// that does no harm.
    pub async fn ask(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        call: &Call,
    ) -> Result<(Reply, Connection), SandboxError> {
        let give_up = Instant::now() + AWAY_MAX;
        loop {
            let record = self.awake(sandbox).await?;
            let place = record.place().ok_or_else(|| SandboxError::unusable(&record))?;
            let error = tokio::select! {
                biased;
                asked = self.ask_until(give_up, place, &record.reach, call) => match asked {
                    Ok(answered) => return Ok(answered),
                    Err(error) => error,
                },
                () = sandbox.ended() => return Err(SandboxError::unusable(&sandbox.record())),
            };
            let is_dozing = |failure: &Failure| failure.cause == Cause::Paused && record.on_timeout == OnTimeout::Doze;
            match &error {
                CallError::BrokeOff(_) if may_repeat(call) && Instant::now() < give_up => sleep(PAUSE).await,
                CallError::Failed(failure) if is_dozing(failure) && Instant::now() < give_up => sleep(PAUSE).await,
                _ => return Err(self.explain(sandbox, error).await),
            }
        }
    }

    /// The same for a call with one reply.
    pub async fn call(self: &Arc<Self>, sandbox: &Arc<Sandbox>, call: &Call) -> Result<Reply, SandboxError> {
        Ok(self.ask(sandbox, call).await?.0)
    }

    /// A further frame of a call.
    pub(crate) async fn next_frame(
        &self,
        sandbox: &Sandbox,
        connection: &mut Connection,
    ) -> Result<Frame, SandboxError> {
        match connection.frame().await {
            Ok(frame) => Ok(frame),
            Err(error) => Err(self.explain(sandbox, error).await),
        }
    }

    /// The record of a sandbox that runs. One that dozes is woken.
    async fn awake(self: &Arc<Self>, sandbox: &Arc<Sandbox>) -> Result<Arc<Record>, SandboxError> {
        let record = sandbox.record();
        match record.phase(wall_ms()) {
            Phase::Running => Ok(record),
            Phase::Paused if record.on_timeout == OnTimeout::Doze => {
                wake(Arc::clone(self), Arc::clone(sandbox)).await.map(|_| sandbox.record())
            }
            Phase::Paused | Phase::Ended => Err(SandboxError::unusable(&record)),
        }
    }

    /// What a failed call means for the sandbox's owner.
    pub(crate) async fn explain(&self, sandbox: &Sandbox, error: CallError) -> SandboxError {
        let record = sandbox.record();
        let wait = match error {
            CallError::Failed(Failure { cause: Cause::Paused, .. }) => return SandboxError::Paused(record.id.clone()),
            CallError::Failed(Failure { cause: Cause::Gone, .. }) => REPORT_WAIT,
            CallError::Failed(failure) => return SandboxError::Inside(failure),
            CallError::BrokeOff(_) => REPORT_WAIT / 10,
        };
        if record.phase(wall_ms()) != Phase::Ended
            && let Some(place) = record.place()
        {
            return match timeout(wait, self.wait_for_end(place)).await {
                // It may have been stored.
                Ok(_) if sandbox.record().phase(wall_ms()) == Phase::Paused => {
                    SandboxError::unusable(&sandbox.record())
                }
                Ok(Ok(ending)) => SandboxError::Ended(record.id.clone(), ending),
                Ok(Err(_)) | Err(_) => {
                    SandboxError::Unreachable(record.id.clone(), format!("{error} ({})", place.worker))
                }
            };
        }
        SandboxError::unusable(&record)
    }
}

/// Boxed, because resuming makes calls too.
fn wake(service: Arc<Sandboxes>, sandbox: Arc<Sandbox>) -> BoxFuture<'static, Result<bool, SandboxError>> {
    Box::pin(sandbox.term().finish(async move {
        let (patience, _waiting) = Patience::of_request();
        let timeout_ms = sandbox.record().timeout_ms;
        service.resume(&sandbox, Resumption { timeout_ms, reboots: false, sizes: Sizes::default(), patience }).await
    }))
}

/// Whether a call that arrives twice does what it does once. A start has its key for that.
fn may_repeat(call: &Call) -> bool {
    use longshore_supervisor::calls::FileAction::{MakeDir, Move};
    !matches!(
        call,
        Call::Input { .. }
            | Call::Signal(..)
            | Call::TakeChanges(_)
            | Call::AddWatcher(_)
            | Call::RemoveWatcher(_)
            | Call::File(_, MakeDir | Move { .. })
    )
}
