//! The tar of a step's outputs, in a temporary file: the logs of its services first, then its own files.

use std::io;
use std::path::Path;

use longshore_engine::scratch::{CHUNK_BYTES, Section};
use longshore_protocol::BlobHash;
use longshore_protocol::features::SERVICE_LOGS_DIR;
use longshore_protocol::process::blocking;
use tar::{Builder, Header};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::filter::END_MARK;

/// A tar that is hashed while it is written.
pub(crate) struct Archive {
    tar: Section,
    hasher: Box<blake3::Hasher>,
}

impl Archive {
    pub(crate) async fn create(dir: &Path) -> io::Result<Self> {
        let dir = dir.to_owned();
        Ok(Self { tar: blocking(move || Section::temporary(&dir)).await?, hasher: Box::default() })
    }

    pub(crate) async fn add_service_log(self, service: &str, log: &[u8]) -> io::Result<Self> {
        let mut header = Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(log.len() as u64);
        header.set_mtime(0);
        header.set_uid(0);
        header.set_gid(0);
        let mut entry = Builder::new(Vec::new());
        entry.append_data(&mut header, format!("{SERVICE_LOGS_DIR}/{service}.log"), log)?;
        self.append(std::mem::take(entry.get_mut())).await
    }

    /// Finishes the archive without adding more files.
    pub(crate) async fn end(self) -> io::Result<Self> {
        self.append(END_MARK.to_vec()).await
    }

    /// Finishes the archive by appending a complete tar.
    pub(crate) async fn end_with(mut self, mut tar: impl AsyncRead + Unpin) -> io::Result<Self> {
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            if (&mut tar).take(CHUNK_BYTES as u64).read_to_end(&mut chunk).await? == 0 {
                return Ok(self);
            }
            self = self.append(chunk).await?;
        }
    }

    pub(crate) fn hash(&self) -> BlobHash {
        BlobHash::finish(&self.hasher)
    }

    pub(crate) fn tar(&self) -> &Section {
        &self.tar
    }

    async fn append(mut self, bytes: Vec<u8>) -> io::Result<Self> {
        blocking(move || {
            self.hasher.update(&bytes);
            self.tar.append(&bytes).map(|()| self)
        })
        .await
    }
}
