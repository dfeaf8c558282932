//! Describes the entries of a container's tar while it streams, so that they can be compared with a step's sources.

use std::io;
use std::os::unix::ffi::OsStrExt as _;

use longshore_protocol::sources::{Entry, Layout, Owner};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _};

use super::entries::next_entry;

/// Calls `add` for every entry, and reads the stream to its end. Only the entries that `sources` has get their hash.
/// Returns whether the tar had modification times: an older supervisor sends none.
pub(crate) async fn read(
    mut tar: impl AsyncBufRead + Unpin,
    sources: &Layout,
    mut add: impl FnMut(&[u8], &Entry, Owner),
) -> io::Result<bool> {
    let mut has_times = false;
    while let Some(entry) = next_entry(&mut tar).await? {
        let name = entry.name.as_os_str().as_bytes();
        let mut hasher = blake3::Hasher::new();
        let mut padded = (&mut tar).take(entry.padded);
        if sources.entry(name).is_some() {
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
        add(name, &found, Owner { uid: entry.header.uid()?, gid: entry.header.gid()? });
    }
    tokio::io::copy_buf(&mut tar, &mut tokio::io::sink()).await.map(|_| has_times)
}
