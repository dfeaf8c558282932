//! Follows a process of a sandbox, also across a restart of its worker: no byte comes twice, and none is missing unsaid.

use std::sync::Arc;

use bytes::Bytes;
use longshore_protocol::process::random;
use longshore_supervisor::calls::{Call, Ended, Kind, Reply, Start, Which};

use crate::call::{CallError, Connection, Frame};
use crate::{Sandbox, SandboxError, Sandboxes};

/// Of one command without a terminal. The SDKs keep all of it in memory.
const OUTPUT_BYTES_MAX: u64 = 128 << 20;

const SIGKILL: u8 = 9;

pub struct Following {
    service: Arc<Sandboxes>,
    sandbox: Arc<Sandbox>,
    pub pid: u32,
    pub has_terminal: bool,
    connection: Connection,
    /// How many bytes of its output have passed.
    at: u64,
    /// The process is killed when this many more have been sent.
    bytes_left: u64,
}

pub enum Output {
    Stdout(Bytes),
    Stderr(Bytes),
    /// So many bytes are no longer kept.
    Gap(u64),
    /// The last one.
    Ended(Ended),
}

impl Sandboxes {
    /// Starts a process, once.
    pub async fn start(self: &Arc<Self>, sandbox: Arc<Sandbox>, start: Start) -> Result<Following, SandboxError> {
        self.follow(sandbox, &Call::Start(Start { key: random(), ..start })).await
    }

    /// Follows a process from the first byte on that is still kept.
    pub async fn attach(self: &Arc<Self>, sandbox: Arc<Sandbox>, process: Which) -> Result<Following, SandboxError> {
        self.follow(sandbox, &Call::Attach { process, from: 0 }).await
    }

    async fn follow(self: &Arc<Self>, sandbox: Arc<Sandbox>, call: &Call) -> Result<Following, SandboxError> {
        let (Reply::Started { pid, has_terminal }, connection) = self.ask(&sandbox, call).await? else {
            return Err(SandboxError::unexpected());
        };
        let bytes_left = if has_terminal { u64::MAX } else { OUTPUT_BYTES_MAX };
        Ok(Following { service: Arc::clone(self), sandbox, pid, has_terminal, connection, at: 0, bytes_left })
    }
}

impl Following {
    /// For a client that passes the output on.
    pub fn without_limit(self) -> Self {
        Self { bytes_left: u64::MAX, ..self }
    }

    /// Waits for a worker that restarts.
    pub async fn next(&mut self) -> Result<Output, SandboxError> {
        loop {
            let (bytes, output) = match self.connection.frame().await {
                Ok(Frame::Bytes(Kind::Stderr, bytes)) => (bytes.len() as u64, Output::Stderr(bytes)),
                Ok(Frame::Bytes(_, bytes)) => (bytes.len() as u64, Output::Stdout(bytes)),
                Ok(Frame::Reply(Reply::Gap(bytes))) => (bytes, Output::Gap(bytes)),
                Ok(Frame::Reply(Reply::Ended(ended))) => (0, Output::Ended(ended)),
                Ok(Frame::Reply(_)) => return Err(SandboxError::unexpected()),
                Err(CallError::BrokeOff(_)) => {
                    // A new term has read its record anew.
                    self.sandbox = self.service.find(&self.sandbox.record().id).await?;
                    let again = Call::Attach { process: Which::Pid(self.pid), from: self.at };
                    self.connection = self.service.ask(&self.sandbox, &again).await?.1;
                    continue;
                }
                Err(error) => return Err(self.service.explain(&self.sandbox, error).await),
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
        // It may have ended by itself.
        drop(self.service.call(&self.sandbox, &Call::Signal(Which::Pid(self.pid), SIGKILL)).await);
        let limit = OUTPUT_BYTES_MAX >> 20;
        SandboxError::Invalid(format!("the command was killed: it printed more than {limit} MiB; write that to a file"))
    }

    /// Passes over all output.
    pub(crate) async fn finish(mut self) -> Result<Ended, SandboxError> {
        loop {
            if let Output::Ended(ended) = self.next().await? {
                return Ok(ended);
            }
        }
    }
}
