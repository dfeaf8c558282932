//! Copies blobs and log chunks between a coordinator's directory or bucket and a backup. A file has the same name in
//! all three places, and never changes once it has that name.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use longshore_protocol::BlobHash;
use longshore_protocol::files::unless_missing;
use longshore_wire::logs::packed;
use serde::Serialize;
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio_util::io::StreamReader;

use super::{BLOB_DIR, Place, at};
use crate::blobs::{HELD, OWNER, files as list, is_mark};

/// How many bytes are read at a time during an upload.
const PIECE_BYTES: usize = 256 * 1024;

/// How many blobs and parts of logs a backup has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Copied {
    /// The total number of files.
    pub files: u64,
    /// The total size of the files.
    pub bytes: u64,
    /// The size of the files that had to be written.
    pub new_bytes: u64,
}

/// Copies the files that `to` lacks. Returns the names of all files, including those that `to` already had.
pub(super) async fn save(from: &Place, to: &Path) -> io::Result<(Copied, BTreeSet<PathBuf>)> {
    let mut copied = Copied::default();
    let mut names = BTreeSet::new();
    let is_there = |name: &Path, bytes| name != OWNER && to.join(name).metadata().is_ok_and(|file| file.len() == bytes);
    let dir = from.dir.join(BLOB_DIR);
    for (name, bytes) in list(&dir)? {
        let is_new = !is_there(&name, bytes);
        // Skip a missing file, because a cleanup may have deleted the file since it was listed.
        if !is_new || unless_missing(copy(&dir, to, &name))?.is_some() {
            copied.count(&name, bytes, is_new);
            names.insert(name);
        }
    }
    let Some(bucket) = &from.bucket else { return Ok((copied, names)) };
    for (name, bytes) in bucket.objects().await? {
        let is_new = !is_there(name.as_ref(), bytes);
        if is_new {
            let Some((pieces, _)) = bucket.read(&name).await? else { continue };
            let (draft, place) = draft_of(to, name.as_ref())?;
            let mut file = tokio::fs::File::create(&draft).await.map_err(at(&draft))?;
            let written = tokio::io::copy_buf(&mut StreamReader::new(pieces), &mut file).await;
            if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
                tracing::warn!(name, "a blob does not have its hash, and is left out");
                fs::remove_file(draft)?;
                continue;
            }
            written.map_err(at(&place))?;
            file.flush().await?;
            fs::rename(draft, place)?;
        }
        copied.count(name.as_ref(), bytes, is_new);
        names.insert(name.into());
    }
    Ok((copied, names))
}

/// Restores every intact file of the backup, even if it exists already, because the existing copy may be damaged.
/// Existing files that are not in the backup stay until a cleanup finds that nothing refers to them.
pub(super) async fn restore(from: &Path, to: &Place) -> io::Result<Copied> {
    let mut copied = Copied::default();
    for (name, bytes) in list(from)? {
        if !is_intact(&from.join(&name)).map_err(at(&name))? {
            tracing::warn!(file = %name.display(), "a file of the backup is damaged, and is left out");
            continue;
        }
        match &to.bucket {
            Some(_) if name.starts_with(HELD) => {}
            Some(bucket) => {
                let file = tokio::fs::File::open(from.join(&name)).await.map_err(at(&name))?;
                bucket.write(&name.to_string_lossy(), &mut BufReader::with_capacity(PIECE_BYTES, file)).await?;
            }
            None => copy(from, &to.dir.join(BLOB_DIR), &name)?,
        }
        copied.count(&name, bytes, true);
    }
    Ok(copied)
}

/// Checks a blob against the hash in its name, and a log chunk against its embedded checksum.
fn is_intact(file: &Path) -> io::Result<bool> {
    if let Some(hash) = file.file_name().and_then(|name| name.to_str()?.parse::<BlobHash>().ok()) {
        return Ok(BlobHash::finish(blake3::Hasher::new().update_reader(File::open(file)?)?) == hash);
    }
    Ok(file.extension().is_none_or(|end| end != "zst") || packed::count(&fs::read(file)?).is_ok_and(|lines| lines > 0))
}

pub(super) fn remove_others(dir: &Path, kept: &BTreeSet<PathBuf>) -> io::Result<()> {
    for (name, _) in list(dir)?.into_iter().filter(|(name, _)| !kept.contains(name)) {
        let file = dir.join(name);
        fs::remove_file(&file).map_err(at(&file))?;
        drop(file.parent().map(fs::remove_dir)); // Fails, as intended, unless the directory is empty.
    }
    Ok(())
}

fn copy(from: &Path, to: &Path, name: &Path) -> io::Result<()> {
    let (draft, place) = draft_of(to, name)?;
    let hash = name.strip_prefix(HELD).ok().and_then(Path::to_str);
    let first_name = hash.and_then(|hash| Some(to.join(hash.get(..2)?).join(hash)));
    if first_name.is_none_or(|first| fs::hard_link(first, &draft).is_err()) {
        fs::copy(from.join(name), &draft).map_err(at(&place))?;
    }
    fs::rename(&draft, &place).map_err(at(&place))?;
    // Delete the temporary file if it still exists. A rename leaves the temporary file in place if both names were
    // already hard links to one file.
    unless_missing(fs::remove_file(draft)).map(drop)
}

/// Returns the temporary path to which a file is written, and its final path.
fn draft_of(dir: &Path, name: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let draft = dir.join("draft");
    let place = dir.join(name);
    fs::create_dir_all(place.parent().unwrap_or(dir)).map_err(at(&place))?;
    unless_missing(fs::remove_file(&draft))?;
    Ok((draft, place))
}

impl Copied {
    fn count(&mut self, name: &Path, bytes: u64, is_new: bool) {
        if !name.starts_with(HELD) && name != OWNER && !is_mark(name) {
            self.files += 1;
            self.bytes += bytes;
            self.new_bytes += if is_new { bytes } else { 0 };
        }
    }
}
