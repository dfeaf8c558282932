//! Reads, writes, lists and watches a sandbox's files. Contents are streamed, so large files need no extra memory. A
//! transfer outlasts a restart of the worker.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use longshore_supervisor::calls::{Call, Cause, Change, Entry, FileAction, Place, Reply, Watch};
use tokio::io::AsyncWrite;

use crate::call::{CallError, Connection, Frame, send_data};
use crate::{SandboxError, Sandboxes, Target};

/// The maximum size of a file that is read or written.
const FILE_BYTES_MAX: u64 = 16 << 30;

/// The maximum number of entries in a listing, which is sent as a single response.
const ENTRIES_MAX: usize = 100_000;

/// The maximum number of file bytes in one frame.
const PIECE_BYTES: usize = 256 * 1024;

/// How often a transfer is taken up again. The limit ends a transfer whose process in the sandbox dies every time.
const BREAKS_MAX: u32 = 32;

/// How much of an upload is kept, to be sent again after a break. The buffers on the way to the file hold half as much.
const RECENT_BYTES: u64 = 4 << 20;

/// A file that is being read. After a break it is read again, and the part that the client already has is skipped.
struct Download {
    sandboxes: Arc<Sandboxes>,
    sandbox: Target,
    call: Call,
    connection: Connection,
    /// The hash and the size of what the client has.
    delivered: blake3::Hasher,
    breaks: u32,
}

/// A file that is being written. After a break its most recent pieces are sent again.
struct Upload<S> {
    pieces: S,
    recent: VecDeque<Bytes>,
    /// Where in the file `recent` begins and ends.
    from: u64,
    to: u64,
}

impl Sandboxes {
    /// Lists a directory down to `depth` levels.
    pub async fn list(
        self: &Arc<Self>,
        sandbox: &Target,
        place: Place,
        depth: u32,
    ) -> Result<Vec<Entry>, SandboxError> {
        let call = Call::File(place, FileAction::List { depth });
        let mut breaks = 0;
        loop {
            let (first, mut connection) = self.ask(sandbox, &call).await?;
            let mut next = Ok(first);
            let mut entries = Vec::new();
            while let Ok(Reply::Entry(entry)) = next {
                if entries.len() == ENTRIES_MAX {
                    return Err(SandboxError::Invalid(format!(
                        "a listing can have at most {ENTRIES_MAX} entries; ask for less depth"
                    )));
                }
                entries.push(entry);
                next = connection.reply().await;
            }
            match next {
                Ok(_) => return Ok(entries),
                Err(error) => self.note_break(sandbox, error, &mut breaks).await?,
            }
        }
    }

    /// Streams a file's contents. The stream ends with an error if it is incomplete.
    pub async fn read(
        self: &Arc<Self>,
        sandbox: Target,
        place: Place,
    ) -> Result<impl Stream<Item = Result<Bytes, SandboxError>> + use<>, SandboxError> {
        let call = Call::File(place, FileAction::Read);
        let (Reply::Entry(entry), connection) = self.ask(&sandbox, &call).await? else {
            return Err(SandboxError::unexpected());
        };
        check_size(entry.bytes)?;
        let delivered = blake3::Hasher::new();
        let download =
            Box::new(Download { sandboxes: Arc::clone(self), sandbox, call, connection, delivered, breaks: 0 });
        Ok(stream::try_unfold(download, async |mut download| Ok(download.next().await?.map(|bytes| (bytes, download)))))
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
        let mut upload = Upload { pieces: pin!(pieces.fuse()), recent: VecDeque::new(), from: 0, to: 0 };
        let mut breaks = 0;
        loop {
            let offset = upload.from;
            let action = if offset == 0 { action.clone() } else { FileAction::WriteFrom { offset } };
            let (mut replies, mut to) = match self.ask(sandbox, &Call::File(place.clone(), action)).await {
                Err(SandboxError::Inside(failure)) if offset > 0 && failure.cause == Cause::Invalid => {
                    return Err(not_continued(sandbox, &failure.reason));
                }
                asked => asked?.1.split(),
            };
            let reply = tokio::select! {
                biased;
                reply = replies.reply() => reply,
                Err(error) = upload.send(&mut to) => return Err(error),
            };
            match reply {
                Ok(Reply::Entry(entry)) => return Ok(entry),
                Ok(_) => return Err(SandboxError::unexpected()),
                Err(error) => self.note_break(sandbox, error, &mut breaks).await?,
            }
        }
    }

