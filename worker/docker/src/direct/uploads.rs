//! Uploads a tar from a blocking thread into a created container, with queries about the container in between.
//!
//! The Engine answers no queries about a container while it unpacks something into it. So a small tar is held back, and
//! an upload in progress is ended before a query.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::query_parameters::{
    ContainerArchiveInfoOptionsBuilder, DownloadFromContainerOptionsBuilder, UploadToContainerOptionsBuilder,
};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use longshore_engine::{ContainerName, EngineError};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use super::directories::{Destination, Found};
use crate::api::{Api, QUESTION, errors};

/// The timeout for one upload. It equals the timeout for copying the whole tar, which may take several uploads.
const UPLOAD: Duration = Duration::from_mins(30);

/// The size of the chunks that are sent to the Engine.
const CHUNK_BYTES: usize = 64 * 1024;

/// How many chunks wait for the Engine: enough that a short pause of one side does not stop the other.
const CHUNKS_MAX: usize = 4;

/// How much of the tar is buffered before an upload starts. Each query about a directory in the container ends the
/// current upload. A query takes a few milliseconds, but an upload costs 0.1 s whatever its size. With the buffer,
/// sources that go into a thousand existing directories need one upload per full buffer, instead of a thousand uploads.
const HELD_BYTES_MAX: usize = 8 << 20;

/// A tar ends in two blocks of zeros.
const END_OF_TAR: [u8; 1024] = [0; 1024];

/// The file type bits of Go's `FileMode`, which the Engine's API returns.
const GO_DIRECTORY: u32 = 1 << 31;
const GO_SYMLINK: u32 = 1 << 27;

/// A writer that uploads a tar into a container. Every method blocks until the Engine responds.
pub(super) struct Uploads {
    api: Api,
    container: ContainerName,
    runtime: Handle,
    held: BytesMut,
    upload: Option<Upload>,
    /// The Engine's first error.
    failed: Option<EngineError>,
}

/// An upload in progress.
struct Upload {
    body: mpsc::Sender<io::Result<Bytes>>,
    answer: JoinHandle<Result<(), EngineError>>,
}

impl Uploads {
    pub(super) fn new(api: Api, container: ContainerName, runtime: Handle) -> Self {
        Self { api, container, runtime, held: BytesMut::new(), upload: None, failed: None }
    }

    /// Breaks off an upload in progress, and returns the Engine's first error.
    pub(super) fn close(mut self) -> Result<(), EngineError> {
        if let Some(Upload { body, answer }) = self.upload.take() {
            // Abort the upload with an error. If the body simply ended, the Engine would take it for a complete tar.
            let _ = body.blocking_send(Err(io::Error::other("the tar stream was interrupted")));
            drop(body);
            // The upload is expected to fail, because it was aborted.
            let _ = self.runtime.block_on(answer);
        }
        self.failed.map_or(Ok(()), Err)
    }

    fn send(&mut self) -> io::Result<()> {
        let chunk = std::mem::replace(&mut self.held, BytesMut::with_capacity(CHUNK_BYTES)).freeze();
        let upload = self.upload.get_or_insert_with(|| {
            let (body, chunks) = mpsc::channel(CHUNKS_MAX);
            let answer = self.runtime.spawn(upload(self.api.clone(), self.container.clone(), chunks));
            Upload { body, answer }
        });
        if upload.body.blocking_send(Ok(chunk)).is_ok() {
            return Ok(());
        }
        self.end_upload()?;
        Err(io::Error::new(io::ErrorKind::BrokenPipe, "the Engine stopped reading the upload"))
    }

    /// Ends the upload, and waits for its answer.
    fn end_upload(&mut self) -> io::Result<()> {
        let Some(Upload { body, answer }) = self.upload.take() else { return Ok(()) };
        drop(body);
        let answer = self.runtime.block_on(answer).map_err(io::Error::other)?;
        answer.map_err(|error| self.fail(error))
    }

    fn fail(&mut self, error: EngineError) -> io::Error {
        let words = io::Error::other(error.to_string());
        self.failed.get_or_insert(error);
        words
    }

    /// Ends the current upload, so that the Engine responds to queries about the container again.
    fn pause(&mut self) -> io::Result<()> {
        if self.upload.is_some() {
            self.held.extend_from_slice(&END_OF_TAR);
            self.send()?;
        }
        self.end_upload()
    }
}

impl Write for Uploads {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.held.extend_from_slice(bytes);
        let most = if self.upload.is_some() { CHUNK_BYTES } else { HELD_BYTES_MAX };
        if self.held.len() >= most {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(()) // the files arrive with the end of their upload
    }
}

