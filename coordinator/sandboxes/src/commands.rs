//! Streams the output of a sandbox's process, even across a worker's restart. No byte is repeated, and gaps are
//! reported.

use std::sync::Arc;

use bytes::Bytes;
use longshore_protocol::process::random;
use longshore_supervisor::calls::{Call, Ended, Kind, Reply, Start, Which};

use crate::call::{CallError, Connection, Frame};
use crate::{SandboxError, Sandboxes, Target};

/// The maximum output of a command without a terminal. The SDKs keep all output in memory.
const OUTPUT_BYTES_MAX: u64 = 128 << 20;

/// How much of its output explains why a service did not start.
const TAIL_BYTES: usize = 2000;

const SIGKILL: u8 = 9;

/// The output stream of one process in a sandbox.
pub struct Following {
    sandboxes: Arc<Sandboxes>,
    sandbox: Target,
    /// The process id inside the sandbox.
    pub pid: u32,
    /// Whether the process runs in a pseudo-terminal.
    pub has_terminal: bool,
    connection: Connection,
    /// The offset in the output from which to continue after a reconnect.
    at: u64,
    /// How many more bytes the process may print before it is killed.
    bytes_left: u64,
}

/// One item of a process's output stream.
pub enum Output {
    /// Bytes from standard output or the terminal.
    Stdout(Bytes),
    /// Bytes from standard error.
    Stderr(Bytes),
    /// This many bytes were skipped because the supervisor no longer has them.
    Gap(u64),
    /// The process has ended. This is the last item.
    Ended(Ended),
}

impl Sandboxes {
    /// The [`Start::logged_max`] of a client's command. Only the main container writes into the sandbox's log.
    pub fn logged_max(&self, target: &Target) -> Option<u32> {
        (self.config.history > 0 && target.service.is_none()).then_some(self.config.history)
    }

    /// Starts a process and follows its output. An idempotency key keeps retries from starting the process twice.
    pub async fn start(self: &Arc<Self>, sandbox: Target, start: Start) -> Result<Following, SandboxError> {
        self.follow(sandbox, &Call::Start(Start { key: random(), ..start })).await
    }

    /// Follows an existing process, starting at the oldest output that the supervisor still has.
    pub async fn attach(self: &Arc<Self>, sandbox: Target, process: Which) -> Result<Following, SandboxError> {
        self.follow(sandbox, &Call::Attach { process, from: 0 }).await
    }

    async fn follow(self: &Arc<Self>, sandbox: Target, call: &Call) -> Result<Following, SandboxError> {
        let (Reply::Started { pid, has_terminal }, connection) = self.ask(&sandbox, call).await? else {
            return Err(SandboxError::unexpected());
        };
        let bytes_left = if has_terminal { u64::MAX } else { OUTPUT_BYTES_MAX };
        Ok(Following { sandboxes: Arc::clone(self), sandbox, pid, has_terminal, connection, at: 0, bytes_left })
    }
}

impl Following {
    /// Removes the output limit, for a client that does not keep the output in memory.
    #[must_use]
    pub fn without_limit(self) -> Self {
        Self { bytes_left: u64::MAX, ..self }
    }

    /// Returns the next item of output. If the worker is restarting, waits for it and reconnects.
    pub async fn next(&mut self) -> Result<Output, SandboxError> {
        loop {
            let (bytes, output) = match self.connection.frame().await {
                Ok(Frame::Bytes(Kind::Stderr, bytes)) => (bytes.len() as u64, Output::Stderr(bytes)),
                Ok(Frame::Bytes(_, bytes)) => (bytes.len() as u64, Output::Stdout(bytes)),
                Ok(Frame::Reply(Reply::Gap(bytes))) => (bytes, Output::Gap(bytes)),
                Ok(Frame::Reply(Reply::Ended(ended))) => (0, Output::Ended(ended)),
                Ok(Frame::Reply(_)) => return Err(SandboxError::unexpected()),
                Err(CallError::BrokeOff(_)) => {
                    // Look the sandbox up again, because its record is reloaded after a leader election.
                    self.sandbox.sandbox = self.sandboxes.find(&self.sandbox.record().id).await?;
                    let again = Call::Attach { process: Which::Pid(self.pid), from: self.at };
                    self.connection = self.sandboxes.ask(&self.sandbox, &again).await?.1;
                    continue;
                }
                Err(error) => return Err(self.sandboxes.explain(&self.sandbox, error).await),
            };
            self.at = self.at.saturating_add(bytes);
            if !matches!(output, Output::Gap(_)) {
                let Some(left) = self.bytes_left.checked_sub(bytes) else { return Err(self.end_flood().await) };
                self.bytes_left = left;
            }
            return Ok(output);
        }
    }

    async fn end_flood(&mut self) -> SandboxError {
        // Only log an error, because sending the signal also fails if the process has already ended.
        if let Err(error) = self.sandboxes.call(&self.sandbox, &Call::Signal(Which::Pid(self.pid), SIGKILL)).await {
            tracing::debug!(%error, "cannot kill a command that printed too much");
        }
        let limit = OUTPUT_BYTES_MAX >> 20;
        SandboxError::Invalid(format!("the command was killed: it printed more than {limit} MiB; write that to a file"))
    }

    /// Waits until the process ends. Also returns the end of its output.
    pub async fn finish(mut self) -> Result<(Ended, String), SandboxError> {
        let mut tail = Vec::new();
        loop {
            match self.next().await? {
                Output::Stdout(bytes) | Output::Stderr(bytes) => tail.extend_from_slice(&bytes),
                Output::Gap(_) => {}
                Output::Ended(ended) => return Ok((ended, String::from_utf8_lossy(&tail).trim().to_owned())),
            }
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
        }
    }
}
