//! Packs one source directory. The result holds all files, a [`delta`] with the changes since the directory was last
//! packed, or a selection of files.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use longshore_pipeline::SourceDir;
use longshore_protocol::BlobHash;
use longshore_protocol::job::Delta;

use super::content::{self, GitDirs};
use super::delta::{self, Statuses};
use super::directory::Directory;
use super::error::{SourceError, in_scratch};
use super::index::{Index, Indexes, Layer};
use super::pack::{self, Packed};
use super::selection::Selection;

/// The smallest directory that gets an index. A smaller directory is always packed whole: the requests for its deltas
/// would cost more than its bytes.
const INDEXED_BYTES_MIN: u64 = 1 << 20;

/// Options for packing a source directory: what the pipeline requires, and which earlier tars may be reused.
#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    pub(super) with_content: bool,
    pub(super) git_dirs: GitDirs,
    pub(super) with_manifest: bool,
    pub(super) indexes: Option<&'a Indexes>,
    /// The most deltas that a directory is allowed to have. With 0, an index is written but not read.
    pub(super) deltas_max: usize,
}

/// A packed source directory.
#[derive(Debug)]
pub(super) struct Tree {
    /// The directory's description for the pipeline, with its path and target left empty.
    pub(super) source: SourceDir,
    /// The newly written tar. If no file has changed since the directory was last packed, `source` does not refer to
    /// this tar.
    pub(super) packed: Packed,
    manifests: Vec<Packed>,
}

impl Tree {
    /// Packs a source directory. If `only` is given, packs only the files with those canonical paths.
    pub(super) fn pack(
        base: &Directory,
        selection: &Selection,
        only: Option<&BTreeSet<PathBuf>>,
        options: Options<'_>,
    ) -> Result<Self, SourceError> {
        let failed = |error| in_scratch(base, error);
        let mut indexes = options.indexes.filter(|_| only.is_none());
        let last = indexes.filter(|_| options.deltas_max > 0).and_then(|indexes| indexes.read(selection));
        let changes = last.map(|index| delta::pack(base, selection, index, options.deltas_max)).transpose()?.flatten();
        let (index, packed) = if let Some(changes) = changes {
            changes
        } else {
            let mut statuses = Statuses::new();
            let packed = pack::pack_some(base, selection, &mut |name, entry| {
                if let Some(metadata) = indexes.and_then(|_| entry.metadata().ok()) {
                    statuses.note(name, &metadata);
                }
                only.is_none_or(|only| only.contains(entry.path()))
            })?;
            indexes = indexes.filter(|_| packed.bytes >= INDEXED_BYTES_MIN);
            if indexes.is_none() && !options.with_content && !options.with_manifest {
                let source = SourceDir { blob: Some(packed.blob()), ..SourceDir::default() };
                return Ok(Self { source, packed, manifests: Vec::new() });
            }
            let layer = Layer { tar: packed.blob(), manifest: packed.manifest().map_err(failed)? };
            (Index { layers: vec![layer], statuses: statuses.by_name }, packed)
        };
        if let Some(Err(error)) = indexes.map(|indexes| indexes.write(selection, &index)) {
            tracing::debug!(%error, "cannot write the index of a source directory");
        }
        Self::of_index(base, &selection.dir, &index, packed, options).map_err(failed)
    }

    fn of_index(base: &Directory, dir: &Path, index: &Index, packed: Packed, options: Options<'_>) -> io::Result<Self> {
        let mut manifests = Vec::new();
        let mut manifest_of = |layer: &Layer| -> io::Result<_> {
            let manifest = Packed::of_manifest(&layer.manifest, base.scratch())?;
            let blob = manifest.blob();
            manifests.push(manifest);
            Ok(blob)
        };
        let mut source = SourceDir { blob: Some(index.layers[0].tar.clone()), ..SourceDir::default() };
        if options.with_manifest {
            source.manifest = Some(manifest_of(&index.layers[0])?);
        }
        for layer in &index.layers[1..] {
            source.deltas.push(Delta { tar: layer.tar.clone(), manifest: manifest_of(layer)? });
        }
        if options.with_content || !source.deltas.is_empty() {
            source.content = Some(content::of_sources(dir, &index.manifest(), options.git_dirs)?);
        }
        Ok(Self { source, packed, manifests })
    }

    /// The hashes of the tars that are reused from an earlier packing of this directory.
    pub(super) fn reused(&self) -> impl Iterator<Item = &BlobHash> {
        let tars = self.source.blob.iter().chain(self.source.deltas.iter().map(|delta| &delta.tar));
        tars.map(|(hash, _)| hash).filter(|hash| **hash != self.packed.hash)
    }

    /// Returns the newly written blobs that `source` refers to.
    pub(super) fn into_packs(self) -> impl Iterator<Item = Packed> {
        let is_named = self.source.blobs().any(|(hash, _)| *hash == self.packed.hash);
        is_named.then_some(self.packed).into_iter().chain(self.manifests)
    }
}
