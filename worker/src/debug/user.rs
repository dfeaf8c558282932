//! The connection to the user of a debug session, who receives its output and can disconnect at any time.

use longshore_engine::EngineError;
use longshore_protocol::Outcome;
use longshore_protocol::debug::{DATA_BYTES_MAX, Data, DebugOutput};
use longshore_protocol::output::Stream;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::step::task::End;

/// A human-readable reason why a session ended without an exit code.
pub(super) struct Failed(pub(super) String);

impl From<EngineError> for Failed {
    fn from(error: EngineError) -> Self {
        Self(error.to_string())
    }
}

impl From<End> for Failed {
    fn from(end: End) -> Self {
        Self(match end.outcome {
            Outcome::Infra { reason, .. } | Outcome::Error { reason } => reason,
            other => other.to_string(),
        })
    }
}

pub(super) struct User {
    pub(super) outputs: mpsc::Sender<DebugOutput>,
    /// Cancelled when the worker is stopping.
    pub(super) stopping: CancellationToken,
}

impl User {
    /// Sends output to the user. This waits for a slow reader, unless the worker is stopping.
    pub(super) async fn send(&self, output: DebugOutput) {
        tokio::select! {
            biased;
            _ = self.outputs.send(output) => {}
            () = self.stopping.cancelled() => {}
        }
    }

    pub(super) async fn note(&self, text: String) {
        self.send(DebugOutput::Note { text }).await;
    }

    pub(super) async fn print(&self, stream: Stream, bytes: &[u8]) {
        for data in bytes.chunks(DATA_BYTES_MAX).map(|chunk| Data(chunk.to_vec())) {
            self.send(match stream {
                Stream::Stdout => DebugOutput::Stdout { data },
                Stream::Stderr => DebugOutput::Stderr { data },
            })
            .await;
        }
    }

    /// Runs `work`, but cancels it with an error if the user leaves or the worker stops first.
    pub(super) async fn waits_for<T, E: Into<Failed>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failed> {
        tokio::select! {
            biased;
            () = self.outputs.closed() => Err(Failed("the user has left".to_owned())),
            () = self.stopping.cancelled() => Err(Failed("the worker is stopping".to_owned())),
            done = work => done.map_err(Into::into),
        }
    }
}
