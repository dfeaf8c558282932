//! Sends [calls](longshore_supervisor::calls) to a sandbox, and handles the case that its worker is unreachable.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use longshore_documents::sandboxes::{OnTimeout, Phase, Place, Record, Sizes, whole_cpus};
use longshore_protocol::link::{Channel, Order, Reach};
use longshore_protocol::process::{random, wall_ms};
use longshore_supervisor::calls::{self, Call, Cause, Failure, Kind, PAYLOAD_BYTES_MAX, Program, Reply};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Join};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::finish::Finish as _;
use crate::patience::Patience;
use crate::requests::Resumption;
use crate::{Sandbox, SandboxError, Sandboxes, Target};

/// How long a call waits for its worker to connect to the leader. A worker restarts in seconds, and clients wait for a
/// minute.
pub(crate) const AWAY_MAX: Duration = Duration::from_secs(45);

/// The pause before a retry.
const PAUSE: Duration = Duration::from_millis(50);

/// How long to wait for the journal to record why a sandbox ended on its worker.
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
    /// The connection broke. The call may or may not have reached the sandbox.
    #[error("the connection to its worker was lost")]
    BrokeOff(#[from] io::Error),
    #[error(transparent)]
    Failed(Failure),
}

impl<T: AsyncRead + Unpin> Connection<T> {
    /// Reads the next frame. This is cancel-safe.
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
            // Keep the buffer small: most replies have a few bytes, and a thousand calls may be waiting.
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
    /// Splits the connection, so that replies can be read while data is sent.
    pub(crate) fn split(self) -> (Connection<impl AsyncRead + Unpin>, impl AsyncWrite + Unpin) {
        let (reader, writer) = tokio::io::split(self.channel);
        (Connection { channel: reader, received: self.received }, writer)
    }

    /// Turns the connection into a plain byte stream without frames.
    pub fn into_socket(self) -> Join<impl AsyncRead + Unpin + Send, impl AsyncWrite + Unpin + Send> {
        let (reader, writer) = tokio::io::split(self.channel);
        tokio::io::join(tokio::io::AsyncReadExt::chain(io::Cursor::new(self.received), reader), writer)
    }
}

/// Sends a piece of a file. An empty piece marks the end of the file.
pub(crate) async fn send_data(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    let mut frame = Vec::with_capacity(5 + bytes.len());
    calls::frame(Kind::Data, bytes, &mut frame);
    to.write_all(&frame).await
}

