//! Filters a streaming tar to drop the entries that would be unpacked into a cache, where they would remain for later
//! runs, or into a shared data set, which is read-only.

use std::io;
use std::path::{Path, PathBuf};

use tokio::io::{AsyncBufRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::entries::{Entry, next_entry};
use super::filter::END_MARK;

/// The mount points below `target`, relative to `target`.
pub(crate) fn mounts_below(target: &str, mounts: impl Iterator<Item = impl AsRef<Path>>) -> Vec<PathBuf> {
    let below = mounts.filter_map(|path| path.as_ref().strip_prefix(target).map(Path::to_owned).ok());
    below.filter(|path| !path.as_os_str().is_empty()).collect()
}

/// Copies a tar, except for the entries at or below the `hidden` paths. Returns the first file that was left out.
pub(crate) async fn hide(
    mut from: impl AsyncBufRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    hidden: &[PathBuf],
) -> io::Result<Option<PathBuf>> {
    let mut first = None;
    while let Some(Entry { header, name, blocks, padded, .. }) = next_entry(&mut from).await? {
        let mut content = (&mut from).take(padded);
        let name = name.strip_prefix(".").unwrap_or(&name);
        if hidden.iter().any(|path| name.starts_with(path)) {
            tokio::io::copy_buf(&mut content, &mut tokio::io::sink()).await?;
            first = first.or_else(|| (!header.entry_type().is_dir()).then(|| name.to_owned()));
        } else {
            to.write_all(&blocks).await?;
            tokio::io::copy_buf(&mut content, &mut to).await?;
        }
    }
    to.write_all(&END_MARK).await?;
    tokio::io::copy_buf(&mut from, &mut tokio::io::sink()).await.map(|_| first)
}

#[cfg(test)]
mod tests {
    use tar::{Archive, Builder, Header};

    use super::*;

    #[tokio::test]
    async fn names_are_hidden_however_the_tar_writes_them() {
        let long = format!("build/{}", "n".repeat(200));
        let mut tar = Builder::new(Vec::new());
        for name in ["builder", "build/a", &long, "pax", "last"] {
            if name == "pax" {
                tar.append_pax_extensions([("path", "./build/é".as_bytes())]).unwrap();
            }
            let mut header = Header::new_gnu();
            header.set_size(name.len() as u64);
            tar.append_data(&mut header, name, name.as_bytes()).unwrap();
        }
        let hidden = mounts_below("/app/", ["/app", "/app/build/", "/other"].iter());
        let tar = tar.into_inner().unwrap();
        let mut rest = Vec::new();
        assert_eq!(hide(&tar[..], &mut rest, &hidden).await.unwrap(), Some("build/a".into()));
        let mut rest = Archive::new(&rest[..]);
        let contents = rest.entries().unwrap().map(|entry| io::read_to_string(entry.unwrap()).unwrap());
        assert_eq!(contents.collect::<Vec<_>>(), ["builder", "last"]);
    }
}
