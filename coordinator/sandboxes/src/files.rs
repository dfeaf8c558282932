//! Reads, writes, lists and watches a sandbox's files. Contents are streamed, so large files need no extra memory.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use longshore_supervisor::calls::{Call, Cause, Change, Entry, FileAction, Place, Reply, Watch};

use crate::call::{CallError, Frame, send_data};
use crate::{SandboxError, Sandboxes, Target};

/// The maximum size of a file that is read or written.
const FILE_BYTES_MAX: u64 = 16 << 30;

/// The maximum number of entries in a listing, which is sent as a single response.
const ENTRIES_MAX: usize = 100_000;

/// The maximum number of file bytes in one frame.
const PIECE_BYTES: usize = 256 * 1024;

impl Sandboxes {
    /// Lists a directory down to `depth` levels.
    pub async fn list(
        self: &Arc<Self>,
        sandbox: &Target,
        place: Place,
        depth: u32,
    ) -> Result<Vec<Entry>, SandboxError> {
        let (first, mut connection) = self.ask(sandbox, &Call::File(place, FileAction::List { depth })).await?;
        let mut next = Frame::Reply(first);
        let mut entries = Vec::new();
        while let Frame::Reply(Reply::Entry(entry)) = next {
            if entries.len() == ENTRIES_MAX {
                return Err(SandboxError::Invalid(format!(
                    "a listing can have at most {ENTRIES_MAX} entries; ask for less depth"
                )));
            }
            entries.push(entry);
            next = self.next_frame(sandbox, &mut connection).await?;
        }
        Ok(entries)
    }

    /// Streams a file's contents. The stream ends with an error if it is incomplete.
    pub async fn read(
        self: &Arc<Self>,
        sandbox: Target,
        place: Place,
    ) -> Result<impl Stream<Item = Result<Bytes, SandboxError>> + use<>, SandboxError> {
        let (Reply::Entry(entry), connection) = self.ask(&sandbox, &Call::File(place, FileAction::Read)).await? else {
            return Err(SandboxError::unexpected());
        };
        check_size(entry.bytes)?;
        Ok(stream::try_unfold((Arc::clone(self), sandbox, connection), async |(sandboxes, sandbox, mut connection)| {
            Ok(match sandboxes.next_frame(&sandbox, &mut connection).await? {
                Frame::Bytes(_, bytes) => Some((bytes, (sandboxes, sandbox, connection))),
                Frame::Reply(_) => None,
            })
        }))
    }

    /// Writes a file. `action` must be a write, and `declared` is the file's size as far as it is known. After an
    /// error, the file may be partly written.
    pub async fn write(
        self: &Arc<Self>,
        sandbox: &Target,
        place: Place,
        action: FileAction,
        declared: u64,
        pieces: impl Stream<Item = Result<Bytes, SandboxError>>,
    ) -> Result<Entry, SandboxError> {
        check_size(declared)?;
        let (mut replies, mut to) = self.ask(sandbox, &Call::File(place, action)).await?.1.split();
        let send = async {
            let mut pieces = pin!(pieces);
            let mut bytes = 0;
            'all: while let Some(piece) = pieces.next().await.transpose()? {
                bytes += piece.len() as u64;
                check_size(bytes)?;
                for part in piece.chunks(PIECE_BYTES) {
                    // Ignore the error of a failed send, because the supervisor's reply gives the reason.
                    if send_data(&mut to, part).await.is_err() {
                        break 'all;
                    }
                }
            }
            drop(send_data(&mut to, &[]).await);
            std::future::pending::<Result<Entry, SandboxError>>().await
        };
        let reply: Result<Reply, CallError> = tokio::select! {
            biased;
            reply = replies.reply() => reply,
            failed = send => return failed,
        };
        match reply {
            Ok(Reply::Entry(entry)) => Ok(entry),
            Ok(_) => Err(SandboxError::unexpected()),
            Err(error) => Err(self.explain(sandbox, error).await),
        }
    }

    /// Streams the changes in a directory from now on. The stream ends only with an error.
    pub async fn watch(
        self: &Arc<Self>,
        sandbox: Target,
        watch: Watch,
    ) -> Result<impl Stream<Item = Result<Vec<Change>, SandboxError>> + use<>, SandboxError> {
        let (_, connection) = self.ask(&sandbox, &Call::Watch(watch)).await?;
        Ok(stream::try_unfold((Arc::clone(self), sandbox, connection), async |(sandboxes, sandbox, mut connection)| {
            match sandboxes.next_frame(&sandbox, &mut connection).await? {
                Frame::Reply(Reply::Changes(changes)) => Ok(Some((changes, (sandboxes, sandbox, connection)))),
                _ => Err(SandboxError::unexpected()),
            }
        }))
    }
}

fn check_size(bytes: u64) -> Result<(), SandboxError> {
    let too_large =
        || SandboxError::Inside(Cause::NoSpace.because(format!("a file can have at most {FILE_BYTES_MAX} bytes")));
    if bytes > FILE_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}
