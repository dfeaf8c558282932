//! The files of a sandbox. Their bytes pass in pieces, so their size costs no memory here.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use longshore_supervisor::calls::{Call, Cause, Change, Entry, FileAction, Place, Reply, Watch};

use crate::call::{CallError, Frame, send_data};
use crate::{Sandbox, SandboxError, Sandboxes};

/// Of a file that is read or written.
const FILE_BYTES_MAX: u64 = 16 << 30;

/// Of one listing, which is answered in one piece.
const ENTRIES_MAX: usize = 100_000;

/// Of a frame.
const PIECE_BYTES: usize = 256 * 1024;

impl Sandboxes {
    pub async fn list(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        place: Place,
        depth: u32,
    ) -> Result<Vec<Entry>, SandboxError> {
        let (first, mut connection) = self.ask(sandbox, &Call::File(place, FileAction::List { depth })).await?;
        let mut next = Frame::Reply(first);
        let mut entries = Vec::new();
        while let Frame::Reply(Reply::Entry(entry)) = next {
            if entries.len() == ENTRIES_MAX {
                return Err(SandboxError::Invalid(format!(
                    "a listing has at most {ENTRIES_MAX} entries; ask for less depth"
                )));
            }
            entries.push(entry);
            next = self.next_frame(sandbox, &mut connection).await?;
        }
        Ok(entries)
    }

    /// A file's bytes. They end with an error if they are not all.
    pub async fn read(
        self: &Arc<Self>,
        sandbox: Arc<Sandbox>,
        place: Place,
    ) -> Result<impl Stream<Item = Result<Bytes, SandboxError>> + use<>, SandboxError> {
        let (Reply::Entry(entry), connection) = self.ask(&sandbox, &Call::File(place, FileAction::Read)).await? else {
            return Err(SandboxError::unexpected());
        };
        check_size(entry.bytes)?;
        Ok(stream::try_unfold((Arc::clone(self), sandbox, connection), async |(service, sandbox, mut connection)| {
            Ok(match service.next_frame(&sandbox, &mut connection).await? {
                Frame::Bytes(_, bytes) => Some((bytes, (service, sandbox, connection))),
                Frame::Reply(_) => None,
            })
        }))
    }

    /// `action` is a write, and `declared` its size as far as that is known. After an error the file may have a part.
    pub async fn write(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        (place, action): (Place, FileAction),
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
                    // The reply says why.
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

    /// The changes in a directory from now on. They end only with an error.
    pub async fn watch(
        self: &Arc<Self>,
        sandbox: Arc<Sandbox>,
        watch: Watch,
    ) -> Result<impl Stream<Item = Result<Vec<Change>, SandboxError>> + use<>, SandboxError> {
        let (_, connection) = self.ask(&sandbox, &Call::Watch(watch)).await?;
        Ok(stream::try_unfold((Arc::clone(self), sandbox, connection), async |(service, sandbox, mut connection)| {
            match service.next_frame(&sandbox, &mut connection).await? {
                Frame::Reply(Reply::Changes(changes)) => Ok(Some((changes, (service, sandbox, connection)))),
                _ => Err(SandboxError::unexpected()),
            }
        }))
    }
}

fn check_size(bytes: u64) -> Result<(), SandboxError> {
    let too_large =
        || SandboxError::Inside(Cause::NoSpace.because(format!("a file has at most {FILE_BYTES_MAX} bytes")));
    if bytes > FILE_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}