    /// Returns the error for the client, unless the transfer can be taken up again.
    async fn note_break(&self, sandbox: &Target, error: CallError, breaks: &mut u32) -> Result<(), SandboxError> {
        *breaks += 1;
        match error {
            CallError::BrokeOff(_) if *breaks <= BREAKS_MAX => Ok(()),
            error => Err(self.explain(sandbox, error).await),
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
            match sandboxes.or_explain(&sandbox, connection.frame().await).await? {
                Frame::Reply(Reply::Changes(changes)) => Ok(Some((changes, (sandboxes, sandbox, connection)))),
                _ => Err(SandboxError::unexpected()),
            }
        }))
    }
}

impl Download {
    async fn next(&mut self) -> Result<Option<Bytes>, SandboxError> {
        // What has been read again since a break, until it has caught up with the client.
        let mut skipped: Option<blake3::Hasher> = None;
        loop {
            let mut bytes = match self.connection.frame().await {
                Ok(Frame::Bytes(_, bytes)) => bytes,
                Ok(Frame::Reply(_))
                    if skipped.as_ref().is_some_and(|it| it.finalize() != self.delivered.finalize()) =>
                {
                    break;
                }
                Ok(Frame::Reply(_)) => return Ok(None),
                Err(error) => {
                    self.sandboxes.note_break(&self.sandbox, error, &mut self.breaks).await?;
                    self.connection = self.sandboxes.ask(&self.sandbox, &self.call).await?.1;
                    skipped = Some(blake3::Hasher::new());
                    continue;
                }
            };
            if let Some(skipped) = &mut skipped {
                let behind = usize::try_from(self.delivered.count() - skipped.count()).unwrap_or(usize::MAX);
                skipped.update(&bytes.split_to(behind.min(bytes.len())));
                if bytes.is_empty() {
                    continue;
                }
                if skipped.finalize() != self.delivered.finalize() {
                    break;
                }
            }
            self.delivered.update(&bytes);
            return Ok(Some(bytes));
        }
        Err(not_continued(&self.sandbox, "the file has changed meanwhile"))
    }
}

impl<S: Stream<Item = Result<Bytes, SandboxError>> + Unpin> Upload<S> {
    /// Sends the recent pieces and then the rest. This is cancel-safe. A send that fails is no error here, because the
    /// supervisor's reply, or its absence, gives the reason.
    async fn send(&mut self, to: &mut (impl AsyncWrite + Unpin)) -> Result<(), SandboxError> {
        for piece in &self.recent {
            if !send_piece(to, piece).await {
                return Ok(());
            }
        }
        while let Some(piece) = self.pieces.next().await.transpose()? {
            self.to += piece.len() as u64;
            check_size(self.to)?;
            self.recent.push_back(piece.clone());
            if !send_piece(to, &piece).await {
                return Ok(());
            }
            while let Some(oldest) = self.recent.front().map(|oldest| oldest.len() as u64)
                && self.to - self.from - oldest >= RECENT_BYTES
            {
                self.recent.pop_front();
                self.from += oldest;
            }
        }
        drop(send_data(to, &[]).await);
        Ok(())
    }
}

async fn send_piece(to: &mut (impl AsyncWrite + Unpin), piece: &[u8]) -> bool {
    for part in piece.chunks(PIECE_BYTES) {
        if send_data(to, part).await.is_err() {
            return false;
        }
    }
    true
}

fn not_continued(sandbox: &Target, why: &str) -> SandboxError {
    SandboxError::Unreachable(sandbox.record().id.clone(), format!("a transfer broke off and cannot go on: {why}"))
}

fn check_size(bytes: u64) -> Result<(), SandboxError> {
    let too_large =
        || SandboxError::Inside(Cause::NoSpace.because(format!("a file can have at most {FILE_BYTES_MAX} bytes")));
    if bytes > FILE_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}