impl Destination for Uploads {
    fn look_up(&mut self, path: &Path) -> io::Result<Found> {
        self.pause()?;
        let looking = look_up(&self.api, &self.container, path);
        self.runtime.block_on(looking).map_err(|error| self.fail(error))
    }

    fn is_empty(&mut self, path: &Path) -> io::Result<bool> {
        self.pause()?;
        let reading = entries(&self.api, &self.container, path, 2);
        let entries = self.runtime.block_on(reading).map_err(|error| self.fail(error))?;
        Ok(entries.len() < 2) // the first is the directory itself
    }

    fn finish(&mut self) -> io::Result<()> {
        let nothing = self.upload.is_none() && *self.held == END_OF_TAR;
        if !nothing {
            self.send()?;
        }
        self.end_upload()
    }
}

async fn upload(
    api: Api,
    container: ContainerName,
    chunks: mpsc::Receiver<io::Result<Bytes>>,
) -> Result<(), EngineError> {
    let options = UploadToContainerOptionsBuilder::new().path("/").build();
    let body = bollard::body_try_stream(ReceiverStream::new(chunks));
    let call = api.client().upload_to_container(container.as_str(), Some(options), body);
    api.limited("inject", UPLOAD, call).await.map_err(|error| errors::gone(error, container.as_str()))
}

/// Asks the Engine what kind of file is at a path in the container, without following a symbolic link at that path.
pub(super) async fn look_up(api: &Api, container: &ContainerName, path: &Path) -> Result<Found, EngineError> {
    // The API uses JSON and URLs, which cannot express a path that is not UTF-8. The path counts as missing, and is
    // replaced.
    let Some(name) = path.to_str() else { return Ok(Found::Nothing) };
    let name = format!("/{name}");
    let options = ContainerArchiveInfoOptionsBuilder::new().path(&name).build();
    let call = api.client().get_container_archive_info(container.as_str(), Some(options));
    let stat = match api.limited("stat", QUESTION, call).await {
        Ok(stat) => stat,
        Err(EngineError::Refused { status: 404, .. }) if api.is_podman() => {
            return Ok(Box::pin(api.dangling_link(container.as_str(), &name))
                .await?
                .map_or(Found::Nothing, Found::Link));
        }
        Err(EngineError::Refused { status: 404, .. }) => return Ok(Found::Nothing),
        Err(error) => return Err(error),
    };
    // Podman follows the link, and says where it has arrived.
    if api.is_podman() && Path::new(&stat.link_target) != Path::new("/").join(path) {
        return Ok(Found::Link(stat.link_target.into()));
    }
    if stat.file_mode & GO_DIRECTORY != 0 {
        return Ok(Found::Directory);
    }
    if stat.file_mode & GO_SYMLINK == 0 {
        return Ok(Found::Other);
    }
    // Download the link as a tar to get its literal target. The response above has only the fully resolved target,
    // confined to the container's root.
    let mut found = entries(api, container, path, 1).await?;
    Ok(found.pop().flatten().map_or(Found::Other, Found::Link))
}

/// Reads up to `most` entries of the Engine's tar of a path. Returns each entry's link target, or `None` for an entry
/// that is not a link.
async fn entries(
    api: &Api,
    container: &ContainerName,
    path: &Path,
    most: usize,
) -> Result<Vec<Option<PathBuf>>, EngineError> {
    let path = format!("/{}", path.display());
    let options = DownloadFromContainerOptionsBuilder::new().path(&path).build();
    let mut chunks = api.client().download_from_container(container.as_str(), Some(options));
    let call = async {
        let mut tar = Vec::new();
        loop {
            let found = read_entries(&tar, most);
            if found.len() == most {
                return Ok(found);
            }
            match chunks.next().await {
                Some(chunk) => tar.extend_from_slice(&chunk?),
                None => return Ok(found),
            }
        }
    };
    api.limited("read file", QUESTION, call).await.map_err(|error| errors::gone(error, container.as_str()))
}

/// Parses the complete entries in the part of a tar that has arrived so far.
fn read_entries(tar: &[u8], most: usize) -> Vec<Option<PathBuf>> {
    let mut archive = tar::Archive::new(tar.take(tar.len() as u64));
    let Ok(entries) = archive.entries() else { return Vec::new() };
    let link = |entry: tar::Entry<'_, _>| entry.link_name().ok().flatten().map(std::borrow::Cow::into_owned);
    entries.map_while(Result::ok).take(most).map(link).collect()
}