impl Sandboxes {
    /// Opens a channel to a sandbox. Waits without a timeout until the sandbox's worker is connected.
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
                Cause::Invalid.because(format!("a call can have at most {PAYLOAD_BYTES_MAX} bytes")),
            ));
        }
        loop {
            match self.links.of(&place.worker).await.open(order, &frame).await {
                Ok(channel) => return Ok(Connection { channel, received: BytesMut::new() }),
                // The connection to the worker has just broken. A partly sent call has no effect, so a retry is safe.
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Sends a call regardless of the sandbox's recorded state, and returns the first reply. The call is retried, so it
    /// must be [idempotent](is_idempotent).
    pub(crate) async fn ask_at(
        &self,
        place: &Place,
        reach: &Reach,
        call: &Call,
    ) -> Result<(Reply, Connection), CallError> {
        self.repeat(place, &Order::call(place.claim.clone(), reach.clone()), call).await
    }

    async fn repeat(&self, place: &Place, order: &Order, call: &Call) -> Result<(Reply, Connection), CallError> {
        let give_up = Instant::now() + AWAY_MAX;
        loop {
            match self.ask_until(give_up, place, order, call).await {
                Err(error) if Instant::now() < give_up && self.wait_for_worker(place, &error).await => {}
                answer => return answer,
            }
        }
    }

    /// Pauses before another try, if the error may come from a worker that restarts. Returns `false` if it does not.
    async fn wait_for_worker(&self, place: &Place, error: &CallError) -> bool {
        match error {
            CallError::BrokeOff(_) => {
                sleep(PAUSE).await;
                true
            }
            // A worker that stops lets go of its sandboxes before it disconnects. Only the journal knows their end.
            CallError::Failed(Failure { cause: Cause::Gone, .. }) => {
                sleep(PAUSE).await;
                matches!(self.ending(place.claim.run).await, Ok(None))
            }
            CallError::Failed(_) => false,
        }
    }

    /// Like [`ask_at`](Self::ask_at), for a call that all of a sandbox's containers must get. In a [`Call::Live`], each
    /// gets its own settings.
    pub(crate) async fn tell_all(&self, place: &Place, record: &Record, call: &Call) -> Result<(), CallError> {
        let equipment = &record.container.equipment;
        self.ask_at(place, &record.reach, call).await?;
        for (member, startup) in equipment.members.iter().zip(&equipment.startups).skip(1) {
            let order =
                Order { service: Some(member.name.clone()), ..Order::call(place.claim.clone(), record.reach.clone()) };
            let mut call = call.clone();
            if let Call::Live { settings, .. } = &mut call {
                settings.clone_from(&startup.settings);
                let cpus = equipment.service(&member.name).and_then(|service| service.resources.cpus);
                settings.processors = cpus.and_then(|cpus| whole_cpus(cpus).try_into().ok());
            }
            self.repeat(place, &order, &call).await?;
        }
        Ok(())
    }

    /// Prepares a sandbox without a network for getting one. Returns `false` if its worker is too old for that.
    pub(crate) async fn open_network(&self, place: &Place, reach: &Reach) -> Result<bool, CallError> {
        let order = Order { opens_network: true, ..Order::call(place.claim.clone(), reach.clone()) };
        Ok(matches!(self.repeat(place, &order, &Call::Usage).await?.0, Reply::Done))
    }

    /// What the image of a container runs.
    pub async fn program_of(&self, target: &Target) -> Result<Program, SandboxError> {
        let record = target.record();
        let place = record.place().ok_or_else(|| SandboxError::unusable(&record))?;
        let order = Order { asks_for_program: true, ..order_for(target, place, &record) };
        match self.or_explain(target, self.repeat(place, &order, &Call::Ping).await).await? {
            (Reply::Program(program), _) => Ok(program),
            _ => Err(SandboxError::unexpected()),
        }
    }

    /// Sends a call without retrying it. The deadline `give_up` applies only to waiting for the worker to connect, and
    /// not to waiting for the reply.
    async fn ask_until(
        &self,
        give_up: Instant,
        place: &Place,
        order: &Order,
        call: &Call,
    ) -> Result<(Reply, Connection), CallError> {
        let opened = timeout_at(give_up, self.open_at(place, order, Some(call))).await;
        let mut connection = opened.map_err(io::Error::from)??;
        Ok((connection.reply().await?, connection))
    }

    async fn try_call(
        &self,
        tries: &mut Tries,
        place: &Place,
        order: &Order,
        call: &Call,
    ) -> Result<(Reply, Connection), CallError> {
        if let Some(keyed) = &tries.keyed {
            match self.ask_until(tries.give_up, place, order, keyed).await {
                Ok((_, mut connection)) => {
                    let reply = connection.reply().await;
                    // Input may have waited for a long time until its process took it.
                    tries.give_up = Instant::now() + AWAY_MAX;
                    return Ok((reply?, connection));
                }
                Err(CallError::Failed(Failure { cause: Cause::Invalid, .. })) => tries.keyed = None,
                Err(error) => return Err(error),
            }
        }
        self.ask_until(tries.give_up, place, order, call).await
    }

    /// Sends a client's call and returns the first reply. If the worker is restarting, waits for it and sends the
    /// call again. No call takes effect twice.
    pub async fn ask(self: &Arc<Self>, sandbox: &Target, call: &Call) -> Result<(Reply, Connection), SandboxError> {
        let mut tries = Tries::of(call);
        loop {
            let record = self.awake(&sandbox.sandbox).await?;
            let place = record.place().ok_or_else(|| SandboxError::unusable(&record))?;
            let order = order_for(sandbox, place, &record);
            let error = tokio::select! {
                biased;
                asked = self.try_call(&mut tries, place, &order, call) => match asked {
                    Ok(answered) => return Ok(answered),
                    Err(error) => error,
                },
                () = sandbox.ended() => return Err(SandboxError::unusable(&sandbox.record())),
            };
            let is_dozing = |failure: &Failure| failure.cause == Cause::Paused && record.on_timeout == OnTimeout::Doze;
            let may_retry = match &error {
                _ if Instant::now() >= tries.give_up => false,
                CallError::BrokeOff(_) if !is_idempotent(call) && tries.keyed.is_none() => false,
                CallError::Failed(failure) if is_dozing(failure) => {
                    sleep(PAUSE).await;
                    true
                }
                _ => self.wait_for_worker(place, &error).await,
            };
            if !may_retry {
                return Err(self.explain(sandbox, error).await);
            }
        }
    }

    /// Like [`ask`](Self::ask), for a call that has only one reply.
    pub async fn call(self: &Arc<Self>, sandbox: &Target, call: &Call) -> Result<Reply, SandboxError> {
        Ok(self.ask(sandbox, call).await?.0)
    }

    /// Passes on the result of a call, after [explaining](Self::explain) its error.
    pub(crate) async fn or_explain<T>(
        &self,
        sandbox: &Sandbox,
        result: Result<T, CallError>,
    ) -> Result<T, SandboxError> {
        match result {
            Ok(value) => Ok(value),
            Err(error) => Err(self.explain(sandbox, error).await),
        }
    }

    /// Returns the record of a running sandbox. A paused sandbox with [`OnTimeout::Doze`] is resumed first.
    async fn awake(self: &Arc<Self>, sandbox: &Arc<Sandbox>) -> Result<Arc<Record>, SandboxError> {
        let record = sandbox.record();
        match record.phase(wall_ms()) {
            Phase::Running => Ok(record),
            Phase::Paused if record.on_timeout == OnTimeout::Doze => {
                wake(Arc::clone(self), Arc::clone(sandbox)).await.map(|_| sandbox.record())
            }
            Phase::Paused | Phase::Ended => {
                self.check_not_replaced().await?;
                Err(SandboxError::unusable(&record))
            }
        }
    }

    /// Turns a failed call into the error that the client should see.
    pub(crate) async fn explain(&self, sandbox: &Sandbox, error: CallError) -> SandboxError {
        let record = sandbox.record();
        let wait = match error {
            CallError::Failed(Failure { cause: Cause::Paused, .. }) => return SandboxError::Paused(record.id.clone()),
            CallError::Failed(Failure { cause: Cause::Gone, .. }) => REPORT_WAIT,
            CallError::Failed(failure) => return SandboxError::Inside(failure),
            CallError::BrokeOff(_) => REPORT_WAIT / 10,
        };
        if let Err(replaced) = self.check_not_replaced().await {
            return replaced.into();
        }
        if record.phase(wall_ms()) != Phase::Ended
            && let Some(place) = record.place()
        {
            return match timeout(wait, self.wait_for_end(place)).await {
                // Report a paused sandbox as paused, not as ended. The sandbox's run has ended here only because the
                // pause saved its files and deleted its container.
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

/// What the tries of one call share.
struct Tries {
    give_up: Instant,
    /// A call that is not idempotent, with its idempotency key. `None` also once the sandbox's supervisor has turned
    /// out to be too old for that.
    keyed: Option<Call>,
}

impl Tries {
    fn of(call: &Call) -> Self {
        let keyed = (!is_idempotent(call)).then(|| Call::Once { key: random(), call: Box::new(call.clone()) });
        Self { give_up: Instant::now() + AWAY_MAX, keyed }
    }
}

fn order_for(target: &Target, place: &Place, record: &Record) -> Order {
    Order { service: target.service.clone(), ..Order::call(place.claim.clone(), record.reach.clone()) }
}

/// Resumes a sandbox for a call. The future is boxed because it is recursive: resuming makes calls too.
fn wake(sandboxes: Arc<Sandboxes>, sandbox: Arc<Sandbox>) -> BoxFuture<'static, Result<bool, SandboxError>> {
    Box::pin(sandbox.term().finish(async move {
        let (patience, _waiting) = Patience::of_request();
        let timeout_ms = sandbox.record().timeout_ms;
        sandboxes.resume(&sandbox, Resumption { timeout_ms, reboots: false, sizes: Sizes::default(), patience }).await
    }))
}

/// Whether a call is idempotent. `Call::Start` is, because it carries an idempotency key.
fn is_idempotent(call: &Call) -> bool {
    use longshore_supervisor::calls::FileAction::{MakeDir, Move};
    !matches!(
        call,
        Call::Input { .. }
            | Call::Signal(..)
            | Call::SignalAlone { .. }
            | Call::TakeChanges(_)
            | Call::AddWatcher(_)
            | Call::RemoveWatcher(_)
            | Call::File(_, MakeDir | Move { .. })
            | Call::FileAsUser(_, MakeDir | Move { .. })
    )
}
