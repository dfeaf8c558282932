//! Runs a process in a sandbox. The process starts once, and no byte of its output is repeated or silently lost.

use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use longshore_protocol::process::random;
use longshore_supervisor::calls::{Call, Cause, Ended, Failure, Kind, Reply, Size, Start, Which};
use longshore_supervisor::wire::Status;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::fleet::{Awake, Connection, Frame, PAUSE, patiently};

pub(crate) const KILL: u8 = 9;

/// The most input in one call. In base64 it fits into a request to the coordinator.
const INPUT_BYTES: usize = 512 * 1024;

/// The end of every process of a sandbox that has ended by its own doing, for example at its `disk` limit.
const WITH_SANDBOX: Ended = Ended {
    status: Status::Signal(KILL),
    timed_out: false,
    out_of_memory: false,
    host_lacked_memory: false,
    memory_limit: None,
};

#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) sandbox: Awake,
    pub(crate) pid: u32,
    which: Which,
    /// Set if some input may not have arrived, so that the exit code means nothing.
    lost_input: Arc<OnceLock<Error>>,
}

pub(crate) struct Following {
    pub(crate) process: Process,
    connection: Connection,
    at: u64,
}

pub(crate) enum Output {
    Bytes(Kind, Vec<u8>),
    Ended(Ended),
}

impl Following {
    pub(crate) async fn start(sandbox: Awake, start: Start) -> Result<Self> {
        let key = random();
        let call = Call::Start(Start { key, ..start });
        let (Reply::Started { pid, .. }, connection) = patiently(|| sandbox.ask(&call)).await? else {
            return Err(Error::unexpected());
        };
        let process = Process { sandbox, pid, which: Which::Key(key), lost_input: Arc::default() };
        Ok(Self { process, connection, at: 0 })
    }

    pub(crate) async fn next(&mut self) -> Result<Output> {
        loop {
            match self.connection.frame().await {
                Ok(Frame::Bytes(kind, bytes)) => {
                    self.at += bytes.len() as u64;
                    return Ok(Output::Bytes(kind, bytes));
                }
                Ok(Frame::Reply(Reply::Ended(ended))) if ended.host_lacked_memory => {
                    return Err(Error::Fleet("a process was killed because its host ran out of memory".to_owned()));
                }
                Ok(Frame::Reply(Reply::Ended(ended))) => {
                    self.connection.finish().await;
                    return self.process.lost_input.get().cloned().map_or(Ok(Output::Ended(ended)), Err);
                }
                Ok(Frame::Reply(Reply::Gap(bytes))) => {
                    return Err(Error::Fleet(format!("{bytes} bytes of output were lost while the fleet was away")));
                }
                Ok(Frame::Reply(_)) => return Err(Error::unexpected()),
                Err(Error::Interrupted(_)) => {
                    sleep(PAUSE).await;
                    let again = Call::Attach { process: self.process.which.clone(), from: self.at };
                    let sandbox = &self.process.sandbox;
                    self.connection = match patiently(|| sandbox.ask(&again)).await {
                        Err(error) if error.cause() == Some(Cause::Ended) => return Ok(Output::Ended(WITH_SANDBOX)),
                        attached => attached?.1,
                    };
                }
                Err(error) => return Err(error),
            }
        }
    }
}

impl Process {
    /// Forwards a client's input until it ends, or until the process takes no more.
    pub(crate) async fn feed(&self, mut input: impl AsyncRead + Unpin, closes: bool) {
        let fed = async {
            let mut piece = Vec::with_capacity(INPUT_BYTES);
            while let Ok(1..) = input.read_buf(&mut piece).await {
                self.sandbox
                    .call_once(&Call::Input { process: self.which.clone(), data: STANDARD.encode(&piece) })
                    .await?;
                piece.clear();
            }
            if closes { self.sandbox.call(&Call::CloseInput(self.which.clone())).await.map(drop) } else { Ok(()) }
        };
        if let Err(error) = fed.await
            && !matches!(error.cause(), Some(Cause::Invalid | Cause::NotFound | Cause::Ended))
        {
            self.lost_input.get_or_init(|| Error::Fleet(format!("a part of the input may be lost: {error}")));
            self.kill().await;
        }
    }

    /// Whoever follows the process sees whether this has worked.
    pub(crate) async fn kill(&self) {
        drop(self.sandbox.call(&Call::Signal(self.which.clone(), KILL)).await);
    }

    /// Returns `false` if the signal has no effect, because the process is treated as process 1.
    pub(crate) async fn signal(&self, signal: u8, only_if_handled: bool) -> Result<bool> {
        let call = Call::SignalAlone { process: self.which.clone(), signal, only_if_handled };
        match self.sandbox.call_once(&call).await {
            Err(error) if matches!(error.cause(), Some(Cause::Refused | Cause::NotFound | Cause::Ended)) => Ok(false),
            sent => sent.map(|()| true),
        }
    }

    pub(crate) async fn resize(&self, size: Size) -> Result<()> {
        self.sandbox.call(&Call::Resize(self.which.clone(), size)).await.map(drop)
    }
}

/// Whether a program has not started because of the request, or of what has happened in the container. The supervisor's
/// refusal shows that the fleet works, so only a call that has missed the supervisor, or whose result is no longer
/// known, counts against the fleet.
pub(crate) fn is_clients_fault(failure: &Failure) -> bool {
    !matches!(failure.cause, Cause::Gone | Cause::Paused | Cause::Other)
}

/// Why a program has not started, and its exit code. Docker's clients choose their own exit code by runc's words, so
/// the supervisor's words are translated.
pub(crate) fn not_started(failure: &Failure, program: &str) -> (String, i64) {
    let (why, code) = match failure.reason.strip_prefix(&format!("{program}: ")) {
        Some("not found in PATH") => ("executable file not found in $PATH".to_owned(), 127),
        Some(why) if why.starts_with("no such file") => (format!("stat {program}: no such file or directory"), 127),
        Some(why) => (why.split(" (os").next().unwrap_or(why).to_lowercase(), 126),
        None => return (failure.reason.clone(), 128),
    };
    (format!("unable to start container process: exec: {program:?}: {why}: unknown"), code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_start_gets_the_words_and_the_exit_code_of_runc() {
        let explain = |reason: &str| not_started(&Cause::Invalid.because(reason), "x");
        for (reason, why, code) in [
            ("x: not found in PATH", "executable file not found in $PATH", 127),
            ("x: no such file or directory", "stat x: no such file or directory", 127),
            ("x: Permission denied (os error 13)", "permission denied", 126),
        ] {
            assert_eq!(
                explain(reason),
                (format!(r#"unable to start container process: exec: "x": {why}: unknown"#), code)
            );
        }
        assert_eq!(explain("no such user"), ("no such user".to_owned(), 128));
    }
}
