//! Updates the files of one repository or submodule from one commit to another. A file is written only if its blob or
//! its conversion (such as line endings) differs.
//!
//! `git read-tree -u` cannot do this: it keeps a file whose attributes have changed, and resets Git LFS files to their
//! pointers.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use longshore_protocol::process::blocking;

use super::attributes::{Conversion, conversions, rule_files};
use super::command::GitError;
use super::index::Index;
use super::lfs::pointer::Pointer;
use super::listing::{Blob, Size};
use super::submodules::Module;

/// The approximate maximum factor by which git's `ident` and UTF-32 conversions enlarge a file. Files are written in
/// batches that would fit the checkout's size limit even after growing by this factor. The real size is checked after
/// each batch.
const GROWTH_MAX: u64 = 64;

/// The files of a repository or submodule that are currently on disk.
#[derive(Default)]
pub(super) struct Files {
    /// The files by their paths within the module.
    pub(super) written: HashMap<OsString, File>,
    /// The `.gitattributes` and `.lfsconfig` files ([`rule_files`]) that applied when the files were written.
    rules: Vec<(OsString, Blob)>,
}

pub(super) struct File {
    blob: Blob,
    conversion: Conversion,
    /// The size on the disk.
    pub(super) bytes: u64,
    /// Set while the file is a pointer that waits for its content from Git LFS.
    pub(super) pointer: Option<Box<Pointer>>,
}

/// The changes that are needed to make the files on disk match a commit.
pub(super) struct Update {
    kept: Files,
    /// The caller removes these files before it calls [`Update::write`].
    pub(super) stale: Vec<OsString>,
    missing: Vec<(OsString, File)>,
    index: Index,
}

impl Update {
    /// Works out which files to delete and to write, without changing any. Adds the bytes of the kept files to `size`.
    pub(super) async fn plan(module: &Module, old: Files, scratch: PathBuf, size: &mut Size) -> Result<Self, GitError> {
        let rules: Vec<_> = rule_files(&module.listing).map(|(path, blob)| (path.clone(), blob.clone())).collect();
        let has_new_rules = rules != old.rules;
        let mut written = old.written;
        let mut candidates: Vec<_> = module.listing.blobs.iter().collect();
        candidates.retain(|(path, blob)| has_new_rules || written.get(*path).is_none_or(|file| file.blob != **blob));
        let paths: Vec<_> = candidates.iter().map(|(path, _)| *path).collect();
        let staged: Vec<_> = candidates.iter().copied().chain(rule_files(&module.listing)).collect();
        let index = Index::create(&module.mirror, scratch, &staged).await?;
        let conversions = conversions(module, &index, &paths).await?;

        let deleted = written.extract_if(|path, _| !module.listing.blobs.contains_key(path));
        let mut stale: Vec<_> = deleted.map(|(path, _)| path).collect();
        let mut missing = Vec::new();
        for ((path, blob), conversion) in candidates.into_iter().zip(conversions) {
            if written.get(path).is_none_or(|file| file.blob != *blob || file.conversion != conversion) {
                stale.extend(written.remove(path).map(|_| path.clone()));
                missing.push((path.clone(), File { blob: blob.clone(), conversion, bytes: 0, pointer: None }));
            }
        }
        size.bytes += written.values().map(|file| file.bytes).sum::<u64>();
        Ok(Self { kept: Files { written, rules }, stale, missing, index })
    }

    /// Writes the missing files into the module's directory, and adds their bytes to `size`.
    pub(super) async fn write(mut self, module: &Module, dir: &Path, size: &mut Size) -> Result<Files, GitError> {
        let bytes_max = module.mirror.bytes_max;
        let sizes = self.blob_sizes(module).await?;
        size.check_room(sizes.iter().copied().fold(0, u64::saturating_add), bytes_max)?;
        let mut missing = self.missing.into_iter().zip(sizes).peekable();
        while let Some((first, mut blob_bytes)) = missing.next() {
            let mut batch = vec![first];
            while let Some((next, bytes)) = missing.next_if(|(_, bytes)| blob_bytes + bytes <= bytes_max / GROWTH_MAX) {
                batch.push(next);
                blob_bytes += bytes;
            }
            let paths: Vec<_> = batch.iter().map(|(path, _)| path.clone()).collect();
            self.index.write(&paths, blob_bytes, dir).await?;
            let dir = dir.to_owned();
            let batch = blocking(move || inspect(&dir, &mut batch).map(|()| batch)).await?;
            size.bytes += batch.iter().map(|(_, file)| file.bytes).sum::<u64>();
            size.check_room(0, bytes_max)?;
            self.kept.written.extend(batch);
        }
        Ok(self.kept)
    }

    /// Returns the blob size of each file that must be written. A blob that the mirror lacks counts as empty, and fails
    /// when it is written.
    async fn blob_sizes(&self, module: &Module) -> Result<Vec<u64>, GitError> {
        if self.missing.is_empty() {
            return Ok(Vec::new());
        }
        let ids: Vec<_> = self.missing.iter().map(|(_, file)| &file.blob.id).collect();
        let ask = module.mirror.git(&["cat-file", "--buffer", "--batch-check=%(objectsize)"]);
        let answer = ask.input(&ids, b'\n').text().await?;
        let mut lines = answer.lines();
        Ok(ids.iter().map(|_| lines.next().and_then(|line| line.parse().ok()).unwrap_or(0)).collect())
    }
}

/// Records the sizes of files that git has just written, and which of them are Git LFS pointers.
fn inspect(dir: &Path, files: &mut [(OsString, File)]) -> io::Result<()> {
    for (path, file) in files {
        let path = dir.join(&*path);
        file.bytes = path.symlink_metadata()?.len();
        if file.conversion.is_lfs && !file.blob.is_symlink() && file.bytes <= Pointer::BYTES_MAX {
            file.pointer = Pointer::parse(&fs::read(path)?).map(Box::new);
        }
    }
    Ok(())
}
