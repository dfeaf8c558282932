//! Packs a step's outputs from the tars that the Engine makes of a container's directories, in constant memory.
//!
//! `the Engine → a thread that selects and packs → (4 chunks) → the caller's writer`

use std::io::{self, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};

use bollard::query_parameters::{ContainerArchiveInfoOptionsBuilder, DownloadFromContainerOptionsBuilder};
use bytes::{Buf as _, Bytes};
use futures_util::stream::{BoxStream, StreamExt as _};
use longshore_engine::{ContainerName, EngineError};
use longshore_supervisor::extraction::{Extract, Extracted, FileInfo, PackError, Packer, Pattern};
use longshore_supervisor::injection::Kind;
use tar::EntryType;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::api::{Api, QUESTION};

/// The size of a chunk of the tar. It is large enough that passing chunks between threads takes negligible time.
const CHUNK_BYTES: usize = 256 * 1024;

/// How many chunks can be queued between the threads. It is enough that a short pause on one side does not stall the
/// other.
const CHUNKS_MAX: usize = 4;

pub(crate) async fn extract(
    api: &Api,
    container: &ContainerName,
    request: &Extract,
    tar: &mut (impl AsyncWrite + Send + Unpin),
) -> Result<Extracted, EngineError> {
    let of_container = api.inspect(container.as_str()).await?.config.and_then(|config| config.working_dir);
    let workdir = request.workdir.clone().filter(|dir| !dir.is_empty()).or(of_container);
    let abandoned = CancellationToken::new();
    let _guard = abandoned.clone().drop_guard();
    let source = Source { api: api.clone(), container: container.clone(), runtime: Handle::current(), abandoned };
    let (chunks, mut packed) = mpsc::channel(CHUNKS_MAX);
    let request = request.clone();
    let packing = tokio::task::spawn_blocking(move || {
        let out = BufWriter::with_capacity(CHUNK_BYTES, Outgoing(chunks));
        Packer::pack_all(out, &request, |packer, pattern| {
            source.pack(packer, pattern, &pattern.path_in(workdir.as_deref()))
        })
    });
    while let Some(chunk) = packed.recv().await {
        tar.write_all(&chunk).await.map_err(|error| EngineError::output(&error))?;
    }
    let extracted = packing.await.unwrap_or_else(|error| Err(io::Error::other(error)));
    extracted.map_err(|error| error.downcast().unwrap_or_else(|error| api.lost(format!("its tar is broken: {error}"))))
}

/// Reads a container's files through the Engine's API. The methods block.
struct Source {
    api: Api,
    container: ContainerName,
    runtime: Handle,
    /// Cancelled when the caller gives up. The Engine locks the container while it sends, so reading must stop as soon
    /// as nobody wants the tar.
    abandoned: CancellationToken,
}

impl Source {
    fn pack(&self, packer: &mut Packer<impl Write>, pattern: &Pattern, base: &Path) -> Result<(), PackError> {
        let Some(base) = self.follow(base)? else { return Ok(()) };
        let mut hard_links = Vec::new();
        for entry in self.download(&base).entries()? {
            let mut entry = entry?;
            // Drop the first component of each name, because the entry names in the Engine's tar start with the name of
            // the requested directory.
            let path = entry.path()?;
            let names = path.components().filter(|part| matches!(part, Component::Normal(_)));
            let below: PathBuf = names.skip(usize::from(base.file_name().is_some())).collect();
            let kind = match entry.header().entry_type() {
                _ if !pattern.selects(&below) => continue,
                EntryType::Regular => Kind::File,
                EntryType::Directory => Kind::Directory,
                EntryType::Symlink => Kind::Symlink(entry.link_name()?.unwrap_or_default().into_owned()),
                EntryType::Link => {
                    hard_links.push(below);
                    continue;
                }
                _ => continue,
            };
            packer.add(&pattern.base().join(below), &kind, info_of(&entry)?, &mut entry)?;
        }
        // Pack each hard link as a regular file, because the file that it links to might not be among the outputs.
        for below in hard_links {
            if let Some(entry) = self.download(&base.join(&below)).entries()?.next() {
                let mut entry = entry?;
                packer.add(&pattern.base().join(below), &Kind::File, info_of(&entry)?, &mut entry)?;
            }
        }
        Ok(())
    }

    /// Resolves the symbolic links of a path in the container. Returns `None` if the path does not exist.
    fn follow(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let options = ContainerArchiveInfoOptionsBuilder::new().path(&path.to_string_lossy()).build();
        let call = self.api.client().get_container_archive_info(self.container.as_str(), Some(options));
        match self.runtime.block_on(self.api.limited("extract", QUESTION, call)) {
            // Continue at the link's target. The Engine reports the final target of a whole chain of links.
            Ok(found) if !found.link_target.is_empty() && Path::new(&found.link_target) != path => {
                self.follow(Path::new(&found.link_target))
            }
            Ok(_) => Ok(Some(path.to_owned())),
            // Treat the path as missing, provided that the container still exists. The Engine also responds with 500,
            // without a reason, if a parent of the path is a file.
            Err(EngineError::Refused { status: 404 | 500, .. }) => {
                self.runtime.block_on(self.api.inspect(self.container.as_str())).map_err(io::Error::other)?;
                Ok(None)
            }
            Err(error) => Err(io::Error::other(error)),
        }
    }

    fn download(&self, path: &Path) -> tar::Archive<Incoming<'_>> {
        let options = DownloadFromContainerOptionsBuilder::new().path(&path.to_string_lossy()).build();
        let chunks = self.api.client().download_from_container(self.container.as_str(), Some(options));
        let chunks = chunks.map(|chunk| chunk.map_err(|error| self.api.error("extract", error))).boxed();
        tar::Archive::new(Incoming { source: self, chunks, current: Bytes::new() })
    }
}

fn info_of(entry: &tar::Entry<'_, impl Read>) -> io::Result<FileInfo> {
    let header = entry.header();
    let [mtime, uid, gid] = [header.mtime(), header.uid(), header.gid()].map(Result::unwrap_or_default);
    Ok(FileInfo { mode: header.mode()?, size: entry.size(), mtime, mtime_nanos: 0, uid, gid })
}

struct Incoming<'a> {
    source: &'a Source,
    chunks: BoxStream<'a, Result<Bytes, EngineError>>,
    current: Bytes,
}

impl Read for Incoming<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let next = self.source.runtime.block_on(self.source.abandoned.run_until_cancelled(self.chunks.next()));
            // Treat the end of the stream as an error. The reader of a complete tar stops at the end-of-archive marker,
            // before the stream ends.
            self.current = next.flatten().ok_or(io::ErrorKind::UnexpectedEof)?.map_err(io::Error::other)?;
        }
        let len = into.len().min(self.current.len());
        self.current.copy_to_slice(&mut into[..len]);
        Ok(len)
    }
}

struct Outgoing(mpsc::Sender<Vec<u8>>);

impl Write for Outgoing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
