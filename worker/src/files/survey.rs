//! Passes the entries of a container's tar to a [`Surveyor`] while it streams. The surveyor records what a step has
//! done to its sources.

use std::io;
use std::os::unix::ffi::OsStrExt as _;

use longshore_protocol::sources::{Entry, Owner, Surveyor};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _};

use super::entries::next_entry;

/// Adds every entry to `surveyor`, and reads the stream to its end. Returns whether the tar had modification times: an
/// older supervisor sends none.
pub(crate) async fn read(mut tar: impl AsyncBufRead + Unpin, surveyor: &mut Surveyor<'_>) -> io::Result<bool> {
    let mut has_times = false;
    while let Some(entry) = next_entry(&mut tar).await? {
        let name = entry.name.as_os_str().as_bytes();
        let mut hasher = blake3::Hasher::new();
        let mut padded = (&mut tar).take(entry.padded);
        if surveyor.is_source(name) {
            hasher.update(entry.link.unwrap_or_default().as_os_str().as_bytes());
            let mut content = (&mut padded).take(entry.header.size()?);
            while let piece @ [_, ..] = content.fill_buf().await? {
                hasher.update(piece);
                let length = piece.len();
                content.consume(length);
            }
        }
        tokio::io::copy_buf(&mut padded, &mut tokio::io::sink()).await?;
        let found = Entry::of_header(&entry.header, hasher.finalize())?;
        has_times |= found.mtime > 0;
        surveyor.add(name, &found, Owner { uid: entry.header.uid()?, gid: entry.header.gid()? });
    }
    tokio::io::copy_buf(&mut tar, &mut tokio::io::sink()).await.map(|_| has_times)
}
