//! Debug sessions (P31): a shell in a container with a step's files. The coordinator relays the sessions over HTTP.
//!
//! ```text
//! client                       coordinator                        worker
//!   |-- POST DebugRequest --------->|-- control `debug` ------------->|
//!   |<- stream: Opened -------------|<- POST attach ------------------|
//!   |                               |-- stream: DebugOrder ---------->|
//!   |<- stream: DebugOutput* -------|<- POST [DebugOutput] -----------|
//!   |-- POST [DebugInput] --------->|-- stream: DebugInput* --------->|
//! ```
//!
//! A stream has one JSON value per line, and empty lines as keep-alives. When either stream ends, so does the session.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

use crate::hashes::ImageHash;
use crate::ids::{AttemptId, ExecutionId, RunId, StepName, WorkerId};
use crate::job::StepSpec;
use crate::snapshot::SnapshotId;

/// The media type of both the client's and the worker's stream.
pub const MEDIA_TYPE: &str = "application/x-ndjson";

/// The longest time that a stream stays silent before a keep-alive line is sent. Proxies close connections after a
/// minute of silence.
pub const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The peer is considered gone after it has been silent for this long.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The maximum size of one [`Data`].
pub const DATA_BYTES_MAX: usize = 32 * 1024;

/// The maximum number of inputs or outputs in one request.
pub const BATCH_MAX: usize = 16;

/// The maximum size of one line of a stream. The limit is large, because a [`DebugOrder`] contains a step and all its
/// ancestors.
const LINE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// What a user wants to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DebugRequest {
    /// A program and its arguments. If the list is empty, bash runs, or sh if there is no bash.
    pub command: Vec<String>,
    /// The user's terminal. Without a terminal the command gets pipes.
    pub terminal: Option<Terminal>,
    /// If set, ancestor steps whose files are gone are not run again.
    pub no_rebuild: bool,
}

/// The user's terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Terminal {
    /// The value of `TERM`.
    pub name: String,
    /// The terminal's size at the start.
    pub size: TerminalSize,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TerminalSize {
    /// The terminal's height.
    pub rows: u16,
    /// The terminal's width.
    pub columns: u16,
}

/// All that a worker needs for a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DebugOrder {
    /// What the user asked for.
    pub request: DebugRequest,
    /// The step and its ancestors, as the journal records them.
    pub lineage: Lineage,
}

/// A step together with the image and the ancestor steps that produced its starting files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lineage {
    /// The step's run.
    pub run: RunId,
    /// The run's tenant.
    pub tenant: String,
    /// The image that the step's files start from, as the user wrote it.
    pub image: String,
    /// The image that the run resolved the name `image` to (P24).
    pub pinned: Option<ImageHash>,
    /// The chain of ancestors that produced the step's starting files, oldest first. If the step was a cache hit and
    /// the sources in its snapshot are out of date, the step itself is added as the last entry.
    pub ancestors: Vec<PastStep>,
    /// The step itself.
    pub step: PastStep,
}

/// One step of a [`Lineage`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PastStep {
    /// The step's name.
    pub name: StepName,
    /// The step's specification, as it was in the step's job.
    pub spec: StepSpec,
    /// The step's last attempt. The attempt number is 0 if the step never ran.
    pub attempt: AttemptId,
    /// The worker that owned the last attempt.
    pub worker: Option<WorkerId>,
    /// Whether the step has passed.
    pub passed: bool,
    /// The name under which to look for a snapshot of the step's files. The snapshot may no longer exist on any host.
    pub snapshot: Option<SnapshotId>,
}

impl Lineage {
    /// The step, its parent, and so on.
    pub fn nearest_first(&self) -> impl Iterator<Item = &PastStep> {
        std::iter::once(&self.step).chain(self.ancestors.iter().rev())
    }
}

/// A message from the user, sent once the session is `ready`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum DebugInput {
    /// Data for the command's standard input.
    Stdin {
        /// The bytes.
        data: Data,
    },
    /// The standard input has ended. Sent only in a session without a terminal.
    StdinEnd,
    /// The terminal was resized.
    Resize(TerminalSize),
    /// Sends SIGINT to the command. With a terminal, key presses generate the signals instead.
    Interrupt,
}

/// A message to the user. `exit` or `failed` is the last message of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum DebugOutput {
    /// The session has been opened. This is the first message that the coordinator sends.
    Opened {
        /// The session's id.
        session: ExecutionId,
        /// The worker that was asked to run the session.
        worker: WorkerId,
    },
    /// A note that tells the user which files the container gets.
    Note {
        /// The note, as one sentence.
        text: String,
    },
    /// The command is running.
    Ready,
    /// The command's standard output, or all that its terminal shows.
    Stdout {
        /// The bytes.
        data: Data,
    },
    /// The command's standard error. Before the `ready` message, this instead carries the output of steps that are
    /// rerun to rebuild the container's files.
    Stderr {
        /// The bytes.
        data: Data,
    },
    /// The command has ended, and its container is removed.
    Exit {
        /// The exit status as a shell reports it: `128 + n` for signal n.
        code: u8,
    },
    /// The session could not start, or was interrupted.
    Failed {
        /// A human-readable reason for the failure.
        reason: String,
    },
}

/// A chunk of at most 32 KiB, encoded in base64.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Data(
    #[serde(with = "in_base64")]
    #[schemars(with = "String")]
    pub Vec<u8>,
);

impl std::fmt::Debug for Data {
    /// Omits the bytes, because they may contain a password that the user typed.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

mod in_base64 {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        STANDARD.decode(String::deserialize(from)?).map_err(serde::de::Error::custom)
    }
}

/// Encodes values as lines of a stream. An empty slice becomes an empty line.
pub fn lines<T: Serialize>(values: &[T]) -> Bytes {
    let lines: Vec<String> = values.iter().map(|value| serde_json::to_string(value).expect("plain data")).collect();
    (lines.join("\n") + "\n").into()
}

/// Reads a stream.
pub struct LineReader(BoxStream<'static, io::Result<String>>);

impl LineReader {
    /// Creates a reader from the body of a response.
    pub fn new(body: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Self {
        let timed = stream::unfold(body.boxed(), async |mut body| {
            let silent = || io::Error::other(format!("it was silent for {} s", SILENCE_MAX.as_secs()));
            let piece = tokio::time::timeout(SILENCE_MAX, body.next()).await.unwrap_or_else(|_| Some(Err(silent())));
            Some((piece?, body))
        });
        let lines = FramedRead::new(StreamReader::new(timed), LinesCodec::new_with_max_length(LINE_BYTES_MAX));
        Self(lines.map(|line| line.map_err(io::Error::other)).boxed())
    }

    /// The next value. The end of the stream is an error too.
    pub async fn next<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        loop {
            let line = self.0.next().await.unwrap_or_else(|| Err(io::Error::other("it has ended")))?;
            if !line.is_empty() {
                return Ok(serde_json::from_str(&line)?);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_is_read_however_it_is_cut() {
        let sent = [DebugOutput::Stdout { data: Data(vec![0, 10, 255]) }, DebugOutput::Exit { code: 3 }];
        let bytes = [lines::<DebugOutput>(&[]), lines(&sent)].concat();
        let mut reader = LineReader::new(stream::iter(bytes).map(|byte| Ok(vec![byte].into())));
        for output in sent {
            assert_eq!(reader.next::<DebugOutput>().await.unwrap(), output);
        }
        assert!(reader.next::<DebugOutput>().await.is_err());
    }
}
