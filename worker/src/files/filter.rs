//! Copies chosen entries from one tar into another while it streams.

use std::io;
use std::os::unix::ffi::OsStrExt as _;

use tokio::io::{AsyncBufRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::entries::{BLOCK, Entry, next_entry};

/// The end-of-archive marker of a tar: two blocks of zeros. By itself, it is a tar without entries.
pub(crate) const END_MARK: [u8; 2 * BLOCK] = [0; 2 * BLOCK];

/// Whether a tar entry is copied or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Skip,
    Copy,
    /// Copy the entry with this modification time, in seconds since the Unix epoch.
    CopyWithTime(u64),
}

/// Copies the entries that `choose` selects. Writes no [`END_MARK`], so that the entries of another tar can follow.
/// `choose` gets each entry's name.
pub(crate) async fn filter(
    mut from: impl AsyncBufRead + Unpin,
    to: &mut (impl AsyncWrite + Unpin),
    choose: impl Fn(&[u8]) -> Choice,
) -> io::Result<()> {
    while let Some(Entry { mut header, name, mut blocks, padded, .. }) = next_entry(&mut from).await? {
        let mut content = (&mut from).take(padded);
        match choose(name.as_os_str().as_bytes()) {
            Choice::Skip => {
                tokio::io::copy_buf(&mut content, &mut tokio::io::sink()).await?;
                continue;
            }
            Choice::Copy => {}
            Choice::CopyWithTime(mtime) => {
                header.set_mtime(mtime);
                header.set_cksum();
                // Replace only the last block. That is the entry's own header, which follows the headers for long
                // names.
                blocks.truncate(blocks.len() - BLOCK);
                blocks.extend(header.as_bytes());
            }
        }
        to.write_all(&blocks).await?;
        tokio::io::copy_buf(&mut content, to).await?;
    }
    Ok(())
}
